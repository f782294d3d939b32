//! Parsed values of keys, which a background task keeps current. It serves caches and live values.

pub(crate) mod content;
mod readiness;
mod updater;

use std::fmt::Display;
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, Guard};
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_runtime::wakers::contain;
use quorate_types::errors::StopCause;

use self::content::{AnyValue, MirrorContent};
pub(crate) use self::updater::MirrorUpdater;
use crate::client::Client;
use crate::client::base::backend::{TaskHandle, TaskKind};
use crate::client::base::background::RETRY_INTERVAL;
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::wait_line::WaitLine;
use crate::client::base::work_report::{WorkFault, WorkReporter};

/// The latest content. Dropping this ends the task.
pub(crate) struct Mirror {
    pub(crate) client: Client,
    shared: Arc<MirrorState>,
    _task: TaskHandle,
}

struct MirrorState {
    /// The prefix or the key.
    name: Bytes,
    content: ArcSwap<MirrorContent>,
    failure: OnceLock<Error>,
    changed: WaitLine,
    /// Exists while there is something to report.
    entry: Mutex<Option<WorkReporter>>,
}

/// The task's end of a [`Mirror`].
struct MirrorWriter {
    client: Client,
    shared: Arc<MirrorState>,
}

impl Mirror {
    /// Loads the keys, and then keeps them current.
    pub(crate) async fn open(mut updater: MirrorUpdater) -> Result<Arc<Self>, Error> {
        let content = updater.next().await?;
        Ok(Self::keep(updater, content))
    }

    /// Loads the keys in the background. Until then it holds the readiness of its replica back.
    pub(crate) fn start(updater: MirrorUpdater) -> Arc<Self> {
        let mirror = Self::keep(updater, MirrorContent::default());
        mirror.hold_readiness();
        mirror
    }

    fn keep(updater: MirrorUpdater, content: MirrorContent) -> Arc<Self> {
        let client = updater.client.clone();
        let shared = Arc::new(MirrorState {
            name: updater.name.clone(),
            content: ArcSwap::from_pointee(content),
            failure: OnceLock::new(),
            changed: WaitLine::default(),
            entry: Mutex::default(),
        });
        let writer = MirrorWriter { client: client.clone(), shared: shared.clone() };
        writer.report(shared.content.load().fault(&client));
        let task = client.runtime.spawn(TaskKind::Foreign, Box::pin(writer.run(updater)));
        Arc::new(Self { client, shared, _task: task })
    }

    /// Returns the content, which may be empty or no longer be updated.
    pub(crate) fn last(&self) -> Guard<Arc<MirrorContent>> {
        self.shared.content.load()
    }

    /// Returns the content, if it is loaded and its updates go on.
    pub(crate) fn current(&self) -> Result<Guard<Arc<MirrorContent>>, Error> {
        if let Some(failure) = self.failure() {
            return Err(failure);
        }
        let content = self.last();
        if !content.is_loaded() {
            return Err(RecipeError::CacheNotLoaded { prefix: self.shared.text() }.into());
        }
        Ok(content)
    }

    /// Returns the error that has ended the updates.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.shared.failure.get().map(|error| self.client.with_stop_cause(error.clone()))
    }

    /// Waits for a content that is wanted, or for the end of the updates.
    pub(crate) async fn until(
        &self,
        is_wanted: &(dyn Fn(&MirrorContent) -> bool + Sync),
    ) -> Result<Arc<MirrorContent>, Error> {
        let check = || {
            let failure = self.shared.failure.get().cloned();
            let content = self.shared.content.load_full();
            let is_wanted = content.is_loaded() && is_wanted(&content);
            if is_wanted { Some(Ok(content)) } else { failure.map(Err) }
        };
        self.shared.changed.until(check).await.map_err(|error| self.client.with_stop_cause(error))
    }
}

impl MirrorState {
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.name).into_owned()
    }
}

impl MirrorWriter {
    async fn run(self, mut updater: MirrorUpdater) {
        let failure = loop {
            match updater.next().await {
                Ok(content) => {
                    self.report(content.fault(&self.client));
                    self.shared.content.store(Arc::new(content));
                }
                Err(error) if error.is_retryable() => match self.client.after(RETRY_INTERVAL).await
                {
                    Ok(()) => continue,
                    Err(stopped) => break stopped,
                },
                Err(error) => break error,
            }
            self.shared.changed.wake_all(&*self.client.runtime);
        };
        if !failure.is_of_stopped_member() {
            self.report(Some((WorkFault::CacheEnded(failure.clone()), None)));
        }
        self.shared.failure.get_or_init(|| failure);
    }

    fn report(&self, fault: Option<(WorkFault, Option<String>)>) {
        let mut entry = self.shared.entry.lock();
        let Some(fault) = fault else { return *entry = None };
        let new = || WorkReporter::new(self.client.work_entry("cache", &self.shared.text()));
        entry.get_or_insert_with(new).report(vec![fault]);
    }
}

impl Drop for MirrorWriter {
    fn drop(&mut self) {
        self.shared.failure.get_or_init(|| Error::Stopped(StopCause::Closed));
        self.shared.changed.wake_all(&*self.client.runtime);
    }
}

/// Parses a value, or returns the reason why it cannot.
pub(crate) type ValueParser = Box<dyn Fn(&[u8]) -> Result<AnyValue, String> + Send>;

/// Wraps a parser of the application, which may panic.
pub(crate) fn parser<T: Send + Sync + 'static, E: Display>(
    parse: impl Fn(&[u8]) -> Result<T, E> + Send + 'static,
) -> ValueParser {
    Box::new(move |value| match contain(|| parse(value).map_err(|error| error.to_string())) {
        Some(parsed) => Ok(Arc::new(parsed?)),
        None => Err("the parser panicked".to_owned()),
    })
}
