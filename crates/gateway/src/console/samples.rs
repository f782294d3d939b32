//! The metrics of the last hour, for the charts.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate::gateway::GatewayHost;
use quorate::monitoring::{Durations, Metrics};
use serde::Serialize;
use serde_json::{Value, json};
use tracing::warn;

/// The latest samples. A thread adds to them until this is dropped.
pub(super) struct Samples {
    ring: Arc<SampleRing>,
    _running: Sender<()>,
}

/// The samples with the end of their interval, the oldest first.
type SampleRing = Mutex<VecDeque<(Instant, Sample)>>;

/// One interval. Rates are per second. Durations are in seconds, and `None` if none was measured.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
struct Sample {
    writes: f32,
    reads: f32,
    failures: f32,
    write_median: Option<f32>,
    write_p99: Option<f32>,
    read_p99: Option<f32>,
    fsync_median: Option<f32>,
    fsync_p99: Option<f32>,
    size: Option<u64>,
}

impl Samples {
    pub(super) fn start(host: GatewayHost) -> Self {
        let ring = Arc::<SampleRing>::default();
        let (running, ended) = mpsc::channel();
        let filled = ring.clone();
        // A thread, because a router for the application's server is built outside any runtime.
        let thread = std::thread::Builder::new().name("quorate-console".to_owned());
        if let Err(error) = thread.spawn(move || collect(&host, &filled, &ended)) {
            warn!(%error, "cannot start a thread: the charts of the console stay empty");
        }
        Self { ring, _running: running }
    }

    /// Returns the samples with their ages, so that the clock of the browser does not matter.
    pub(super) fn describe(&self) -> Value {
        let ring = self.ring.lock().clone();
        let describe = |(taken, sample): (Instant, Sample)| {
            let mut fields = json!(sample);
            fields["age"] = json!(taken.elapsed().as_secs_f64());
            fields
        };
        ring.into_iter().map(describe).collect()
    }
}

fn collect(host: &GatewayHost, ring: &SampleRing, ended: &Receiver<()>) {
    let measure = || host.member().map(|member| member.metrics());
    let mut before = measure();
    let mut begun = Instant::now();
    while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let after = measure();
        let now = Instant::now();
        let mut ring = ring.lock();
        if ring.len() == SAMPLES_MAX {
            ring.pop_front();
        }
        if let (Some(before), Some(after)) = (&before, &after) {
            ring.push_back((now, Sample::between(before, after, now - begun)));
        }
        before = after;
        begun = now;
    }
}

impl Sample {
    fn between(before: &Metrics, after: &Metrics, time: Duration) -> Self {
        let old = &before.work;
        let new = &after.work;
        let rate = |old: u64, new: u64| new.saturating_sub(old) as f32 / time.as_secs_f32();
        Self {
            writes: rate(old.commands.count(), new.commands.count()),
            reads: rate(old.reads.count(), new.reads.count()),
            failures: rate(old.requests_failed, new.requests_failed),
            write_median: quantile(&old.commands, &new.commands, 0.5),
            write_p99: quantile(&old.commands, &new.commands, 0.99),
            read_p99: quantile(&old.reads, &new.reads, 0.99),
            fsync_median: quantile(&old.log_syncs, &new.log_syncs, 0.5),
            fsync_p99: quantile(&old.log_syncs, &new.log_syncs, 0.99),
            size: after.store.as_ref().map(|store| store.size.bytes()),
        }
    }
}

/// Estimates a quantile of the durations that were added to a histogram, as Prometheus does:
/// linearly within its bucket, and as the last limit beyond that.
fn quantile(before: &Durations, after: &Durations, share: f32) -> Option<f32> {
    let count = after.count().checked_sub(before.count()).filter(|count| *count > 0)?;
    let mut rank = share * count as f32;
    let mut lower = 0.0;
    for ((limit, new), (_, old)) in after.buckets.iter().zip(&before.buckets) {
        let added = new.saturating_sub(*old) as f32;
        if rank <= added {
            return Some(lower + (limit.as_secs_f32() - lower) * rank / added);
        }
        rank -= added;
        lower = limit.as_secs_f32();
    }
    Some(lower)
}

const INTERVAL: Duration = Duration::from_secs(5);

/// One hour.
const SAMPLES_MAX: usize = 720;

#[cfg(test)]
mod tests {
    use quorate::monitoring::Histogram;

    use super::*;

    #[test]
    fn quantiles_consider_only_the_interval() {
        let histogram = Histogram::default();
        (0..1000).for_each(|_| histogram.add(Duration::from_secs(1)));
        let before = histogram.read();
        assert_eq!(quantile(&before, &before, 0.5), None);
        (0..90).for_each(|_| histogram.add(Duration::from_micros(1500)));
        (0..10).for_each(|_| histogram.add(Duration::from_secs(60)));
        let median = quantile(&before, &histogram.read(), 0.5).unwrap();
        assert!((0.001..0.0021).contains(&median), "{median}");
        assert!(quantile(&before, &histogram.read(), 0.99).unwrap() > 8.0);
    }
}
