//! Tests of the real storage tier: the stores on RocksDB and raft-engine are compared with the
//! in-memory stores.
//!
//! The simulator runs members on `MemoryEngine` and `MemoryLog` and lets them crash there. Its
//! results hold for real disks only if the real stores behave like the in-memory stores. Here both
//! do the same work, and the in-memory stores define what is right:
//!
//! - `differential`: random calls of every kind on both, each result compared, with reopening.
//! - `kills`: a child process makes the calls of a member to its stores ([`stream`]) and reports
//!   each call that returned; the parent kills it with SIGKILL at a random moment or at a named
//!   point ([`points`]) and opens the folder. The content must be a state that the in-memory stores
//!   permit after `crash_keeping(n)`, for some n, on the same calls: so everything that was
//!   acknowledged as persisted exists, and no batch exists in part. Then the folder is used again.
//! - `outages`: power failures below both stores, and below a whole member. A child process works
//!   on a recorded disk ([`disk`]); everything that a power failure at any moment could leave is
//!   opened and checked in the same way.
//! - `latecomer`: a power failure while a member installs a snapshot of the others.
//! - `failures`: the same child on a disk where one kind of call fails; `full`: on a full disk;
//!   `limits`: with few files, threads or little memory, and with a limit on the size of files. The
//!   process must report the failure, refuse all later calls, and still have its data after it was
//!   opened again.
//! - `no_room`: a member on a full file system.
//! - `power`: the log in this process on a disk that loses power or fails: unsynced bytes are kept,
//!   lost or torn sector by sector, removed files reappear, the n-th operation fails.
//! - `damage`: truncated and corrupted files are reported, and never read as less data.
//! - `matrix`: each kind of file in a member's folder, damaged in each way.
//! - `surroundings`: a process that changes its working folder and starts others.
//! - `costs`: the rows that each kind of call makes both engines read, skip and write.
//! - `members`: three whole members in a child process that is killed repeatedly.
//!
//! A kill does not lose data that is in the memory of the operating system, so `kills` proves that
//! the stores survive an end at any moment; that they sync what they must is proved by `outages`.
//!
//! All random numbers come from the seeds in the tests; a failure reports its seed. The exact
//! moment of a kill depends on the machine.

#[path = "../common/sampling.rs"]
mod sampling;

mod storage_tier {
    mod costs;
    mod damage;
    mod differential;
    mod disk;
    mod failures;
    mod full;
    mod kills;
    mod latecomer;
    mod limits;
    mod matrix;
    mod members;
    mod moments;
    mod no_room;
    mod outages;
    mod points;
    mod power;
    mod process;
    mod solo;
    mod store_run;
    mod stores;
    mod stream;
    mod surroundings;
    mod verdict;
}
