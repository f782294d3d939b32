//! Keys and all their changes, without a gap between reading and watching.

mod progress;

use std::collections::VecDeque;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use quorate_kv_api::{KeyValue, KvError};
use quorate_runtime::time_slice::YieldPoint;
use quorate_types::{ByteSize, Instant};

pub(crate) use self::progress::{ProgressDemand, ProgressTracker};
use super::{Watch, Watcher};
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::keys::range_parts::RangeParts;
use crate::client::keys::request::Range;

/// Reads keys, and watches them from the next revision on. After an error, and if a compaction
/// overtakes the watch, it reads them again.
pub(crate) struct KeyFollower {
    client: Client,
    range: Range,
    watch: Watch,
    stage: FollowerStage,
    updates: VecDeque<KeyUpdate>,
    point: YieldPoint,
    /// With it, the follower also reports revisions at which only other keys have changed.
    pub(crate) progress: Option<ProgressTracker>,
}

/// An item of a [`KeyFollower`].
pub(crate) enum KeyUpdate {
    /// All keys follow, with the writes that were acknowledged before this time.
    Reset(Instant),
    Put(KeyValue),
    Delete(KeyValue),
    /// The updates so far are the state of this revision.
    Reached(i64),
}

enum FollowerStage {
    /// With the revision of the first part.
    Loading(RangeParts, Option<i64>),
    Starting(Pending<Watcher>),
    Watching(Watcher),
    Failed,
}

impl KeyFollower {
    pub(crate) fn of_key(client: &Client, key: Bytes) -> Self {
        Self::new(client, Range::key(key.clone()), Watch::key(key))
    }

    pub(crate) fn of_prefix(client: &Client, prefix: Bytes) -> Self {
        Self::new(client, Range::prefix(prefix.clone()), Watch::prefix(prefix))
    }

    fn new(client: &Client, range: Range, watch: Watch) -> Self {
        let mut follower = Self {
            client: client.clone(),
            range,
            watch: watch.fragmented(BATCH_SIZE),
            stage: FollowerStage::Failed,
            updates: VecDeque::new(),
            point: YieldPoint::default(),
            progress: None,
        };
        follower.load();
        follower
    }

    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<KeyUpdate, Error>> {
        if !self.updates.is_empty() {
            ready!(self.point.poll(context));
        }
        loop {
            if let Some(update) = self.updates.pop_front() {
                return Poll::Ready(Ok(update));
            }
            self.updates.shrink_to(1);
            if let Err(error) = ready!(self.advance(context)) {
                self.stage = FollowerStage::Failed;
                if !matches!(error, Error::Refused(KvError::Compacted { .. })) {
                    return Poll::Ready(Err(error));
                }
            }
        }
    }

    fn load(&mut self) {
        self.updates.push_back(KeyUpdate::Reset(self.client.now()));
        let mut parts = self.client.range_parts(self.range.clone());
        let _sent = parts.pending();
        self.stage = FollowerStage::Loading(parts, None);
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M461))]
    fn advance(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        match &mut self.stage {
            FollowerStage::Failed => self.load(),
            FollowerStage::Loading(parts, revision) => {
                let part = ready!(parts.poll_next(context)).expect("the last part says so")?;
                let next = *revision.get_or_insert(part.header.revision) + 1;
                self.updates.extend(part.kvs.into_iter().map(KeyUpdate::Put));
                if !part.more {
                    let watch = self.watch.clone().from_revision(next);
                    self.stage = FollowerStage::Starting(self.client.watch(watch));
                }
            }
            FollowerStage::Starting(watcher) => {
                let mut watcher = ready!(watcher.poll_result(context))?;
                self.progress.iter_mut().for_each(|progress| progress.begin(&mut watcher, context));
                self.updates.push_back(KeyUpdate::Reached(watcher.next_revision() - 1));
                self.stage = FollowerStage::Watching(watcher);
            }
            FollowerStage::Watching(watcher) => {
                let response = match &mut self.progress {
                    Some(progress) => ready!(progress.poll(watcher, context))?,
                    None => ready!(watcher.poll_next(context)).expect("only an error ends it")?,
                };
                for event in response.events {
                    let update = if event.is_delete() { KeyUpdate::Delete } else { KeyUpdate::Put };
                    self.updates.push_back(update(event.kv));
                }
                let reached = KeyUpdate::Reached(watcher.next_revision() - 1);
                self.updates.extend((!response.fragment).then_some(reached));
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// Limits the memory of the changes that wait to be taken.
const BATCH_SIZE: ByteSize = ByteSize::kib(256);
