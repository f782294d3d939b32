//! Native commands: restores, time marks, holds on the history and limits by prefix.
//!
//! etcd has none of them. They are not part of [`CommandKind`](crate::CommandKind), because
//! released programs match that enum exhaustively.

use bytes::Bytes;

use crate::validate::check_key;
use crate::{KeyVisitor, KvError, Limits, PrefixLimits, RestoreRequest, TimeMark};

/// The cluster version from which native commands are applied.
pub const NATIVE_VERSION: u32 = 5;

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
}

/// The field of a log entry that contains a [`NativeCommand`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct NativeField {
    #[prost(oneof = "NativeCommand", tags = "1, 2, 3, 4")]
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
            Self::Restore(_) => "Restore",
            Self::MarkTime(_) => "MarkTime",
            Self::SetLimits(_) => "SetLimits",
            Self::HoldHistory(_) => "HoldHistory",
        }
    }

    /// Checks the fields against the limits that are equal on all members.
    ///
    /// # Errors
    ///
    /// [`KvError::EmptyKey`], [`KvError::KeyTooLarge`], [`KvError::HoldTooLong`].
    pub fn validate(&self) -> Result<(), KvError> {
        match self {
            Self::Restore(request) => check_key(&request.key),
            Self::MarkTime(_) => Ok(()),
            Self::SetLimits(request) => check_name(&request.prefix),
            Self::HoldHistory(request) if request.revisions_max > Limits::HELD_REVISIONS_MAX => {
                Err(KvError::HoldTooLong { limit: Limits::HELD_REVISIONS_MAX })
            }
            Self::HoldHistory(request) => check_key(&request.key).and(check_name(&request.key)),
        }
    }

    /// Returns the first key that the command may write, if it writes any.
    pub fn written_key(&self) -> Option<&Bytes> {
        match self {
            Self::Restore(RestoreRequest { key, .. })
            | Self::HoldHistory(HoldRequest { key, .. }) => Some(key),
            Self::MarkTime(_) | Self::SetLimits(_) => None,
        }
    }

    /// Calls `visit` with each key or prefix of the command, and with the end of its range if it
    /// can have one.
    pub fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        match self {
            Self::Restore(request) => visit(&mut request.key, Some(&mut request.range_end)),
            Self::MarkTime(_) => {}
            Self::SetLimits(request) => visit(&mut request.prefix, None),
            Self::HoldHistory(request) => visit(&mut request.key, None),
        }
    }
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

    #[test]
    fn invalid_fields_are_refused() {
        assert_eq!(hold(Vec::new(), 1).validate(), Err(KvError::EmptyKey));
        let too_large = KvError::KeyTooLarge { size: 1025, limit: 1024 };
        assert_eq!(hold(vec![1; 1025], 1).validate(), Err(too_large));
        let too_long = KvError::HoldTooLong { limit: Limits::HELD_REVISIONS_MAX };
        assert_eq!(hold(vec![1], u64::MAX).validate(), Err(too_long));
    }
}
