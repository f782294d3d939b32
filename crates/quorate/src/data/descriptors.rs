//! The file descriptors of the process, shared by the stores of its members, the application and
//! all connections.
//!
//! A store that cannot open a file stops its member. Therefore a server in the same process must
//! leave some descriptors free: the gateway does, and other servers can ask [`Share::now`] how many
//! connections they may hold.
//!
//! The usual limit is 1,024. Every process may raise it; see [`raise_limit`].

use std::io;
use std::os::fd::{AsFd, AsRawFd as _};

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Returns how many descriptors the process may have open; `None` if there is no limit.
///
/// ```
/// println!("{:?} files may be open", quorate::descriptors::limit());
/// ```
pub fn limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Returns how many descriptors the process has open; `None` if the system does not report it.
///
/// ```
/// use quorate::descriptors::{limit, used};
/// println!("{:?} of {:?} descriptors are open", used(), limit());
/// ```
pub fn used() -> Option<u64> {
    match std::fs::read_dir("/dev/fd") {
        // The list includes the descriptor with which it is read.
        Ok(open) => Some((open.count() as u64).saturating_sub(1)),
        Err(error) if error.raw_os_error() == Some(Errno::MFILE.raw_os_error()) => limit(),
        Err(_) => None,
    }
}

/// Raises the soft limit to the hard limit and returns the new limit. Programs written in Go do so
/// at startup. Child processes inherit the limit.
///
/// The library never calls this itself, because the limit belongs to the application. Call it
/// before you open members.
///
/// # Errors
///
/// The error of `setrlimit`. The limit is unchanged then.
///
/// ```
/// use quorate::descriptors::{limit, raise_limit};
/// assert_eq!(raise_limit()?, limit());
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn raise_limit() -> io::Result<Option<u64>> {
    /// macOS may report no hard limit, and still refuse a soft one above this.
    const OPEN_MAX: u64 = 10_240;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let set = |current: Option<u64>| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    match set(maximum) {
        Err(Errno::INVAL) => set(current.map(|current| current.max(OPEN_MAX)))?,
        result => result?,
    }
    Ok(limit())
}

/// The share of the descriptors that a server may use, so that the stores of a member in the same
/// process have enough.
///
/// ```
/// use quorate::descriptors::Share;
/// assert!(Share::now().connections_max() > 0);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Share {
    connections_max: u32,
    /// The first descriptor number that no connection may have.
    end: u64,
}

impl Share {
    /// Computes the share from the limit and the descriptors that are open now. Call it after the
    /// members were opened and before clients connect.
    pub fn now() -> Self {
        Self::of(limit().unwrap_or(u64::MAX), used().unwrap_or(0))
    }

    fn of(limit: u64, used: u64) -> Self {
        let free = limit.saturating_sub(used);
        // If there are few descriptors, half of them are for the stores.
        let kept = kept_for_stores(limit).min(free / 2);
        let connections_max = u32::try_from(free - kept).unwrap_or(u32::MAX).max(1);
        Self { connections_max, end: limit - kept / 2 }
    }

    /// Returns how many connections the server may hold at the same time; at least 1.
    ///
    /// ```
    /// println!("accept {} connections", quorate::descriptors::Share::now().connections_max());
    /// ```
    pub fn connections_max(&self) -> u32 {
        self.connections_max
    }

    /// Returns whether a connection that was just accepted may stay. If not, other parts of the
    /// process use more descriptors than expected, and the server should close the connection and
    /// pause for a moment.
    ///
    /// The system assigns the lowest free number. So a high number means that few descriptors are
    /// left.
    ///
    /// ```
    /// use std::fs::File;
    /// use quorate::descriptors::Share;
    /// let share = Share::now();
    /// println!("the descriptor may be used: {}", share.admits(File::open("/dev/null")?));
    /// # Ok::<(), std::io::Error>(())
    /// ```
    pub fn admits(&self, connection: impl AsFd) -> bool {
        let number = connection.as_fd().as_raw_fd();
        u64::try_from(number).is_ok_and(|number| number < self.end)
    }
}

/// Returns how many table files a member keeps open: an eighth of the descriptors, within bounds.
#[cfg(feature = "rocksdb")]
pub(crate) fn table_files_max() -> u32 {
    table_files(limit().unwrap_or(u64::MAX))
}

fn table_files(limit: u64) -> u32 {
    let eighth = u32::try_from(limit / 8).unwrap_or(u32::MAX);
    eighth.clamp(TABLE_FILES_MIN, TABLE_FILES_MAX)
}

/// Returns how many descriptors a member may need. While it installs a snapshot, it has two sets of
/// tables.
fn kept_for_stores(limit: u64) -> u64 {
    2 * u64::from(table_files(limit)) + OTHER_FILES
}

/// The minimum for RocksDB.
const TABLE_FILES_MIN: u32 = 64;
/// Enough for 30 GB of tables; more files are opened when they are read.
const TABLE_FILES_MAX: u32 = 512;
/// The dozen files of the log, of 16 MiB each, the connections with other members, and incoming
/// connections before authentication.
const OTHER_FILES: u64 = 192;

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn stores_keep_enough_descriptors() {
        fn check(limit: u64, used: u64, connections_max: u32, end: u64) {
            assert_eq!(Share::of(limit, used), Share { connections_max, end }, "{limit} {used}");
        }
        check(1_024, 60, 516, 800);
        check(1_048_576, 100, 1_047_260, 1_047_968);
        check(u64::MAX, 0, u32::MAX, u64::MAX - 608);
        // A low limit is divided between both.
        check(1_024, 924, 50, 999);
        check(256, 56, 100, 206);
        check(64, 64, 1, 64);
    }

    #[test]
    fn high_descriptor_numbers_are_rejected() {
        let file = File::open("/dev/null").unwrap();
        let number = u64::try_from(file.as_raw_fd()).unwrap();
        let share = |end| Share { connections_max: 1, end };
        assert!(share(number + 1).admits(&file));
        assert!(!share(number).admits(&file));
    }

    #[test]
    fn open_files_are_counted() {
        let before = used().unwrap();
        let files: Vec<File> = (0..100).map(|_| File::open("/dev/null").unwrap()).collect();
        // Other tests open and close some at the same time.
        assert!(used().unwrap() >= before + 50, "{before}");
        drop(files);
        assert!(limit().is_none_or(|limit| limit > before));
    }
}
