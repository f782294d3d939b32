//! A client whose single requests fail or are late. Faults of the platform hit a certain step of a
//! recipe too seldom.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::{Client, Error, Pending};
use quorate_kv_api::{Command, KeySpan, KvError, Query, Response};

use crate::intercept::{InnerBackend, Interceptor};
use crate::platform::{chance, millis, now, pick, platform, position, secs, up_to};

thread_local! {
    /// The share of the requests of all such clients that go wrong.
    pub static FAULTY_PERCENT: Cell<u64> = const { Cell::new(0) };
}

/// Cuts a client off from its member for a time.
#[derive(Clone)]
pub struct UnreliableBackend {
    clock: Client,
    cut_until: Arc<Mutex<Duration>>,
    latency: Duration,
    write_count: Arc<Mutex<usize>>,
}

impl UnreliableBackend {
    /// Returns a client that shares nothing but the backend with `db`, as that of another process.
    pub fn wrap(db: &Client) -> (Client, Self) {
        Self::at_distance(db, Duration::ZERO)
    }

    /// Does the same for a client whose writes arrive late, but in their order, and whose reads
    /// are outdated when they return.
    pub(crate) fn at_distance(db: &Client, latency: Duration) -> (Client, Self) {
        let own = Self {
            clock: db.clone(),
            cut_until: Arc::default(),
            latency,
            write_count: Arc::default(),
        };
        (own.before(db), own)
    }

    /// Returns whether a write from a distance is in flight.
    pub(crate) fn has_writes(&self) -> bool {
        *self.write_count.lock() > 0
    }

    fn submit_late(
        &self,
        to: &InnerBackend,
        command: Command,
        timeout: Duration,
    ) -> Pending<Response> {
        let (promise, pending) = self.clock.runtime().promise();
        let own = self.clone();
        let to = to.clone();
        *own.write_count.lock() += 1;
        platform().spawn_after(
            self.latency,
            Box::pin(async move {
                promise(to.submit(command, timeout).await);
                *own.write_count.lock() -= 1;
            }),
        );
        pending
    }

    /// Fails all new requests for some time.
    pub(crate) fn cut(&self, lasting: Duration) {
        *self.cut_until.lock() = now() + lasting;
    }

    /// `lost` is the error for a request whose response does not arrive.
    fn send(
        &self,
        timeout: Duration,
        lost: Error,
        send: impl FnOnce() -> Pending<Response>,
    ) -> Pending<Response> {
        let cut_for = self.cut_until.lock().saturating_sub(now());
        if cut_for.is_zero() && !chance(FAULTY_PERCENT.get()) {
            return send();
        }
        let (result, error) = match position(100) {
            _ if !cut_for.is_zero() => (Pending::ready(Err(Error::TimedOut)), None),
            0 => {
                self.cut(up_to(CUT_TIME_MAX));
                (send(), Some(lost))
            }
            1..25 => (Pending::ready(Err(Error::TimedOut)), None),
            25..50 => (send(), Some(lost)),
            _ => (send(), None),
        };
        let delay = self.clock.after(up_to(millis(pick(&[100, 2_000]))).max(cut_for).min(timeout));
        Pending::steps(self.clock.runtime(), async move {
            let result = result.await;
            delay.await?;
            error.map_or(result, Err)
        })
    }
}

impl Interceptor for UnreliableBackend {
    fn submit(&self, to: &InnerBackend, command: Command, timeout: Duration) -> Pending<Response> {
        if !self.latency.is_zero() {
            return self.submit_late(to, command, timeout);
        }
        self.send(timeout, Error::OutcomeUnknown, || to.submit(command, timeout))
    }

    fn query(&self, to: &InnerBackend, query: Query, timeout: Duration) -> Pending<Response> {
        let has_gap = |span: &KeySpan| {
            let (KeySpan::Key(start) | KeySpan::From(start) | KeySpan::Range { start, .. }) = span;
            start.starts_with(WITH_GAPS.as_bytes()) && chance(30)
        };
        let is_overtaken = matches!(&query, Query::Watch(watch) if has_gap(&watch.span));
        let sent = self.send(timeout, Error::TimedOut, || to.query(query, timeout));
        let clock = self.clock.clone();
        let sent = match self.latency {
            Duration::ZERO => sent,
            latency => Pending::steps(clock.runtime(), async move {
                let result = sent.await;
                clock.after(latency).await.and(result)
            }),
        };
        if !is_overtaken {
            return sent;
        }
        Pending::steps(self.clock.runtime(), async move {
            match sent.await? {
                Response::Watch(it) if !it.batch.events.is_empty() => {
                    let compact_revision = it.batch.next.revision;
                    Err(KvError::Compacted { requested: compact_revision - 1, compact_revision }
                        .into())
                }
                other => Ok(other),
            }
        })
    }
}

/// Longer than most sessions and claims of the workloads.
pub const CUT_TIME_MAX: Duration = secs(7);
/// Watches below this prefix often miss their events, as if a compaction had overtaken them.
pub(crate) const WITH_GAPS: &str = "gaps/";
