//! Tests of whole tokio services: their replicas, workers and clients on simulated machines, with
//! real members, one faulty network and virtual time. It needs the feature `tokio`.
//!
//! ```
//! use quorate::Replica;
//! use quorate_testkit::{Sim, millis, secs};
//!
//! Sim::new("counter")
//!     .replicas(3..=5, async |env| {
//!         let replica = Replica::start(env.replica_config(), env.replicas())?;
//!         env.shutdown().await;
//!         Ok(replica.shutdown().await?)
//!     })
//!     .workers(2, async |env| {
//!         let db = env.connect().await?;
//!         loop {
//!             let known = env.shared(|highest: &mut i64| *highest);
//!             let count = db.add("count", 1).await?;
//!             assert!(count > known, "the counter went back");
//!             env.shared(|highest: &mut i64| *highest = count.max(*highest));
//!             tokio::time::sleep(millis(100)).await;
//!         }
//!     })
//!     .run_for(secs(5))
//!     .seeds(0..3)
//!     .run();
//! ```
//!
//! Each process has a runtime with one thread. A crash drops that with all its tasks, and a pause
//! stops it together with its member. The seed determines `select!`, the random bytes of the
//! system, and so `rand` and the order of a `HashMap`. `std::time` shows the virtual time.
//! Sockets of TCP, names and variables of the environment are simulated, and threads take turns.
//! Static values and files outside [`Env::folder`] are real: all processes and seeds share them.
//!
//! # Requirements
//!
//! Linux with glibc, a C compiler, and `--cfg tokio_unstable` among the flags of rustc.
//!
//! # Faults
//!
//! | [`FaultClass`](crate::FaultClass) | what happens |
//! |---|---|
//! | `Crashes`, `CrashesOfAll` | Replicas and workers are killed or lose power |
//! | `Pauses` | One stands still, for up to 80 s |
//! | `CrashesAtSteps` | One crashes just before it sees the result of a call |
//! | `ActorStalls` | One stands still until its lease or claim has expired; see [below](#stalls) |
//! | `SlowThreads` | Single tasks get the results of the store up to 2 s late |
//! | `LostResponses` | A request or a write has its effect, and its caller gets an error |
//! | `Duplicates` | A request seems to fail, and arrives together with its retry |
//! | `ServerFailures` | For up to 150 s a mock is down, gets requests late, or never responds |
//! | `Reopens` | One gets the [signal to stop](Env::shutdown), and starts again |
//! | `Rollouts` | All do that in turn, and start in [the other version](Env::is_updated) |
//! | `Deployments` | Such an update goes onto empty volumes, or is rolled back, also half-way |
//! | `Memberships` | The replicas are scaled, but not down to fewer than three |
//! | `LostDisks` | A replica loses its volume, once at least three voters are well |
//! | `Partitions`, `Cuts` | The machines are split in two, in both directions or in one |
//! | `PartialPartitions` | One is cut off from the replicas and workers, but not from clients |
//! | `Delay`, `Loss`, `BrokenStreams` | Packets are late or lost, and connections are reset |
//! | `SlowDisks` | An fsync takes up to 2 s |
//! | `DiskFailures`, only if you set it | A write or an fsync fails, and the member opens again |
//! | `ClockOffsets` | The time of day of a process jumps by up to a minute, and back |
//! | `Compactions` | All history is compacted, as if a watcher had been away for long |
//! | `Outages` | One stays silent for minutes; see [below](#outages) |
//!
//! Unless you set them, `LostResponses`, `Duplicates` and `ServerFailures` are off without
//! `BrokenStreams`, and `SlowThreads` without `Pauses`. `Deployments` are off without `LostDisks`,
//! and with any level for `Rollouts`. `Outages` are off without `BrokenStreams`, `Crashes`,
//! `Partitions` or `PartialPartitions`.
//!
//! Most seeds mix several classes. One in five has a single class, because one fault can hide the
//! effect of another. A further one in ten has only stalls, so that a successor can take over
//! undisturbed.
//!
//! # Stalls
//!
//! A stall aims at a process that holds a right: a claim, or a lease that has the oldest leased key
//! of a folder, as that of a lock or a leadership. A lease belongs to the processes that have got
//! or renewed it, also through the API of etcd. The stalls are about equally divided:
//!
//! | victim | moment |
//! |---|---|
//! | a holder | just before it gets the result of a call |
//! | a holder | just before it sends a write to the store, or a request on a socket |
//! | a holder, even an idle one | any; only if its right lives for at most two minutes |
//! | any process with a lease, such as a candidate that waits | just before it gets a result |
//!
//! A stall lasts for the time to live of one of the victim's rights, and for some seconds more. The
//! time to live of the last key that the victim has put may count, too. If no call fits within
//! 10 s, the stall takes an idle holder, or else any process with a lease, or else it briefly
//! pauses any caller. One stall in ten ignores rights, and pauses any busy process. No right
//! expires while the replicas lack a quorum.
//!
//! # Outages
//!
//! After the other faults, one seed in five takes a machine away for at least two minutes. With a
//! level for `Outages`, every seed does. The machine is dead, or runs on while it is cut off from
//! all others, or only from the replicas. No connection to it is reset, so only a timeout or a
//! keepalive reveals that.
//!
//! It is a replica if at least three vote, or a worker whose program another one runs, too. Half of
//! the outages aim at the holder of the oldest lease, or at the member that serves it.
//!
//! The clients go on meanwhile. The machine stays away through the checks of
//! [`check_survivors`](ServiceSim::check_survivors), and is back for those of
//! [`check_end`](ServiceSim::check_end).

mod aim;
pub(crate) mod bucket;
pub(crate) mod builder;
mod bulk;
mod causes;
mod connection;
pub(crate) mod devices;
pub(crate) mod disk;
pub(crate) mod env;
#[cfg(feature = "etcd")]
mod etcd;
pub(crate) mod executor;
mod exits;
mod finding;
mod folders;
mod history;
mod http;
mod http_calls;
mod idle;
pub(crate) mod journal;
pub(crate) mod links;
mod listener;
mod local;
pub(crate) mod machines;
mod mishaps;
mod names;
pub(crate) mod nemesis;
mod outage;
mod phases;
pub(crate) mod plan;
pub(crate) mod planning;
pub(crate) mod platform;
mod progress;
mod remote_client;
mod remote_server;
mod repetition;
mod rights;
pub(crate) mod run;
mod runtime;
mod search;
mod shared_ports;
mod shrink;
#[cfg(unix)]
pub mod signal;
mod store_calls;
mod store_events;
mod store_texts;
mod summary;
mod system;
pub(crate) mod threads;
mod transport;

pub use self::builder::ServiceSim;
pub use self::connection::Connection;
pub use self::env::{Env, ServiceResult};
pub use self::finding::Finding;
pub use self::history::{Check, Invocation};
pub use self::http::{HttpConnector, HttpRequest, HttpResponse};
pub use self::listener::Listener;
pub use self::summary::ServiceSummary;
