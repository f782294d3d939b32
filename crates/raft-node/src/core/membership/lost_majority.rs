//! Detects that a majority of the other members has lost its data.
//!
//! Members that return without data can elect a leader among themselves, which knows nothing of the
//! data on a remaining member. That remaining member must stop, because what it has committed is
//! not what the cluster has. The operator decides which of the two data sets to keep.

use quorate_types::{Instant, LogIndex, MemberId};
use raft::eraftpb::MessageType;

use crate::core::{Core, CoreError};
use crate::wire::{PeerBody, RemovalNotice};

/// A leader that has lost the data that this member knows it had.
#[derive(Clone, Copy)]
pub(crate) struct RefusedLeader {
    leader: MemberId,
    since: Instant,
    heard: Instant,
}

impl<T, R> Core<T, R> {
    /// Reports the last index of this leader's log to a follower that has committed more.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M163))]
    pub(in crate::core) fn report_end_of_log(&mut self, follower: MemberId) {
        let last = self.raw.raft.raft_log.last_index();
        if let Some(boot_id) = self.peers.boot_id(follower).filter(|_| self.leads()) {
            let notice = RemovalNotice { boot_id, reason: LOG_IS_SHORTER, last };
            self.send(follower, PeerBody::RemovalNotice(notice));
        }
    }

    /// Handles a notice of the leader's last index; other notices are ignored. A late notice is
    /// valid, too: what this member has committed was in the log of every leader since.
    pub(in crate::core) fn check_end_of_log(
        &self,
        from: MemberId,
        notice: RemovalNotice,
    ) -> Result<(), CoreError> {
        let is_meant = notice.reason == LOG_IS_SHORTER
            && self.leader() == Some(from)
            && self.peers.is_own_boot_id(notice.boot_id);
        let committed = LogIndex::new(self.raw.raft.raft_log.committed);
        let last = LogIndex::new(notice.last);
        if is_meant && last < committed {
            return Err(CoreError::HistoryLost { committed, last });
        }
        Ok(())
    }

    /// Handles a message that only a leader sends, from a member that is rejected because it has
    /// lost its data. That member may not know yet that it must stop. If it still leads after
    /// several election timeouts, a quorum has elected it.
    pub(in crate::core) fn hear_refused_leader(
        &mut self,
        from: MemberId,
        now: Instant,
    ) -> Result<(), CoreError> {
        let timeout = self.tuning.election_timeout;
        if self.raw.raft.leader_id != raft::INVALID_ID || !self.peers.has_other_data(from) {
            self.refused_leader = None;
            return Ok(());
        }
        let goes_on = |known: &RefusedLeader| known.leader == from && now < known.heard + timeout;
        let known = self.refused_leader.filter(goes_on);
        let since = known.map_or(now, |known| known.since);
        self.refused_leader = Some(RefusedLeader { leader: from, since, heard: now });
        if now < since + timeout * TIMEOUTS_REFUSED {
            return Ok(());
        }
        Err(CoreError::LeaderLostData { leader: from })
    }
}

/// Whether only a leader sends this message.
pub(crate) fn is_of_leader(body: &PeerBody) -> bool {
    let kinds = [MessageType::MsgAppend, MessageType::MsgHeartbeat];
    match body {
        PeerBody::Raft(message) => kinds.iter().any(|kind| *kind as u32 == message.kind),
        PeerBody::HealthReport(_) => true,
        _ => false,
    }
}

/// The [`RemovalNotice`] reason for a member that has committed more than its leader's log holds.
const LOG_IS_SHORTER: u32 = 3;

/// The number of election timeouts for which a leader without its data is rejected before this
/// member concludes that a quorum follows it.
const TIMEOUTS_REFUSED: u32 = 3;
