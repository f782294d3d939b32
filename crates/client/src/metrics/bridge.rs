//! An adapter for the crate `metrics`.

use std::collections::BTreeMap;

use metrics::{counter, describe_counter, describe_gauge, gauge};

use super::MetricSample;

/// Passes samples to the recorder of the crate `metrics`. Needs the feature `metrics`.
///
/// Keep one for each source, and update it before each scrape or every few seconds. Counters go on
/// growing when a replica opens another member, and gauges that have gone become 0. That crate
/// counts in whole numbers, so sums of seconds are gauges that only grow.
///
/// ```
/// # async fn export(replica: quorate::Replica) {
/// let mut bridge = quorate_client::monitoring::MetricsBridge::default();
/// while replica.client().after(std::time::Duration::from_secs(5)).await.is_ok() {
///     bridge.update(replica.metrics().samples());
/// }
/// # }
/// ```
#[derive(Debug, Default)]
pub struct MetricsBridge {
    /// The last value of each series, and whether it is a counter.
    last: BTreeMap<SeriesName, (f64, bool)>,
}

type SeriesName = (String, Vec<(String, String)>);

impl MetricsBridge {
    /// Records the present values of all metrics of its source.
    pub fn update(&mut self, samples: impl IntoIterator<Item = MetricSample>) {
        let mut former = std::mem::take(&mut self.last);
        for MetricSample { name, labels, value, is_counter, help } in samples {
            let series = (name, labels);
            let (name, labels) = &series;
            let before = former.remove(&series).map(|(value, _)| value);
            let growth = value - before.filter(|before| *before <= value).unwrap_or(0.0);
            if is_counter && !name.ends_with("_sum") && !name.ends_with("_seconds_total") {
                describe_counter!(name.clone(), help);
                counter!(name.clone(), labels).increment(growth as u64);
            } else {
                describe_gauge!(name.clone(), help);
                let gauge = gauge!(name.clone(), labels);
                if is_counter { gauge.increment(growth) } else { gauge.set(value) }
            }
            self.last.insert(series, (value, is_counter));
        }
        for ((name, labels), _) in former.into_iter().filter(|(_, (_, is_counter))| !is_counter) {
            gauge!(name, &labels).set(0.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    use metrics::{
        Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit,
    };

    use super::*;
    use crate::metrics::MetricSet;

    #[derive(Default)]
    struct OneOfEach {
        counter: Arc<AtomicU64>,
        gauge: Arc<AtomicU64>,
    }

    impl Recorder for OneOfEach {
        fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

        fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
            Counter::from_arc(self.counter.clone())
        }

        fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
            Gauge::from_arc(self.gauge.clone())
        }

        fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
            Histogram::noop()
        }
    }

    #[test]
    fn counters_outlast_their_member_and_gauges_do_not() {
        let recorder = OneOfEach::default();
        let mut bridge = MetricsBridge::default();
        let found = [Some(5), Some(7), Some(2), None, Some(3)].map(|value| {
            let mut set = MetricSet::default();
            if let Some(value) = value {
                set.add_counter("a_total", "", value);
                set.add_gauge("b", "", value);
            }
            metrics::with_local_recorder(&recorder, || bridge.update(set.samples()));
            (recorder.counter.load(Relaxed), f64::from_bits(recorder.gauge.load(Relaxed)))
        });
        assert_eq!(found, [(5, 5.0), (7, 7.0), (9, 2.0), (9, 0.0), (12, 3.0)]);
    }
}
