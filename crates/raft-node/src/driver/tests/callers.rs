//! Tests of whole members, with a log in memory and a minimal state machine.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use quorate_storage::StorageError;
use quorate_storage::memory::MemoryLog;
use quorate_transport::{BulkSink, Inbox, PeerAddress, Transport, TransportError};
use quorate_types::{ClusterId, CommandId, CommittedEntry, DataId, LogPosition, MemberId};

use super::check;
use crate::core::Tuning;
use crate::driver::sync::{Mutex, thread};
use crate::driver::{Driver, DriverConfig, StopCause, completion};
use crate::machine::{Flusher, MachineError, SnapshotSource, Staged, Stager, StateMachine};
use crate::membership::Membership;

pub(super) const TIMEOUT: Duration = Duration::from_secs(1);

/// Responds to each command with its length.
#[derive(Default)]
struct LengthMachine {
    applied: LogPosition,
    membership: Bytes,
    flusher: Option<Arc<dyn Flusher>>,
}

impl StateMachine for LengthMachine {
    type Response = usize;

    fn applied(&self) -> LogPosition {
        self.applied
    }

    fn membership(&self) -> Bytes {
        self.membership.clone()
    }

    fn apply(
        &mut self,
        entries: &[CommittedEntry],
        responses: &mut Vec<(CommandId, usize)>,
    ) -> Result<(), MachineError> {
        for entry in entries {
            self.applied = entry.position;
            responses.extend(entry.commands.iter().map(|it| (it.id, it.payload.len())));
        }
        Ok(())
    }

    fn flusher(&self) -> Arc<dyn Flusher> {
        self.flusher.clone().unwrap_or_else(|| Arc::new(NullDevice))
    }

    fn snapshot(&self) -> Result<Box<dyn SnapshotSource>, MachineError> {
        unreachable!("no snapshot is needed")
    }

    fn stager(&self) -> Arc<dyn Stager> {
        Arc::new(NullDevice)
    }

    fn install(&mut self, _staged: Box<dyn Staged>) -> Result<(), MachineError> {
        unreachable!("no snapshot is received")
    }

    fn is_over(&self, _id: CommandId) -> bool {
        unreachable!("only called after a snapshot was installed")
    }
}

/// Stands for a disk, a receiver of snapshots and a transport that do nothing.
struct NullDevice;

impl Flusher for NullDevice {
    fn flush(&self) -> Result<(), StorageError> {
        Ok(())
    }
}

impl Stager for NullDevice {
    fn begin(&self) -> Result<Box<dyn Staged>, MachineError> {
        unreachable!("no snapshot is received")
    }
}

impl Transport for NullDevice {
    fn start(&self, _inbox: Arc<dyn Inbox>) -> Result<(), TransportError> {
        Ok(())
    }

    fn send(&self, _to: MemberId, _message: Bytes) {}

    fn open_bulk(
        &self,
        to: MemberId,
        _head: Bytes,
        _size_max: u64,
    ) -> Result<Box<dyn BulkSink>, TransportError> {
        Err(TransportError::Unreachable { peer: to, cause: None })
    }

    fn set_peers(&self, _peers: &[PeerAddress]) {}

    fn stop(&self) {}
}

pub(super) fn open() -> Driver<usize> {
    open_for(Tuning::default().commands_pending_max)
}

/// Opens a member that admits this many callers at a time.
fn open_for(callers: usize) -> Driver<usize> {
    start(callers, MemoryLog::new(), LengthMachine::default())
}

/// Opens a member whose disk the test controls.
pub(super) fn open_on(log: MemoryLog, flusher: Option<Arc<dyn Flusher>>) -> Driver<usize> {
    let machine = LengthMachine { flusher, ..LengthMachine::default() };
    start(Tuning::default().commands_pending_max, log, machine)
}

