//! Tests that a member which fails keeps its cause, and that each waiting caller can read it.

use std::assert_matches;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use quorate_storage::StorageError;
use quorate_storage::memory::MemoryLog;
use quorate_types::{DataId, LogIndex, MemberId};

use super::callers::{TIMEOUT, open, open_on};
use super::check;
use crate::core::{CoreError, Input};
use crate::driver::stop::StopSignal;
use crate::driver::sync::Mutex;
use crate::driver::{Completer, Driver, StopCause, completion};
use crate::machine::Flusher;
use crate::{Origin, TargetMember, TargetMembership};

/// A caller that is as fast as can be: it reads the cause while it is woken.
struct CauseReader {
    signal: StopSignal,
    result: Mutex<Option<Completer<Option<StopCause>>>>,
}

impl Wake for CauseReader {
    fn wake(self: Arc<Self>) {
        let cause = self.signal.cause();
        let result = self.result.lock().take();
        result.into_iter().for_each(|result| result.complete(cause.clone()));
    }
}

/// Returns the cause that the member had when a call ended.
fn cause_at_end(driver: &Driver<usize>, mut call: impl Future + Unpin) -> Option<StopCause> {
    let (result, mut found) = completion();
    let reader = CauseReader { signal: driver.signal.clone(), result: Mutex::new(Some(result)) };
    let waker = Waker::from(Arc::new(reader));
    if Pin::new(&mut call).poll(&mut Context::from_waker(&waker)).is_ready() {
        return driver.stop_cause();
    }
    found.wait().expect("the caller is woken")
}

#[test]
fn a_write_in_the_step_in_which_the_core_fails_finds_the_cause() {
    check(|| {
        let driver = open();
        assert_eq!(driver.propose("test", "four".into(), TIMEOUT).wait(), Ok(Ok(4)));
        let origin = Some(Origin { data: DataId::new(2), incarnation: 9, boot_id: 99 });
        let own =
            TargetMember { id: MemberId::new(1), address: String::new(), votes: true, origin };
        let with_other_data =
            TargetMembership { changed: LogIndex::new(5), members: vec![own], removed: Vec::new() };
        driver.mailbox.report(Input::Applied {
            position: driver.probe().applied,
            responses: Vec::new(),
            target: Some(Arc::new(with_other_data)),
        });
        let cause = cause_at_end(&driver, driver.propose("test", "four".into(), TIMEOUT));
        assert_matches!(cause, Some(StopCause::Core(CoreError::DataLost)));
    });
}

struct BrokenDisk;

impl Flusher for BrokenDisk {
    fn flush(&self) -> Result<(), StorageError> {
        let cause = Arc::new(io::Error::other("told to fail"));
        Err(StorageError::Io { action: "sync", path: "state".into(), cause })
    }
}

#[test]
fn callers_of_a_flush_that_fails_find_the_cause() {
    for position in [0, 1] {
        check(move || {
            let driver = open_on(MemoryLog::new(), Some(Arc::new(BrokenDisk)));
            let mut calls = vec![driver.flush(), driver.flush()];
            let cause = cause_at_end(&driver, calls.remove(position));
            assert_matches!(cause, Some(StopCause::Flush(_)));
        });
    }
}

#[test]
fn a_member_whose_log_fails_does_not_count_as_closed() {
    check(|| {
        let log = MemoryLog::new();
        let driver = open_on(log.clone(), None);
        let write = || driver.propose("test", "four".into(), TIMEOUT);
        assert_eq!(write().wait(), Ok(Ok(4)));
        log.fail_next_write(ErrorKind::Other);
        // The later ones may meet a log thread that has just ended.
        let writes = [(); 4].map(|()| write());
        assert!(writes.into_iter().all(|mut written| written.wait().is_err()));
        let cause = driver.stop_cause();
        assert_matches!(cause, Some(StopCause::Log(_)));
    });
}
