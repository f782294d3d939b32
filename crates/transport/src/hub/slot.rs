//! One member's connection to the network, and the network that connects them.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::{Mutex, RwLock};
use quorate_types::{ClusterId, MemberId};

use super::pipe::Pipe;
use super::stats::HubCounters;
use crate::Inbox;
use crate::mailbox::{Envelope, MailBatch, Mailbox, PushResult, WakeReason};
use crate::notices::NoticeLimit;
use crate::stop::StopFlag;
use crate::strangers::ContactLimit;
use crate::threads::ThreadGroup;
use crate::turns::KeyLocks;

/// The running members of one hub.
#[derive(Default)]
pub(super) struct MemberTable {
    pub(super) slots: RwLock<HashMap<MemberId, Arc<Slot>>>,
    pub(super) counters: HubCounters,
}

/// One run of one member, from `join` to `stop`.
pub(super) struct Slot {
    pub(super) cluster: ClusterId,
    pub(super) member: MemberId,
    /// The name under which unknown peers find the member.
    pub(super) name: Option<String>,
    /// The peers that the member sends to and accepts messages from. Never contains the member
    /// itself.
    peers: RwLock<BTreeSet<MemberId>>,
    /// True between `start` and `stop`.
    pub(super) running: AtomicBool,
    /// Set while running. `stop` removes it, since the inbox often owns the transport.
    pub(super) inbox: Mutex<Option<Arc<dyn Inbox>>>,
    pub(super) mailbox: Mailbox,
    pub(super) threads: ThreadGroup,
    /// Ends the waiting of unknown peers for a response.
    pub(super) stop: StopFlag,
    /// Slots for the requests of unknown peers that this member handles.
    pub(super) strangers: Arc<ContactLimit>,
    /// Slots for this member's own requests to members that may not know it.
    pub(super) contacts: Arc<ContactLimit>,
    /// Incoming bulk streams, at most one of each peer.
    pub(super) turns: KeyLocks<MemberId>,
    notices: NoticeLimit,
    /// Open bulk streams from and to this member. `None` once stopped.
    pipes: Mutex<Option<Vec<Weak<Pipe>>>>,
}

impl MemberTable {
    /// Queues `letter` for `to`. The letter's peer is its sender.
    pub(super) fn deliver(&self, to: &Slot, letter: Envelope) {
        let from = letter.peer;
        match to.mailbox.push(letter) {
            PushResult::Queued => {}
            PushResult::Closed => self.counters.dropped_away.add(1),
            PushResult::Displaced(count) => {
                self.counters.dropped_queue_full.add(count);
                self.report_lost(from, to.member);
            }
        }
    }

    /// Notifies `from` that messages to `to` are being lost.
    pub(super) fn report_lost(&self, from: MemberId, to: MemberId) {
        let slot = self.slots.read().get(&from).cloned();
        let Some(slot) = slot else { return };
        // Locked until the notice about `to` is recorded, so that no record of a removed peer
        // remains.
        let peers = slot.peers.read();
        if peers.contains(&to) && slot.notices.admits(to, Instant::now()) {
            slot.mailbox.note_lost(to);
        }
    }

    /// Runs the delivering thread of `slot`.
    pub(super) fn run(&self, slot: &Slot, inbox: &dyn Inbox) {
        let mut batch = MailBatch::default();
        while slot.mailbox.wait(None) == WakeReason::Filled {
            slot.mailbox.drain(&mut batch);
            for peer in batch.lost.drain(..) {
                if slot.running.load(Ordering::Relaxed) {
                    inbox.unreachable(peer);
                }
            }
            for index in 0..batch.queues.len() {
                let peer = batch.queues[index].peer;
                while let Some(message) = batch.queues[index].messages.pop_front() {
                    if !slot.running.load(Ordering::Relaxed) {
                        self.counters.dropped_away.add(1 + batch.count());
                        return;
                    }
                    // The peer may have been removed while the message was in flight.
                    if slot.knows(peer) {
                        self.counters.delivered.add(1);
                        inbox.message(peer, message);
                    } else {
                        self.counters.refused_unknown.add(1);
                    }
                }
            }
            slot.forget_strangers(&mut batch);
        }
    }

    /// Replaces the peers of `slot` with `named`.
    pub(super) fn set_peers(&self, slot: &Slot, mut named: BTreeSet<MemberId>) {
        named.remove(&slot.member);
        // Locked until the end, so that concurrent calls take effect one after the other.
        let mut peers = slot.peers.write();
        let gone: Vec<_> = peers.difference(&named).copied().collect();
        *peers = named;
        // A later run of the member may be connected; its messages must not be dropped here.
        if !slot.running.load(Ordering::SeqCst) {
            return;
        }
        for member in gone {
            slot.notices.forget(member);
            let other = self.slots.read().get(&member).cloned();
            let waited = other.map_or(0, |other| other.mailbox.forget(slot.member));
            self.counters.dropped_away.add(waited);
            slot.break_pipes("the peer has been removed", |pipe| {
                [pipe.from, pipe.to].contains(&member)
            });
        }
    }
}

impl Slot {
    pub(super) fn new(
        cluster: ClusterId,
        member: MemberId,
        name: Option<String>,
        mut peers: BTreeSet<MemberId>,
        mailbox: Mailbox,
    ) -> Self {
        peers.remove(&member);
        Self {
            cluster,
            member,
            name,
            peers: RwLock::new(peers),
            running: AtomicBool::new(false),
            inbox: Mutex::new(None),
            mailbox,
            threads: ThreadGroup::default(),
            stop: StopFlag::new(),
            strangers: Arc::default(),
            contacts: Arc::default(),
            turns: KeyLocks::new(),
            notices: NoticeLimit::default(),
            pipes: Mutex::new(Some(Vec::new())),
        }
    }

    /// Returns whether `member` is a peer of this member.
    pub(super) fn knows(&self, member: MemberId) -> bool {
        self.peers.read().contains(&member)
    }

    /// Removes the queues of former peers.
    fn forget_strangers(&self, batch: &mut MailBatch) {
        let peers = self.peers.read();
        batch.queues.retain(|queue| peers.contains(&queue.peer));
    }

    /// Registers a bulk stream, so that `stop` breaks it; returns false after `stop`.
    pub(super) fn add_pipe(&self, pipe: &Arc<Pipe>) -> bool {
        let mut pipes = self.pipes.lock();
        let Some(pipes) = pipes.as_mut() else { return false };
        pipes.retain(|pipe| pipe.strong_count() > 0);
        pipes.push(Arc::downgrade(pipe));
        true
    }

    /// Breaks all open bulk streams that are `chosen`.
    pub(super) fn break_pipes(&self, why: &'static str, chosen: impl Fn(&Pipe) -> bool) {
        let pipes = self.pipes.lock();
        for pipe in pipes.iter().flatten().filter_map(Weak::upgrade).filter(|pipe| chosen(pipe)) {
            pipe.break_off(why);
        }
    }

    /// Stops all activity of the member without waiting for it. Returns the number of messages that
    /// will not be delivered.
    pub(super) fn close(&self) -> u64 {
        self.running.store(false, Ordering::SeqCst);
        self.threads.close();
        self.stop.set();
        self.turns.close();
        let pipes = self.pipes.lock().take();
        for pipe in pipes.iter().flatten().filter_map(Weak::upgrade) {
            pipe.break_off("a member stopped");
        }
        let forgotten = self.mailbox.close();
        let inbox = self.inbox.lock().take();
        drop(inbox);
        forgotten
    }
}
