//! The background task of a cached prefix.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use quorate_kv_api::{KeyValue, KvError};
use quorate_types::errors::StopCause;
use quorate_types::{ByteSize, Instant, Task};

use super::CachedView;
use crate::client::Client;
use crate::client::background::RETRY_INTERVAL;
use crate::client::error::Error;
use crate::client::pending::Pending;
use crate::client::range_parts::RangeParts;
use crate::client::request::Range;
use crate::client::watch::{Watch, Watcher};

/// Parses a value, or returns the reason why it cannot.
pub(super) type ParseEntry<T> = Box<dyn Fn(&[u8]) -> Result<T, String> + Send>;

/// What the task publishes to the handles.
pub(super) struct CacheState<T> {
    pub(super) view: ArcSwap<CachedView<T>>,
    pub(super) failure: OnceLock<Error>,
}

/// Loads the keys, and then applies their changes.
pub(super) struct CacheTask<T> {
    client: Client,
    prefix: Bytes,
    content: CacheContent<T>,
    stage: CacheStage,
}

/// The view that is being built. It is published only at the end of a revision.
struct CacheContent<T> {
    draft: CachedView<T>,
    prefix_size: usize,
    parse: ParseEntry<T>,
    shared: Arc<CacheState<T>>,
}

enum CacheStage {
    Loading(RangeParts),
    Starting(Pending<Watcher>),
    Watching { watcher: Watcher, confirmation: CacheCheck },
}

/// The steps in which the content is confirmed to be current at the time `asked`.
enum CacheCheck {
    /// Nothing is to be done before this time.
    Due(Instant),
    /// A quorum is asked for the revision.
    Asking { asked: Instant, response: Pending<i64> },
    /// The content has to reach that revision, by events or by a progress notification.
    Reaching { asked: Instant, revision: i64 },
}

impl<T> CacheTask<T> {
    pub(super) fn new(client: Client, prefix: Bytes, parse: ParseEntry<T>) -> Self {
        let draft = CachedView::empty(client.now());
        let view = ArcSwap::from_pointee(draft.copy());
        let shared = Arc::new(CacheState { view, failure: OnceLock::new() });
        let content = CacheContent { draft, prefix_size: prefix.len(), parse, shared };
        let stage = CacheStage::Loading(client.range_parts(Range::prefix(prefix.clone())));
        Self { client, prefix, content, stage }
    }

    pub(super) fn shared(&self) -> Arc<CacheState<T>> {
        self.content.shared.clone()
    }

    /// Continues until the keys are loaded and watched.
    pub(super) fn poll_loaded(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        ready!(self.poll_step(context))?;
        if matches!(self.stage, CacheStage::Watching { .. }) {
            return Poll::Ready(Ok(()));
        }
        // Other tasks get their turn between two parts.
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Does one step. After an error the keys are loaded again.
    fn poll_step(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        let Err(error) = ready!(self.advance(context)) else { return Poll::Ready(Ok(())) };
        self.content.draft = CachedView::empty(self.client.now());
        self.stage =
            CacheStage::Loading(self.client.range_parts(Range::prefix(self.prefix.clone())));
        let is_overtaken = matches!(error, Error::Refused(KvError::Compacted { .. }));
        Poll::Ready(if is_overtaken { Ok(()) } else { Err(error) })
    }

    fn advance(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        let Self { client, prefix, content, stage } = self;
        match stage {
            CacheStage::Loading(parts) => match ready!(parts.poll_next(context)).transpose()? {
                Some(part) => {
                    // All parts are read at the revision of the first one.
                    if content.draft.revision == 0 {
                        content.draft.revision = part.header.revision;
                    }
                    part.kvs.iter().for_each(|kv| content.apply(kv, false));
                }
                None => {
                    content.publish();
                    let watch = Watch::prefix(prefix.clone()).fragmented(BATCH_SIZE);
                    let watch = watch.progress_notify(PROGRESS_INTERVAL);
                    let next = content.draft.revision + 1;
                    *stage = CacheStage::Starting(client.watch(watch.from_revision(next)));
                }
            },
            CacheStage::Starting(watcher) => {
                let watcher = ready!(watcher.poll_result(context))?;
                let confirmation = CacheCheck::Due(content.draft.confirmed + CONFIRM_INTERVAL);
                *stage = CacheStage::Watching { watcher, confirmation };
            }
            CacheStage::Watching { watcher, confirmation } => {
                confirmation.advance(client, content, context)?;
                let response = ready!(watcher.poll_next(context));
                let response = response.expect("a watch goes on until an error")?;
                for event in &response.events {
                    content.apply(&event.kv, event.is_delete());
                }
                if !response.fragment {
                    content.draft.revision = watcher.next_revision() - 1;
                    content.publish();
                }
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl CacheCheck {
    fn advance<T>(
        &mut self,
        client: &Client,
        content: &mut CacheContent<T>,
        context: &mut Context<'_>,
    ) -> Result<(), Error> {
        let now = client.now();
        if matches!(self, Self::Due(due) if *due <= now) {
            *self = Self::Asking { asked: now, response: client.confirm_revision() };
        }
        if let Self::Asking { asked, response } = self
            && let Poll::Ready(response) = response.poll_result(context)
        {
            *self = match response {
                Ok(revision) => Self::Reaching { asked: *asked, revision },
                Err(error) if error.is_retryable() => Self::Due(now + RETRY_INTERVAL),
                Err(error) => return Err(error),
            };
        }
        if let Self::Reaching { asked, revision } = *self
            && content.draft.revision >= revision
        {
            content.confirm(asked);
            *self = Self::Due(asked + CONFIRM_INTERVAL);
        }
        Ok(())
    }
}

impl<T> CacheContent<T> {
    fn apply(&mut self, kv: &KeyValue, is_delete: bool) {
        let parse = || {
            let parsed = catch_unwind(AssertUnwindSafe(|| (self.parse)(&kv.value)));
            parsed.unwrap_or_else(|_| Err("the parser panicked".to_owned()))
        };
        let parsed = (!is_delete).then(parse);
        self.draft.set(&kv.key[self.prefix_size..], parsed);
    }

    fn publish(&self) {
        self.shared.view.store(Arc::new(self.draft.copy()));
    }

    /// Advances the time of the published view. The draft may already contain a part of a later
    /// revision.
    fn confirm(&mut self, confirmed: Instant) {
        self.draft.confirmed = confirmed;
        let view = CachedView { confirmed, ..self.shared.view.load().copy() };
        self.shared.view.store(Arc::new(view));
    }
}

impl<T: Send + Sync> Task for CacheTask<T> {
    fn step(&mut self, now: Instant) -> Option<Instant> {
        match self.poll_step(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok(())) => Some(now),
            Poll::Pending => Some(now + POLL_INTERVAL),
            Poll::Ready(Err(error)) if error.is_retryable() => Some(now + RETRY_INTERVAL),
            Poll::Ready(Err(error)) => {
                self.content.shared.failure.get_or_init(|| error);
                None
            }
        }
    }
}

/// A member drops its tasks when it stops.
impl<T> Drop for CacheTask<T> {
    fn drop(&mut self) {
        self.content.shared.failure.get_or_init(|| Error::Stopped(StopCause::Closed));
    }
}

/// How often the task looks for changes.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How often a quorum confirms the content. Each time costs one linearizable read.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(500);

/// How often the revision follows the changes of other keys.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// Limits how long one step keeps other tasks waiting.
const BATCH_SIZE: ByteSize = ByteSize::kib(256);
