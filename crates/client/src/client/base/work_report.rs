//! What the runners of a process report: their problems and their metrics.

mod faults;
mod prometheus;
mod reporter;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_types::Instant;
use tracing::{error, warn};

pub(crate) use self::reporter::WorkReporter;
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::observer::{self, RecipeIncident};
use crate::metrics::problems::{ProblemRow, Severity};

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

/// A queue, schedule, delivery, assignment, cache, index or task that needs a person. Its `Display`
/// says why.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WorkProblem {
    /// Its name, after its namespace.
    pub name: String,
    /// What is wrong.
    pub cause: WorkFault,
    /// The id of a job or the key of a value that is concerned, if one is known.
    pub example: Option<String>,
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
    /// So many values cannot be decoded. Or they are missing from an index, because their terms fit
    /// into no request.
    MalformedValues(u64),
    /// A job has failed, and is not done so long after it first became due, which is more than ten
    /// minutes.
    Unfinished(Duration),
    /// An attempt at a job has run for so long, which is more than an hour.
    RunningLong(Duration),
    /// A change has waited so long for its delivery. That is more than ten minutes, or the delivery
    /// has used a tenth of its [hold](crate::recipes::Delivery::held_revisions_max).
    Undelivered(Duration),
    /// So many ticks were too late for their schedule, and none has run since. It lasts for ten
    /// minutes after the latest one.
    SkippedTicks(u64),
    /// Values lack the entries that the function of an index derives from them in this process.
    OtherTerms,
    /// A delivery has not got past a change for more than a minute. The example is its key.
    Blocked {
        /// The revision of the change.
        revision: i64,
        /// For how long this process has seen that.
        time: Duration,
    },
    /// The handler of a singleton or a shard has failed so many times in a row. The example is its
    /// last error.
    HandlerFailing(u32),
    /// So many shards that [`Shards::next`](crate::recipes::Shards::next) has returned were dropped
    /// more than a minute ago, although this process owns them.
    DroppedShards(u64),
    /// The updates of a cache have ended with this error, so its reads fail.
    CacheEnded(Error),
    /// A task of the application has ended with an error or a panic that has this text.
    TaskFailed(String),
}

/// The entries of all runners of a process. Applications must not use it.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct WorkBoard {
    entries: Mutex<BTreeMap<WorkName, Arc<WorkEntry>>>,
    /// The number of reports so far.
    read_count: AtomicU64,
}

/// Decides how long a task goes on that only reports. It keeps its client open, so it ends unless
/// the reports are read, which needs a handle of the application.
pub(crate) struct ReportAudience {
    read_count: u64,
    /// When a new report was last noticed.
    read: Option<Instant>,
}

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
    /// Only for a schedule.
    skipped: Option<u64>,
    pub(crate) depth: Option<QueueDepth>,
    /// What the monitor has found last, each with its example.
    found: Vec<(WorkFault, Option<String>)>,
    /// What each [`WorkReporter`] has found.
    reported: BTreeMap<u64, Vec<(WorkFault, Option<String>)>>,
    reporter_count: u64,
    /// What keeps the runner itself from its work.
    hindrance: Option<WorkFault>,
}

/// What the monitor of a queue has measured.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueDepth {
    /// The jobs by their state.
    pub(crate) counts: [(&'static str, u64); 5],
    /// For how long the next job has waited.
    pub(crate) waiting: Duration,
    /// The time since the oldest unfinished job first became due.
    pub(crate) unfinished: Duration,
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
        let board = self.backend.caller().is_application().then_some(&**self.work_board());
        board.into_iter().collect()
    }

    /// Returns the source of that report. Applications must not use it.
    #[doc(hidden)]
    pub fn work_board(&self) -> &Arc<WorkBoard> {
        self.local.part()
    }

    /// Returns the entry of a runner that starts.
    pub(crate) fn work_entry(&self, kind: &'static str, name: &str) -> Arc<WorkEntry> {
        self.work_board().entry(kind, self.text_of_key(name.as_bytes()))
    }

    /// Returns a key with its namespace, as the program `quorate` takes it.
    pub(crate) fn text_of_key(&self, key: &[u8]) -> String {
        let namespace = self.namespace.as_deref().unwrap_or_default();
        String::from_utf8_lossy(&[namespace, key].concat()).into_owned()
    }
}

