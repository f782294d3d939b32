//! What the runners of a process report: their problems and their metrics.

mod prometheus;

use std::collections::BTreeMap;
use std::fmt;
use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_types::Instant;
use tracing::warn;

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::observer::{self, RecipeIncident};

/// The state of the queues, schedules, deliveries and shards on which a process works.
///
/// ```
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let report = node.work_report();
/// assert!(report.problems().is_empty() && report.render_prometheus().is_empty());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct WorkReport(BTreeMap<WorkName, WorkState>);

/// A queue, schedule, delivery, assignment or index that needs a person. Its `Display` says why.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WorkProblem {
    /// Its name, after its namespace.
    pub name: String,
    /// What is wrong.
    pub cause: WorkFault,
}

/// The cause of a [`WorkProblem`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum WorkFault {
    /// The queue has so many dead jobs.
    DeadJobs(u64),
    /// This process keeps postponing so many jobs, for example because it cannot decode them.
    PostponedJobs(u64),
    /// A job that is ready or blocked has waited for so long, which is more than ten minutes.
    Waiting(Duration),
    /// The delivery has moved so many changes aside.
    FailedChanges(u64),
    /// A runner has ended with this error. That lasts until another one of the name starts.
    Ended(Error),
    /// Nothing can be claimed or indexed, because the store refuses that with this error.
    Refused(Error),
    /// So many attempts of the schedule have failed in a row.
    Failing(u32),
    /// A task has run for so long, and holds the next tick up.
    Hung(Duration),
    /// The last completed tick lies so far in the future, and none runs until then.
    Ahead(Duration),
    /// So many values have a term that belongs to another one in a unique index.
    Duplicates(u64),
    /// So many values are missing from an index, because they cannot be decoded, or their
    /// terms fit into no request.
    MalformedValues(u64),
}

/// The entries of all runners of a process. Applications must not use it.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct WorkBoard(Mutex<BTreeMap<WorkName, Arc<WorkEntry>>>);

