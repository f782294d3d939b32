//! Tests of a gateway with hostile clients: whatever they send, other clients are served, nothing
//! panics, and no resources remain after they have disconnected.

mod connections;
mod http;
mod messages;

use std::fs;
use std::panic;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::time::{Duration, Instant};

use procfs_core::FromRead as _;
use procfs_core::process::Status;
use quorate_etcd_tests::gateway::TestServer;
use quorate_etcd_tests::wire::Wire;
use quorate_gateway::ClientLimits;

/// A gateway under test. Only one exists at a time, because the open files of the process are
/// counted.
struct TestTarget {
    served: TestServer,
    panics_before: usize,
    _alone: MutexGuard<'static, ()>,
}

impl TestTarget {
    fn new(bounds: ClientLimits) -> Self {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let former = panic::take_hook();
            panic::set_hook(Box::new(move |info| {
                PANICS.fetch_add(1, Ordering::Relaxed);
                former(info);
            }));
        });
        // A failed test reports its own error.
        let alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
        let panics_before = PANICS.load(Ordering::Relaxed);
        let served = TestServer::open_with(bounds).expect("there is a free port");
        Self { served, panics_before, _alone: alone }
    }

    fn url(&self) -> &str {
        self.served.url()
    }

    fn address(&self) -> &str {
        self.url().trim_start_matches("http://")
    }

    /// Checks that other clients are served as before.
    fn assert_well(&self) {
        let mut client = Wire::new(self.url()).expect("there is a runtime");
        client.check().expect("it is served");
        assert_eq!(PANICS.load(Ordering::Relaxed), self.panics_before, "a thread panicked");
    }
}

/// Returns the number of files and sockets that this process has open.
fn open_files() -> usize {
    fs::read_dir("/proc/self/fd").map_or(0, Iterator::count)
}

/// Returns the memory that this process uses, in KiB.
fn memory() -> u64 {
    Status::from_file("/proc/self/status").ok().and_then(|status| status.vmrss).unwrap_or_default()
}

/// Waits until a condition holds.
fn until(what: &str, is_so: impl Fn() -> bool) {
    let end = Instant::now() + Duration::from_secs(30);
    while !is_so() {
        assert!(Instant::now() < end, "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

static ALONE: Mutex<()> = Mutex::new(());
static PANICS: AtomicUsize = AtomicUsize::new(0);
