//! The text format of Prometheus.

use std::fmt::{Display, Write as _};

use quorate_raft_node::driver::Durations;

/// A page of metrics that is being written. Names, labels and help texts are not escaped.
#[derive(Debug, Default)]
pub struct Page(pub String);

impl Page {
    /// Begins a metric of a kind: `counter`, `gauge` or `histogram`.
    pub fn head(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to memory does not fail.
        let _written = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// Adds a value with labels of the form `a="1",b="2"`, or with none.
    pub fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        let _written = match labels {
            "" => writeln!(self.0, "{name} {value}"),
            _ => writeln!(self.0, "{name}{{{labels}}} {value}"),
        };
    }

    /// Adds the values of a histogram.
    pub fn buckets(&mut self, name: &str, labels: &str, durations: &Durations) {
        let bucket = format!("{name}_bucket");
        let comma = if labels.is_empty() { "" } else { "," };
        let mut count = 0;
        for (limit, more) in &durations.buckets {
            count += more;
            self.sample(&bucket, &format!("{labels}{comma}le=\"{}\"", limit.as_secs_f64()), count);
        }
        self.sample(&bucket, &format!("{labels}{comma}le=\"+Inf\""), durations.count());
        self.sample(&format!("{name}_sum"), labels, durations.sum.as_secs_f64());
        self.sample(&format!("{name}_count"), labels, durations.count());
    }

    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.head(name, "gauge", help);
        self.sample(name, "", value);
    }

    /// Adds a counter without labels.
    pub fn count(&mut self, name: &str, help: &str, value: u64) {
        self.head(name, "counter", help);
        self.sample(name, "", value);
    }

    /// Adds a histogram without labels.
    pub fn histogram(&mut self, name: &str, help: &str, durations: &Durations) {
        self.head(name, "histogram", help);
        self.buckets(name, "", durations);
    }

    /// Adds a metric with one label.
    pub fn labelled<L: Display, V: Display>(
        &mut self,
        name: &str,
        kind: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (L, V)>,
    ) {
        self.head(name, kind, help);
        for (of, value) in values {
            self.sample(name, &format!("{label}=\"{of}\""), value);
        }
    }
}
