//! Reports the history that a member has given up for room, against a setting or a hold.

use std::time::Duration;

use quorate_transport::events::defer;
use quorate_types::Instant;
use tracing::{Level, info};

use crate::member::Member;
use crate::member::monitoring::problems::Problem;

#[derive(Default)]
pub(crate) struct HistoryLosses {
    /// Whether a setting says how much history is kept.
    is_history_stated: bool,
    shortened: RecentLoss,
    released: RecentLoss,
}

/// The time and the revision of the last loss of a kind.
#[derive(Default)]
struct RecentLoss(Option<(Instant, i64)>);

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
    fn revision(&self, now: Instant) -> Option<i64> {
        let (at, revision) = self.0?;
        (now < at + REPORTED_FOR).then_some(revision)
    }
}

impl Member {
    /// Reports a compaction that this member proposes for room.
    pub(super) fn note_early_compaction(&self, revision: i64, now: Instant) {
        let mut losses = self.fullness.losses.lock();
        if !losses.is_history_stated && losses.shortened.revision(now).is_none() {
            let member = self.member_id;
            defer(Level::INFO, move || info!(%member, revision, "history gives way"));
        }
        losses.shortened = RecentLoss(Some((now, revision)));
    }

    /// Reports that this member lets compactions pass the holds of deliveries.
    pub(super) fn note_release(&self, revision: i64, now: Instant) {
        self.fullness.losses.lock().released = RecentLoss(Some((now, revision)));
    }
}

const REPORTED_FOR: Duration = Duration::from_mins(10);
