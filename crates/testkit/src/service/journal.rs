//! What a run records: its timeline, the operations of its clients, and its first violation.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::io;
use std::sync::LazyLock;

use tracing::subscriber::{DefaultGuard, NoSubscriber};
use tracing::{Dispatch, Level};

use super::aim::CallMoment;
use super::executor::{self, now};
use super::history::RecordedOperation;
use super::local::run_local;
use super::store_events::StoreEvents;
use super::summary::Occurrence;
use super::{folders, machines};
use crate::rng::nanos;
use crate::timeline::{CallSpan, LogLine, Mark, MarkKind, Outcome, StateKind, StateSpan, Timeline};
use crate::violation::Violation;

#[derive(Default)]
pub(crate) struct Journal {
    pub(crate) timeline: Timeline,
    pub(super) operations: Vec<RecordedOperation>,
    /// What a test is pointless without, and whether it has happened.
    pub(super) attempts: BTreeMap<String, bool>,
    /// How often each promise of Quorate was checked.
    pub(crate) checked: BTreeMap<&'static str, u64>,
    /// The errors that processes have returned.
    pub(super) errors: Vec<String>,
    pub(super) last_stamp: u64,
    pub(super) store: StoreEvents,
    pub(super) occurred: BTreeSet<Occurrence>,
    /// The calls after which a fault has hit their process.
    pub(super) interrupted: Vec<String>,
    /// Whether a thread outside the run has woken one of its threads.
    pub(super) is_disturbed: bool,
    /// Whether the run has left its thread and its memory behind, so that it must not be repeated
    /// often.
    pub(super) is_abandoned: bool,
    /// The process that has built a runtime of tokio, with the line that uses it.
    pub(super) own_runtime: Option<String>,
    pub(crate) violation: Option<Violation>,
    /// The HTTP calls that a process has left without a response at an orderly stop.
    pub(super) dropped_calls: Vec<usize>,
    /// All that two runs of a plan must agree on, if they are compared.
    pub(super) trace: Option<Vec<String>>,
}

run_local! {
    pub(crate) static JOURNAL: RefCell<Journal>;
}

pub(super) fn fail(mut violation: Violation) {
    violation.detail = folders::without_root(violation.detail);
    JOURNAL.with_borrow_mut(|journal| _ = journal.violation.get_or_insert(violation));
}

/// Checks a promise of Quorate, unless the present process has ended.
pub(crate) fn ensure(holds: bool, promise: &'static str, found: impl Debug) {
    check_promise(holds, promise, &found);
}

/// Checks a promise for [`ensure`]. It is not generic, so it is compiled only once.
fn check_promise(holds: bool, promise: &'static str, found: &dyn Debug) {
    JOURNAL.with_borrow_mut(|journal| *journal.checked.entry(promise).or_default() += 1);
    if !holds && let Some(name) = machines::current_name() {
        fail(Violation::new(
            promise,
            format!("Quorate promises that {promise}.\nBut {name} has found {found:?}"),
        ));
    }
}

/// Fails the test unless some attempt at `goal` succeeds in some seed.
pub(super) fn attempt(goal: &str, is_reached: bool) {
    JOURNAL.with_borrow_mut(|it| *it.attempts.entry(goal.to_owned()).or_default() |= is_reached);
}

pub(super) fn has_failed() -> bool {
    JOURNAL.with_borrow(|journal| journal.violation.is_some())
}

/// Fails the run, because the present process does what a simulation cannot repeat.
pub(super) fn escape(action: &str) {
    if let Some(name) = machines::current_name() {
        let stop = if action.contains('\n') || action.ends_with('.') { "" } else { "." };
        fail(Violation::new(ESCAPE, format!("{name} {action}{stop}")));
    }
}

pub(super) fn trace(machine: usize, text: impl FnOnce() -> String) {
    JOURNAL.with_borrow_mut(|Journal { trace, timeline, .. }| {
        if let Some(trace) = trace {
            trace.push(format!(
                "{:.6} s {} {}",
                now().as_secs_f64(),
                timeline.names[machine],
                text()
            ));
        }
    });
}

