//! The metrics for alerts: the problems, and how far the member is from the next ones.

use quorate_client::monitoring::{MetricSet, ProblemKind};

use super::Metrics;

/// Adds the problems of a whole process.
pub(crate) fn add_problems(present: &[ProblemKind], set: &mut MetricSet) {
    set.add_problems(present);
    set.add_gauge(
        "quorate_writes_refused",
        "whether a problem keeps this process from taking writes that add data",
        present.iter().any(|kind| kind.stops_writes()),
    );
}

impl Metrics {
    pub(super) fn add_margins(&self, set: &mut MetricSet) {
        if let Some(count) = self.voters_can_fail {
            set.add_gauge("quorate_voters_can_fail", "further voters that can fail", count);
        }
        if let Some(size) = self.room {
            set.add_gauge("quorate_room_bytes", "room that is left for lasting data", size);
        }
        if let Some(age) = self.backup_age {
            let help = "age of the newest regular backup";
            set.add_gauge("quorate_backup_age_seconds", help, age.as_secs_f64());
        }
    }
}
