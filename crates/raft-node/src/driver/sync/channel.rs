//! An unbounded channel whose receiver can also block in a simulation.

use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{self, RecvError, Select, SendError, TryIter, TryRecvError};
use quorate_runtime::threads::scheduler;

pub(in crate::driver) struct Sender<T>(channel::Sender<T>, WaitKey);

pub(in crate::driver) struct Receiver<T>(channel::Receiver<T>, WaitKey);

/// Identifies a channel by an address. Dropping it wakes the receiver.
#[derive(Clone, Default)]
struct WaitKey(Arc<u8>);

pub(in crate::driver) fn unbounded<T>() -> (Sender<T>, Receiver<T>) {
    let (sender, receiver) = channel::unbounded();
    let key = WaitKey::default();
    (Sender(sender, key.clone()), Receiver(receiver, key))
}

impl<T> Sender<T> {
    pub(in crate::driver) fn send(&self, value: T) -> Result<(), SendError<T>> {
        self.0.send(value).inspect(|()| self.1.notify())
    }
}

impl<T> Receiver<T> {
    pub(in crate::driver) fn recv(&self) -> Result<T, RecvError> {
        let Some(scheduler) = scheduler() else { return self.sleep_and_recv() };
        loop {
            match self.0.try_recv() {
                Err(TryRecvError::Empty) => scheduler.block(self.1.address(), Duration::MAX),
                result => return result.map_err(|_| RecvError),
            }
        }
    }

    /// A plain `recv` yields several times before it sleeps. On a busy processor the thread then
    /// waits behind others, and the next value does not wake it.
    fn sleep_and_recv(&self) -> Result<T, RecvError> {
        self.0.try_recv().or_else(|_| {
            let mut select = Select::new();
            select.recv(&self.0);
            select.select().recv(&self.0)
        })
    }

    pub(in crate::driver) fn try_iter(&self) -> TryIter<'_, T> {
        self.0.try_iter()
    }

    pub(in crate::driver) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl WaitKey {
    fn address(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    fn notify(&self) {
        if let Some(scheduler) = scheduler() {
            scheduler.notify(self.address());
        }
    }
}

impl Drop for WaitKey {
    fn drop(&mut self) {
        self.notify();
    }
}
