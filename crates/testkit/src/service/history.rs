//! The operations that clients record, and their checks.

use std::any::{Any, type_name};
use std::fmt::Debug;
use std::sync::Arc;

use quorate_linear::list_append::{self, Isolation, ListOp, ListOutcome};
use quorate_linear::{Limits, Model, Operation, Verdict};

use super::executor::{ProcessId, now};
use super::journal::{self, JOURNAL, Journal};
use super::machines;
use crate::rng::nanos;
use crate::timeline::Outcome;
use crate::violation::Violation;

/// An operation that has begun. If it is dropped, its outcome is unknown: it may take effect at any
/// later time, or never.
#[derive(Debug)]
#[must_use = "dropping it leaves the outcome unknown"]
pub struct Invocation {
    process: ProcessId,
    /// `None` once it has ended.
    position: Option<usize>,
}

pub(super) struct RecordedOperation {
    /// The number of its machine among those of its kind.
    caller: usize,
    /// Its position in the timeline.
    call: usize,
    key: Option<String>,
    input: Box<dyn Any + Send>,
    called: u64,
    /// A failed operation has no output.
    end: Option<(u64, Option<RecordedOutput>)>,
}

/// A value, and the name of its type.
type RecordedOutput = (Box<dyn Any + Send>, &'static str);

/// A check of each run, for [`ServiceSim::check`](super::ServiceSim::check). A check of operations
/// also fails the test if no seed has completed an operation with its type of input.
#[derive(Clone)]
pub struct Check {
    body: Arc<dyn Fn(&Journal) -> Checked + Send + Sync>,
    /// The type of the inputs that it looks at.
    pub(super) input: Option<(std::any::TypeId, &'static str)>,
}

type Checked = Result<(), Violation>;

/// Operations, and their positions in the timeline.
type Selection<I, O> = (Vec<Operation<I, O>>, Vec<usize>);

impl Invocation {
    pub(super) fn begin(process: ProcessId, text: String, input: Box<dyn Any + Send>) -> Self {
        let position = machines::is_running(process).then(|| {
            let call = journal::begin_call(process.machine, text);
            let caller = machines::with(process.machine, |machine| machine.number);
            let called = stamp();
            let operation = RecordedOperation { caller, call, key: None, input, called, end: None };
            JOURNAL.with_borrow_mut(|journal| {
                journal.operations.push(operation);
                journal.operations.len() - 1
            })
        });
        Self { process, position }
    }

    /// Names the object of the operation. Each object has its own state of the model, which makes
    /// the check much faster.
    pub fn of(self, key: impl ToString) -> Self {
        let key = key.to_string();
        JOURNAL.with_borrow_mut(|Journal { operations, timeline, .. }| {
            if let Some(operation) = self.position.and_then(|it| operations.get_mut(it)) {
                timeline.calls[operation.call].request += &format!(" of {key}");
                operation.key = Some(key);
            }
        });
        self
    }

    /// Records the result.
    pub fn ok<O: Debug + Send + 'static>(mut self, output: O) {
        self.end(Outcome::Done, format!("{output:?}"), Some((Box::new(output), type_name::<O>())));
    }

    /// Records that the operation certainly had no effect, and never will.
    pub fn failed(mut self) {
        self.end(Outcome::Failed, "no effect".to_owned(), None);
    }

    fn end(&mut self, outcome: Outcome, text: String, output: Option<RecordedOutput>) {
        if let Some(position) = self.position.take().filter(|_| machines::is_running(self.process))
        {
            let end = (outcome != Outcome::Unknown).then(|| (stamp(), output));
            let call = JOURNAL.with_borrow_mut(|journal| {
                journal.operations[position].end = end;
                journal.operations[position].call
            });
            journal::end_call(call, outcome, text);
        }
    }
}

impl Drop for Invocation {
    fn drop(&mut self) {
        self.end(Outcome::Unknown, "unknown".to_owned(), None);
    }
}

/// Returns the time in nanoseconds, but never the same one twice.
fn stamp() -> u64 {
    JOURNAL.with_borrow_mut(|journal| {
        journal.last_stamp = nanos(now()).max(journal.last_stamp + 1);
        journal.last_stamp
    })
}

impl Check {
    /// Checks that the operations with the model's type of input are linearizable. It fails if the
    /// search needs more than 20 million steps.
    pub fn linearizable<M>(model: M) -> Self
    where
        M: Model<Input: Clone, Output: Clone> + Send + Sync + 'static,
    {
        Self::of_inputs::<M::Input>(move |journal| {
            let (history, calls) = select(journal, |output: Option<M::Output>| output)?;
            match quorate_linear::check(&model, &history, &Limits::default().with_steps(STEPS_MAX))
            {
                Verdict::Linearizable(_) => Ok(()),
                Verdict::NotLinearizable(found) => {
                    let text = format!("Not linearizable: {}", found.explain(&model, &history));
                    Err(Violation::new("linearizable", text).about(calls[found.culprit]))
                }
                Verdict::Unknown(_) => Err(Violation::new(MISUSE, TOO_HARD)),
            }
        })
    }

    /// Checks transactions on lists for the anomalies of [`list_append`]. The input of each is a
    /// `Vec<ListOp>`, and its output a `Vec<Vec<u64>>` with one list for each read.
    pub fn list_append(isolation: Isolation) -> Self {
        Self::of_inputs::<Vec<ListOp>>(move |journal| {
            let outcome =
                |reads: Option<_>| Some(reads.map_or(ListOutcome::Aborted, ListOutcome::Committed));
            let (history, calls) = select(journal, outcome)?;
            list_append::check(&history, isolation).map_err(|anomaly| {
                let involved = anomaly.transactions.iter().map(|position| calls[*position]);
                involved.fold(Violation::new("list-append", anomaly.to_string()), Violation::about)
            })
        })
    }

    /// Checks the operations with inputs of the type `I` in your own way. Those that have failed
    /// are left out.
    pub fn operations<I: Clone + 'static, O: Clone + 'static>(
        check: impl Fn(&[Operation<I, O>]) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        Self::of_inputs::<I>(move |journal| {
            let (history, _) = select(journal, |output: Option<O>| output)?;
            check(&history).map_err(|problem| Violation::new("operations", problem))
        })
    }

    /// Checks that a process that is asked to stop responds to the requests of HTTP/1 that it has
    /// read, or waits at least 5 s for them.
    pub fn graceful_shutdown() -> Self {
        let body = |journal: &Journal| {
            let Some(&position) = journal.dropped_calls.first() else { return Ok(()) };
            let call = &journal.timeline.calls[position];
            let name = journal.timeline.name_of(call.member);
            let text = format!("{name} has shut down without a response to {}", call.request);
            Err(Violation::new("graceful-shutdown", text).about(position))
        };
        Self { body: Arc::new(body), input: None }
    }

    fn of_inputs<I: 'static>(body: impl Fn(&Journal) -> Checked + Send + Sync + 'static) -> Self {
        Self { body: Arc::new(body), input: Some((std::any::TypeId::of::<I>(), type_name::<I>())) }
    }

    pub(super) fn run(&self, journal: &Journal) -> Checked {
        (self.body)(journal)
    }
}

