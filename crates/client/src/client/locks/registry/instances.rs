//! The live instances of a service, and all changes of them.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use quorate_kv_api::KeyValue;

use super::instance::Instance;
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::streamed::Streamed;
use crate::client::keys::watch::feed::KeyFeed;
use crate::client::keys::watch::follower::KeyUpdate;

/// A change among the instances of a service.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum InstanceChange {
    /// The instance is registered, since now or since before the watch began.
    Joined(Instance),
    /// Its address or metadata were replaced.
    Updated(Instance),
    /// The instance was deregistered, or its session or its heartbeats have ended. This is its last
    /// known state.
    Left(Instance),
}

/// Watches the instances of a service: a blocking iterator of changes, or a stream through
/// [`Self::stream`].
///
/// It begins with one [`InstanceChange::Joined`] for each instance. No change is missed, except
/// when a compaction overtakes a slow reader: then instances that joined and left in between are
/// omitted. It waits while the cluster cannot be reached, and ends with any other error.
pub struct Instances {
    client: Client,
    prefix: String,
    keys: KeyFeed,
    /// The keys of a read that is not complete.
    loaded: Option<BTreeMap<Bytes, KeyValue>>,
    /// The instances that were returned as live, by key, with the revision of their last put.
    known: BTreeMap<Bytes, (i64, Instance)>,
    /// Changes that were not returned yet.
    undelivered: VecDeque<InstanceChange>,
}

impl Instances {
    /// Looks for the next item without blocking, as [`Stream::poll_next`] does.
    ///
    /// # Errors
    ///
    /// The error that ends the iterator; see [`Client::watch`].
    ///
    /// [`Stream::poll_next`]: futures_core::Stream::poll_next
    pub fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<InstanceChange, Error>>> {
        self.poll(context)
    }

    /// Converts the iterator into a stream, which can be awaited; see [`Streamed`] for an example.
    pub fn stream(self) -> Streamed<Self> {
        Streamed::new(self, Self::poll_next)
    }

    pub(super) fn new(client: &Client, prefix: String) -> Self {
        Self {
            client: client.clone(),
            keys: KeyFeed::new(client, prefix.clone()),
            prefix,
            loaded: None,
            known: BTreeMap::new(),
            undelivered: VecDeque::new(),
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<InstanceChange, Error>>> {
        loop {
            if let Some(change) = self.undelivered.pop_front() {
                return Poll::Ready(Some(Ok(change)));
            }
            let Some(update) = ready!(self.keys.poll_next(context)) else {
                return Poll::Ready(None);
            };
            self.take(update?);
        }
    }

    fn take(&mut self, update: KeyUpdate) {
        match (update, &mut self.loaded) {
            (KeyUpdate::Reset(_), loaded) => *loaded = Some(BTreeMap::new()),
            (KeyUpdate::Put(kv), Some(loaded)) => drop(loaded.insert(kv.key.clone(), kv)),
            (KeyUpdate::Put(kv), None) => self.set(kv),
            (KeyUpdate::Delete(kv), _) => self.remove(&kv.key),
            (KeyUpdate::Reached(_), loaded) => {
                loaded.take().into_iter().for_each(|it| self.take_all(it))
            }
        }
    }

    /// Compares the current instances with the known ones.
    fn take_all(&mut self, found: BTreeMap<Bytes, KeyValue>) {
        let gone: Vec<Bytes> =
            self.known.keys().filter(|key| !found.contains_key(*key)).cloned().collect();
        gone.iter().for_each(|key| self.remove(key));
        for kv in found.into_values() {
            let known = self.known.get(&kv.key);
            if known.is_none_or(|(revision, _)| *revision != kv.mod_revision) {
                self.set(kv);
            }
        }
    }

    fn set(&mut self, kv: KeyValue) {
        let Some(instance) = Instance::of(&self.prefix, &kv) else {
            // Another value has replaced the instance.
            return self.remove(&kv.key);
        };
        let known = self.known.insert(kv.key, (kv.mod_revision, instance.clone()));
        self.undelivered.push_back(match known {
            None => InstanceChange::Joined(instance),
            Some(_) => InstanceChange::Updated(instance),
        });
    }

    fn remove(&mut self, key: &[u8]) {
        if let Some((_, instance)) = self.known.remove(key) {
            self.undelivered.push_back(InstanceChange::Left(instance));
        }
    }
}

impl Iterator for Instances {
    type Item = Result<InstanceChange, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let runtime = self.client.runtime();
        let mut delivered = None;
        runtime.wait(None, &mut |context| self.poll(context).map(|next| delivered = next));
        delivered
    }
}

impl std::iter::FusedIterator for Instances {}

impl std::fmt::Debug for Instances {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Instances").field("known", &self.known).finish_non_exhaustive()
    }
}
