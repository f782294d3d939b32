//! Native commands: restores, time marks, holds on the history and limits by prefix.
//!
//! etcd has none of them. They are not part of [`CommandKind`](crate::CommandKind), because
//! released programs match that enum exhaustively.

use bytes::Bytes;

use crate::delivery::{self, DeliveryRequest, DeliveryStep, POSITION, ReleaseRequest};
use crate::validate::check_key;
use crate::{
    CommandRequest as _, GuardedRestoreRequest, KeyVisitor, KvError, LeaseGrantRequest, Limits,
    PrefixLimits, RestoreRequest, TimeMark,
};

/// The cluster version from which native commands are applied.
pub const NATIVE_VERSION: u32 = 5;

/// The cluster version from which restores respect leases, recipes and the quota, and deliveries
/// keep their state in their holds.
pub const GUARDED_VERSION: u32 = 6;

/// A command that only Quorate has.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
#[non_exhaustive]
pub enum NativeCommand {
    /// Puts keys back to an earlier revision.
    #[prost(message, tag = "1")]
    Restore(RestoreRequest),
    /// Records the time of a revision.
    #[prost(message, tag = "2")]
    MarkTime(TimeMark),
    /// Sets or removes the limits of a prefix.
    #[prost(message, tag = "3")]
    SetLimits(SetLimitsRequest),
    /// Keeps compactions behind the position of a consumer.
    #[prost(message, tag = "4")]
    HoldHistory(HoldRequest),
    /// Puts keys back to an earlier revision, with options.
    #[doc(hidden)]
    #[prost(message, tag = "5")]
    GuardedRestore(GuardedRestoreRequest),
    /// Changes the state of a delivery.
    #[doc(hidden)]
    #[prost(message, tag = "6")]
    Delivery(DeliveryRequest),
    /// Bounds the history that holds keep.
    #[doc(hidden)]
    #[prost(message, tag = "7")]
    ReleaseHistory(ReleaseRequest),
}

/// The field of a log entry that contains a [`NativeCommand`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct NativeField {
    #[prost(oneof = "NativeCommand", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub(crate) command: Option<NativeCommand>,
}

/// Sets or removes the limits of a prefix.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetLimitsRequest {
    /// The prefix; empty for all keys.
    #[prost(bytes = "bytes", tag = "1")]
    pub prefix: Bytes,
    /// The limits; `None` removes them, and ends the counting of the prefix.
    #[prost(message, optional, tag = "2")]
    pub limits: Option<PrefixLimits>,
}

/// Keeps compactions behind the position that a key stores, as long as that key exists.
///
/// The value of the key starts with the first revision that its consumer still needs, in decimal
/// digits. If the key does not exist, it is created with the revision of its own creation.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HoldRequest {
    /// The key with the position.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The largest number of revisions to hold. Compactions may pass a position that is older.
    #[prost(uint64, tag = "2")]
    pub revisions_max: u64,
}

