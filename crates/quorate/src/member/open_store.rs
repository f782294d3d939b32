//! The state of a member while it is open.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{
    MappedRecursiveRwLockReadGuard, Mutex, RecursiveRwLock, RecursiveRwLockReadGuard,
};
use quorate_mvcc::Reader;

/// The state of a member. Clients that outlive the member do not keep it open.
pub(crate) struct OpenStore {
    /// `None` once it is closed. A reader may already hold it.
    reader: RecursiveRwLock<Option<Reader>>,
    /// Set first, so that new readers cannot delay closing forever.
    is_closing: AtomicBool,
    loans: Arc<Mutex<OpenReads>>,
}

/// Reads that hold the state between two steps, by number.
#[derive(Default)]
struct OpenReads {
    works: BTreeMap<u64, Arc<dyn ReadHolder>>,
    count: u64,
}

/// A holder of the state.
trait ReadHolder: Send + Sync {
    fn take_away(&self);
}

impl<W: Send> ReadHolder for Mutex<Option<W>> {
    fn take_away(&self) {
        let taken = self.lock().take();
        drop(taken);
    }
}

impl OpenStore {
    pub(crate) fn new(reader: Reader) -> Self {
        let reader = RecursiveRwLock::new(Some(reader));
        Self { reader, is_closing: AtomicBool::new(false), loans: Arc::default() }
    }

    /// Returns the state, unless it is being closed. It stays open until the guard is dropped.
    pub(crate) fn read(&self) -> Option<MappedRecursiveRwLockReadGuard<'_, Reader>> {
        if self.is_closing.load(Ordering::Relaxed) {
            return None;
        }
        RecursiveRwLockReadGuard::try_map(self.reader.read(), Option::as_ref).ok()
    }

    /// Keeps a read between two steps. The read may never continue, so it is cancelled when the
    /// state is closed. Call this while holding the state.
    pub(crate) fn lend<W: Send + 'static>(&self, work: W) -> OpenRead<W> {
        let mut loans = self.loans.lock();
        loans.count += 1;
        let number = loans.count;
        let work = Arc::new(Mutex::new(Some(work)));
        loans.works.insert(number, work.clone());
        OpenRead { loans: self.loans.clone(), number, work }
    }

    /// Closes the state once there are no more readers.
    pub(crate) fn close(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
        let reader = self.reader.write().take();
        drop(reader);
        let works = std::mem::take(&mut self.loans.lock().works);
        works.into_values().for_each(|work| work.take_away());
    }
}

/// A read between two steps. Dropping it cancels the read.
pub(crate) struct OpenRead<W> {
    loans: Arc<Mutex<OpenReads>>,
    number: u64,
    work: Arc<Mutex<Option<W>>>,
}

impl<W> OpenRead<W> {
    /// Carries out the next step; `None` if the state was closed.
    pub(crate) fn step<R>(&self, step: impl FnOnce(&mut W) -> R) -> Option<R> {
        self.work.lock().as_mut().map(step)
    }
}

impl<W> Drop for OpenRead<W> {
    fn drop(&mut self) {
        // Dropped under its lock while it is still listed, so that closing waits for that.
        *self.work.lock() = None;
        self.loans.lock().works.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{self, Sender};
    use std::time::Duration;

    use super::*;

    /// Reports the begin and the end of its drop.
    struct SlowRead(Sender<()>);

    impl Drop for SlowRead {
        fn drop(&mut self) {
            self.0.send(()).unwrap();
            std::thread::sleep(Duration::from_millis(100));
            self.0.send(()).unwrap();
        }
    }

    #[test]
    fn closing_waits_for_a_read_that_is_being_dropped() {
        let is_closing = AtomicBool::new(false);
        let store =
            OpenStore { reader: RecursiveRwLock::new(None), is_closing, loans: Arc::default() };
        let (sender, steps) = mpsc::channel();
        let read = store.lend(SlowRead(sender));
        let dropping = std::thread::spawn(move || drop(read));
        steps.recv().unwrap();
        store.close();
        assert!(steps.try_recv().is_ok(), "the read still holds the state");
        dropping.join().unwrap();
    }
}
