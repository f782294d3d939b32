//! The part of the background maintenance in the repair of the state: it reports the repair, and
//! records what a member without a state needs to find its peers.

use std::sync::Arc;

use quorate_mvcc::{Members, Reader};
use quorate_transport::PeerAddress;
use quorate_transport::events::defer;
use quorate_types::MemberId;
use tracing::{Level, info, warn};

use crate::address;
use crate::bootstrap::data::HeldData;
use crate::bootstrap::data::lost_state::replacement_of;
use crate::member::Member;

/// What the last look has seen.
#[derive(Default)]
pub(super) struct StateRepair {
    is_repairing: bool,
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
        if reader.check_intact().is_err() {
            return false;
        }
        if std::mem::take(&mut self.is_repairing) {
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
        if !is_known
            && members.are_kept()
            && let Err(error) = place.note_peers(&peers_of(&members, member))
        {
            defer(
                Level::WARN,
                move || warn!(%error, "cannot record the addresses of the other members"),
            );
        }
        self.recorded = Some(members);
        true
    }
}

fn peers_of(members: &Members, own: &Member) -> Vec<PeerAddress> {
    let peers = members.list().filter_map(|peer| {
        let member = MemberId::from_u64(peer.id).filter(|id| *id != own.member_id)?;
        Some(PeerAddress { member, address: address::for_tcp(&own.given.of(peer)) })
    });
    peers.collect()
}
