//! Sends requests to a bucket, and repeats those that get no response.
//!
//! A connection may die unnoticed. A repetition never cancels the attempt before it, because that
//! may merely be slow.

use std::error::Error as _;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, timeout_at};

#[derive(Default)]
pub(super) struct Requests {
    /// It starts with the first call, outside of any runtime of the application.
    runtime: OnceLock<Runtime>,
    pace: Pace,
}

/// The milliseconds for a MiB in the last large request.
#[derive(Clone, Default)]
pub(super) struct Pace(Arc<AtomicU64>);

impl Requests {
    pub(super) fn runtime(&self) -> io::Result<&Runtime> {
        if self.runtime.get().is_none() {
            let mut builder = Builder::new_multi_thread();
            let runtime =
                builder.worker_threads(1).thread_name("quorate-bucket").enable_all().build()?;
            let _second = self.runtime.set(runtime);
        }
        Ok(self.runtime.get().expect("it was just set"))
    }

    pub(super) fn pace(&self) -> &Pace {
        &self.pace
    }

    /// Sends a request that moves about `size` bytes, and waits for its first result.
    pub(super) fn send<T, F>(&self, size: usize, attempt: impl Fn() -> F) -> io::Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        self.runtime()?.block_on(self.pace.repeat(size, attempt))
    }
}

impl Drop for Requests {
    fn drop(&mut self) {
        // This may run in a task of the application, where a runtime must not block.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Pace {
    /// Starts further attempts, at doubling intervals, until one has a result.
    pub(super) async fn repeat<T, F>(&self, size: usize, attempt: impl Fn() -> F) -> io::Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let for_size = |mib_ms: u64| Duration::from_millis(mib_ms * size as u64 / MIB);
        let limit = RESPONSE_TIME_MAX + for_size(MIB_MS_MAX);
        let deadline = Instant::now() + limit;
        let mut timeout = RESPONSE_TIME + 2 * for_size(self.0.load(Ordering::Relaxed).max(MIB_MS));
        let mut attempts = FuturesUnordered::new();
        while Instant::now() < deadline {
            if attempts.len() < ATTEMPTS_MAX {
                let begun = Instant::now();
                let attempt = attempt();
                attempts.push(async move { (attempt.await, begun.elapsed()) });
            }
            let next = deadline.min(Instant::now() + timeout);
            if let Ok(Some((result, time))) = timeout_at(next, attempts.next()).await {
                if result.is_ok() && size as u64 > 2 * MIB {
                    self.0.store(time.as_millis() as u64 * MIB / size as u64, Ordering::Relaxed);
                }
                return result.map_err(failure);
            }
            timeout *= 2;
        }
        Err(io::Error::new(ErrorKind::TimedOut, format!("no response in {} s", limit.as_secs())))
    }
}

/// Returns an error with all its causes in one line.
pub(super) fn failure(error: object_store::Error) -> io::Error {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| (*cause).source()) {
        if !text.contains(&cause.to_string()) {
            text += &format!(": {cause}");
        }
    }
    if text.contains("scheme is not allowed") {
        text += "; an endpoint without TLS needs the option allow_http";
    }
    let kind = match error {
        object_store::Error::NotFound { .. } => ErrorKind::NotFound,
        object_store::Error::PermissionDenied { .. } => ErrorKind::PermissionDenied,
        _ => ErrorKind::Other,
    };
    io::Error::new(kind, Vec::from_iter(text.split_whitespace()).join(" "))
}

const MIB: u64 = 1 << 20;
/// A short request is repeated after this time, and fails after the second one.
const RESPONSE_TIME: Duration = Duration::from_secs(2);
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(15);
/// The milliseconds for a MiB on a usual link, and for each of three parts at 1 Mbit/s.
const MIB_MS: u64 = 250;
const MIB_MS_MAX: u64 = 32_000;
const ATTEMPTS_MAX: usize = 3;
