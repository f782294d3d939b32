//! Failures that a test requests in advance.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::StorageError;

/// The operations that can be made to fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FaultPoint {
    /// Writing a batch.
    Write,
    /// Making batches durable.
    Sync,
    /// Reading a value or an entry.
    Read,
}

/// The requested failures. Each takes effect once.
#[derive(Debug, Default)]
pub(super) struct FaultSwitch {
    /// Whether any failure is requested; avoids the lock in the common case.
    armed: AtomicBool,
    orders: Mutex<FaultOrders>,
}

#[derive(Debug, Default)]
struct FaultOrders {
    write: Option<io::ErrorKind>,
    sync: Option<io::ErrorKind>,
    read: Option<ReadFailure>,
}

/// How a read fails.
#[derive(Clone, Copy, Debug)]
enum ReadFailure {
    Io(io::ErrorKind),
    Damage,
}

impl FaultSwitch {
    /// Makes the next write fail with `kind`.
    pub(super) fn fail_next_write(&self, kind: io::ErrorKind) {
        self.orders.lock().write = Some(kind);
        self.armed.store(true, Ordering::Release);
    }

    /// Makes the next flush or sync fail with `kind`.
    pub(super) fn fail_next_sync(&self, kind: io::ErrorKind) {
        self.orders.lock().sync = Some(kind);
        self.armed.store(true, Ordering::Release);
    }

    /// Makes the next read fail as if the data were damaged.
    pub(super) fn corrupt_next_read(&self) {
        self.orders.lock().read = Some(ReadFailure::Damage);
        self.armed.store(true, Ordering::Release);
    }

    /// Makes the next read fail with `kind`.
    pub(super) fn fail_next_read(&self, kind: io::ErrorKind) {
        self.orders.lock().read = Some(ReadFailure::Io(kind));
        self.armed.store(true, Ordering::Release);
    }

    /// Cancels a requested failure of the next read.
    pub(super) fn forget_read(&self) {
        if self.armed.load(Ordering::Acquire) {
            self.orders.lock().read = None;
        }
    }

    /// Cancels all requested failures that have not taken effect yet.
    pub(super) fn forget(&self) {
        *self.orders.lock() = FaultOrders::default();
        self.armed.store(false, Ordering::Release);
    }

    /// Returns the requested failure of `operation`, if there is one.
    pub(super) fn check(&self, operation: FaultPoint, path: &str) -> Result<(), StorageError> {
        if !self.armed.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut orders = self.orders.lock();
        let result = match operation {
            FaultPoint::Write => {
                orders.write.take().map_or(Ok(()), |kind| fail("write", path, kind))
            }
            FaultPoint::Sync => orders.sync.take().map_or(Ok(()), |kind| fail("sync", path, kind)),
            FaultPoint::Read => match orders.read.take() {
                None => Ok(()),
                Some(ReadFailure::Io(kind)) => fail("read", path, kind),
                Some(ReadFailure::Damage) => Err(StorageError::Corrupt {
                    path: path.into(),
                    offset: 0,
                    detail: "damage injected by a test".into(),
                }),
            },
        };
        let armed = orders.write.is_some() || orders.sync.is_some() || orders.read.is_some();
        self.armed.store(armed, Ordering::Release);
        result
    }
}

fn fail(action: &'static str, path: &str, kind: io::ErrorKind) -> Result<(), StorageError> {
    Err(StorageError::io(action, path, io::Error::new(kind, "failure injected by a test")))
}
