//! Turns: every actor is a thread, and only the thread that has the turn runs.
//!
//! An actor keeps its turn until it waits for something: a response, a time, its end. Then the
//! simulator continues, and returns the turn when the actor's wait is over. So the threads of a run
//! take the same steps in the same order every time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use quorate::Error;
use quorate::backend::dispatch::Dispatcher;
use quorate::monitoring::Status;
use quorate::simulation::PrefixAdmission;
use quorate_kv_api::receipts::WriteTag;
use quorate_kv_api::{AuthQuery, Caller, Command, Query, Response, ViewQuery};
use quorate_mvcc::{LimitedPrefixes, Members};
use quorate_raft_node::driver::Completer;
use quorate_runtime::executor::TaskFuture;
use quorate_runtime::threads::RunOver;
use quorate_types::{Instant, since};

/// The state shared by the simulator and the actors of one run.
pub(crate) struct ActorHub {
    shared: Mutex<TurnState>,
    simulator: Condvar,
    actors: Vec<Condvar>,
    pub(crate) remote: Arc<super::remote::RemoteLog>,
    pub(crate) executors: super::executors::ExecutorTable,
}

/// A request of an actor to the simulator.
pub(crate) enum ActorOp {
    /// A request to one incarnation of a member.
    Request {
        slot: usize,
        incarnation: u64,
        caller: Caller,
        request: CallKind,
        /// The tag of a remote client's write.
        tag: Option<WriteTag>,
        timeout: Duration,
        completer: Completer<Result<Response, Error>>,
    },
    /// A background task for a member, with a unique number.
    Task { slot: usize, incarnation: u64, number: u64, task: TaskFuture },
    /// Starts the remote client of an actor.
    Connect { actor: usize, dispatcher: Arc<Dispatcher> },
    /// Cancels a task.
    Withdrawal { number: u64 },
    /// Requests the status of a member.
    Status { slot: usize, incarnation: u64, completer: Completer<Result<Status, Error>> },
    /// Requests the health of all members, to be shown by the next status.
    HealthReport { slot: usize, incarnation: u64 },
    /// Reads history or usage.
    Query {
        slot: usize,
        incarnation: u64,
        caller: Caller,
        query: ViewQuery,
        completer: Completer<Result<Response, Error>>,
    },
    /// Reads users and roles.
    Users {
        slot: usize,
        incarnation: u64,
        caller: Caller,
        query: AuthQuery,
        completer: Completer<Result<Response, Error>>,
    },
}

/// The content of a call.
#[derive(Clone)]
pub(crate) enum CallKind {
    Command(Command),
    Query(Query),
}

impl CallKind {
    /// Returns whether this is a command that members apply only once they also check callers.
    pub(crate) fn needs_users(&self) -> bool {
        matches!(self, Self::Command(command) if command.since() >= since::USERS)
    }
}

/// The present wait of an actor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ActorWait {
    /// Counts the waits of the actor: wake-ups scheduled for earlier ones are ignored.
    pub(crate) number: u64,
    /// Time when the wait ends in any case.
    pub(crate) until: Option<Instant>,
}

/// The simulated members, as far as actors can observe them.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterView {
    /// Virtual time.
    pub(crate) now: Instant,
    /// Incarnation of each member, if it runs.
    pub(crate) incarnations: Vec<Option<u64>>,
    /// The prefixes with limits at each member, if it has any.
    pub(crate) limits: Vec<Option<Arc<LimitedPrefixes>>>,
    /// The members in the state of each running member.
    pub(crate) memberships: Vec<Option<Arc<Members>>>,
    /// The member that the actors of each node use.
    pub(crate) hosts: Vec<usize>,
    /// The space at the member of the actor that has the turn.
    pub(crate) space: super::actor::QuotaUsage,
    /// Whether faults are over.
    pub(crate) healed: bool,
}

/// An actor kept its turn for so long that it must be waiting for something outside the simulation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StuckActor;

#[derive(Default)]
struct TurnState {
    /// The actor that has the turn; `None` if the simulator has it.
    turn: Option<usize>,
    waiting: Vec<ActorWait>,
    ended: Vec<bool>,
    /// Actors that were woken.
    woken: Vec<usize>,
    asks: Vec<ActorOp>,
    /// Counts the unique numbers.
    uniques: u64,
    /// Counts the tasks of members.
    tasks: u64,
    /// The load of limited prefixes, by member and incarnation.
    admissions: BTreeMap<(usize, u64), Arc<PrefixAdmission>>,
    seen: ClusterView,
    /// Whether the run is over: actors that wait then end.
    over: bool,
}

impl ActorHub {
    pub(crate) fn new(actors: usize) -> Self {
        let shared = TurnState {
            waiting: vec![ActorWait { number: 0, until: None }; actors],
            ended: vec![false; actors],
            ..TurnState::default()
        };
        Self {
            shared: Mutex::new(shared),
            simulator: Condvar::new(),
            remote: Arc::default(),
            executors: Default::default(),
            actors: (0..actors).map(|_| Condvar::new()).collect(),
        }
    }

