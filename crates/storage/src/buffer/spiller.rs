//! The thread that spills frozen layers.
//!
//! It lasts as long as its engine. glibc gives each new thread the next of its arenas, and each
//! arena would keep the memory of a spill.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

pub(super) struct Spiller {
    orders: SyncSender<()>,
    thread: JoinHandle<()>,
}

impl Spiller {
    /// Starts the thread, unless the system refuses that.
    pub(super) fn start(spill: impl Fn() + Send + 'static) -> Option<Self> {
        let (orders, received) = sync_channel(1);
        let work = move || received.into_iter().for_each(|()| spill());
        let thread = thread::Builder::new().name("quorate-spill".to_owned()).spawn(work).ok()?;
        Some(Self { orders, thread })
    }

    /// Makes a spill begin after this call.
    pub(super) fn order(&self) {
        // Either an order waits already, or the thread has panicked, and the writers spill.
        let _ = self.orders.try_send(());
    }

    /// Waits for the ordered spill, and for the end of the thread.
    pub(super) fn join(self) {
        drop(self.orders);
        let _panicked = self.thread.join();
    }
}
