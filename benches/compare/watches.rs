//! Measures watchers while others write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorate::Watch;
use quorate_benches::error::Outcome;
use quorate_benches::grpc::watch;
use quorate_benches::keys::{PREFIX, key, value};
use quorate_benches::latency::latencies;
use tokio::task::JoinSet;
use tokio_stream::StreamExt as _;

use crate::caller::{Caller, ONLY_PUTS};
use crate::load::{KEYS, LoadResult, VALUE_SIZE, WARM_UP, runtime};
use crate::subject::Subject;

/// Counts the events that all `watchers` receive together while `writers` put.
pub(crate) fn run(
    subject: &Subject,
    watchers: usize,
    writers: usize,
    time: Duration,
) -> Outcome<LoadResult> {
    runtime(subject, watchers + writers)?.block_on(async {
        let seen = Arc::new(AtomicU64::new(0));
        let mut watching = begin(subject, watchers, &seen).await?;
        let mut writing = JoinSet::new();
        let ends = Arc::new(AtomicBool::new(false));
        for writer in 0..writers {
            let mut caller = subject.caller(writer).await?;
            let ends = Arc::clone(&ends);
            let value = value(writer as u64, VALUE_SIZE);
            writing.spawn(async move {
                for number in (writer as u64..).step_by(writers) {
                    if ends.load(Ordering::Relaxed) {
                        break;
                    }
                    caller.put(key(number % KEYS), value.clone()).await?;
                }
                Outcome::Ok(())
            });
        }
        tokio::time::sleep(WARM_UP).await;
        let before = (seen.load(Ordering::Relaxed), subject.cpu_time());
        tokio::time::sleep(time).await;
        let events = u32::try_from(seen.load(Ordering::Relaxed) - before.0)?.max(1);
        let cpu = subject.cpu_time().zip(before.1).map(|(after, before)| (after - before) / events);
        ends.store(true, Ordering::Relaxed);
        while let Some(written) = writing.join_next().await {
            written??;
        }
        // None of them ends without an error.
        if let Some(ended) = watching.try_join_next() {
            ended??;
            return Err("a watch has ended".into());
        }
        let rate = f64::from(events) / time.as_secs_f64();
        Ok(LoadResult { rate, taken: latencies(), cpu, client_cpu: None, budget: None })
    })
}

/// Begins all watches, which count their events in `seen`.
async fn begin(
    subject: &Subject,
    watchers: usize,
    seen: &Arc<AtomicU64>,
) -> Outcome<JoinSet<Outcome>> {
    let mut watching = JoinSet::new();
    // Clients of servers put many watches on one stream.
    let streams = if subject.is_native() { watchers } else { watchers.min(STREAMS_MAX) };
    for stream in 0..streams {
        let seen = Arc::clone(seen);
        match subject.caller(stream).await? {
            Caller::Member(client) => {
                let mut events = client.watch(Watch::prefix(PREFIX)).await?.stream();
                watching.spawn(async move {
                    while let Some(batch) = events.next().await {
                        seen.fetch_add(batch?.events.len() as u64, Ordering::Relaxed);
                    }
                    Ok(())
                });
            }
            Caller::Floor(_) => return Err(ONLY_PUTS.into()),
            Caller::Server(mut server) => {
                let mut responses = watch(&mut server, watchers / streams).await?;
                watching.spawn(async move {
                    while let Some(response) = responses.message().await? {
                        seen.fetch_add(response.events.len() as u64, Ordering::Relaxed);
                    }
                    Ok(())
                });
            }
        }
    }
    Ok(watching)
}

const STREAMS_MAX: usize = 100;
