//! The rows and the texts of the problems of runners.

use std::fmt;

use super::{WorkFault, WorkProblem};
use crate::metrics::problems::ProblemKind;

impl WorkFault {
    /// Returns its row in the table of problems. Not for applications.
    #[doc(hidden)]
    pub fn kind(&self) -> ProblemKind {
        match self {
            Self::DeadJobs(_) => ProblemKind::JobsDead,
            Self::PostponedJobs(_) => ProblemKind::JobsPostponed,
            Self::Waiting(_) => ProblemKind::JobsWaiting,
            Self::Unfinished(_) => ProblemKind::JobFailing,
            Self::RunningLong(_) | Self::Hung(_) => ProblemKind::HandlerHangs,
            Self::Failing(_) => ProblemKind::ScheduleFailing,
            Self::Ahead(_) => ProblemKind::ScheduleAhead,
            Self::SkippedTicks(_) => ProblemKind::TicksSkipped,
            Self::Undelivered(_) | Self::Blocked { .. } => ProblemKind::DeliveryBehind,
            Self::HandlerFailing(_) | Self::DroppedShards(_) => ProblemKind::ShardFailing,
            Self::FailedChanges(_) => ProblemKind::ChangesFailed,
            Self::Ended(_) | Self::CacheEnded(_) | Self::TaskFailed(_) => ProblemKind::RunnerEnded,
            Self::Refused(_) => ProblemKind::WorkRefused,
            Self::Duplicates(_) => ProblemKind::IndexDuplicates,
            Self::OtherTerms => ProblemKind::IndexDiffers,
            Self::MalformedValues(_) => ProblemKind::BadValues,
        }
    }

    /// Returns whether it outlasts the work that it is about.
    pub(super) fn is_final(&self) -> bool {
        matches!(self, Self::Ended(_) | Self::TaskFailed(_))
    }

    fn cause(&self) -> String {
        match self {
            Self::DeadJobs(count) => format!("dead jobs: {count}"),
            Self::PostponedJobs(count) => {
                format!("jobs that are postponed again and again: {count}")
            }
            Self::Waiting(time) => format!("a job has waited for {} s", time.as_secs()),
            Self::Unfinished(time) => {
                format!("a job has failed, and has been due for {} s", time.as_secs())
            }
            Self::RunningLong(time) => format!("a job has run for {} s", time.as_secs()),
            Self::Hung(time) => {
                format!("its task has run for {} s and holds the next tick up", time.as_secs())
            }
            Self::Failing(count) => format!("failed attempts in a row: {count}"),
            Self::Ahead(time) => format!("its last tick is {} s in the future", time.as_secs()),
            Self::SkippedTicks(count) => format!("ticks that were too late to run: {count}"),
            Self::Undelivered(time) => {
                format!("a change has waited for {} s, and holds later ones up", time.as_secs())
            }
            Self::Blocked { revision, time } => {
                format!("the change at revision {revision} has blocked it for {} s", time.as_secs())
            }
            Self::HandlerFailing(count) => format!("failures of its handler in a row: {count}"),
            Self::DroppedShards(count) => format!("shards on which no task works: {count}"),
            Self::CacheEnded(error) => format!("the updates of its cache have ended: {error}"),
            Self::TaskFailed(reason) => format!("the task has ended: {reason}"),
            Self::FailedChanges(count) => format!("changes that were moved aside: {count}"),
            Self::Ended(error) => format!("its runner has ended: {error}"),
            Self::Refused(error) => format!("nothing can be claimed or indexed: {error}"),
            Self::Duplicates(count) => format!("duplicates: {count}"),
            Self::OtherTerms => "it was built with another function".to_owned(),
            Self::MalformedValues(count) => {
                format!("values that cannot be decoded or indexed: {count}")
            }
        }
    }
}

impl WorkProblem {
    /// Returns its text without the remedy. Not for applications.
    #[doc(hidden)]
    pub fn cause_text(&self) -> String {
        let text = format!("{:?}: {}", self.name, self.cause.cause());
        match &self.example {
            Some(example) => format!("{text} (see {example:?})"),
            None => text,
        }
    }
}

impl fmt::Display for WorkProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.cause_text(), self.cause.kind().row().remedy)
    }
}

impl fmt::Display for WorkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.cause(), self.kind().row().remedy)
    }
}
