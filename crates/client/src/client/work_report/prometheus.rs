//! The metrics of runners in the text format of Prometheus.

use std::fmt::Write as _;

use super::{WorkReport, WorkState};

/// The further labels of each sample, and its value.
type WorkSamples = Vec<(String, f64)>;

impl WorkReport {
    /// Renders the metrics in the text format of Prometheus, version 0.0.4. The text of a member
    /// contains them already.
    pub fn render_prometheus(&self) -> String {
        let parts = [
            self.metric("work_attempts_total", "ended attempts of this process", |it| {
                labelled("outcome", OUTCOMES.into_iter().zip(it.outcomes))
            }),
            self.metric("work_seconds_total", "time of those attempts", |it| {
                plain(it.time.as_secs_f64())
            }),
            self.metric("work_running", "running handlers", |it| plain(it.running as f64)),
            self.metric(
                "work_problems",
                "present problems",
                |it| plain(it.faults().count() as f64),
            ),
            self.metric("jobs", "jobs in the queue", |it| {
                labelled("state", it.depth.into_iter().flat_map(|it| it.0))
            }),
            self.metric("jobs_oldest_seconds", "wait of the oldest ready or blocked job", |it| {
                it.depth.map_or(Vec::new(), |(_, age)| plain(age.as_secs_f64()))
            }),
        ];
        parts.concat()
    }

    fn metric(&self, metric: &str, help: &str, samples: fn(&WorkState) -> WorkSamples) -> String {
        let mut lines = String::new();
        for ((kind, name), state) in &self.0 {
            let name = name.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n");
            for (labels, value) in samples(state) {
                let labels = format!(r#"kind="{kind}",name="{name}"{labels}"#);
                writeln!(lines, "quorate_{metric}{{{labels}}} {value}").expect("a string grows");
            }
        }
        if lines.is_empty() {
            return lines;
        }
        let kind = if metric.ends_with("_total") { "counter" } else { "gauge" };
        format!("# HELP quorate_{metric} {help}\n# TYPE quorate_{metric} {kind}\n{lines}")
    }
}

fn plain(value: f64) -> WorkSamples {
    vec![(String::new(), value)]
}

fn labelled(label: &str, counts: impl Iterator<Item = (&'static str, u64)>) -> WorkSamples {
    counts.map(|(name, count)| (format!(r#",{label}="{name}""#), count as f64)).collect()
}

/// In the order of `AttemptOutcome`.
const OUTCOMES: [&str; 6] = ["done", "failed", "dead", "postponed", "returned", "lost"];
