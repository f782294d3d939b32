//! One run of a plan, on a thread of its own, so that all thread-local values are new.

use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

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
use super::system::{self, descriptors, guests};
use super::threads::Coroutines;
use super::{env, folders, links, listener, phases, remote_client, runtime, store_events};
use crate::panics;
use crate::sim::secs;
use crate::violation::Violation;

/// What the thread that waits for a run sees of it.
#[derive(Default)]
pub(super) struct RunProgress {
    polls: AtomicU64,
    machine: AtomicUsize,
    /// The source line at which the run has first waited for long.
    line: OnceLock<String>,
}

run_local! {
    static PROGRESS: RefCell<Arc<RunProgress>>;
}

/// Runs a plan and its checks.
pub(crate) fn run(scenario: &Scenario, plan: &ServicePlan, is_traced: bool) -> Journal {
    // Runs in parallel share a few locks of libraries, and now and then meet at one.
    let mut attempts = (0..ATTEMPTS_MAX).map(|_| attempt(scenario, plan, is_traced));
    attempts.find(|journal| !journal.is_disturbed).unwrap_or_else(|| escaped(DISTURBED.to_owned()))
}

fn attempt(scenario: &Scenario, plan: &ServicePlan, is_traced: bool) -> Journal {
    let progress = Arc::<RunProgress>::default();
    let (sender, finished) = mpsc::channel();
    let own = (scenario.clone(), plan.clone(), progress.clone());
    let body = move || drop(sender.send(run_here(own.0, own.1, &own.2, is_traced)));
    let builder = thread::Builder::new().name("quorate-run".to_owned()).stack_size(STACK_SIZE);
    let thread = builder.spawn(body).unwrap_or_else(|error| panic!("no thread for a run: {error}"));
    let mut journal = loop {
        let polls = progress.polls.load(Ordering::Relaxed);
        match finished.recv_timeout(STEP_TIME_MAX) {
            Ok(journal) => break journal,
            Err(RecvTimeoutError::Timeout) if progress.polls.load(Ordering::Relaxed) > polls => {}
            Err(RecvTimeoutError::Timeout) => return stuck(scenario, &progress),
            Err(RecvTimeoutError::Disconnected) => {
                std::panic::resume_unwind(thread.join().expect_err("it has sent nothing"))
            }
        }
    };
    if journal.violation.is_none() && !journal.is_disturbed {
        journal.violation = scenario.checks.iter().find_map(|check| check.run(&journal).err());
    }
    journal
}

fn stuck(scenario: &Scenario, progress: &RunProgress) -> Journal {
    let machine = scenario.machines().nth(progress.machine.load(Ordering::Relaxed));
    let name = machine.map_or("the simulation".to_owned(), |(name, ..)| name);
    let text = format!(
        "{name} has not returned from a poll for {STEP_TIME_MAX:?} of real time. It loops without \
         `.await`, or blocks on a lock or channel of `std`. Use those of `tokio::sync`. A thread \
         must end when its channel is closed, which also happens in a crash."
    );
    escaped(text + progress.line.get().map_or("", String::as_str))
}

fn escaped(text: String) -> Journal {
    Journal { violation: Some(Violation::new(journal::ESCAPE, text)), ..Journal::default() }
}

pub(super) fn note_stuck(line: fn() -> String) {
    let progress = PROGRESS.with_borrow(Arc::clone);
    if progress.line.get().is_none() {
        drop(progress.line.set(line()));
    }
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
    adopt_thread(journal::on_panic);
    // Quorate's own tests have unreliable clients of their own.
    let is_observed = scenario.script.is_none();
    if is_observed {
        set_observer(&CallObserver);
    }
    PROGRESS.set(progress.clone());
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
    let journal = journal::finish();
    tear_down(progress);
    Journal { is_disturbed: system::end_run(), ..journal }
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
        progress.polls.fetch_add(1, Ordering::Relaxed);
        // The panic hook reports a panic.
        quorate_raft_node::driver::contain(|| executor::poll(task));
        if executor::exchange() {
            journal::fail(Violation::new(journal::ESCAPE, DISTURBED));
        }
        polls_at_once += 1;
        if polls_at_once > POLLS_AT_ONCE_MAX {
            journal::escape(journal::NEVER_WAITS);
            return journal::fail(Violation::new(journal::ESCAPE, "the time stands still"));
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

const DISTURBED: &str = "A thread outside the run keeps waking a thread of a process. They share a \
    lock, a channel or a pool through a static or captured value. Create it in the process.";

/// Futures of services are large, most of all in a build without optimization.
const STACK_SIZE: usize = 32 << 20;

/// The real time of one poll.
const STEP_TIME_MAX: Duration = secs(20);

/// The polls at one instant.
const POLLS_AT_ONCE_MAX: u32 = 2_000_000;

/// Longer than any thread of a killed member waits.
const TEAR_DOWN_TIME: Duration = secs(60);
