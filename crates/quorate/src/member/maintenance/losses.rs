//! Reports the history that a member has given up for room, against a setting or a hold.

use std::time::Duration;

use quorate_transport::events::defer;
use quorate_types::Instant;
use tracing::{Level, info, warn};

use crate::member::Member;
use crate::member::monitoring::problems::Problem;

#[derive(Default)]
pub(crate) struct HistoryLosses {
    /// Whether a setting says how much history is kept.
    is_history_stated: bool,
    shortened: RecentLoss,
    released: RecentLoss,
}

#[derive(Default)]
struct RecentLoss {
    /// The time and the revision of the last one.
    last: Option<(Instant, i64)>,
    next_log: Instant,
}

impl HistoryLosses {
    pub(crate) fn new(is_history_stated: bool) -> Self {
        Self { is_history_stated, ..Self::default() }
    }

    pub(crate) fn problems(&self, now: Instant) -> Vec<Problem> {
        let mut problems = Vec::new();
        if let Some(revision) = self.released.revision(now) {
            problems.push(Problem::HoldsReleased { revision });
        }
        if let Some(revision) = self.shortened.revision(now).filter(|_| self.is_history_stated) {
            problems.push(Problem::HistoryShortened { revision });
        }
        problems
    }
}

impl RecentLoss {
    /// Notes a loss. Returns whether it is to be logged.
    fn note(&mut self, revision: i64, now: Instant) -> bool {
        self.last = Some((now, revision));
        let is_due = now >= self.next_log;
        if is_due {
            self.next_log = now + REPORTED_FOR;
        }
        is_due
    }

    fn revision(&self, now: Instant) -> Option<i64> {
        let (at, revision) = self.last?;
        (now < at + REPORTED_FOR).then_some(revision)
    }
}

impl Member {
    /// Reports a compaction that this member proposes for room.
    pub(super) fn note_early_compaction(&self, revision: i64, now: Instant) {
        let mut losses = self.fullness.losses.lock();
        if !losses.shortened.note(revision, now) {
            return;
        }
        let member = self.member_id;
        if losses.is_history_stated {
            let problem = Problem::HistoryShortened { revision };
            defer(Level::WARN, move || warn!(%member, %problem, "history gives way"));
        } else {
            defer(Level::INFO, move || info!(%member, revision, "history gives way"));
        }
    }

    /// Reports that this member lets compactions pass the holds of deliveries.
    pub(super) fn note_release(&self, revision: i64, now: Instant) {
        if self.fullness.losses.lock().released.note(revision, now) {
            let member = self.member_id;
            let problem = Problem::HoldsReleased { revision };
            defer(Level::WARN, move || warn!(%member, %problem, "history gives way"));
        }
    }
}

const REPORTED_FOR: Duration = Duration::from_secs(600);