impl NativeCommand {
    /// Returns the name for log lines and messages: `Restore`, `SetLimits`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Restore(_) | Self::GuardedRestore(_) => "Restore",
            Self::MarkTime(_) => "MarkTime",
            Self::SetLimits(_) => "SetLimits",
            Self::HoldHistory(_) => "HoldHistory",
            Self::Delivery(_) => "Delivery",
            Self::ReleaseHistory(_) => "ReleaseHistory",
        }
    }

    /// Returns the cluster version from which the command is applied. Until then all members
    /// refuse it, whether they know it or not.
    #[doc(hidden)]
    pub fn since(&self) -> u32 {
        match self {
            Self::Restore(_) | Self::MarkTime(_) | Self::SetLimits(_) | Self::HoldHistory(_) => {
                NATIVE_VERSION
            }
            Self::GuardedRestore(_) | Self::Delivery(_) | Self::ReleaseHistory(_) => {
                GUARDED_VERSION
            }
        }
    }

    /// Checks the fields against the limits that are equal on all members.
    ///
    /// # Errors
    ///
    /// [`KvError::EmptyKey`], [`KvError::KeyTooLarge`], [`KvError::HoldTooLong`],
    /// [`KvError::LeaseTtlTooLarge`].
    pub fn validate(&self) -> Result<(), KvError> {
        match self {
            Self::Restore(request) => check_key(&request.key),
            Self::GuardedRestore(request) => check_key(&request.restore.key),
            Self::MarkTime(_) | Self::ReleaseHistory(_) => Ok(()),
            Self::SetLimits(request) => check_name(&request.prefix),
            Self::HoldHistory(request) => check_hold(&request.key, request.revisions_max),
            Self::Delivery(request) => {
                check_hold(&delivery::key(&request.folder, POSITION), request.revisions_max)?;
                check_name(&request.prefix)?;
                match request.step {
                    Some(DeliveryStep::Claim(ttl)) => {
                        LeaseGrantRequest { id: 0, ttl }.check(&Limits::default())
                    }
                    _ => Ok(()),
                }
            }
        }
    }

    /// Returns the first key that the command may write, if it writes any. For a delivery that is
    /// the start of its keys.
    pub fn written_key(&self) -> Option<&Bytes> {
        match self {
            Self::Restore(RestoreRequest { key, .. })
            | Self::HoldHistory(HoldRequest { key, .. }) => Some(key),
            Self::GuardedRestore(request) => Some(&request.restore.key),
            Self::Delivery(request) => Some(&request.folder),
            Self::MarkTime(_) | Self::SetLimits(_) | Self::ReleaseHistory(_) => None,
        }
    }

    /// Calls `visit` with each key or prefix of the command, and with the end of its range if it
    /// can have one.
    pub fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        match self {
            Self::Restore(request)
            | Self::GuardedRestore(GuardedRestoreRequest { restore: request, .. }) => {
                visit(&mut request.key, Some(&mut request.range_end));
            }
            Self::MarkTime(_) | Self::ReleaseHistory(_) => {}
            Self::SetLimits(request) => visit(&mut request.prefix, None),
            Self::HoldHistory(request) => visit(&mut request.key, None),
            Self::Delivery(request) => {
                visit(&mut request.folder, None);
                visit(&mut request.prefix, None);
            }
        }
    }
}

fn check_hold(key: &Bytes, revisions_max: u64) -> Result<(), KvError> {
    if revisions_max > Limits::HELD_REVISIONS_MAX {
        return Err(KvError::HoldTooLong { limit: Limits::HELD_REVISIONS_MAX });
    }
    check_key(key).and(check_name(key))
}

/// Checks a key that every member keeps in memory.
fn check_name(key: &[u8]) -> Result<(), KvError> {
    let limit = Limits::PREFIX_SIZE_MAX;
    if key.len() > limit as usize {
        return Err(KvError::KeyTooLarge { size: key.len() as u64, limit });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Caller, Command, Proposal};

    fn hold(key: Vec<u8>, revisions_max: u64) -> NativeCommand {
        NativeCommand::HoldHistory(HoldRequest { key: key.into(), revisions_max })
    }

    #[test]
    fn earlier_versions_see_the_version_that_the_command_requires() {
        let command = hold(b"k".to_vec(), 7);
        let payload = Proposal::of_native(&command, Caller::application());
        assert_eq!(payload, &b"\xd2\x7d\x07\x22\x05\x0a\x01k\x10\x07\xc0\xbb\x01\x05"[..]);
        assert_eq!(Proposal::from_payload(&payload).unwrap().native, Some(command));
        assert_eq!(Command::from_payload(payload), Ok(Command { kind: None, since: 5 }));
    }

    /// A member of version 5 does not know the command, so no member may apply it as one of 5.
    #[test]
    fn a_command_counts_only_with_its_own_version() {
        let command = NativeCommand::ReleaseHistory(ReleaseRequest { revision: 7 });
        let mut payload = Proposal::of_native(&command, Caller::application()).to_vec();
        let read = Proposal::from_payload(&payload.clone().into()).unwrap();
        assert_eq!((read.native, read.command.since), (Some(command), 6));
        *payload.last_mut().unwrap() = 5;
        assert_eq!(Proposal::from_payload(&payload.into()).unwrap().native, None);
    }

    #[test]
    fn invalid_fields_are_refused() {
        assert_eq!(hold(Vec::new(), 1).validate(), Err(KvError::EmptyKey));
        let too_large = KvError::KeyTooLarge { size: 1025, limit: 1024 };
        assert_eq!(hold(vec![1; 1025], 1).validate(), Err(too_large));
        let too_long = KvError::HoldTooLong { limit: Limits::HELD_REVISIONS_MAX };
        assert_eq!(hold(vec![1], u64::MAX).validate(), Err(too_long));
    }
}
