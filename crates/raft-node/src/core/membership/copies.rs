//! Tells a member that has moved from a copy of its data folder.
//!
//! Both look like a later incarnation of the member at another address. A copy that took part would
//! be recorded as that incarnation, and the original would be refused from then on. So a member
//! with a new address has no peers at first. It only sends contact requests, and stops as a copy if
//!
//! - the original responds at one of its former addresses,
//! - a peer knows that the original has acknowledged more than this log holds, or
//! - its address for a peer is that of a copy of this peer: all folders were copied together.
//!
//! It takes part a while after the first contact with a peer, unless peers still hear the original.
//! The copy of a stopped member that lacks nothing shows no sign, and counts as a move.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Instant, MemberId};

use super::rivals::RivalClaim;
use crate::core::health::report::HealthReport;
use crate::core::membership::contact_requests::one_of;
use crate::core::{Core, CoreError};
use crate::wire::{ContactMessage, MoveClaim, RemovalNotice, Sender};

/// The addresses of a member itself, in the transport's format. Several are separated by commas.
#[derive(Clone, Debug, Default)]
pub struct OwnAddress {
    /// Where it is configured to be reached; empty if that is unknown.
    pub present: String,
    /// Where it was reached before, if the cluster does not know yet that it has moved.
    pub former: Option<String>,
    /// Its IP addresses, for peers that cannot resolve its name.
    pub direct: String,
}

/// What a member knows to recognize copies.
#[derive(Default)]
pub(crate) struct CopyDetector {
    address: String,
    moving: Option<AddressMove>,
    /// The last committed entry that each member is known to have on its disk.
    acknowledged: BTreeMap<MemberId, u64>,
    /// The address of the last copy of this member that made contact.
    copy_at: String,
}

/// A member with a new address that does not take part yet.
struct AddressMove {
    former: String,
    /// Its address in the state of a peer, which may be newer than `former`.
    recorded: String,
    since: Instant,
    next_round: Instant,
    rounds: usize,
    /// When it takes part; `None` before the first contact with a peer.
    ends: Option<Instant>,
}

impl CopyDetector {
    /// Returns when the next contact requests are due, if this member is moving.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let moving = self.moving.as_ref()?;
        Some(moving.next_round.min(moving.ends.unwrap_or(Instant::MAX)))
    }

    pub(crate) fn is_moving(&self) -> bool {
        self.moving.is_some()
    }

    /// Notes what the members have acknowledged. Entries after `committed` may still be replaced.
    pub(crate) fn note_report(&mut self, report: &HealthReport, committed: u64) {
        for reported in &report.members {
            let known = self.acknowledged.entry(reported.member).or_default();
            *known = reported.matched.get().min(committed).max(*known);
        }
    }
}

impl<T, R> Core<T, R> {
    /// Sets the addresses of this member. Call this before the first poll, and only if the
    /// transport carries contact requests.
    pub fn set_own_address(&mut self, own: OwnAddress, now: Instant) {
        self.copies.address = own.present;
        self.peers.direct = own.direct;
        self.peers.led = now;
        self.copies.moving = own.former.map(|former| AddressMove {
            former,
            recorded: String::new(),
            since: now,
            next_round: now,
            rounds: 0,
            ends: None,
        });
    }

    /// Sets the peers of the transport. A moving member has none, and asks for its original.
    pub(in crate::core) fn serve_peers(&mut self, now: Instant) {
        let has_applied_all = self.applied.index.get() == self.raw.raft.raft_log.last_index();
        let is_alone =
            self.copies.is_moving() && self.decides_alone() && self.peers.has_no_others();
        let Some(moving) = &mut self.copies.moving else {
            self.outputs.peers = self.peers.take_addresses();
            return;
        };
        if moving.ends.is_some_and(|ends| now >= ends) || (is_alone && has_applied_all) {
            self.copies.moving = None;
            self.outputs.peers = Some(self.peers.all_addresses());
            return;
        }
        if moving.rounds == 0 {
            self.outputs.peers = Some(Vec::new());
        }
        if now < moving.next_round {
            return;
        }
        moving.next_round = now + self.tuning.election_timeout / ROUNDS_PER_TIMEOUT;
        let round = moving.rounds;
        moving.rounds += 1;
        if is_alone {
            // The rest of the log may add members.
            return;
        }
        let peers = self.peers.all_addresses();
        let own = [(self.member, &moving.former), (self.member, &moving.recorded)];
        let mut asked = Vec::new();
        for (to, addresses) in
            own.into_iter().chain(peers.iter().map(|it| (it.member, &it.address)))
        {
            let each = addresses.split(',').filter(|it| !it.is_empty() || to != self.member);
            asked.extend(each.map(|address| (Some(to), address.to_owned())));
        }
        asked.extend(self.contacting.via.clone().map(|via| (None, via)));
        asked.dedup();
        // A transport drops the requests beyond its limit, so each address is first in turn.
        let first = round % asked.len().max(1);
        asked.rotate_left(first);
        for (to, address) in asked {
            let request = ContactMessage { arrival: self.arrival(), ..ContactMessage::default() };
            self.send_contact_request(to, address, request);
        }
    }

    /// Asks which process has the address of this member. A copy that is configured like its
    /// original receives no messages, but its connections would replace those of the original.
    pub(in crate::core) fn ask_own_address(&mut self, round: usize) {
        if !self.copies.address.is_empty() && !self.leads() {
            let address = one_of(&self.copies.address, round);
            self.send_contact_request(Some(self.member), address, ContactMessage::default());
        }
    }