pub(crate) fn log(machine: usize, text: String) {
    let text = folders::without_root(text);
    trace(machine, || text.clone());
    let line = LogLine { member: machine as u64 + 1, at: nanos(now()), text };
    JOURNAL.with_borrow_mut(|journal| journal.timeline.logs.push(line));
}

pub(super) fn mark(machine: usize, kind: MarkKind, text: String) {
    let text = folders::without_root(text);
    trace(machine, || text.clone());
    let mark = Mark { member: machine as u64 + 1, at: nanos(now()), kind, text };
    JOURNAL.with_borrow_mut(|journal| journal.timeline.marks.push(mark));
}

/// Notes the state of a machine from now on.
pub(super) fn set_state(machine: usize, kind: StateKind, term: u64) {
    let member = machine as u64 + 1;
    JOURNAL.with_borrow_mut(|journal| {
        let states = &mut journal.timeline.states;
        match states.iter_mut().rfind(|it| it.member == member && it.kind != StateKind::Paused) {
            Some(last) if (last.kind, last.term) == (kind, term) => return,
            Some(last) => last.to = nanos(now()),
            None => {}
        }
        states.push(StateSpan { member, kind, term, from: nanos(now()), to: u64::MAX });
    });
}

pub(super) fn note_interruption(machine: usize, moment: CallMoment, call: &str) {
    let when = match moment {
        CallMoment::Request => "before",
        CallMoment::Result => "after",
    };
    mark(machine, MarkKind::Stopped, format!("suffers a fault just {when}: {call}"));
    JOURNAL.with_borrow_mut(|journal| journal.interrupted.push(call.to_owned()));
}

pub(super) fn note_pause(machine: usize, lasting: std::time::Duration) {
    let [from, to] = [now(), now() + lasting].map(nanos);
    let pause =
        StateSpan { member: machine as u64 + 1, kind: StateKind::Paused, term: 0, from, to };
    JOURNAL.with_borrow_mut(|journal| journal.timeline.states.push(pause));
}

/// Returns the position of the new call in the timeline.
pub(super) fn begin_call(machine: usize, request: String) -> usize {
    trace(machine, || request.clone());
    let call = CallSpan {
        member: machine as u64 + 1,
        from: nanos(now()),
        to: None,
        outcome: Outcome::Open,
        request,
        result: String::new(),
        involved: false,
        probe: false,
    };
    JOURNAL.with_borrow_mut(|journal| {
        journal.timeline.calls.push(call);
        journal.timeline.calls.len() - 1
    })
}

pub(super) fn end_call(position: usize, outcome: Outcome, result: String) {
    let member = JOURNAL.with_borrow_mut(|journal| {
        let call = journal.timeline.calls.get_mut(position)?;
        call.to = Some(nanos(now()));
        call.outcome = outcome;
        call.result.clone_from(&result);
        Some(call.member)
    });
    member.into_iter().for_each(|member| trace(member as usize - 1, || format!("-> {result}")));
}

/// Ends the recording.
pub(super) fn finish() -> Journal {
    let mut journal = JOURNAL.take();
    let timeline = &mut journal.timeline;
    timeline.end = nanos(now());
    timeline.states.iter_mut().for_each(|state| state.to = state.to.min(timeline.end));
    timeline.states.sort_by_key(|state| state.member);
    journal
}

/// Records the `tracing` events of this thread until the result is dropped.
pub(super) fn subscribe(level: Level) -> DefaultGuard {
    // While there is only one subscriber, a thread without it can disable an event for all.
    static SECOND: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(NoSubscriber::new()));
    LazyLock::force(&SECOND);
    let format = tracing_subscriber::fmt().without_time().with_ansi(false).with_max_level(level);
    tracing::subscriber::set_default(format.with_writer(|| EventWriter).finish())
}

/// Gets each event in one call.
struct EventWriter;

impl io::Write for EventWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let process = executor::current();
        if machines::is_running(process) {
            log(process.machine, String::from_utf8_lossy(bytes).trim().to_owned());
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) const PANIC: &str = "service-panic";
pub(super) const ESCAPE: &str = "not-simulated";
