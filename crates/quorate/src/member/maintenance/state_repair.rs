//! The part of the background maintenance in the repair of the state: it reports the repair, and
//! records what a member without a state needs to find its peers.

use std::sync::Arc;

use quorate_mvcc::{Members, Reader};
use quorate_transport::PeerAddress;
use quorate_transport::events::defer;
use quorate_types::{Instant, MemberId};
use tracing::{Level, error, info, warn};

use crate::address;
use crate::data::HeldData;
use crate::data::lost_state::replacement_of;
use crate::member::Member;

/// What the last look has seen.
#[derive(Default)]
pub(super) struct StateRepair {
    is_repairing: bool,
    /// Since when the state has waited without an arriving snapshot.
    waits_since: Option<Instant>,
    /// The members whose addresses were recorded; `None` before the first look at an intact state.
    recorded: Option<Arc<Members>>,
}

impl StateRepair {
    /// Returns whether the state is intact.
    pub(super) fn look(&mut self, member: &Member, reader: &Reader, place: &HeldData) -> bool {
        if let Some(damage) = reader.take_new_damage() {
            member.repairs.note(replacement_of(&damage, place));
            member.driver.check_damage();
            self.is_repairing = true;
        }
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
        if self.recorded.is_none()
            && let Err(error) = place.remove_damaged_state()
        {
            defer(Level::WARN, move || warn!(%error, "cannot remove the damaged state"));
        }
        let members = reader.members();
        let is_known = self.recorded.as_ref().is_some_and(|known| Arc::ptr_eq(known, &members));
        if !is_known && members.are_kept() {
            match place.note_peers(&peers_of(&members, member)) {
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

    /// Reports when no other member replaces a damaged state.
    fn look_at_need(&mut self, member: &Member, reader: &Reader, waits: bool) {
        let now = member.driver.now();
        // Without room no snapshot begins, however intact the others are.
        let is_idle = waits && member.driver.snapshots().is_empty() && member.room.fits(BEGIN_SIZE);
        self.waits_since = self.waits_since.or(Some(now)).filter(|_| is_idle);
        let wait_max = member.election_timeout * TIMEOUTS_BEFORE_ADVICE;
        let needs_backup = match waits {
            true => self.waits_since.is_some_and(|since| now >= since + wait_max),
            false => reader.damage().is_some(),
        };
        if member.repairs.set_needs_backup(needs_backup)
            && let Some(problem) = member.repairs.need_of_backup()
        {
            let member = member.member_id;
            defer(Level::ERROR, move || error!(%member, %problem, "damage cannot be repaired"));
        }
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

/// The room for the first blocks of a snapshot.
const BEGIN_SIZE: u64 = 8 << 20;
