//! A stop signal that interrupts waiting threads.

use std::io;
use std::time::{Duration, Instant};

use crossbeam::channel::{self, Receiver, RecvTimeoutError, Select, Sender, TryRecvError};
use parking_lot::Mutex;

/// A signal that is sent once and received by all waiting threads.
pub(crate) struct StopFlag {
    /// Dropped to send the signal: that disconnects the receivers.
    sender: Mutex<Option<Sender<()>>>,
    receiver: Receiver<()>,
}

impl StopFlag {
    pub(crate) fn new() -> Self {
        let (sender, receiver) = channel::bounded(0);
        Self { sender: Mutex::new(Some(sender)), receiver }
    }

    pub(crate) fn set(&self) {
        drop(self.sender.lock().take());
    }

    pub(crate) fn is_set(&self) -> bool {
        self.receiver.try_recv() == Err(TryRecvError::Disconnected)
    }

    /// Waits for `pause`; returns true if the signal came before it ended.
    pub(crate) fn wait(&self, pause: Duration) -> bool {
        self.receiver.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected)
    }

    /// Waits for the single value that another thread sends to `receiver`. Fails if the stop signal
    /// comes first, if `deadline` passes, or if that thread ended without sending anything.
    pub(crate) fn receive<T>(
        &self,
        receiver: &Receiver<T>,
        deadline: Option<Instant>,
    ) -> io::Result<T> {
        let mut select = Select::new();
        let left = select.recv(receiver);
        select.recv(&self.receiver);
        let ready = match deadline {
            None => select.ready(),
            Some(deadline) => select.ready_deadline(deadline).map_err(|_| late())?,
        };
        if ready != left {
            let text = "the transport is stopped";
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, text));
        }
        receiver.recv().map_err(|_| io::Error::other("the worker thread failed"))
    }
}

/// Returns the error for a wait that reached its deadline.
pub(crate) fn late() -> io::Error {
    io::ErrorKind::TimedOut.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_ends_for_each_reason() {
        let stop = StopFlag::new();
        let kind =
            |receiver, deadline| stop.receive::<u8>(receiver, deadline).map_err(|e| e.kind());
        let (sender, receiver) = channel::bounded(1);
        assert_eq!(kind(&receiver, Some(Instant::now())), Err(io::ErrorKind::TimedOut));
        sender.send(7).expect("there is room");
        assert_eq!(kind(&receiver, None), Ok(7));
        let (_silent, silence) = channel::bounded(1);
        stop.set();
        assert_eq!(kind(&silence, None), Err(io::ErrorKind::ConnectionAborted));
        let other = StopFlag::new();
        drop(sender);
        let failed = other.receive(&receiver, None).map_err(|error| error.kind());
        assert_eq!(failed, Err(io::ErrorKind::Other));
    }
}
