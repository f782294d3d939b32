//! `epoll`, `poll` and `eventfd`.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;

use super::calls::{CallResult, Errno, SystemCall};
use super::descriptors::{self, Description, SystemObject};
use super::guests;
use crate::service::runtime;

#[derive(Default)]
pub(super) struct PollSet {
    interests: RefCell<BTreeMap<i64, PollInterest>>,
    changes: Arc<Mutex<PollChanges>>,
}

struct PollInterest {
    mask: u32,
    token: u64,
    waker: Waker,
}

#[derive(Default)]
struct PollChanges {
    descriptors: VecDeque<i64>,
    waiter: Option<Waker>,
}

struct InterestWaker(i64, Arc<Mutex<PollChanges>>);

impl Wake for InterestWaker {
    fn wake(self: Arc<Self>) {
        self.1.lock().descriptors.push_back(self.0);
        let waiter = self.1.lock().waiter.take();
        waiter.into_iter().for_each(Waker::wake);
    }
}

pub(super) fn create() -> i64 {
    descriptors::open(SystemObject::PollSet(PollSet::default()), 0)
}

pub(super) fn add(set: i64, descriptor: i64, mask: u32, token: &[u8]) -> CallResult<()> {
    Description::of(descriptor)?;
    let token = u64::from_ne_bytes(*token.first_chunk().ok_or(Errno::Invalid)?);
    let set = Description::of(set)?;
    let set = PollSet::of(&set)?;
    let waker = Waker::from(Arc::new(InterestWaker(descriptor, set.changes.clone())));
    waker.wake_by_ref();
    set.interests.borrow_mut().insert(descriptor, PollInterest { mask, token, waker });
    Ok(())
}

pub(super) fn remove(set: i64, descriptor: i64) -> CallResult<()> {
    let set = descriptors::find(set).ok_or(Errno::NotFound)?;
    PollSet::of(&set)?.interests.borrow_mut().remove(&descriptor);
    Ok(())
}

/// Returns the count of the events. The main runtime does not wait here, but ends its step.
pub(super) fn wait(set: i64, timeout: Option<Duration>, call: &mut SystemCall) -> CallResult {
    let set = Description::of(set)?;
    let set = PollSet::of(&set)?;
    let count = set.collect(call.bytes());
    if !guests::is_calling() {
        let idle = if count > 0 { Some(Duration::ZERO) } else { timeout };
        set.changes.lock().waiter = runtime::note_idle(idle);
        return Ok(count);
    }
    guests::count_late_call();
    if count > 0 {
        return Ok(count);
    }
    let found = guests::wait_for_input(timeout, |waker| {
        set.changes.lock().waiter = Some(waker.clone());
        if_any(set.collect(call.bytes()))
    });
    Ok(found?.unwrap_or(0))
}

impl PollSet {
    fn of(description: &Description) -> CallResult<&Self> {
        match &description.object {
            SystemObject::PollSet(set) => Ok(set),
            _ => Err(Errno::Invalid.into()),
        }
    }

    /// Writes pairs of events and tokens, and returns their count.
    fn collect(&self, output: &mut [u8]) -> i64 {
        let mut reported = Vec::new();
        for slot in output.as_chunks_mut::<16>().0 {
            let changed = std::iter::from_fn(|| self.changes.lock().descriptors.pop_front());
            let mut changed = changed.filter(|it| !reported.contains(it));
            let Some((descriptor, pair)) = changed.find_map(|it| Some((it, self.check(it)?)))
            else {
                break;
            };
            slot.copy_from_slice(pair.map(u64::to_ne_bytes).as_flattened());
            reported.push(descriptor);
        }
        for descriptor in &reported {
            let mask = self.interests.borrow()[descriptor].mask;
            if mask & ONE_SHOT != 0 {
                self.interests.borrow_mut().remove(descriptor);
            } else if mask & EDGE_TRIGGERED == 0 {
                self.changes.lock().descriptors.push_back(*descriptor);
            }
        }
        reported.len() as i64
    }

    fn check(&self, descriptor: i64) -> Option<[u64; 2]> {
        let interests = self.interests.borrow();
        let PollInterest { mask, token, waker } = interests.get(&descriptor)?;
        let events = descriptors::find(descriptor)?.events(waker) & (mask | FAILED | HUNG_UP);
        (events != 0).then_some([events.into(), *token])
    }
}

/// Takes a list of `pollfd`. It leaves one with only real descriptors to the kernel.
pub(super) fn poll(list: &mut [u8], timeout: Option<Duration>) -> CallResult {
    let (list, _) = list.as_chunks_mut();
    let number = |it: &[u8; 8]| i64::from(i32::from_ne_bytes([it[0], it[1], it[2], it[3]]));
    if !list.iter().map(number).any(descriptors::is_simulated) {
        return Err(Errno::NotFound.into());
    }
    let mut entries = Vec::new();
    for entry in list.iter_mut().filter(|it| number(it) >= 0) {
        entries.push((Description::of(number(entry))?, entry));
    }
    let mut look = |waker: &Waker| {
        let mut count = 0;
        for (description, entry) in &mut entries {
            let mask = u32::from(u16::from_ne_bytes([entry[4], entry[5]])) | FAILED | HUNG_UP;
            let events = (description.events(waker) & mask) as u16;
            entry[6..].copy_from_slice(&events.to_ne_bytes());
            count += i64::from(events != 0);
        }
        if_any(count)
    };
    match look(Waker::noop()) {
        Poll::Ready(count) => Ok(count),
        Poll::Pending => Ok(guests::wait_for_input(timeout, look)?.unwrap_or(0)),
    }
}

pub(super) fn create_counter(count: u64, flags: i64) -> i64 {
    let object = match runtime::is_being_built() {
        true => SystemObject::RuntimeWaker,
        false => SystemObject::Counter(Cell::new(count)),
    };
    descriptors::open(object, flags)
}

/// Adds to a counter or takes its value. Any process may wake a runtime in this way.
pub(super) fn use_counter(number: i64, is_write: bool, call: &mut SystemCall) -> CallResult {
    let added = u64::from_ne_bytes(*call.bytes().first_chunk().ok_or(Errno::Invalid)?);
    let Some(description) = descriptors::find(number) else { return Ok(8) };
    match &description.object {
        SystemObject::Counter(count) if is_write => {
            count.set(count.get().saturating_add(added));
            description.waker().wake();
        }
        SystemObject::Counter(count) => {
            let taken = description.attempt(None, |_| if_any(count.take() as i64).map(Ok))?;
            call.set_output(&taken.to_ne_bytes());
        }
        // The executor notices woken tasks and the timers of guests by itself.
        _ => {}
    }
    Ok(8)
}

fn if_any(count: i64) -> Poll<i64> {
    if count == 0 { Poll::Pending } else { Poll::Ready(count) }
}

pub(super) const READABLE: u32 = 0x1;
pub(super) const WRITABLE: u32 = 0x4;
pub(super) const FAILED: u32 = 0x8;
pub(super) const HUNG_UP: u32 = 0x10;
pub(super) const PEER_CLOSED: u32 = 0x2000;
const ONE_SHOT: u32 = 1 << 30;
const EDGE_TRIGGERED: u32 = 1 << 31;
