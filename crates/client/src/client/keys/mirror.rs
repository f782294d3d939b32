//! A value that a background task derives from keys, and keeps current.

use std::fmt::Display;
use std::future::poll_fn;
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, Guard};
use quorate_runtime::wakers::contain;
use quorate_types::errors::StopCause;

use crate::client::Client;
use crate::client::base::backend::{TaskHandle, TaskKind};
use crate::client::base::background::RETRY_INTERVAL;
use crate::client::base::error::Error;
use crate::client::base::wait_line::WaitLine;
use crate::client::keys::watch::follower::{KeyFollower, KeyUpdate};

/// The latest value. Dropping this ends the task.
pub(crate) struct Mirror<V> {
    pub(crate) client: Client,
    shared: Arc<MirrorState<V>>,
    _task: TaskHandle,
}

struct MirrorState<V> {
    value: ArcSwap<V>,
    failure: OnceLock<Error>,
    changed: WaitLine,
}

/// The task's end of a [`Mirror`].
struct MirrorWriter<V> {
    client: Client,
    shared: Arc<MirrorState<V>>,
}

impl<V: Send + Sync + 'static> Mirror<V> {
    /// Waits for the first value. `derive` returns each new one, and may call the application.
    pub(crate) async fn open(
        client: Client,
        mut follower: KeyFollower,
        mut derive: impl FnMut(KeyUpdate) -> Option<V> + Send + 'static,
    ) -> Result<Self, Error> {
        let value = ArcSwap::from_pointee(next_value(&mut follower, &mut derive).await?);
        let shared =
            Arc::new(MirrorState { value, failure: OnceLock::new(), changed: WaitLine::default() });
        let writer = MirrorWriter { client: client.clone(), shared: shared.clone() };
        let task = client.runtime.spawn(TaskKind::Foreign, Box::pin(writer.run(follower, derive)));
        Ok(Self { client, shared, _task: task })
    }
}

impl<V> Mirror<V> {
    pub(crate) fn value(&self) -> Guard<Arc<V>> {
        self.shared.value.load()
    }

    /// Returns the error that has ended the updates.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.shared.failure.get().map(|error| self.client.with_stop_cause(error.clone()))
    }

    /// Waits for a value that is wanted, or for the end of the updates.
    pub(crate) async fn until(&self, is_wanted: impl Fn(&V) -> bool) -> Result<Arc<V>, Error> {
        let check = || {
            let failure = self.shared.failure.get().cloned();
            let value = self.shared.value.load_full();
            if is_wanted(&value) { Some(Ok(value)) } else { failure.map(Err) }
        };
        self.shared.changed.until(check).await.map_err(|error| self.client.with_stop_cause(error))
    }
}

impl<V> MirrorWriter<V> {
    async fn run(self, mut follower: KeyFollower, mut derive: impl FnMut(KeyUpdate) -> Option<V>) {
        let failure = loop {
            match next_value(&mut follower, &mut derive).await {
                Ok(value) => self.shared.value.store(Arc::new(value)),
                Err(error) if error.is_retryable() => match self.client.after(RETRY_INTERVAL).await
                {
                    Ok(()) => continue,
                    Err(stopped) => break stopped,
                },
                Err(error) => break error,
            }
            self.shared.changed.wake_all(&*self.client.runtime);
        };
        self.shared.failure.get_or_init(|| failure);
    }
}

impl<V> Drop for MirrorWriter<V> {
    fn drop(&mut self) {
        self.shared.failure.get_or_init(|| Error::Stopped(StopCause::Closed));
        self.shared.changed.wake_all(&*self.client.runtime);
    }
}

async fn next_value<V>(
    follower: &mut KeyFollower,
    mut derive: impl FnMut(KeyUpdate) -> Option<V>,
) -> Result<V, Error> {
    loop {
        if let Some(value) = derive(poll_fn(|context| follower.poll(context)).await?) {
            return Ok(value);
        }
    }
}

/// Parses a value, or returns the reason why it cannot.
pub(crate) type ValueParser<T> = Box<dyn Fn(&[u8]) -> Result<T, String> + Send>;

/// Wraps a parser of the application, which may panic.
pub(crate) fn parser<T, E: Display>(
    parse: impl Fn(&[u8]) -> Result<T, E> + Send + 'static,
) -> ValueParser<T> {
    Box::new(move |value| {
        let result = contain(|| parse(value).map_err(|error| error.to_string()));
        result.unwrap_or_else(|| Err("the parser panicked".to_owned()))
    })
}
