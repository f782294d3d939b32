//! One metric of a [`MetricSet`](super::MetricSet), with its samples.

use super::MetricSample;

/// A metric and its samples. Applications must not use this type.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Metric {
    pub(super) kind: MetricKind,
    pub(super) name: String,
    /// One line. If this is empty, the page has no line `HELP` for the metric.
    pub(super) help: String,
    pub(super) samples: Vec<TypedSample>,
}

/// The kinds of metrics that Prometheus knows. Applications must not use this type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[doc(hidden)]
pub enum MetricKind {
    /// A value that only grows.
    Counter,
    /// A value that also falls.
    Gauge,
    /// Counters for buckets, a sum and a count.
    Histogram,
}

/// The value of a sample. Applications must not use this type.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub enum MetricValue {
    /// A whole number, which the page shows with all digits.
    Whole(i128),
    /// Any other number.
    Real(f64),
}

#[derive(Clone, Debug)]
pub(super) struct TypedSample {
    /// Follows the name of a histogram; empty for other metrics.
    pub(super) suffix: &'static str,
    /// Names and values, without escapes.
    pub(super) labels: Vec<(String, String)>,
    pub(super) value: MetricValue,
}

impl Metric {
    pub(super) fn new(kind: MetricKind, name: &str, help: &str) -> Self {
        Self { kind, name: name.to_owned(), help: help.to_owned(), samples: Vec::new() }
    }

    /// Adds a value of a counter or a gauge. The values of labels may be any text.
    pub fn add_sample(&mut self, labels: &[(&str, &str)], value: impl Into<MetricValue>) {
        self.push("", labels, value.into());
    }

    /// Adds a value of a histogram. `suffix` is `_bucket`, `_sum` or `_count`.
    pub fn add_histogram_part(
        &mut self,
        suffix: &'static str,
        labels: &[(&str, &str)],
        value: impl Into<MetricValue>,
    ) {
        self.push(suffix, labels, value.into());
    }

    fn push(&mut self, suffix: &'static str, labels: &[(&str, &str)], value: MetricValue) {
        let labels = labels.iter().map(|&(name, text)| (name.into(), text.into())).collect();
        self.samples.push(TypedSample { suffix, labels, value });
    }

    /// Returns the samples as applications get them.
    pub(super) fn to_samples(&self) -> impl Iterator<Item = MetricSample> {
        self.samples.iter().map(|sample| MetricSample {
            name: format!("{}{}", self.name, sample.suffix),
            labels: sample.labels.clone(),
            value: match sample.value {
                MetricValue::Whole(number) => number as f64,
                MetricValue::Real(number) => number,
            },
            is_counter: self.kind != MetricKind::Gauge,
            help: self.help.clone(),
        })
    }
}

impl From<bool> for MetricValue {
    fn from(value: bool) -> Self {
        Self::Whole(value.into())
    }
}

impl From<u32> for MetricValue {
    fn from(value: u32) -> Self {
        Self::Whole(value.into())
    }
}

impl From<u64> for MetricValue {
    fn from(value: u64) -> Self {
        Self::Whole(value.into())
    }
}

impl From<i64> for MetricValue {
    fn from(value: i64) -> Self {
        Self::Whole(value.into())
    }
}

impl From<usize> for MetricValue {
    fn from(value: usize) -> Self {
        Self::Whole(value as i128)
    }
}

impl From<f64> for MetricValue {
    fn from(value: f64) -> Self {
        Self::Real(value)
    }
}
