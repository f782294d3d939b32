//! Logs the readiness of a replica when it changes, and repeats a wait.

use std::time::Duration;

use quorate_client::monitoring::{ProblemKind, ProblemRow, Severity};
use quorate_supervisor::Readiness;
use quorate_types::Instant;
use tracing::{error, info, warn};

use crate::member::monitoring::problems::Problem;

#[derive(Default)]
pub(super) struct ReadinessLog {
    logged: Option<LoggedReadiness>,
    waiting_since: Option<Instant>,
    /// The problem of the present wait, and since when it has been that one.
    problem: Option<(ProblemKind, Instant)>,
}

struct LoggedReadiness {
    readiness: Readiness,
    at: Instant,
    is_warning: bool,
}

impl ReadinessLog {
    pub(super) fn note(&mut self, readiness: &Readiness, now: Instant) {
        let is_new = self.logged.as_ref().is_none_or(|logged| logged.readiness != *readiness);
        let Readiness::Waiting(cause) = readiness else {
            self.waiting_since = None;
            self.problem = None;
            if is_new {
                self.log(readiness, None, now);
            }
            return;
        };
        let waited = now.saturating_since(*self.waiting_since.get_or_insert(now));
        // A wait is a warning once it has lasted longer than its cause does in normal work.
        let kind = Problem::of_wait(cause).kind();
        self.problem.take_if(|(known, _)| *known != kind);
        let (_, since) = *self.problem.get_or_insert((kind, now));
        let problem = (now >= since + kind.row().after).then(|| kind.row());
        let is_due = self.logged.as_ref().is_none_or(|logged| {
            let is_news = is_new || logged.is_warning != problem.is_some();
            now >= logged.at + if is_news { QUIET_TIME } else { REPETITION_INTERVAL }
        });
        if waited >= QUIET_TIME && is_due {
            self.log(readiness, problem, now);
        }
    }

    fn log(&mut self, readiness: &Readiness, problem: Option<&ProblemRow>, now: Instant) {
        let is_warning = problem.is_some();
        self.logged = Some(LoggedReadiness { readiness: readiness.clone(), at: now, is_warning });
        match problem {
            Some(row) if row.severity == Severity::Critical => {
                error!(target: TARGET, problem = row.name, "the replica is {readiness}")
            }
            Some(row) => warn!(target: TARGET, problem = row.name, "the replica is {readiness}"),
            None => info!(target: TARGET, "the replica is {readiness}"),
        }
    }
}

/// That of the replica's other messages.
const TARGET: &str = "quorate::replica::process";

/// Shorter waits are a part of every start, and are not logged.
const QUIET_TIME: Duration = Duration::from_secs(3);
const REPETITION_INTERVAL: Duration = Duration::from_secs(60);
