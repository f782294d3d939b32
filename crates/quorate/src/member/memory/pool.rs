//! The memory of all responses in flight, for all callers of a member.
//!
//! The size of a response is unknown until it is read, so a long read reserves each step. One half
//! of the pool is for those reads, and the other for responses that wait for the network. The
//! oldest read may exceed its half, so reads never wait for each other in a circle, and a response
//! of any size is completed.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use quorate_raft_node::driver::Signal;
use quorate_types::{ByteSize, Instant, WaitQueue, WaitTicket};

/// Decides which reads may go on. It reads no clock.
pub(crate) struct ResponsePool {
    size: AtomicU64,
    state: Mutex<PoolState>,
    is_tight: AtomicBool,
}

#[derive(Default)]
struct PoolState {
    /// When each read last asked, oldest read first. One that is no longer polled drops out.
    reads: BTreeMap<WaitTicket, Instant>,
    /// The reads that were refused. The tickets of all reads come from this queue.
    waiting: WaitQueue<Arc<Signal>>,
    reserved_size: u64,
    accounts_opened: u64,
    /// The size and the number of each account with unsent responses.
    unsent: BTreeSet<(u64, u64)>,
    unsent_size: u64,
}

/// The position of a read among the others, and the memory that it has reserved.
pub(crate) struct ReadTurn {
    pool: Arc<ResponsePool>,
    ticket: WaitTicket,
    size: u64,
    /// Fires when the read should ask again.
    pub(crate) signal: Arc<Signal>,
}

/// The responses that wait until one caller takes them. Not for applications.
#[doc(hidden)]
pub struct UnsentResponses {
    pool: Arc<ResponsePool>,
    number: u64,
    size: u64,
    /// When the caller last took bytes, or had none to take.
    progressed: Instant,
}

impl ResponsePool {
    pub(crate) fn new(size: ByteSize) -> Arc<Self> {
        Arc::new(Self {
            size: size.bytes().into(),
            state: Mutex::default(),
            is_tight: false.into(),
        })
    }

    pub(crate) fn resize(&self, size: ByteSize) {
        self.size.store(size.bytes(), Ordering::Relaxed);
        self.publish(self.state.lock(), true);
    }

    fn half(&self) -> u64 {
        self.size.load(Ordering::Relaxed) / 2
    }

    /// Returns whether a further long read would probably have to wait.
    pub(crate) fn is_tight(&self) -> bool {
        self.is_tight.load(Ordering::Relaxed)
    }

    /// Returns the bytes that are reserved or unsent, and the number of reads that wait.
    pub(crate) fn usage(&self) -> (ByteSize, usize) {
        let state = self.state.lock();
        (ByteSize::new(state.reserved_size + state.unsent_size), state.waiting.len())
    }

    fn next_account_number(&self) -> u64 {
        let mut state = self.state.lock();
        state.accounts_opened += 1;
        state.accounts_opened
    }

    /// Ends a change. If that `may_help`, the first read that waits asks again.
    fn publish(&self, state: MutexGuard<'_, PoolState>, may_help: bool) {
        let lacks_step = state.reserved_size > 0 && state.reserved_size + STEP_SIZE > self.half();
        let is_tight = !state.waiting.is_empty() || lacks_step || state.unsent_size > self.half();
        self.is_tight.store(is_tight, Ordering::Relaxed);
        let first = if may_help { state.waiting.first().cloned() } else { None };
        drop(state);
        if let Some(signal) = first {
            signal.fire();
        }
    }
}

impl PoolState {
    /// Removes the first reads that are no longer polled. They keep their memory, and get their
    /// position back when they ask again.
    fn skip_abandoned(&mut self, now: Instant) {
        loop {
            let firsts = [self.reads.keys().next().copied(), self.waiting.first_ticket()];
            let is_abandoned = |ticket: &WaitTicket| now >= self.reads[ticket] + ABANDONED_AFTER;
            let Some(ticket) = firsts.into_iter().flatten().find(is_abandoned) else { return };
            self.reads.remove(&ticket);
            self.waiting.remove(ticket);
        }
    }

    /// Returns the size of the largest account with unsent responses.
    fn largest_unsent_size(&self) -> u64 {
        self.unsent.last().map_or(0, |(size, _)| *size)
    }
}

impl ReadTurn {
    pub(crate) fn new(pool: Arc<ResponsePool>) -> Self {
        let ticket = pool.state.lock().waiting.draw_ticket();
        Self { pool, ticket, size: 0, signal: Arc::default() }
    }

