//! Claims work for a runner, whatever the type of its items and of its handler.

use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;

use super::attempt::{KeptWorkClaim, RunContext};
use super::claim::AttemptEnd;
use super::{AnyItem, NextWorkClaim, WorkSource};
use crate::client::Client;
use crate::client::base::backend::{TaskHandle, TaskKind};
use crate::client::base::background::unless;
use crate::client::base::error::Error;
use crate::client::base::local::ScopedKey;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::refusals::refusal_in;
use crate::client::work::stop::{GRACE_PERIOD, RETURN_TIME, WorkStop};

/// What the methods of a [`Runner`](super::Runner) have set.
pub(crate) struct RunSettings {
    pub(super) client: Client,
    pub(super) source: Arc<dyn WorkSource>,
    pub(crate) concurrency: usize,
    pub(super) timeout: Option<Duration>,
    pub(super) signal: Option<BoxFuture<'static, ()>>,
    pub(super) grace_period: Duration,
}

impl RunSettings {
    pub(super) fn new(client: &Client, source: Arc<dyn WorkSource>) -> Self {
        Self {
            client: client.clone(),
            source,
            concurrency: 1,
            timeout: None,
            signal: None,
            grace_period: GRACE_PERIOD,
        }
    }

    fn invalid_setting(&self) -> Option<Error> {
        let zero = [
            ("concurrency", self.concurrency == 0),
            ("timeout", self.timeout == Some(Duration::ZERO)),
        ];
        zero.into_iter().find(|it| it.1).map(|it| RecipeError::invalid(it.0, "it is zero"))
    }
}

/// Keeps one claim waiting while a handler could start, and more while there is work for them.
pub(super) struct WorkClaimPump {
    settings: RunSettings,
    context: Arc<RunContext>,
    claims: FuturesUnordered<NextWorkClaim>,
    /// The result, once the runner ends by itself.
    result: Option<Result<(), Error>>,
    stopped: Pending<()>,
    /// The runners of one name share it.
    _monitor: Arc<OnceLock<TaskHandle>>,
}

impl WorkClaimPump {
    pub(super) fn start(settings: RunSettings) -> Self {
        let client = settings.client.clone();
        let (kind, name) = settings.source.name();
        let entry = client.work_entry(kind, &name);
        let _monitor: Arc<OnceLock<TaskHandle>> =
            client.local.shared(ScopedKey::new(&client, format!("{kind} {name}").into()));
        // It calls the application's subscriber of events.
        _monitor.get_or_init(|| {
            client.runtime.spawn(TaskKind::Foreign, settings.source.monitor(entry.clone()))
        });
        let result = settings.invalid_setting().inspect(|error| entry.set_ended(error)).map(Err);
        let context = Arc::new(RunContext {
            stop: WorkStop::new(&client),
            entry,
            concurrency: settings.concurrency,
            timeout: settings.timeout,
            refused: Mutex::default(),
        });
        let stopped = Pending::steps(client.runtime(), async move { Err(client.stopped().await) });
        Self { settings, context, claims: FuturesUnordered::new(), result, stopped, _monitor }
    }

    /// Returns the next claim; `None` while no claim waits.
    pub(super) fn poll_next(
        &mut self,
        running: usize,
        context: &mut Context<'_>,
    ) -> Poll<Option<(AnyItem, KeptWorkClaim)>> {
        if self.settings.signal.take_if(|it| it.as_mut().poll(context).is_ready()).is_some() {
            self.end(Ok(()));
        }
        let free = self.settings.concurrency.saturating_sub(running).min(CLAIMS_MAX);
        loop {
            match self.claims.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(None))) => {}
                Poll::Ready(Some(Ok(claimed))) => return Poll::Ready(claimed),
                Poll::Ready(Some(Err(error))) => {
                    self.context.entry.set_ended(&error);
                    self.end(Err(error));
                }
                _ if self.add_claim(free) => {}
                polled => return polled.map(|_| None),
            }
        }
    }

    fn add_claim(&mut self, free: usize) -> bool {
        let RunSettings { client, source, .. } = &self.settings;
        let is_wanted = self.claims.len() < free.min(source.demand() + 1)
            && self.result.is_none()
            && !self.context.stop.has_begun();
        if is_wanted {
            let next = next_claim(source.clone(), self.context.clone());
            self.claims.push(Pending::steps(client.runtime(), next));
        }
        is_wanted
    }

    fn end(&mut self, result: Result<(), Error>) {
        self.result.get_or_insert(result);
        self.context.stop.begin(self.settings.grace_period);
    }

    /// Returns the result. In a `select!`, an earlier end would cancel the shutdown that caused it.
    pub(super) fn poll_end(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.result
            .take()
            .map_or_else(|| self.stopped.poll_result(context).map(|_| Ok(())), Poll::Ready)
    }
}

/// Waits for a claim, and outlasts each error that can end without a change of the program.
async fn next_claim(
    source: Arc<dyn WorkSource>,
    context: Arc<RunContext>,
) -> Result<Option<(AnyItem, KeptWorkClaim)>, Error> {
    let RunContext { stop, entry, .. } = &*context;
    loop {
        // Without a quorum, a claim in flight would outlast the grace period. If it is dropped, the
        // work that it may get is given back.
        let claiming = unless(stop.overdue(RETURN_TIME), source.claim(context.clone()));
        let error = match claiming.await.unwrap_or(Ok(None)) {
            Ok(Some((_, mut kept))) if stop.has_begun() => {
                kept.record(AttemptEnd::Stopped).await;
                return Ok(None);
            }
            Ok(claimed) => {
                entry.set_refusal(None);
                return Ok(claimed);
            }
            Err(error) => error,
        };
        if refusal_in(&error).is_none() && !error.is_retryable() && !error.is_outcome_unknown() {
            return Err(error);
        }
        entry.set_refusal(Some(&error));
        // If the member has stopped for good, the pause fails.
        unless(stop.begun(), stop.client.after(PAUSE)).await.transpose()?;
    }
}

/// The claims of a runner that wait or are in flight. More would fill no further batch.
const CLAIMS_MAX: usize = 128;

const PAUSE: Duration = Duration::from_secs(1);