fn start(callers: usize, log: MemoryLog, machine: LengthMachine) -> Driver<usize> {
    let member = MemberId::new(1);
    let config = DriverConfig {
        slow_request: TIMEOUT,
        member,
        data: DataId::new(1),
        version: 0,
        initial_membership: Membership::of_voters([member]),
        contacts: Vec::new(),
        via: None,
        cluster: ClusterId::new(1),
        seed: 1,
        tuning: Tuning { commands_pending_max: callers, ..Tuning::default() },
    };
    Driver::start(config, Box::new(log), machine, Arc::new(NullDevice)).expect("a sound start")
}

#[test]
fn every_caller_gets_a_response_while_the_member_stops() {
    check(|| {
        let driver = Arc::new(open());
        let callers = [1, 2].map(|length: usize| {
            let driver = driver.clone();
            thread::spawn(move || {
                let written = driver.propose("test", vec![0; length].into(), TIMEOUT).wait();
                assert!(matches!(written, Ok(Ok(found)) if found == length) || written.is_err());
                let read = driver.read(TIMEOUT).wait();
                assert!(matches!(read, Ok(Ok(()))) || read.is_err());
                // A caller that learns that the member stopped can read the cause.
                assert!(driver.stop_cause().is_some() || read.is_ok());
            })
        });
        driver.stop().expect("it is closed in good order");
        callers.into_iter().for_each(|caller| caller.join().unwrap());
        assert!(matches!(driver.stop_cause(), Some(StopCause::Closed)));
    });
}

#[test]
fn a_running_member_serves_writes_and_reads() {
    check(|| {
        let driver = open();
        assert_eq!(driver.propose("test", "four".into(), TIMEOUT).wait(), Ok(Ok(4)));
        assert!(driver.probe().applied.index.get() > 0);
        assert_eq!(driver.read(TIMEOUT).wait(), Ok(Ok(())));
    });
}

#[test]
fn gathered_requests_share_an_entry_and_hold_up_no_other_thread() {
    check(|| {
        let driver = Arc::new(open());
        let write = |driver: &Driver<usize>| driver.propose("test", "four".into(), TIMEOUT);
        let mut gathered = Vec::new();
        let mut before = 0;
        driver.gather(|| {
            gathered.extend([write(&driver), write(&driver), write(&driver)]);
            let other = driver.clone();
            assert_eq!(thread::spawn(move || write(&other).wait()).join().unwrap(), Ok(Ok(4)));
            before = driver.probe().applied.index.get();
        });
        assert!(gathered.iter_mut().all(|written| written.wait() == Ok(Ok(4))));
        assert_eq!(driver.probe().applied.index.get(), before + 1);
    });
}

#[test]
fn a_caller_can_make_its_next_request_right_after_a_response() {
    check(|| {
        let driver = open_for(1);
        for _ in 0..3 {
            assert_eq!(driver.propose("test", "four".into(), TIMEOUT).wait(), Ok(Ok(4)));
            assert_eq!(driver.read(TIMEOUT).wait(), Ok(Ok(())));
        }
    });
}

/// A waker that owns a member, and drops it when called.
struct OwningWaker(Mutex<Option<Driver<usize>>>, Mutex<Option<crate::driver::Completer<()>>>);

impl Wake for OwningWaker {
    fn wake(self: Arc<Self>) {
        drop(self.0.lock().take());
        drop(self.1.lock().take());
    }
}

#[test]
fn a_member_may_be_dropped_on_its_own_thread() {
    check(|| {
        let driver = open();
        let mut response = driver.propose("test", "four".into(), TIMEOUT);
        let (completer, mut dropped) = completion();
        let last = OwningWaker(Mutex::new(Some(driver)), Mutex::new(Some(completer)));
        let waker = Waker::from(Arc::new(last));
        let polled = std::pin::Pin::new(&mut response).poll(&mut Context::from_waker(&waker));
        match polled {
            Poll::Pending => assert!(dropped.wait().is_err()),
            Poll::Ready(response) => assert_eq!(response, Ok(Ok(4))),
        }
    });
}
