//! What each member uses. Members report to the leader, and its health report notifies all.
//! Consensus depends only on the room for this member's log.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{ByteSize, LogIndex, MemberId};

use crate::core::Core;
use crate::core::health::report::MEMBERS_MAX;
use crate::wire::{PeerBody, WireResources};

/// What a member uses, as it has last reported to the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct MemberResources {
    /// The member.
    pub member: MemberId,
    /// The last log entry that it has applied.
    pub applied: LogIndex,
    /// The size of its state and its log.
    pub disk: ByteSize,
    /// The resident memory of its whole process; `None` if its system does not report that.
    pub memory: Option<ByteSize>,
    /// The leader's last round trip to it; `None` for the leader, and before the first one.
    pub round_trip: Option<Duration>,
    /// The room on its disk; `None` if it has no disk, or does not report it. Not for applications.
    #[doc(hidden)]
    pub room: Option<DiskRoom>,
}

/// How much more a member can store. Not for applications.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DiskRoom {
    /// The bytes of commands for which it had room at `revision`.
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    /// The revision of its state at the measurement.
    #[prost(int64, tag = "2")]
    pub revision: i64,
    /// Whether the disk has lost even the space that the member keeps free.
    #[prost(bool, tag = "3")]
    pub is_exhausted: bool,
}

/// What this member knows about the resources of all.
#[derive(Default)]
pub(crate) struct Resources {
    /// The size of its state and its memory. Until they are set, it sends no resources.
    own: Option<(ByteSize, Option<ByteSize>)>,
    /// The room on its disk, and the bytes of entries that it accepts until the next measurement.
    room: Option<(DiskRoom, u64)>,
    /// What the members, itself included, have reported to this member since it became the leader.
    reports: BTreeMap<MemberId, WireResources>,
    /// The content of the last health report.
    reported: Vec<WireResources>,
}

impl<T, R> Core<T, R> {
    /// Sets the size of this member's state and the memory of its process, which later health
    /// reports pass on to all members.
    pub fn set_resources(&mut self, state: ByteSize, memory: Option<ByteSize>) {
        self.resources.own = Some((state, memory));
    }

    /// Sets the room on this member's disk, for later health reports. As a follower it accepts
    /// `log_bytes` of further entries. Not for applications.
    pub fn set_room(&mut self, room: DiskRoom, log_bytes: u64) {
        self.resources.room = Some((room, log_bytes));
    }

    /// Returns the resources in the last health report. It lacks the members that have reported to
    /// the present leader nothing.
    pub fn resources(&self) -> Vec<MemberResources> {
        let decode = |reported: &WireResources| {
            Some(MemberResources {
                member: MemberId::from_u64(reported.member)?,
                applied: LogIndex::new(reported.applied),
                disk: ByteSize::new(reported.disk),
                memory: reported.memory.map(ByteSize::new),
                round_trip: reported.round_trip.map(Duration::from_micros),
                room: reported.room,
            })
        };
        self.resources.reported.iter().filter_map(decode).collect()
    }

    /// Returns the resources for a health report of this leader.
    pub(in crate::core) fn report_resources(&mut self) -> Vec<WireResources> {
        let Some(own) = self.own_resources() else { return Vec::new() };
        let members = self.membership().members();
        self.resources.reports.retain(|member, _| members.contains(member));
        self.resources.reports.entry(self.member).or_insert(own);
        let reported = self.resources.reports.iter().map(|(member, reported)| WireResources {
            member: member.get(),
            round_trip: self
                .round_trips
                .last(*member)
                .and_then(|it| it.as_micros().try_into().ok()),
            // A member whose snapshot does not fit must not stop the writes of the others.
            room: reported.room.filter(|_| !self.needs_snapshot(*member)),
            ..*reported
        });
        self.resources.reported = reported.collect();
        // The leader responds like the others, so that all figures of a report are of one moment.
        self.resources.reports.insert(self.member, own);
        self.resources.reported.clone()
    }

    /// Returns whether a follower of this leader cannot go on from the log.
    pub(super) fn needs_snapshot(&self, member: MemberId) -> bool {
        let raft = &self.raw.raft;
        let progress = raft.prs().get(member.get()).filter(|_| member != self.member);
        progress.is_some_and(|it| it.matched + 1 < raft.raft_log.first_index())
            || self.repairs.is_requested_by(member)
    }

    /// Handles the resources in the leader's health report. A leader of an earlier version sends
    /// none, and would refuse the response.
    pub(in crate::core) fn on_reported_resources(
        &mut self,
        leader: MemberId,
        all: &[WireResources],
    ) {
        self.resources.reported = all.iter().take(MEMBERS_MAX).copied().collect();
        if let Some(own) = self.own_resources().filter(|_| !all.is_empty()) {
            self.send(leader, PeerBody::Resources(own));
        }
    }

    /// Handles a member's response to a health report.
    pub(in crate::core) fn on_resources(&mut self, from: MemberId, reported: WireResources) {
        if self.leads() {
            self.resources.reports.insert(from, reported);
        }
    }

    fn own_resources(&self) -> Option<WireResources> {
        let (state, memory) = self.resources.own?;
        Some(WireResources {
            applied: self.applied.index.get(),
            disk: state.bytes().saturating_add(self.raw.store().kept().size()),
            memory: memory.map(ByteSize::bytes),
            room: self.resources.room.map(|(room, _)| room).filter(|_| !self.repairs.is_damaged()),
            ..WireResources::default()
        })
    }
}

impl Resources {
    /// Returns the bytes of entries that the log can take.
    pub(crate) fn log_room(&self) -> u64 {
        self.room.map_or(u64::MAX, |(_, left)| left)
    }

    /// Returns whether the log has room for entries of `size` bytes, and counts them if so.
    pub(crate) fn take_log_room(&mut self, size: u64) -> bool {
        let Some((_, left)) = &mut self.room else { return true };
        left.checked_sub(size).inspect(|rest| *left = *rest).is_some()
    }

    /// Forgets what was asked to this member as the leader of an earlier term.
    pub(crate) fn forget_reports(&mut self) {
        self.reports.clear();
    }
}
