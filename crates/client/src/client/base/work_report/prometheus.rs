//! The metrics of runners.

use super::{WorkReport, WorkState};
use crate::metrics::MetricSet;
use crate::metrics::metric::MetricKind::{self, Counter, Gauge};
use crate::metrics::metric::MetricValue;

/// The samples of one runner: a further label if they have one, and the value.
type WorkSamples = Vec<(Option<(&'static str, &'static str)>, MetricValue)>;

impl WorkReport {
    /// Renders the metrics in the text format of Prometheus, version 0.0.4. The text of a member
    /// contains them already.
    pub fn render_prometheus(&self) -> String {
        let mut set = MetricSet::default();
        self.add_to(&mut set);
        set.render_prometheus()
    }

    /// Returns whether the report has no runner, and so no metrics. Not for applications.
    #[doc(hidden)]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the metrics of all runners to a set. Not for applications.
    #[doc(hidden)]
    pub fn add_to(&self, set: &mut MetricSet) {
        let mut add = |kind, name, help, samples_of: fn(&WorkState) -> WorkSamples| {
            self.add_metric(set, kind, name, help, samples_of);
        };
        add(Counter, "quorate_work_attempts_total", "ended attempts of this process", |state| {
            labelled("outcome", OUTCOMES.into_iter().zip(state.outcomes))
        });
        add(Counter, "quorate_work_seconds_total", "time of those attempts", |state| {
            plain(state.time.as_secs_f64())
        });
        add(Gauge, "quorate_work_running", "running handlers", |state| plain(state.running));
        add(Gauge, "quorate_work_problems", "present problems", |state| {
            plain(state.faults().count())
        });
        let help = "ticks that no runner has claimed, counted by the one that claims the next";
        add(Counter, "quorate_ticks_skipped_total", help, |state| {
            state.skipped.map(plain).unwrap_or_default()
        });
        add(Gauge, "quorate_jobs", "jobs in the queue", |state| {
            labelled("state", state.depth.into_iter().flat_map(|depth| depth.counts))
        });
        let help = "wait of the oldest ready or blocked job";
        add(Gauge, "quorate_jobs_oldest_seconds", help, |state| match state.depth {
            Some(depth) => plain(depth.waiting.as_secs_f64()),
            None => Vec::new(),
        });
        let help = "time since the oldest unfinished job first became due";
        add(Gauge, "quorate_jobs_unfinished_seconds", help, |state| match state.depth {
            Some(depth) => plain(depth.unfinished.as_secs_f64()),
            None => Vec::new(),
        });
    }

    /// Adds a metric with the samples of all runners, unless no runner has a sample.
    fn add_metric(
        &self,
        set: &mut MetricSet,
        kind: MetricKind,
        name: &str,
        help: &str,
        samples_of: fn(&WorkState) -> WorkSamples,
    ) {
        if self.0.values().all(|state| samples_of(state).is_empty()) {
            return;
        }
        let metric = set.add_metric(kind, name, help);
        for ((recipe, recipe_name), state) in &self.0 {
            for (further_label, value) in samples_of(state) {
                let mut labels = vec![("kind", *recipe), ("name", recipe_name.as_str())];
                labels.extend(further_label);
                metric.add_sample(&labels, value);
            }
        }
    }
}

fn plain(value: impl Into<MetricValue>) -> WorkSamples {
    vec![(None, value.into())]
}

fn labelled(label: &'static str, counts: impl Iterator<Item = (&'static str, u64)>) -> WorkSamples {
    counts.map(|(name, count)| (Some((label, name)), count.into())).collect()
}

/// In the order of `AttemptOutcome`.
const OUTCOMES: [&str; 6] = ["done", "failed", "dead", "postponed", "returned", "lost"];
