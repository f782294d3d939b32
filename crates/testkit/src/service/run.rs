//! One run of a plan, on a thread of its own, so that all thread-local values are new.

use std::any::Any;
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quorate::simulation::machine::{set_driver, set_machine, set_observer};
use quorate_runtime::threads::set_scheduler;
use tokio::sync::oneshot;

use super::builder::Scenario;
use super::devices::CurrentMachine;
use super::executor::{self, SIMULATION, now};
use super::journal::{self, JOURNAL, Journal};
use super::local::run_local;
use super::machines::{self, EndCause};
use super::names::{NAMES, NameTable};
use super::plan::ServicePlan;
use super::store_calls::CallObserver;
use super::system::{self, descriptors, guests, sampling};
use super::threads::Coroutines;
use super::{env, exits, folders, links, listener, phases, remote_client, runtime, store_events};
use crate::panics;
use crate::sim::secs;
use crate::violation::Violation;

/// What the thread that waits for a run sees of it.
struct RunProgress {
    news: Sender<RunNews>,
    polls: AtomicU64,
    /// The run fails instead of this poll, because that has never ended in an earlier attempt.
    last_poll: Option<(u64, Violation)>,
    machine: AtomicUsize,
    /// Whether its violation is decided, and only its processes are left to end.
    is_ending: AtomicBool,
    is_spinning: AtomicBool,
    /// The source line at which the run has first waited for long, or at which it spins.
    line: OnceLock<String>,
}

enum RunNews {
    /// Its tasks never wait. They go on until their line is known.
    Spins,
    Ended(Box<Journal>),
    Panicked(Box<dyn Any + Send>),
}

run_local! {
    static PROGRESS: RefCell<Option<Arc<RunProgress>>>;
}

/// Runs a plan and its checks.
pub(crate) fn run(scenario: &Scenario, plan: &ServicePlan, is_traced: bool) -> Journal {
    // Runs in parallel share a few locks of libraries, and now and then meet at one.
    let mut attempts = (0..ATTEMPTS_MAX).map(|_| attempt(scenario, plan, is_traced, None));
    let found = attempts.find(|journal| !journal.is_disturbed);
    found.unwrap_or_else(|| only(Violation::new(journal::ESCAPE, DISTURBED)))
}

fn attempt(
    scenario: &Scenario,
    plan: &ServicePlan,
    is_traced: bool,
    last_poll: Option<(u64, Violation)>,
) -> Journal {
    let (news, received) = mpsc::channel();
    let progress = Arc::new(RunProgress {
        news,
        polls: AtomicU64::new(0),
        last_poll,
        machine: AtomicUsize::new(0),
        is_ending: AtomicBool::new(false),
        is_spinning: AtomicBool::new(false),
        line: OnceLock::new(),
    });
    let own = (scenario.clone(), plan.clone(), progress.clone());
    let body = move || {
        let ended = catch_unwind(AssertUnwindSafe(|| run_here(own.0, own.1, &own.2, is_traced)));
        let news = ended.map_or_else(RunNews::Panicked, |journal| RunNews::Ended(journal.into()));
        drop(own.2.news.send(news));
    };
    let builder = thread::Builder::new().name("quorate-run".to_owned()).stack_size(STACK_SIZE);
    let thread = builder.spawn(body).unwrap_or_else(|error| panic!("no thread for a run: {error}"));
    let mut last_progress = (0, Instant::now());
    let mut journal = loop {
        let polls = progress.polls.load(Ordering::Relaxed);
        if polls > last_progress.0 {
            last_progress = (polls, Instant::now());
        }
        match received.recv_timeout(LOOK_INTERVAL) {
            Ok(RunNews::Ended(journal)) => break *journal,
            Ok(RunNews::Spins) => _ = progress.line.get_or_init(|| sampling::line_of(&thread)),
            Ok(RunNews::Panicked(panic)) => resume_unwind(panic),
            Err(_) if progress.polls.load(Ordering::Relaxed) > polls => {}
            Err(_) if last_progress.1.elapsed() < STEP_TIME_MAX => {}
            Err(_) => return report_stuck(scenario, plan, &progress, &thread),
        }
    };
    if journal.violation.is_none() && !journal.is_disturbed {
        journal.violation = scenario.checks.iter().find_map(|check| check.run(&journal).err());
    }
    journal
}

