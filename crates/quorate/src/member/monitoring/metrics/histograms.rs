//! Durations as the samples of a histogram.

use quorate_client::monitoring::{Metric, MetricKind, MetricSet};
use quorate_raft_node::driver::Durations;

/// Adds the buckets, the sum and the count of some durations to a histogram. Not for applications.
pub fn add_durations(histogram: &mut Metric, labels: &[(&str, &str)], durations: &Durations) {
    let mut add_bucket = |limit: &str, count: u64| {
        histogram.add_histogram_part("_bucket", &[labels, &[("le", limit)]].concat(), count);
    };
    let mut count = 0;
    for (limit, more) in &durations.buckets {
        count += more;
        add_bucket(&limit.as_secs_f64().to_string(), count);
    }
    add_bucket("+Inf", durations.count());
    histogram.add_histogram_part("_sum", labels, durations.sum.as_secs_f64());
    histogram.add_histogram_part("_count", labels, durations.count());
}

/// Adds a histogram without labels.
pub(super) fn add_histogram(set: &mut MetricSet, name: &str, help: &str, durations: &Durations) {
    add_durations(set.add_metric(MetricKind::Histogram, name, help), &[], durations);
}
