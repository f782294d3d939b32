//! The space quota of a member's state.

use quorate_kv_api::{AlarmAction, AlarmRequest, AlarmType, Command};
use quorate_types::{ByteSize, MemberId};

/// The space that the state of a member may use. Writes that would exceed it are rejected before
/// they are proposed. Commands that free space are always accepted: deletions, compactions and
/// revocations of leases.
#[derive(Clone, Copy, Debug, Default)]
pub struct SpaceQuota(Option<ByteSize>);

impl SpaceQuota {
    /// Creates a quota of `size`, or none.
    pub fn new(size: Option<ByteSize>) -> Self {
        Self(size)
    }

    /// Returns the quota in bytes; 0 if there is none.
    pub(crate) fn size(self) -> u64 {
        self.0.map_or(0, ByteSize::bytes)
    }

    /// Returns whether to reject a command because it would grow a state that has used up its
    /// quota.
    ///
    /// ```
    /// use quorate::{ByteSize, put, simulation::SpaceQuota};
    /// let quota = SpaceQuota::new(Some(ByteSize::mib(1)));
    /// let command = put("k", "v").into();
    /// assert!(quota.refuses(&command, || 1 << 20) && !quota.refuses(&command, || 0));
    /// ```
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M116))]
    pub fn refuses(self, command: &Command, size: impl FnOnce() -> u64) -> bool {
        let Some(quota) = self.0 else { return false };
        let cost = command.space_cost();
        cost > 0 && size() + cost >= quota.bytes()
    }

    /// Returns whether a state of this size has used so much of the quota that space must be
    /// reclaimed soon.
    pub(crate) fn is_short(self, size: impl FnOnce() -> u64) -> bool {
        self.0.is_some_and(|quota| size() >= quota.bytes() / 2)
    }

    /// Returns the command that a member proposes after it has rejected another one: all members
    /// reject such commands from then on, until the alarm is cleared.
    pub fn alarm(member: MemberId) -> Command {
        let alarm = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: member.get(),
            alarm: AlarmType::NoSpace.into(),
        };
        alarm.into()
    }
}
