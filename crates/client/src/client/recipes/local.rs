//! What the tasks of one process share, so that they wait for each other instead of colliding.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;

use super::jobs::WorkerPool;
use super::transact::LaneTable;
use crate::client::Client;

/// The state of all handles that are derived from one.
#[derive(Default)]
pub(crate) struct LocalQueues {
    pub(crate) owner: quorate_types::threads::HandleOwner,
    pub(super) lanes: LaneTable,
    pub(super) workers: WeakTable<ScopedKey, WorkerPool>,
}

/// A key with the namespace and the caller of a handle. Only equal handles act for each other.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ScopedKey {
    key: Bytes,
    namespace: Option<Arc<[u8]>>,
    caller: Vec<u8>,
}

impl ScopedKey {
    pub(super) fn new(client: &Client, key: Bytes) -> Self {
        let caller = client.backend.caller().encode_to_vec();
        Self { key, namespace: client.namespace.clone(), caller }
    }
}

/// Values by name, which exist while they are used.
pub(super) struct WeakTable<K, V> {
    /// The values, and their number after the unused ones were last removed.
    entries: Mutex<(BTreeMap<K, Weak<V>>, usize)>,
}

impl<K, V> Default for WeakTable<K, V> {
    fn default() -> Self {
        Self { entries: Mutex::default() }
    }
}

impl<K: Ord, V: Default> WeakTable<K, V> {
    pub(super) fn get(&self, key: K) -> Arc<V> {
        let (entries, used) = &mut *self.entries.lock();
        if let Some(value) = entries.get(&key).and_then(Weak::upgrade) {
            return value;
        }
        if entries.len() > 2 * *used {
            entries.retain(|_, value| value.strong_count() > 0);
            *used = entries.len();
        }
        let value = Arc::default();
        entries.insert(key, Arc::downgrade(&value));
        value
    }
}

/// Waiting tasks in the order of their arrival. It reads no clock, so it runs in the simulator.
#[derive(Clone, Default)]
pub(super) struct WaitLine(Arc<Mutex<LineState>>);

#[derive(Default)]
struct LineState {
    /// A waiter has no waker from when it is woken until it is polled.
    waiters: BTreeMap<u64, Option<Waker>>,
    number_last: u64,
}

/// A position in a [`WaitLine`]. Dropping it leaves the line.
pub(super) struct LineTicket {
    line: WaitLine,
    number: u64,
}

impl WaitLine {
    pub(super) fn join(&self) -> LineTicket {
        let mut state = self.0.lock();
        state.number_last += 1;
        let number = state.number_last;
        state.waiters.insert(number, None);
        LineTicket { line: self.clone(), number }
    }

    /// Passes over the first waiters if they were woken and not polled since, and wakes the next.
    pub(super) fn skip_stalled(&self, client: &Client) {
        let mut state = self.0.lock();
        while let Some(first) = state.waiters.first_entry().filter(|first| first.get().is_none()) {
            first.remove();
        }
        let first = state.waiters.values_mut().next().and_then(Option::take);
        drop(state);
        first.into_iter().for_each(|waker| client.runtime.wake(waker));
    }

    /// Lets all waiters check their conditions again.
    pub(super) fn wake_all(&self, client: &Client) {
        let wakers: Vec<Waker> =
            self.0.lock().waiters.values_mut().filter_map(Option::take).collect();
        wakers.into_iter().for_each(|waker| client.runtime.wake(waker));
    }
}

impl LineTicket {
    pub(super) fn is_first(&self) -> bool {
        self.line.0.lock().waiters.keys().next() == Some(&self.number)
    }

    /// Notes that the task is still waiting. One that was passed over gets its position back.
    pub(super) fn note_poll(&self, waker: &Waker) {
        let _earlier = self.line.0.lock().waiters.insert(self.number, Some(waker.clone()));
    }

    /// Waits until all earlier tickets are dropped.
    pub(super) async fn first(&self) {
        self.until(|| self.is_first().then_some(())).await;
    }

    /// Waits until `check` returns a value.
    pub(super) async fn until<T>(&self, mut check: impl FnMut() -> Option<T>) -> T {
        poll_fn(|context| {
            self.note_poll(context.waker());
            check().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl Drop for LineTicket {
    fn drop(&mut self) {
        let mut state = self.line.0.lock();
        let _own = state.waiters.remove(&self.number);
        let next = state.waiters.first_entry().filter(|next| *next.key() > self.number);
        let next = next.and_then(|next| next.into_mut().take());
        drop(state);
        next.into_iter().for_each(Waker::wake);
    }
}
