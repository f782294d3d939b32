//! A client whose single writes a round holds back, to decide when they arrive and how they end.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::{Client, Error, Pending};
use quorate_kv_api::{Command, KvError, Query, Response};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::caller::{Caller, SLACK, Tried, unique, woken_within};
use crate::intercept::{InnerBackend, Interceptor};
use crate::platform::{millis, now};

#[derive(Clone)]
pub(super) struct WriteStage {
    /// Reaches the same keys without the stage.
    pub(super) direct: Client,
    state: Arc<Mutex<WriteStageState>>,
}

#[derive(Default)]
struct WriteStageState {
    /// With the name of the awaited command.
    trap: Option<(&'static str, oneshot::Sender<StagedWrite>)>,
    cut_until: Duration,
    has_gaps: bool,
}

/// A write in flight. Dropping it leaves its outcome unknown.
pub(super) struct StagedWrite {
    to: InnerBackend,
    timeout: Duration,
    command: Command,
    caller: Option<oneshot::Sender<Tried<Response>>>,
}

impl WriteStage {
    /// Returns a client in a new namespace, and its stage.
    pub(super) fn open(me: &Caller) -> (Client, Self) {
        let direct = me.db.namespaced(format!("{}/", unique()));
        let own = Self { direct, state: Arc::default() };
        (own.before(&own.direct), own)
    }

    /// Holds back the next command with this name, from now on.
    pub(super) fn next(&self, name: &'static str) -> impl Future<Output = Tried<StagedWrite>> {
        let (sender, receiver) = oneshot::channel();
        self.state.lock().trap = Some((name, sender));
        async {
            timeout(STEPS_TIME_MAX, receiver).await.ok().and_then(Result::ok).ok_or(Error::TimedOut)
        }
    }

    /// Polls a call until it sends such a command.
    pub(super) async fn catch<T>(
        &self,
        name: &'static str,
        call: impl Future<Output = Tried<T>>,
    ) -> Tried<StagedWrite> {
        tokio::select! {
            biased;
            write = self.next(name) => write,
            ended = call => ended.and(Err(Error::TimedOut)),
        }
    }

    /// Fails all new requests but those of watches at once, for some time.
    pub(super) fn cut(&self, lasting: Duration) {
        self.state.lock().cut_until = now() + lasting;
    }

    /// Sets whether a compaction overtakes each watch, even one without events.
    pub(super) fn set_gaps(&self, has_gaps: bool) {
        self.state.lock().has_gaps = has_gaps;
    }
}

impl StagedWrite {
    pub(super) fn apply(&self) -> Pending<Response> {
        self.to.submit(self.command.clone(), self.timeout)
    }

    pub(super) fn respond(&mut self, result: Tried<Response>) {
        let _unheard = self.caller.take().map(|it| it.send(result).is_err());
    }

    /// Lets the write arrive and return.
    pub(super) async fn pass(mut self) -> Tried {
        let response = self.apply().await?;
        self.respond(Ok(response));
        Ok(())
    }
}

impl Interceptor for WriteStage {
    fn submit(&self, to: &InnerBackend, command: Command, timeout: Duration) -> Pending<Response> {
        if now() < self.state.lock().cut_until {
            return Pending::ready(Err(Error::TimedOut));
        }
        let trap = self.state.lock().trap.take_if(|it| it.0 == command.name() && !it.1.is_closed());
        let Some((_, trap)) = trap else { return to.submit(command, timeout) };
        let (caller, response) = oneshot::channel();
        drop(trap.send(StagedWrite {
            to: to.clone(),
            timeout: self.direct.timeout(),
            command,
            caller: Some(caller),
        }));
        Pending::steps(self.direct.runtime(), async {
            response.await.unwrap_or(Err(Error::OutcomeUnknown))
        })
    }

    fn query(&self, to: &InnerBackend, query: Query, timeout: Duration) -> Pending<Response> {
        let WriteStageState { cut_until, has_gaps, .. } = *self.state.lock();
        // A watcher repeats a request that has timed out without a pause.
        let is_cut = now() < cut_until && !matches!(query, Query::Watch(_));
        match query {
            _ if is_cut => Pending::ready(Err(Error::TimedOut)),
            Query::Watch(watch) if has_gaps => {
                let requested = watch.from.revision;
                let delay = self.direct.after(millis(600));
                Pending::steps(self.direct.runtime(), async move {
                    delay.await?;
                    Err(KvError::Compacted { requested, compact_revision: requested + 1 }.into())
                })
            }
            query => to.query(query, timeout),
        }
    }
}

/// Awaits what is due unless faults have changed the course of the round. Ends the round then.
pub(super) async fn soon<T>(
    me: &Caller,
    promise: &'static str,
    call: impl Future<Output = Tried<T>>,
) -> Tried<T> {
    let result = woken_within(STEPS_TIME_MAX, call).await;
    me.expect(result.is_some(), promise, std::any::type_name::<T>());
    result.unwrap_or(Err(Error::TimedOut))
}

/// The time of a call with several requests and pauses.
const STEPS_TIME_MAX: Duration = SLACK.saturating_mul(3);