impl ReportAudience {
    pub(crate) fn new(client: &Client) -> Self {
        Self { read_count: client.work_board().read_count.load(Ordering::Relaxed), read: None }
    }

    /// Returns whether a report was read lately.
    pub(crate) fn is_present(&mut self, client: &Client) -> bool {
        let read_count = client.work_board().read_count.load(Ordering::Relaxed);
        if std::mem::replace(&mut self.read_count, read_count) != read_count {
            self.read = Some(client.now());
        }
        self.read.is_some_and(|read| client.now() < read + UNREAD_MAX)
    }
}

impl WorkBoard {
    pub(crate) fn entry(&self, kind: &'static str, name: String) -> Arc<WorkEntry> {
        let mut entries = self.entries.lock();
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
            board.read_count.fetch_add(1, Ordering::Relaxed);
            for (name, entry) in board.entries.lock().iter() {
                let mut state = entry.state.lock().clone();
                // Without a runner, nothing keeps these up to date.
                if Arc::strong_count(entry) == 1 {
                    state.depth = None;
                    state.found.clear();
                    state.hindrance.take_if(|it| !it.is_final());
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
        let mut problems = Vec::new();
        for ((_, name), state) in &self.0 {
            for (cause, example) in state.faults() {
                problems.push(WorkProblem { name: name.clone(), cause, example });
            }
        }
        problems
    }
}

impl WorkState {
    fn faults(&self) -> impl Iterator<Item = (WorkFault, Option<String>)> {
        let hindrance = self.hindrance.iter().map(|fault| (fault.clone(), None));
        hindrance.chain(self.found.iter().chain(self.reported.values().flatten()).cloned())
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

    pub(crate) fn count_skipped(&self, count: u64) {
        *self.state.lock().skipped.get_or_insert(0) += count;
    }

    pub(crate) fn set_found(&self, faults: Vec<WorkFault>) {
        self.set_found_with_examples(faults.into_iter().map(|fault| (fault, None)).collect());
    }

    pub(crate) fn set_found_with_examples(&self, found: Vec<(WorkFault, Option<String>)>) {
        let before = std::mem::replace(&mut self.state.lock().found, found.clone());
        self.log_new(&before, &found);
    }

    fn log_new(
        &self,
        before: &[(WorkFault, Option<String>)],
        found: &[(WorkFault, Option<String>)],
    ) {
        for (fault, example) in found {
            if before.iter().all(|(known, _)| known.kind() != fault.kind()) {
                self.log(fault, example.as_deref());
            }
        }
    }

    /// Notes the error of an attempt to claim, or that it has passed. Outages are no faults here.
    pub(crate) fn set_refusal(&self, error: Option<&Error>) {
        let lasts = |it: &&Error| !it.is_retryable() && !it.is_outcome_unknown();
        if !self.state.lock().hindrance.as_ref().is_some_and(WorkFault::is_final) {
            self.set_hindrance(error.filter(lasts).cloned().map(WorkFault::Refused));
        }
    }

    /// Notes the end of a runner. That of its member is reported there.
    pub(crate) fn set_ended(&self, error: &Error) {
        if !error.is_of_stopped_member() {
            self.set_hindrance(Some(WorkFault::Ended(error.clone())));
        }
    }

    pub(crate) fn set_hindrance(&self, fault: Option<WorkFault>) {
        let before = std::mem::replace(&mut self.state.lock().hindrance, fault.clone());
        let is_new = |fault: &WorkFault| before.is_none_or(|known| known.kind() != fault.kind());
        if let Some(fault) = fault.filter(is_new) {
            self.log(&fault, None);
        }
    }

    fn log(&self, fault: &WorkFault, example: Option<&str>) {
        let Self { kind, name, .. } = self;
        let ProblemRow { name: problem, severity, .. } = *fault.kind().row();
        if severity == Severity::Critical {
            error!(problem, kind, name, example, "{fault}");
        } else {
            warn!(problem, kind, name, example, "{fault}");
        }
    }
}

/// The entries of ended runners stay until so many names have been added.
const UNUSED_MAX: usize = 1_024;

/// Prometheus, too, takes a series for stale after this time.
const UNREAD_MAX: Duration = Duration::from_mins(5);