/// Returns the events before a poll that does not end. That keeps its journal, so the plan runs
/// again up to there.
fn report_stuck(
    scenario: &Scenario,
    plan: &ServicePlan,
    progress: &RunProgress,
    thread: &JoinHandle<()>,
) -> Journal {
    if let Some((_, violation)) = &progress.last_poll {
        return only(violation.clone());
    }
    let machine = scenario.machines().nth(progress.machine.load(Ordering::Relaxed));
    let name = machine.map_or("the simulation".to_owned(), |(name, ..)| name);
    let line = progress.line.get_or_init(|| sampling::line_of(thread));
    let text = format!(
        "{name} has not returned from a poll for {STEP_TIME_MAX:?} of real time. It loops without \
         `.await`, or blocks on a lock or channel of `std`. Use those of `tokio::sync`. A thread \
         must end when its channel is closed, which also happens in a crash.{line}"
    );
    let violation = Violation::new(journal::ESCAPE, text);
    if progress.is_ending.load(Ordering::Relaxed) {
        return only(violation);
    }
    let last_poll = (progress.polls.load(Ordering::Relaxed), violation.clone());
    let replayed = attempt(scenario, plan, true, Some(last_poll));
    Journal { violation: Some(violation), is_disturbed: false, ..replayed }
}

/// Returns a journal without events.
fn only(violation: Violation) -> Journal {
    Journal { violation: Some(violation), ..Journal::default() }
}

fn progress() -> Arc<RunProgress> {
    PROGRESS.with_borrow(Option::clone).expect("a run sets it first")
}

pub(super) fn note_stuck(line: fn() -> String) {
    progress().line.get_or_init(line);
}

/// Fails the run because the present process never waits, once its line is known. Returns whether
/// it has; until then the process must go on.
pub(super) fn report_spinning() -> bool {
    let progress = progress();
    if !progress.is_spinning.swap(true, Ordering::Relaxed) {
        drop(progress.news.send(RunNews::Spins));
    }
    let Some(line) = progress.line.get() else {
        // The layer must not take the further polls for a loop around the clock.
        executor::exchange();
        return false;
    };
    journal::escape(&format!("{NEVER_WAITS}.{line}"));
    journal::fail(Violation::new(journal::ESCAPE, "the time stands still"));
    true
}

/// Hands the journal over, because the thread of the run must stop where it is.
pub(super) fn give_up() {
    let journal = Journal { is_abandoned: true, ..journal::finish() };
    folders::remove_all();
    drop(progress().news.send(RunNews::Ended(journal.into())));
}

/// Lets the members, clients and panics of the calling thread belong to the simulation.
pub(super) fn adopt_thread(on_panic: fn(String)) {
    set_scheduler(&Coroutines);
    set_machine(&CurrentMachine);
    set_driver(remote_client::start);
    panics::capture(on_panic);
}