    /// Reserves a further step for a response that has `size` bytes. If that returns `false`, ask
    /// again at the signal, and at the latest after [`ASKING_INTERVAL`].
    pub(crate) fn reserve_step(&mut self, size: u64, now: Instant) -> bool {
        let half = self.pool.half();
        let wanted = size + STEP_SIZE;
        let mut state = self.pool.state.lock();
        state.reads.insert(self.ticket, now);
        state.skip_abandoned(now);
        let reserved = state.reserved_size - self.size + wanted;
        let is_oldest = state.reads.keys().next() == Some(&self.ticket);
        let is_next = !state.waiting.has_waiter_before(self.ticket);
        // One slow caller does not stop a read that stays within its half.
        let largest = if wanted <= half { state.largest_unsent_size() } else { 0 };
        let has_turn = is_oldest || (is_next && reserved <= half);
        let is_granted = has_turn && state.unsent_size - largest <= half;
        let has_waited = if is_granted {
            state.reserved_size = reserved;
            self.size = wanted;
            state.waiting.remove(self.ticket).is_some()
        } else {
            state.waiting.insert(self.ticket, self.signal.clone());
            false
        };
        self.pool.publish(state, has_waited);
        is_granted
    }

    /// Keeps the position of a read whose step takes longer than [`ASKING_INTERVAL`].
    pub(crate) fn keep(&self, now: Instant) {
        self.pool.state.lock().reads.insert(self.ticket, now);
    }
}

impl Drop for ReadTurn {
    fn drop(&mut self) {
        let mut state = self.pool.state.lock();
        state.reads.remove(&self.ticket);
        state.waiting.remove(self.ticket);
        state.reserved_size -= self.size;
        self.pool.publish(state, true);
    }
}

impl UnsentResponses {
    /// So few bytes are not counted.
    pub const SIZE_MIN: usize = 64 << 10;

    /// How often a server with unsent responses calls [`Self::is_in_the_way`].
    pub const CHECK_INTERVAL: Duration = Duration::from_millis(250);

    pub(crate) fn new(pool: Arc<ResponsePool>) -> Self {
        Self { number: pool.next_account_number(), pool, size: 0, progressed: Instant::ZERO }
    }

    /// Sets the memory of the responses.
    pub fn set_size(&mut self, size: usize, now: Instant) {
        let size = if size < Self::SIZE_MIN { 0 } else { size as u64 };
        let before = std::mem::replace(&mut self.size, size);
        if before == 0 {
            self.progressed = now;
        }
        if size != before {
            let mut state = self.pool.state.lock();
            state.unsent.remove(&(before, self.number));
            state.unsent.extend((size > 0).then_some((size, self.number)));
            state.unsent_size = state.unsent_size - before + size;
            self.pool.publish(state, size < before);
        }
    }

    /// Notes that the caller has taken a part.
    pub fn note_progress(&mut self, now: Instant) {
        self.progressed = now;
    }

    /// Returns whether the responses must be dropped, because their caller does not take them and
    /// other reads wait for the memory, or responses that never wait have taken twice the pool.
    pub fn is_in_the_way(&self, now: Instant) -> bool {
        if self.size == 0 || now < self.progressed + STALLED_AFTER {
            return false;
        }
        let state = self.pool.state.lock();
        let holds_up_reads = state.unsent_size > self.pool.half() && !state.waiting.is_empty();
        let beside_largest = state.unsent_size - state.largest_unsent_size();
        holds_up_reads || beside_largest > 4 * self.pool.half()
    }

    /// Returns whether nothing is counted.
    pub fn is_empty(&self) -> bool {
        self.size == 0
    }
}

impl Drop for UnsentResponses {
    fn drop(&mut self) {
        self.set_size(0, self.progressed);
    }
}

impl std::fmt::Debug for UnsentResponses {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("UnsentResponses").field(&self.size).finish()
    }
}

/// What a step adds to a response, approximately: 2,000 records, or as many KiB.
const STEP_SIZE: u64 = 2 << 20;

/// A read that waits shows this often that it is still polled.
pub(crate) const ASKING_INTERVAL: Duration = Duration::from_millis(200);
const ABANDONED_AFTER: Duration = Duration::from_millis(600);

/// A caller takes a part of 64 KiB within this time from 260 kbit/s on.
const STALLED_AFTER: Duration = Duration::from_secs(2);
