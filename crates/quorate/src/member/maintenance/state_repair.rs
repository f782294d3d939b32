//! The part of the background maintenance in the repair of the state: it reports the repair, and
//! records what a member without a state needs to find its peers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_mvcc::{Members, Reader};
use quorate_transport::PeerAddress;
use quorate_transport::events::defer;
use quorate_types::{Instant, MemberId};
use tracing::{Level, info, warn};

use crate::address;
use crate::data::HeldData;
use crate::data::lost_state::replacement_of;
use crate::member::Member;

/// What the last look has seen.
#[derive(Default)]
pub(super) struct StateRepair {
    is_repairing: bool,
    /// Whether the state was discarded for lack of room.
    is_discarded: bool,
    lacks_room: bool,
    /// Since when the state has waited without an arriving snapshot.
    waits_since: Option<Instant>,
    /// The members whose addresses were recorded; `None` before the first look at an intact state.
    recorded: Option<Arc<Members>>,
}

impl StateRepair {
    /// Returns whether the state is intact.
    pub(super) fn look(&mut self, member: &Member, reader: &Reader, folder: &HeldData) -> bool {
        if let Some(damage) = reader.take_new_damage() {
            if damage.is_damage() {
                member.repairs.begin(replacement_of(&damage, folder));
            }
            member.driver.check_damage();
            self.is_repairing = true;
        }
        member.settle_repairs();
        self.look_at_room(member, reader, folder);
        let waits = reader.check_intact().is_err();
        self.look_at_need(member, reader, waits);
        if waits {
            return false;
        }
        if reader.damage().is_none() && std::mem::take(&mut self.is_repairing) {
            let member = member.member_id;
            let revision = reader.revision();
            defer(Level::INFO, move || info!(%member, revision, "state is repaired"));
        }
        if self.recorded.is_none() {
            remove_damaged_state(folder);
        }
        let members = reader.members();
        let is_known = self.recorded.as_ref().is_some_and(|known| Arc::ptr_eq(known, &members));
        if !is_known && members.are_kept() {
            match folder.note_peers(&peers_of(&members, member)) {
                Ok(repair) => repair.into_iter().for_each(|repair| member.repairs.note(repair)),
                Err(error) => defer(Level::WARN, move || warn!(%error, "cannot record the peers")),
            }
        }
        self.recorded = Some(members);
        true
    }

    /// Makes the next look verify the recorded addresses.
    pub(super) fn scrub(&mut self) {
        self.recorded = None;
    }

    /// Reports a lack of room for a snapshot. A state that was set aside goes with the present one.
    fn look_at_room(&mut self, member: &Member, reader: &Reader, folder: &HeldData) {
        let lacks_room = member.room.lacks_for_snapshot.load(Ordering::Relaxed);
        let is_discarded = reader.is_discarded();
        if is_discarded && reader.engine().view().is_err() {
            // A failed write stops the member.
            let _abandoned = member.driver.flush();
        }
        let member = member.member_id;
        self.lacks_room = lacks_room;
        if !std::mem::replace(&mut self.is_discarded, is_discarded) && is_discarded {
            remove_damaged_state(folder);
            defer(Level::WARN, move || warn!(%member, "state is discarded for a snapshot's room"));
        }
    }

    /// Reports when no other member replaces a damaged state.
    fn look_at_need(&mut self, member: &Member, reader: &Reader, waits: bool) {
        let now = member.driver.now();
        // A snapshot that did not fit was offered by a member with an intact state.
        let is_idle = waits && member.driver.snapshots().is_empty() && !self.lacks_room;
        self.waits_since = self.waits_since.or(Some(now)).filter(|_| is_idle);
        let wait_max = member.election_timeout * TIMEOUTS_BEFORE_ADVICE;
        let needs_backup = match waits {
            true => self.waits_since.is_some_and(|since| now >= since + wait_max),
            false => reader.damage().is_some(),
        };
        member.repairs.set_needs_backup(needs_backup);
    }
}

fn remove_damaged_state(folder: &HeldData) {
    if let Err(error) = folder.remove_damaged_state() {
        defer(Level::WARN, move || warn!(%error, "cannot remove the damaged state"));
    }
}

fn peers_of(members: &Members, own: &Member) -> Vec<PeerAddress> {
    let peers = members.list().filter_map(|peer| {
        let member = MemberId::from_u64(peer.id).filter(|id| *id != own.member_id)?;
        Some(PeerAddress { member, address: address::for_tcp(&own.given.of(peer)) })
    });
    peers.collect()
}

/// Several peers have been asked for a snapshot by then.
const TIMEOUTS_BEFORE_ADVICE: u32 = 10;
