//! Metrics as one list, to which all sources add their samples. The page for Prometheus and the
//! samples for other registries are both made from that list, so the two cannot differ.

#[cfg(feature = "metrics")]
pub(crate) mod bridge;
pub(crate) mod metric;
pub(crate) mod problems;
mod prometheus;

use std::fmt::Display;

use self::metric::{Metric, MetricKind, MetricValue};

/// Metrics at one moment. `docs/metrics.md` lists them.
///
/// ```
/// # fn show(replica: &quorate::Replica) {
/// for sample in replica.metrics().samples() {
///     println!("{} {:?} = {}", sample.name, sample.labels, sample.value);
/// }
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct MetricSet(Vec<Metric>);

/// One value of a metric.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct MetricSample {
    /// The name of the metric. A histogram has counters whose names end with `_bucket`, `_sum`
    /// and `_count`.
    pub name: String,
    /// The names and values of its labels.
    pub labels: Vec<(String, String)>,
    /// The value.
    pub value: f64,
    /// Whether the value only grows, until its member or client starts again. Otherwise the metric
    /// is a gauge.
    pub is_counter: bool,
    /// What the metric measures.
    pub help: String,
}

impl MetricSet {
    /// Returns all values, for a registry of the application.
    pub fn samples(&self) -> impl Iterator<Item = MetricSample> + use<> {
        let samples: Vec<MetricSample> = self.0.iter().flat_map(Metric::to_samples).collect();
        samples.into_iter()
    }

    /// Renders the metrics in the text format of Prometheus, version 0.0.4.
    pub fn render_prometheus(&self) -> String {
        let mut page = String::new();
        prometheus::render(&self.0, &mut page).expect("a string grows");
        page
    }

    /// Adds a metric that has no samples yet, and returns it. Not for applications.
    #[doc(hidden)]
    pub fn add_metric(&mut self, kind: MetricKind, name: &str, help: &str) -> &mut Metric {
        self.0.push(Metric::new(kind, name, help));
        self.0.last_mut().expect("a metric was just added")
    }

    /// Adds a gauge without labels. Not for applications.
    #[doc(hidden)]
    pub fn add_gauge(&mut self, name: &str, help: &str, value: impl Into<MetricValue>) {
        self.add_metric(MetricKind::Gauge, name, help).add_sample(&[], value);
    }

    /// Adds a counter without labels. Not for applications.
    #[doc(hidden)]
    pub fn add_counter(&mut self, name: &str, help: &str, value: u64) {
        self.add_metric(MetricKind::Counter, name, help).add_sample(&[], value);
    }

    /// Adds a metric with one label. Not for applications.
    #[doc(hidden)]
    pub fn add_labelled(
        &mut self,
        kind: MetricKind,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (impl Display, impl Into<MetricValue>)>,
    ) {
        let metric = self.add_metric(kind, name, help);
        for (label_value, value) in values {
            metric.add_sample(&[(label, &label_value.to_string())], value);
        }
    }

    /// Adds whether a process serves, and in which role. Not for applications.
    #[doc(hidden)]
    pub fn add_role(&mut self, role: Option<&str>, all: &[&str]) {
        self.add_gauge("quorate_ready", "whether requests are served", role.is_some());
        self.add_labelled(
            MetricKind::Gauge,
            "quorate_role",
            "1 for the role in which they are served",
            "role",
            all.iter().map(|name| (name, role == Some(name))),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "x=\"} 1\n\\";

    fn example() -> MetricSet {
        let mut set = MetricSet::default();
        let counter = set.add_metric(MetricKind::Counter, "a_total", "some help");
        counter.add_sample(&[("b", HOSTILE), ("c", "")], u64::MAX);
        set.add_gauge("d", "", -1_i64);
        set.add_metric(MetricKind::Histogram, "e", "times").add_histogram_part("_sum", &[], 0.25);
        set.add_metric(MetricKind::Gauge, "f", "no samples");
        set
    }

    #[test]
    fn page_escapes_labels_and_keeps_whole_numbers_exact() {
        let expected = r#"# HELP a_total some help
# TYPE a_total counter
a_total{b="x=\"} 1\n\\",c=""} 18446744073709551615
# TYPE d gauge
d -1
# HELP e times
# TYPE e histogram
e_sum 0.25
# HELP f no samples
# TYPE f gauge
"#;
        assert_eq!(example().render_prometheus(), expected);
    }

    #[test]
    fn labels_of_users_stay_text() {
        let samples = Vec::from_iter(example().samples());
        let [counter, gauge, sum] = &samples[..] else { panic!("{samples:?}") };
        let labels = [("b", HOSTILE), ("c", "")].map(|(name, value)| (name.into(), value.into()));
        assert_eq!(counter.labels, labels);
        assert_eq!((&*sum.name, &*sum.help, sum.value), ("e_sum", "times", 0.25));
        assert!(counter.is_counter && sum.is_counter);
        assert!(!gauge.is_counter && gauge.labels.is_empty());
    }
}
