//! Snapshot transfers: streams of blocks between two members.
//!
//! In a stream each block follows its length, four bytes big-endian. What a broken stream leaves on
//! either side is kept here until the core decides whether to resume it.

mod blocks;
mod sending;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_transport::{BulkSource, TransportError};
use quorate_types::{ByteSize, LogPosition, MemberId};

use self::blocks::read_block;
use super::completion::{Completer, completion};
use super::damage::DamageReporter;
use super::mailbox::{CoreEvent, Mailbox};
use super::metrics::TransferMeter;
use super::monitor::Monitor;
use super::sync::JoinHandle;
use super::sync::{Condvar, Mutex};
use crate::core::{Input, OfferReply};
use crate::machine::{SnapshotSource, Staged, Stager};
use crate::rate_limit::RateLimit;

/// Snapshots that are open to be sent, and received ones that wait to be installed.
pub(super) struct SnapshotExchange<R> {
    stager: Arc<dyn Stager>,
    mailbox: Mailbox<R>,
    shelf: Mutex<SnapshotTable>,
    /// Wakes the sender threads that wait for the rate limit, because a stream must end.
    ended: Condvar,
    monitor: Monitor,
    damage: DamageReporter<R>,
}

#[derive(Default)]
struct SnapshotTable {
    opened: BTreeMap<MemberId, PeerSnapshot>,
    /// Peers that a stream is being sent to, and whether it is still needed.
    sending: BTreeMap<MemberId, bool>,
    /// The rate limit for all streams together.
    limit: Option<RateLimit>,
    /// For each peer, the thread that sends to it or was the last to do so.
    senders: BTreeMap<MemberId, JoinHandle>,
    /// Snapshots offered by peers that the core has not decided about.
    offers: BTreeMap<u64, Completer<OfferReply>>,
    received: BTreeMap<u64, InboundSnapshot>,
    /// The last id given to an offer or a received snapshot.
    last_id: u64,
    /// Whether the core has ended and makes no more decisions.
    closed: bool,
}

/// An open snapshot for a peer.
struct PeerSnapshot {
    source: Box<dyn SnapshotSource>,
    /// Set when the first stream begins.
    transit: Option<TransferMeter>,
}

/// A snapshot received from a peer, or a part of one.
struct InboundSnapshot {
    staged: Box<dyn Staged>,
    /// Set until the snapshot is complete.
    transit: Option<TransferMeter>,
}

impl<R> SnapshotExchange<R> {
    /// Creates the exchange. `rate_max` limits the bytes per second of all sent snapshots together.
    pub(super) fn new(
        stager: Arc<dyn Stager>,
        mailbox: Mailbox<R>,
        monitor: Monitor,
        rate_max: Option<ByteSize>,
    ) -> Self {
        let limit = rate_max.map(|rate| RateLimit::new(rate, monitor.clock.now()));
        let shelf = Mutex::new(SnapshotTable { limit, ..SnapshotTable::default() });
        let damage = DamageReporter::fatal(&mailbox);
        Self { stager, mailbox, shelf, ended: Condvar::new(), monitor, damage }
    }

    /// Lets the senders begin a repair when they find damage.
    pub(super) fn with_damage(self, damage: DamageReporter<R>) -> Self {
        Self { damage, ..self }
    }

    /// Keeps an open snapshot until it was sent or is closed.
    pub(super) fn open(&self, to: MemberId, source: Box<dyn SnapshotSource>) {
        let former = self.shelf.lock().opened.insert(to, PeerSnapshot { source, transit: None });
        drop(former);
    }

    /// Closes a snapshot. If it is being sent, the stream ends soon.
    pub(super) fn close(&self, to: MemberId) {
        let mut shelf = self.shelf.lock();
        let closed = shelf.opened.remove(&to);
        if let Some(is_wanted) = shelf.sending.get_mut(&to) {
            *is_wanted = false;
        }
        drop(shelf);
        self.ended.notify_all();
        drop(closed);
    }

    pub(super) fn discard(&self, id: u64) {
        let discarded = self.shelf.lock().received.remove(&id);
        drop(discarded);
    }

    /// Removes and returns the staged snapshot to be installed.
    pub(super) fn take_staged(&self, id: u64) -> Box<dyn Staged> {
        self.shelf.lock().received.remove(&id).expect("what is installed was staged").staged
    }

    /// Passes on the core's decision about an offered snapshot.
    pub(super) fn decide(&self, offer: u64, reply: OfferReply) {
        let completer = self.shelf.lock().offers.remove(&offer);
        if let Some(completer) = completer {
            completer.complete(reply);
        }
    }

