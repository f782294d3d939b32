//! The space quota of a member's state.

use bytes::Bytes;
use quorate_kv_api::delivery::{self, Advance, DeliveryStep, POSITION};
use quorate_kv_api::{
    AlarmAction, AlarmRequest, AlarmType, Caller, Command, DeleteRangeRequest, HoldRequest,
    KeyWrite, KvError, LimitKind, PutRequest, RangeRequest, RestoreRequest,
};
use quorate_mvcc::{Reader, RequestError};
use quorate_types::{ByteSize, MemberId};

/// The space that the state of a member may use. Writes that would exceed it are rejected, unless
/// they make room. Deletions, compactions and revocations of leases are always accepted.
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

    /// Returns the quota of `size` bytes if that is the smaller one.
    pub(crate) fn at_most(self, size: u64) -> Self {
        Self(self.0.into_iter().chain([ByteSize::new(size)]).min())
    }

    /// Returns whether a state of this size has next to no room. With more, its alarm may end.
    pub(crate) fn is_used_up_by(self, size: u64) -> bool {
        self.0.is_some_and(|quota| size >= quota.bytes() - quota.bytes() / 64)
    }

    /// Returns whether the quota has no room for all that a command may add.
    #[doc(hidden)]
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M116))]
    pub fn lacks_room(self, command: &Command, size: impl FnOnce() -> u64) -> bool {
        let Some(quota) = self.0 else { return false };
        let cost = command.space_cost();
        cost > 0 && size() + cost >= quota.bytes()
    }

    /// Refuses a put to a limited prefix whose old versions take more space than is left for all
    /// others. Only a compaction removes them, which a tenant cannot request.
    ///
    /// # Errors
    ///
    /// [`KvError::LimitExceeded`], or the state cannot be read.
    #[doc(hidden)]
    pub fn check_old_versions(
        self,
        reader: &Reader,
        command: &Command,
        size: impl FnOnce() -> u64,
    ) -> Result<(), RequestError> {
        let Some(room) = self.short_room(size) else { return Ok(()) };
        let mut checked = Ok(());
        command.visit_writes(&mut |write| {
            if let (KeyWrite::Put(key) | KeyWrite::Result(key), Ok(())) = (write, &checked) {
                checked = check_share(reader, key, room);
            }
        });
        checked
    }

    /// Refuses a lease of a restricted caller if leases take more space than is left for all keys.
    /// A lease belongs to no prefix, so no other limit keeps them from filling the store.
    pub(crate) fn check_leases(
        self,
        reader: &Reader,
        caller: &Caller,
        command: &Command,
        size: impl FnOnce() -> u64,
    ) -> Result<(), KvError> {
        let is_grant = matches!(command, Command::LeaseGrant(_) | Command::SessionGrant(_));
        if !is_grant || !reader.is_restricted(caller) {
            return Ok(());
        }
        let leases_size = reader.lease_count() as u64 * command.space_cost();
        match self.short_room(size) {
            Some(room) if leases_size > room => Err(KvError::NoSpace),
            _ => Ok(()),
        }
    }

    /// Returns the write that a command counts as, if it finds its keys only when it is applied.
    /// The size of a restore is unknown until it is applied, so the command gets the room for it.
    ///
    /// # Errors
    ///
    /// The state cannot be read.
    #[doc(hidden)]
    pub fn counted_write(
        self,
        reader: &Reader,
        command: &mut Command,
    ) -> Result<Option<Command>, RequestError> {
        let put = |key: Bytes, value: Bytes| Some(PutRequest::new(key, value).into());
        Ok(match command {
            Command::GuardedRestore(request) => {
                let key = &request.restore.key;
                // Read first, so that no restore is missing in both numbers.
                request.restored_size = reader.restored_size()?;
                let size = reader.size_bytes();
                request.room = match self.short_room(|| size).map(|it| check_share(reader, key, it))
                {
                    Some(Err(RequestError::Refused(_))) => Some(0),
                    Some(Err(failure)) => return Err(failure),
                    _ => self.room(size),
                };
                Some(DeleteRangeRequest::key(key.clone()).into())
            }
            Command::Delivery(request) => match &request.step {
                Some(DeliveryStep::Advance(Advance { position, failed: Some(record), .. })) => {
                    put(delivery::failed_key(&request.folder, *position), record.clone())
                }
                Some(DeliveryStep::Advance(_) | DeliveryStep::Claim(_)) => None,
                _ => {
                    let key = delivery::key(&request.folder, POSITION);
                    let is_new = reader.range(&RangeRequest::key(key.clone()))?.count == 0;
                    put(key, Bytes::new()).filter(|_| is_new)
                }
            },
            Command::Restore(RestoreRequest { key, .. })
            | Command::HoldHistory(HoldRequest { key, .. }) => put(key.clone(), Bytes::new()),
            _ => None,
        })
    }

    /// Returns the bytes that are left beside a state of this size; `None` without a quota.
    fn room(self, size: u64) -> Option<u64> {
        self.0.map(|quota| quota.bytes().saturating_sub(size))
    }

    /// Returns the bytes that are left, if that is at most half of the quota.
    pub(crate) fn short_room(self, size: impl FnOnce() -> u64) -> Option<u64> {
        self.0.and_then(|_| self.room(size())).filter(|room| *room <= self.size() / 2)
    }

    /// Returns the command that a member proposes after it has rejected another one: all members
    /// reject such commands from then on, until the alarm is cleared.
    #[doc(hidden)]
    pub fn alarm_command(member: MemberId) -> Command {
        let alarm = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: member.get(),
            alarm: AlarmType::NoSpace.into(),
        };
        alarm.into()
    }
}

/// Refuses a key of a prefix whose old versions take more than `room`, and more than its current
/// ones may.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M259))]
fn check_share(reader: &Reader, key: &[u8], room: u64) -> Result<(), RequestError> {
    let Some(prefixes) = reader.limited_prefixes() else { return Ok(()) };
    for (prefix, limits) in prefixes.covering(key).map(|index| prefixes.at(index)) {
        let is_bounded = limits.keys_max.is_some() || limits.bytes_max.is_some();
        let limit = room.max(limits.bytes_max.unwrap_or(0));
        if is_bounded && reader.usage(prefix)?.is_some_and(|usage| usage.old_bytes > limit) {
            let kind = LimitKind::OldBytes;
            return Err(KvError::LimitExceeded { prefix: prefix.to_vec(), kind, limit }.into());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_full_state_lacks_room() {
        let quota = SpaceQuota::new(Some(ByteSize::mib(1)));
        let command = PutRequest::new("k", "v").into();
        assert!(quota.lacks_room(&command, || 1 << 20) && !quota.lacks_room(&command, || 0));
    }
}
