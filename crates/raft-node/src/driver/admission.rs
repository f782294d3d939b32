//! Admission control: limits on number and size of the requests and messages that wait for the
//! core.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use quorate_runtime::wake_queue::WakeQueue;
use quorate_types::{ByteSize, MemberId};

/// Callers that wait for a response, wherever in the member their requests are.
pub(super) struct CallerLimit {
    count: AtomicUsize,
    /// Callers that have not taken their response, even if it is available.
    expecting: AtomicUsize,
    size: AtomicU64,
    count_max: usize,
    size_max: u64,
    wakers: Arc<WakeQueue>,
}

impl CallerLimit {
    /// Creates a limit of `count_max` callers with `size_max` bytes of payload together. A single
    /// request may be larger.
    pub(super) fn new(count_max: usize, size_max: u64, wakers: Arc<WakeQueue>) -> Arc<Self> {
        let count = AtomicUsize::default();
        let size = AtomicU64::default();
        Arc::new(Self {
            count,
            expecting: AtomicUsize::default(),
            size,
            count_max,
            size_max,
            wakers,
        })
    }

    /// Returns the number of waiting callers and the size of their payloads.
    pub(super) fn read(&self) -> (usize, ByteSize) {
        let size = ByteSize::new(self.size.load(Ordering::Relaxed));
        (self.count.load(Ordering::Relaxed), size)
    }

    /// Counts a caller that expects a response, until the returned value is dropped.
    pub(super) fn expect_response(self: &Arc<Self>) -> CallerGuard {
        self.expecting.fetch_add(1, Ordering::Relaxed);
        CallerGuard(self.clone())
    }

    /// Whether only the latest caller expects a response: there is no other caller, and this one
    /// does not make many requests before it takes their responses.
    pub(super) fn are_few(&self) -> bool {
        self.expecting.load(Ordering::Relaxed) <= 1
    }

    /// Admits a request with `size` bytes of payload; `None` if a limit is reached.
    pub(super) fn enter(self: &Arc<Self>, size: usize) -> Option<CallPermit> {
        let size = size as u64;
        let permit = CallPermit { callers: self.clone(), size };
        let before = self.count.fetch_add(1, Ordering::Relaxed);
        let size_before = self.size.fetch_add(size, Ordering::Relaxed);
        let fits = size_before == 0 || size_before + size <= self.size_max;
        (before < self.count_max && fits).then_some(permit)
    }
}

/// Counts one caller that expects a response.
pub(super) struct CallerGuard(Arc<CallerLimit>);

impl CallerGuard {
    /// Returns the wakers of the other callers that have a response.
    pub(super) fn wakers(&self) -> &WakeQueue {
        &self.0.wakers
    }
}

impl Drop for CallerGuard {
    fn drop(&mut self) {
        self.0.expecting.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The permit of an admitted request. Dropping it frees the permit.
pub(super) struct CallPermit {
    callers: Arc<CallerLimit>,
    size: u64,
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        self.callers.count.fetch_sub(1, Ordering::Relaxed);
        self.callers.size.fetch_sub(self.size, Ordering::Relaxed);
    }
}

/// The size of the messages that wait for the core, by sender. Excess messages of one peer are
/// dropped without affecting the others.
#[derive(Default)]
pub(super) struct Backlog {
    sizes: Mutex<BTreeMap<MemberId, u64>>,
}

impl Backlog {
    /// Whether a message of `size` bytes is admitted. If so, [`Self::leave`] must follow.
    pub(super) fn enter(&self, from: MemberId, size: usize) -> bool {
        let mut sizes = self.sizes.lock();
        let held = sizes.entry(from).or_default();
        let fits = *held == 0 || *held + size as u64 <= PEER_SIZE_MAX;
        if fits {
            *held += size as u64 + MESSAGE_OVERHEAD;
        }
        fits
    }

    /// Frees the permit of a message that the core has taken.
    pub(super) fn leave(&self, from: MemberId, size: usize) {
        let mut sizes = self.sizes.lock();
        let held = sizes.get_mut(&from).expect("it entered");
        *held -= size as u64 + MESSAGE_OVERHEAD;
    }
}

/// The limit in bytes for one peer's waiting messages: a few dozen of the largest appends. Above it
/// messages are dropped, and the peer repeats those that matter.
const PEER_SIZE_MAX: u64 = 64 << 20;

/// Bytes counted for each message in addition to its content; limits the number of empty ones.
const MESSAGE_OVERHEAD: u64 = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_are_limited_by_number_and_size() {
        let callers = CallerLimit::new(3, 100, Arc::default());
        let large = callers.enter(1_000).expect("one may have more than the bound");
        assert!(callers.enter(1).is_none());
        drop(large);
        let permits: Vec<_> = [60, 40, 0, 0].map(|size| callers.enter(size)).into();
        let taken: Vec<_> = permits.iter().map(Option::is_some).collect();
        assert_eq!(taken, [true, true, true, false]);
        drop(permits);
        assert_eq!(callers.count.load(Ordering::Relaxed), 0);
        assert_eq!(callers.size.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn callers_with_responses_not_taken_count() {
        let callers = CallerLimit::new(3, 100, Arc::default());
        let first = callers.expect_response();
        assert!(callers.are_few());
        let second = callers.expect_response();
        assert!(!callers.are_few());
        drop(first);
        assert!(callers.are_few());
        drop(second);
        assert!(callers.are_few());
    }

    #[test]
    fn excess_messages_of_one_peer_do_not_affect_others() {
        let backlog = Backlog::default();
        let [loud, quiet] = [1, 2].map(MemberId::new);
        let size = 1 << 20;
        let taken = (0..1_000).filter(|_| backlog.enter(loud, size)).count();
        assert_eq!(taken, 63);
        assert!(backlog.enter(quiet, size));
        (0..taken).for_each(|_| backlog.leave(loud, size));
        assert!(backlog.enter(loud, PEER_SIZE_MAX as usize * 2), "a single one always gets in");
    }

    #[test]
    fn empty_messages_are_limited_too() {
        let backlog = Backlog::default();
        let taken = (0..1_000_000).filter(|_| backlog.enter(MemberId::new(1), 0)).count() as u64;
        assert_eq!(taken, PEER_SIZE_MAX / MESSAGE_OVERHEAD + 1);
    }
}