    /// Ends all waits for decisions of the core, which is about to end.
    pub(super) fn end_offers(&self) {
        let mut shelf = self.shelf.lock();
        shelf.closed = true;
        let offers = std::mem::take(&mut shelf.offers);
        drop(shelf);
        self.ended.notify_all();
        drop(offers);
    }

    /// Waits for the sender threads, and drops everything that will not be needed again. The
    /// transport must be stopped, which breaks all streams.
    pub(super) fn join_senders(&self) {
        let senders = std::mem::take(&mut self.shelf.lock().senders);
        for sender in senders.into_values() {
            // Panics were caught inside.
            let _joined = sender.join();
        }
        let mut shelf = self.shelf.lock();
        let opened = std::mem::take(&mut shelf.opened);
        // A complete snapshot may be about to be installed.
        let parts: Vec<_> = shelf.received.extract_if(.., |_, it| it.transit.is_some()).collect();
        drop(shelf);
        drop((opened, parts));
    }

    /// Receives a peer's snapshot if the core accepts it, and reports it. Nothing is stored before
    /// that. The transport allows one stream from each peer at a time, and a stuck stream delays no
    /// other.
    pub(super) fn receive(
        &self,
        from: MemberId,
        head: Bytes,
        source: &mut dyn BulkSource,
    ) -> Result<(), TransportError> {
        let refused = |detail: String| TransportError::Bulk { peer: from, detail };
        let mut received = match self.offer(from, head.clone()) {
            OfferReply::Refuse => return Err(refused("the snapshot is not needed".to_owned())),
            OfferReply::Begin => None,
            OfferReply::GoOn { id } => self.shelf.lock().received.remove(&id),
        };
        let collected = self.collect(from, source, &mut received);
        let part = received.as_ref().map(|it| it.staged.part()).unwrap_or_default();
        match &collected {
            Ok(_) => self.monitor.logger.snapshot_ended(from, false, part.size),
            Err(cause) => self.monitor.logger.snapshot_failed(from, false, cause.clone()),
        }
        if received.is_none() {
            self.mailbox.send(CoreEvent::SnapshotFailed);
        }
        let id = self.shelf.lock().keep(received);
        self.mailbox.report(match collected {
            Ok(position) => Input::SnapshotStaged { id, from, head, position },
            Err(_) => Input::SnapshotBroken { id, from, part },
        });
        collected.map(|_| ()).map_err(refused)
    }

    /// Offers a snapshot to the core and waits for the decision.
    fn offer(&self, from: MemberId, head: Bytes) -> OfferReply {
        let (completer, mut reply) = completion();
        let mut shelf = self.shelf.lock();
        if shelf.closed {
            return OfferReply::Refuse;
        }
        let id = shelf.next_id();
        shelf.offers.insert(id, completer);
        drop(shelf);
        self.mailbox.report(Input::SnapshotOffered { id, from, head });
        reply.wait().unwrap_or(OfferReply::Refuse)
    }

    /// Adds the blocks of a stream to `received`. If the stream breaks, the complete blocks are
    /// kept; if it contains an invalid block, nothing is kept.
    fn collect(
        &self,
        from: MemberId,
        source: &mut dyn BulkSource,
        received: &mut Option<InboundSnapshot>,
    ) -> Result<LogPosition, String> {
        let InboundSnapshot { mut staged, transit } = match received.take() {
            Some(part) => part,
            None => InboundSnapshot {
                staged: self.stager.begin().map_err(|error| error.to_string())?,
                transit: None,
            },
        };
        let transit = self.monitor.stream_begun(transit, (from, false), staged.part(), None);
        let broken = loop {
            match read_block(source) {
                Ok(Some(block)) => {
                    staged.push(&block).map_err(|error| error.to_string())?;
                    transit.moved(block.len());
                }
                Ok(None) => break None,
                Err(detail) => break Some(detail),
            }
        };
        if let Some(detail) = broken {
            *received = Some(InboundSnapshot { staged, transit: Some(transit) });
            return Err(detail);
        }
        let position = staged.finish().map_err(|error| error.to_string())?;
        *received = Some(InboundSnapshot { staged, transit: None });
        Ok(position)
    }
}

impl SnapshotTable {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Whether the stream to `to` is to continue.
    fn is_wanted(&self, to: MemberId) -> bool {
        !self.closed && self.sending.get(&to).copied().unwrap_or(false)
    }

    /// Keeps what a stream has delivered until the core decides about it; returns its id.
    fn keep(&mut self, received: Option<InboundSnapshot>) -> u64 {
        let id = self.next_id();
        if let Some(received) = received.filter(|_| !self.closed) {
            self.received.insert(id, received);
        }
        id
    }
}

#[cfg(test)]
mod tests;