/// The kind of a recipe, and its name.
type WorkName = (&'static str, String);

#[derive(Debug)]
pub(crate) struct WorkEntry {
    pub(crate) kind: &'static str,
    pub(crate) name: String,
    pub(crate) state: Mutex<WorkState>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct WorkState {
    running: u64,
    /// By [`AttemptOutcome`].
    outcomes: [u64; 6],
    time: Duration,
    /// The jobs by their state, and for how long the next one has waited.
    pub(crate) depth: Option<([(&'static str, u64); 5], Duration)>,
    /// What the monitor has found last.
    found: Vec<WorkFault>,
    /// What keeps the runner itself from its work.
    hindrance: Option<WorkFault>,
}

/// How an attempt has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AttemptOutcome {
    Done,
    Failed,
    Dead,
    Postponed,
    Returned,
    Lost,
}

impl Client {
    /// Returns the problems and the metrics of the runners that use this handle or a relative of
    /// it, from memory. Those of a member include them; this call also serves workers, and replicas
    /// without data. A restricted handle gets an empty report.
    pub fn work_report(&self) -> WorkReport {
        let board = Some(&**self.work_board()).filter(|_| self.backend.caller().is_application());
        board.into_iter().collect()
    }

    /// Returns the source of that report. Applications must not use it.
    #[doc(hidden)]
    pub fn work_board(&self) -> &Arc<WorkBoard> {
        self.local.part()
    }

    /// Returns the entry of a runner that starts.
    pub(crate) fn work_entry(&self, kind: &'static str, name: &str) -> Arc<WorkEntry> {
        let namespace = String::from_utf8_lossy(self.namespace.as_deref().unwrap_or_default());
        let name = format!("{namespace}{name}");
        let mut entries = self.work_board().0.lock();
        if entries.len().is_multiple_of(UNUSED_MAX) {
            entries.retain(|_, entry| Arc::strong_count(entry) > 1);
        }
        let entry = entries.entry((kind, name.clone()));
        let entry =
            entry.or_insert_with(|| Arc::new(WorkEntry { kind, name, state: Mutex::default() }));
        entry.state.lock().hindrance = None;
        entry.clone()
    }
}

#[doc(hidden)]
impl<'a> FromIterator<&'a WorkBoard> for WorkReport {
    fn from_iter<I: IntoIterator<Item = &'a WorkBoard>>(boards: I) -> Self {
        let mut report = Self::default();
        for board in boards {
            for (name, entry) in board.0.lock().iter() {
                let mut state = entry.state.lock().clone();
                // Without a runner, nothing keeps these up to date.
                if Arc::strong_count(entry) == 1 {
                    state.depth = None;
                    state.found.clear();
                    state.hindrance.take_if(|it| !matches!(it, WorkFault::Ended(_)));
                }
                report.0.insert(name.clone(), state);
            }
        }
        report
    }
}

impl WorkReport {
    /// Returns the present problems.
    pub fn problems(&self) -> Vec<WorkProblem> {
        let all =
            self.0.iter().flat_map(|((_, name), state)| state.faults().map(move |it| (name, it)));
        all.map(|(name, cause)| WorkProblem { name: name.clone(), cause: cause.clone() }).collect()
    }
}

impl WorkState {
    fn faults(&self) -> impl Iterator<Item = &WorkFault> {
        self.hindrance.iter().chain(&self.found)
    }
}

/// Counts an attempt as running until it is dropped.
pub(crate) struct RunningAttempt(Arc<WorkEntry>, Client, Instant);

impl Drop for RunningAttempt {
    fn drop(&mut self) {
        let Self(entry, client, begun) = self;
        let mut state = entry.state.lock();
        state.running -= 1;
        state.time += client.now().saturating_since(*begun);
    }
}

impl WorkEntry {
    pub(crate) fn begin_attempt(self: &Arc<Self>, client: &Client) -> RunningAttempt {
        self.state.lock().running += 1;
        RunningAttempt(self.clone(), client.clone(), client.now())
    }

    pub(crate) fn count(&self, outcome: AttemptOutcome) {
        match outcome {
            AttemptOutcome::Lost => observer::note(RecipeIncident::LostClaim),
            AttemptOutcome::Failed | AttemptOutcome::Dead => {
                observer::note(RecipeIncident::FailedAttempt)
            }
            _ => {}
        }
        self.state.lock().outcomes[outcome as usize] += 1;
    }

    pub(crate) fn set_found(&self, faults: Vec<WorkFault>) {
        let before = std::mem::replace(&mut self.state.lock().found, faults.clone());
        self.log_new(&before, &faults);
    }

    /// Notes the error of an attempt to claim, or that it has passed. Outages are no faults here.
    pub(crate) fn set_refusal(&self, error: Option<&Error>) {
        let lasts = |it: &&Error| !it.is_retryable() && !it.is_outcome_unknown();
        if !matches!(self.state.lock().hindrance, Some(WorkFault::Ended(_))) {
            self.set_hindrance(error.filter(lasts).cloned().map(WorkFault::Refused));
        }
    }

    /// Notes the end of a runner. That of its member is reported there.
    pub(crate) fn set_ended(&self, error: &Error) {
        if !error.is_of_stopped_member() {
            self.set_hindrance(Some(WorkFault::Ended(error.clone())));
        }
    }

    fn set_hindrance(&self, fault: Option<WorkFault>) {
        let before = std::mem::replace(&mut self.state.lock().hindrance, fault.clone());
        self.log_new(before.as_slice(), fault.as_slice());
    }

    fn log_new(&self, before: &[WorkFault], faults: &[WorkFault]) {
        for problem in faults {
            if !before.iter().any(|it| discriminant(it) == discriminant(problem)) {
                warn!(kind = self.kind, name = self.name, %problem, "work needs attention");
            }
        }
    }
}

impl fmt::Display for WorkProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.name, self.cause)
    }
}

impl fmt::Display for WorkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DeadJobs(count) => write!(f, "dead jobs: {count}; revive or cancel them"),
            Self::PostponedJobs(count) => {
                write!(f, "jobs that are postponed again and again: {count}; see the log")
            }
            Self::Waiting(time) => write!(
                f,
                "a job has waited for {} s; its group is stuck, or the handlers are too few",
                time.as_secs()
            ),
            Self::FailedChanges(count) => {
                write!(f, "changes that were moved aside: {count}; handle and discard them")
            }
            Self::Duplicates(count) => {
                write!(f, "duplicates: {count}; change or delete what `index_status` lists")
            }
            Self::MalformedValues(count) => {
                write!(f, "values that cannot be decoded or indexed: {count}; see `index_status`")
            }
            Self::Ended(error) => write!(f, "its runner has ended: {error}"),
            Self::Refused(error) => write!(f, "nothing can be claimed or indexed: {error}"),
            Self::Failing(count) => write!(f, "failed attempts in a row: {count}; see the log"),
            Self::Hung(time) => write!(
                f,
                "its task has run for {} s and holds the next tick up; give it a timeout",
                time.as_secs()
            ),
            Self::Ahead(time) => write!(
                f,
                "its last tick is {} s in the future; delete its key `last` to start afresh",
                time.as_secs()
            ),
        }
    }
}

/// The entries of ended runners stay until so many names have been added.
const UNUSED_MAX: usize = 1_024;