    /// Returns what this member says about its move, if it is moving.
    pub(in crate::core) fn arrival(&self) -> Option<MoveClaim> {
        let last = self.raw.raft.raft_log.last_index();
        self.copies.is_moving().then(|| MoveClaim { last, address: self.copies.address.clone() })
    }

    /// Returns the removal notice for a process with this member's id, if it runs on a copy of this
    /// member's folder and has looked for the original here.
    pub(in crate::core) fn judge_twin(
        &mut self,
        request: &ContactMessage,
        sender: Sender,
        now: Instant,
    ) -> Option<RemovalNotice> {
        let own = self.peers.sender()?;
        let is_copy = sender.data == own.data && sender.boot_id != own.boot_id;
        if !is_copy || request.to != self.member.get() || self.copies.is_moving() {
            return None;
        }
        self.copies.copy_at = request.arrival.clone().unwrap_or_default().address;
        self.rivals.note(RivalClaim::Copy { member: self.member }, now);
        Some(RemovalNotice::new(sender.boot_id, IS_COPY))
    }

    /// Adds to the response for a moving peer what this member knows about its original.
    pub(in crate::core) fn judge_move(
        &mut self,
        (from, sender): (MemberId, Sender),
        arrival: &MoveClaim,
        response: &mut ContactMessage,
        now: Instant,
    ) {
        if self.copies.acknowledged.get(&from).is_some_and(|known| arrival.last < *known) {
            self.rivals.note(RivalClaim::Copy { member: from }, now);
            response.removal = Some(RemovalNotice::new(sender.boot_id, IS_COPY));
        }
        let silence = self.known_silence(from, now);
        response.silent = silence.and_then(|silent| silent.as_millis().try_into().ok());
        // Later, this member itself may be about to move there.
        if self.rivals.conflicts().contains(&RivalClaim::Copy { member: self.member }) {
            response.copy_at.clone_from(&self.copies.copy_at);
        }
    }

    /// Returns how long neither this member nor its leader has received anything from a peer.
    pub(in crate::core) fn known_silence(&self, peer: MemberId, now: Instant) -> Option<Duration> {
        let own = self.peers.silence(peer, now).map(|(silent, _)| silent);
        let reported = self.health_report.as_ref().and_then(|report| {
            Some(report.get(peer)?.silent.saturating_add(now.saturating_since(report.taken)))
        });
        own.into_iter().chain(reported).min()
    }

    /// Notes a contact request or response of a peer, which lets a moving member take part soon.
    pub(in crate::core) fn meet(
        &mut self,
        from: MemberId,
        received: &ContactMessage,
        now: Instant,
    ) {
        let timeout = self.tuning.election_timeout;
        let has_other_address = self.peers.address_of(from).contains(',');
        let Some(moving) = &mut self.copies.moving else { return };
        let ends = moving.ends.get_or_insert(now + timeout);
        let doubt = timeout * TIMEOUTS_IN_DOUBT;
        // Until the original has been silent for a while, it may only be out of this one's reach.
        let silent = received.silent.map(Duration::from_millis);
        if let Some(silent) = silent.filter(|silent| *silent < now.saturating_since(moving.since)) {
            *ends = (now + doubt.saturating_sub(silent)).max(*ends);
        }
        // A peer that was expected elsewhere has stayed. Its copy may be about to start there.
        if has_other_address && received.arrival.is_none() {
            *ends = (moving.since + doubt).max(*ends);
        }
    }

    /// Handles the response to a contact request that was meant for `to`.
    ///
    /// # Errors
    ///
    /// [`CoreError::Copy`] if it shows that this member is one.
    pub(in crate::core) fn check_original(
        &mut self,
        (from, to): (MemberId, Option<MemberId>),
        response: &ContactMessage,
    ) -> Result<(), CoreError> {
        let is_meant =
            |it: RemovalNotice| it.reason == IS_COPY && self.peers.is_own_boot_id(it.boot_id);
        let must_stop = response.removal.is_some_and(is_meant);
        if from == self.member && must_stop {
            return Err(CoreError::Copy { witness: from });
        }
        let Some(moving) = self.copies.moving.as_mut().filter(|_| to == Some(from)) else {
            return Ok(());
        };
        let expected = self.peers.address_of(from);
        let is_expected = |at: &str| !at.is_empty() && expected.split(',').any(|it| it == at);
        if must_stop || response.copy_at.split(',').any(is_expected) {
            return Err(CoreError::Copy { witness: from });
        }
        let mut contacts = response.contacts.iter().flat_map(|contacts| &contacts.members);
        if let Some(own) = contacts.find(|contact| contact.member == self.member.get()) {
            let each = own.address.split(',').take(RECORDED_MAX);
            moving.recorded = each.collect::<Vec<_>>().join(",");
        }
        Ok(())
    }
}

/// The [`RemovalNotice`] reason for a process that runs on a copy of a member's folder.
const IS_COPY: u32 = 4;

/// How often a moving member sends its contact requests in one election timeout.
const ROUNDS_PER_TIMEOUT: u32 = 2;

/// The election timeouts that a moving member waits after a hint that it may be a copy.
const TIMEOUTS_IN_DOUBT: u32 = 3;

/// The most addresses of this member that are taken from a response.
const RECORDED_MAX: usize = 8;