impl RecordedOperation {
    /// Returns the type of its input if it has a result.
    pub(super) fn completed_type(&self) -> Option<std::any::TypeId> {
        matches!(self.end, Some((_, Some(_)))).then(|| (*self.input).type_id())
    }
}

impl Debug for Check {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Check").finish_non_exhaustive()
    }
}

/// Returns the operations with inputs of one type. `convert` gets `None` for a failed one, and
/// returns `None` to leave it out.
fn select<I: Clone + 'static, R: Clone + 'static, O>(
    journal: &Journal,
    convert: impl Fn(Option<R>) -> Option<O>,
) -> Result<Selection<I, O>, Violation> {
    let mut selection = Selection::default();
    for recorded in &journal.operations {
        let Some(input) = recorded.input.downcast_ref::<I>() else { continue };
        let mut operation =
            Operation::called(recorded.caller as u64, recorded.called, input.clone());
        if let Some((time, output)) = &recorded.end {
            let typed = |(value, found): &RecordedOutput| {
                value.downcast_ref::<R>().cloned().ok_or_else(|| {
                    let text = format!("An output is `{found}`, not `{}`.", type_name::<R>());
                    Violation::new(MISUSE, text).about(recorded.call)
                })
            };
            let Some(output) = convert(output.as_ref().map(typed).transpose()?) else { continue };
            operation = operation.returned(*time, output);
        }
        selection.extend([(recorded.key.iter().fold(operation, Operation::of), recorded.call)]);
    }
    Ok(selection)
}

pub(super) const MISUSE: &str = "test-setup";

const STEPS_MAX: u64 = 20_000_000;

const TOO_HARD: &str = "The history is too hard to check. Spread the operations over more objects \
    with `of`, and leave fewer outcomes unknown: repeat requests, or report them as `failed`.";