    /// Locks the state. A poisoned lock can only come from a bug in this module, which shows
    /// elsewhere.
    fn lock(&self) -> MutexGuard<'_, TurnState> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the limited prefixes of a running incarnation and their load, if it has any.
    pub(crate) fn admission(
        &self,
        slot: usize,
        incarnation: u64,
    ) -> Option<(Arc<LimitedPrefixes>, Arc<PrefixAdmission>)> {
        let mut shared = self.lock();
        let prefixes = shared.seen.limits.get(slot)?.clone()?;
        Some((prefixes, shared.admissions.entry((slot, incarnation)).or_default().clone()))
    }

    /// Returns the members in the state of a running member.
    pub(crate) fn members(&self, slot: usize) -> Option<Arc<Members>> {
        self.lock().seen.memberships.get(slot)?.clone()
    }

    // The simulator's side.

    /// Lets an actor run until it waits or ends.
    pub(crate) fn give_turn(&self, actor: usize, seen: ClusterView) -> Result<(), StuckActor> {
        let mut shared = self.lock();
        assert!(!shared.ended[actor], "actor {actor} has ended");
        shared.seen = seen;
        shared.turn = Some(actor);
        self.actors[actor].notify_one();
        while shared.turn.is_some() {
            let waited = self.simulator.wait_timeout(shared, TURN_MAX);
            let (again, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
            shared = again;
            if timeout.timed_out() && shared.turn.is_some() {
                return Err(StuckActor);
            }
        }
        Ok(())
    }

    /// Sets the time for code that runs outside of an actor's turn.
    pub(crate) fn set_time(&self, now: Instant) {
        self.lock().seen.now = now;
    }

    /// Returns what an actor waits for; `None` once it has ended.
    pub(crate) fn waiting(&self, actor: usize) -> Option<ActorWait> {
        let shared = self.lock();
        (!shared.ended[actor]).then(|| shared.waiting[actor])
    }

    /// Returns the requests since the last call, in order.
    pub(crate) fn take_asks(&self) -> Vec<ActorOp> {
        std::mem::take(&mut self.lock().asks)
    }

    /// Returns the actors that were woken since the last call.
    pub(crate) fn take_woken(&self) -> Vec<usize> {
        std::mem::take(&mut self.lock().woken)
    }

    /// Ends the run: every waiting actor unwinds.
    pub(crate) fn end(&self) {
        self.lock().over = true;
        self.actors.iter().for_each(Condvar::notify_one);
    }

    // The actors' side.

    /// Waits for the first turn of an actor; returns whether there is one.
    pub(crate) fn enter(self: &Arc<Self>, actor: usize) -> bool {
        CURRENT.set(Some((self.clone(), actor)));
        let shared = self.lock();
        self.await_turn(shared, actor)
    }

    /// Records that the actor has ended and yields its last turn.
    pub(crate) fn leave(&self, actor: usize) {
        CURRENT.set(None);
        let mut shared = self.lock();
        shared.ended[actor] = true;
        if shared.turn == Some(actor) {
            shared.turn = None;
            self.simulator.notify_one();
        }
    }

    /// Reads the state that the present actor can observe.
    pub(crate) fn seen<T>(&self, look: impl FnOnce(&ClusterView) -> T) -> T {
        look(&self.lock().seen)
    }

    /// Returns a number that is unique in a run.
    pub(crate) fn count(&self) -> u64 {
        let mut shared = self.lock();
        shared.uniques += 1;
        shared.uniques
    }

    /// Passes a task to a member; returns its number.
    pub(crate) fn leave_task(&self, slot: usize, incarnation: u64, task: TaskFuture) -> u64 {
        let mut shared = self.lock();
        shared.tasks += 1;
        let number = shared.tasks;
        shared.asks.push(ActorOp::Task { slot, incarnation, number, task });
        number
    }

    pub(crate) fn ask(&self, ask: ActorOp) {
        self.lock().asks.push(ask);
    }

    /// Yields the turn until the actor is woken, or `until`. May return early.
    pub(crate) fn wait(&self, actor: usize, until: Option<Instant>) {
        let mut shared = self.lock();
        let number = shared.waiting[actor].number + 1;
        shared.waiting[actor] = ActorWait { number, until };
        shared.turn = None;
        self.simulator.notify_one();
        if !self.await_turn(shared, actor) && !std::thread::panicking() {
            std::panic::resume_unwind(Box::new(RunOver));
        }
    }

    fn await_turn(&self, mut shared: MutexGuard<'_, TurnState>, actor: usize) -> bool {
        while shared.turn != Some(actor) && !shared.over {
            shared = self.actors[actor].wait(shared).unwrap_or_else(PoisonError::into_inner);
        }
        !shared.over
    }

    /// Sleeps in virtual time.
    pub(crate) fn sleep(&self, actor: usize, duration: Duration) {
        let until = self.seen(|seen| seen.now) + duration;
        while self.seen(|seen| seen.now) < until {
            self.wait(actor, Some(until));
        }
    }

    /// Polls until the result is ready, or until a time.
    pub(crate) fn block_on<T>(
        self: &Arc<Self>,
        actor: usize,
        until: Option<Instant>,
        mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Option<T> {
        let waker = Waker::from(Arc::new(TurnWaker { stage: self.clone(), actor }));
        let mut context = Context::from_waker(&waker);
        loop {
            if let Poll::Ready(value) = poll(&mut context) {
                return Some(value);
            }
            if until.is_some_and(|until| self.seen(|seen| seen.now) >= until) {
                return None;
            }
            self.wait(actor, until);
        }
    }
}

/// Wakes an actor: the simulator will give it a turn.
struct TurnWaker {
    stage: Arc<ActorHub>,
    actor: usize,
}

impl Wake for TurnWaker {
    fn wake(self: Arc<Self>) {
        let mut shared = self.stage.lock();
        if !shared.woken.contains(&self.actor) {
            shared.woken.push(self.actor);
        }
    }
}

thread_local! {
    /// The actor that runs on this thread.
    static CURRENT: RefCell<Option<(Arc<ActorHub>, usize)>> = const { RefCell::new(None) };
}

/// Returns the actor that runs on this thread.
///
/// # Panics
///
/// Panics on every other thread: waiting there would block a simulation for ever.
pub(crate) fn current() -> (Arc<ActorHub>, usize) {
    CURRENT
        .with_borrow(|current| current.clone())
        .expect("only an actor's own thread can wait in a simulation, not one that it started")
}

/// An actor that runs for longer without waiting must be waiting outside the simulation.
const TURN_MAX: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(nanos: u64) -> ClusterView {
        ClusterView { now: Instant::from_nanos(nanos), ..ClusterView::default() }
    }

    #[test]
    fn only_the_actor_whose_turn_it_is_runs() {
        let stage = Arc::new(ActorHub::new(2));
        let steps = Arc::new(Mutex::new(Vec::new()));
        let threads: Vec<_> = (0..2)
            .map(|actor| {
                let stage = stage.clone();
                let steps = steps.clone();
                std::thread::spawn(move || {
                    assert!(stage.enter(actor));
                    for step in 0..3 {
                        steps.lock().expect("no panic").push((actor, step));
                        stage.sleep(actor, Duration::from_nanos(10));
                    }
                    stage.leave(actor);
                })
            })
            .collect();
        for round in 0..4 {
            for actor in [1, 0] {
                stage.give_turn(actor, seen(10 * round)).expect("it waits soon");
                let until = (round < 3).then(|| Instant::from_nanos(10 * round + 10));
                assert_eq!(stage.waiting(actor).map(|w| w.until), until.map(Some));
            }
        }
        threads.into_iter().for_each(|thread| thread.join().expect("no panic"));
        let expected = [(1, 0), (0, 0), (1, 1), (0, 1), (1, 2), (0, 2)];
        assert_eq!(*steps.lock().expect("no panic"), expected);
    }

    #[test]
    fn a_response_wakes_the_actor_that_waits_for_it() {
        let stage = Arc::new(ActorHub::new(1));
        let (completer, mut completion) = quorate_raft_node::driver::completion::<u8>();
        let actor = {
            let stage = stage.clone();
            std::thread::spawn(move || {
                assert!(stage.enter(0));
                let response = stage
                    .block_on(0, None, |context| std::pin::Pin::new(&mut completion).poll(context));
                stage.leave(0);
                response
            })
        };
        stage.give_turn(0, seen(0)).expect("it waits");
        assert!(stage.take_woken().is_empty());
        completer.complete(7);
        assert_eq!(stage.take_woken(), [0]);
        stage.give_turn(0, seen(1)).expect("it ends");
        assert_eq!(stage.waiting(0), None);
        assert_eq!(actor.join().expect("no panic"), Some(Ok(7)));
    }

    #[test]
    fn actors_that_wait_at_the_end_of_the_run_end() {
        let stage = Arc::new(ActorHub::new(2));
        let waits = {
            let stage = stage.clone();
            std::thread::spawn(move || {
                assert!(stage.enter(0));
                stage.sleep(0, Duration::from_secs(1));
            })
        };
        let never_began = {
            let stage = stage.clone();
            std::thread::spawn(move || stage.enter(1))
        };
        stage.give_turn(0, seen(0)).expect("it waits");
        stage.end();
        let unwound = waits.join().expect_err("it unwinds");
        assert!(unwound.is::<RunOver>());
        assert!(!never_began.join().expect("no panic"));
    }
}