fn run_here(
    scenario: Scenario,
    plan: ServicePlan,
    progress: &Arc<RunProgress>,
    is_traced: bool,
) -> Journal {
    #[cfg(feature = "mutants")]
    let _selected = scenario.bug.clone().map(quorate_types::mutants::SelectionCopy::enter);
    executor::begin(plan.noise, scenario.start_time);
    // The first hash map of a thread draws the keys of all later ones.
    executor::exchange();
    let _keys = std::hash::RandomState::new();
    exits::ALLOWED.set(scenario.allowed.clone());
    adopt_thread(exits::on_panic);
    // Quorate's own tests have unreliable clients of their own.
    let is_observed = scenario.script.is_none();
    if is_observed {
        set_observer(&CallObserver);
    }
    PROGRESS.set(Some(progress.clone()));
    let _subscribed = journal::subscribe(scenario.log_level);
    JOURNAL.with_borrow_mut(|journal| {
        journal.timeline.seed = plan.seed;
        journal.trace = is_traced.then(Vec::new);
    });
    links::LINKS.with_borrow_mut(|links| {
        links.seed = plan.noise;
        links.delay_max = Duration::from_micros(plan.delay_us.into());
    });
    NAMES.set(NameTable { service: scenario.name.clone(), has_etcd: scenario.has_etcd });
    let (sender, ended) = oneshot::channel();
    executor::spawn(SIMULATION, async move {
        match &scenario.script {
            Some(script) => script.play(&scenario, &plan).await,
            None => phases::play(&scenario, &plan).await.unwrap_or_else(journal::fail),
        }
        let _awaited = sender.send(());
    });
    drive(progress, || !ended.is_empty() || journal::has_failed());
    if is_observed {
        store_events::follow_changes();
    }
    if progress.last_poll.is_some() {
        // Threads run to their end after a crash, and one of them may be about to spin.
        give_up();
        system::end_run();
        loop {
            thread::park();
        }
    }
    let journal = journal::finish();
    progress.is_ending.store(true, Ordering::Relaxed);
    tear_down(progress);
    Journal { is_disturbed: system::end_run() || journal.is_disturbed, ..journal }
}

fn drive(progress: &RunProgress, is_over: impl Fn() -> bool) {
    let mut polls_at_once = 0;
    while !is_over() {
        let Some(task) = executor::next_ready() else {
            let before = now();
            runtime::wake_runtimes();
            if !executor::advance() {
                return;
            }
            if now() > before {
                polls_at_once = 0;
            }
            continue;
        };
        progress.machine.store(executor::current().machine, Ordering::Relaxed);
        let poll = progress.polls.fetch_add(1, Ordering::Relaxed) + 1;
        if let Some((_, violation)) = progress.last_poll.as_ref().filter(|(last, _)| *last == poll)
        {
            return journal::fail(violation.clone());
        }
        // The panic hook reports a panic.
        quorate_raft_node::driver::contain(|| executor::poll(task));
        if executor::exchange() {
            journal::fail(Violation::new(journal::ESCAPE, DISTURBED));
        }
        polls_at_once += 1;
        if polls_at_once > POLLS_AT_ONCE_MAX && report_spinning() {
            return;
        }
    }
}

/// Frees the memory of all processes.
fn tear_down(progress: &RunProgress) {
    for machine in machines::select(|_| true) {
        machines::end(machine, EndCause::Kill, String::new(), Duration::MAX);
    }
    executor::cancel(|process| process == SIMULATION);
    let deadline = now() + TEAR_DOWN_TIME;
    drive(progress, || now() > deadline);
    drop((env::SHARED.take(), listener::PORTS.take()));
    descriptors::close_all();
    executor::cancel(|_| true);
    guests::abandon_all();
    folders::remove_all();
}

const ATTEMPTS_MAX: u32 = 10;

const NEVER_WAITS: &str =
    "has a task that never waits, but time passes only while all do. Use `tokio::time::sleep`";

const DISTURBED: &str = "A thread outside the run keeps waking a thread of a process. They share a \
    lock, a channel or a pool through a static or captured value. Create it in the process.";

/// Futures of services are large, most of all in a build without optimization.
const STACK_SIZE: usize = 32 << 20;

/// The real time of one poll.
const STEP_TIME_MAX: Duration = secs(20);
const LOOK_INTERVAL: Duration = secs(1);

/// The polls at one instant.
const POLLS_AT_ONCE_MAX: u32 = 2_000_000;

/// Longer than any thread of a killed member waits.
const TEAR_DOWN_TIME: Duration = secs(60);
