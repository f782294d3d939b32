//! The descriptors of a run. Their numbers are above those of the kernel.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;

use super::calls::{CallResult, Errno};
use super::guests;
use super::polling::{PollSet, READABLE, WRITABLE};
use super::sockets::SimulatedSocket;
use crate::service::executor::{ProcessId, current};
use crate::service::machines;

/// What a descriptor and its duplicates refer to.
pub(super) struct Description {
    pub(super) process: ProcessId,
    pub(super) flags: Cell<i64>,
    pub(super) object: SystemObject,
    watchers: Arc<Watchers>,
}

pub(super) enum SystemObject {
    Socket(RefCell<SimulatedSocket>),
    PollSet(PollSet),
    Counter(Cell<u64>),
    /// The counter that wakes the main runtime of a process.
    RuntimeWaker,
}

/// Those that wait for the next change of an object.
#[derive(Default)]
struct Watchers(Mutex<Vec<Waker>>);

thread_local! {
    static TABLE: RefCell<BTreeMap<i64, Rc<Description>>> = RefCell::default();
    static COUNT: Cell<i64> = const { Cell::new(0) };
}

pub(super) fn open(object: SystemObject, flags: i64) -> i64 {
    let flags = Cell::new(flags & NON_BLOCKING);
    insert(Rc::new(Description { process: current(), flags, object, watchers: Arc::default() }))
}

pub(super) fn insert(description: Rc<Description>) -> i64 {
    // A waker may leak to another run, where its number must mean nothing.
    static COUNTERS: AtomicI64 = AtomicI64::new(0);
    let number = match description.object {
        SystemObject::Counter(_) | SystemObject::RuntimeWaker => {
            FIRST + RANGE + COUNTERS.fetch_add(1, Ordering::Relaxed) % RANGE
        }
        _ => FIRST + COUNT.replace(COUNT.get() + 1) % RANGE,
    };
    TABLE.with_borrow_mut(|table| table.insert(number, description));
    number
}

pub(super) fn find(number: i64) -> Option<Rc<Description>> {
    TABLE.with_borrow(|table| table.get(&number).cloned())
}

pub(super) fn close(number: i64) {
    drop(TABLE.with_borrow_mut(|table| table.remove(&number)));
}

pub(in crate::service) fn close_all() {
    drop(TABLE.take());
}

pub(super) fn is_simulated(number: i64) -> bool {
    number >= FIRST
}

pub(super) fn is_counter(number: i64) -> bool {
    number >= FIRST + RANGE
}

impl Description {
    /// Returns that of a descriptor of the present process.
    pub(super) fn of(number: i64) -> CallResult<Rc<Self>> {
        let own = find(number).filter(|it| it.process == current());
        Ok(own.ok_or(if is_simulated(number) { FOREIGN } else { REAL })?)
    }

    /// Returns its readiness, and wakes `watcher` when that may have changed.
    pub(super) fn events(&self, watcher: &Waker) -> u32 {
        self.watch(watcher);
        match &self.object {
            SystemObject::Socket(socket) => socket.borrow_mut().events(&self.waker()),
            SystemObject::Counter(count) if count.get() > 0 => READABLE | WRITABLE,
            _ => 0,
        }
    }

    /// Returns a waker for all that watch it.
    pub(super) fn waker(&self) -> Waker {
        self.watchers.clone().into()
    }

    /// Repeats an attempt until it is ready, if the descriptor blocks.
    pub(super) fn attempt<T>(
        &self,
        timeout: Option<Duration>,
        mut attempt: impl FnMut(&mut Context<'_>) -> Poll<CallResult<T>>,
    ) -> CallResult<T> {
        let own = self.waker();
        let mut attempt = || match machines::is_running(self.process) {
            true => attempt(&mut Context::from_waker(&own)),
            false => Poll::Ready(Err(Errno::Reset.into())),
        };
        guests::count_late_call();
        if let Poll::Ready(result) = attempt() {
            return result;
        }
        let timeout = if self.is_blocking() { timeout } else { Some(Duration::ZERO) };
        let result = guests::wait_for_input(timeout, |waker| {
            self.watch(waker);
            attempt()
        });
        result?.ok_or(Errno::WouldBlock)?
    }

    pub(super) fn is_blocking(&self) -> bool {
        self.flags.get() & NON_BLOCKING == 0
    }

    fn watch(&self, watcher: &Waker) {
        let mut watchers = self.watchers.0.lock();
        if watchers.iter().all(|it| it.data() != watcher.data()) {
            watchers.push(watcher.clone());
        }
    }
}

impl Wake for Watchers {
    fn wake(self: Arc<Self>) {
        let watchers = std::mem::take(&mut *self.0.lock());
        watchers.into_iter().for_each(Waker::wake);
    }
}

/// As in `sockets.c`: one range for sockets and sets, and then one for counters.
const FIRST: i64 = 1 << 30;
const RANGE: i64 = 1 << 29;

const NON_BLOCKING: i64 = 0o4000;

const FOREIGN: &str = "uses a socket or a runtime of another process. Create clients and their \
    pools in the process, not in a static or captured value";
const REAL: &str = "uses a real socket, pipe or runtime. Open sockets within the process, and \
    replace what is outside with a `server` of the simulation";
