//! The payload of a command in the log: the command, the version that it needs, and its caller.

use bytes::{Buf, Bytes};
use prost::Message;
use prost::encoding::{
    DecodeContext, WireType, decode_key, encode_key, encode_varint, encoded_len_varint, key_len,
    message, skip_field, uint32,
};

use crate::command::{Command, CommandField, NESTING};
use crate::decode::{check_parts, for_each_message};
use crate::receipts::WriteTag;
use crate::{AUTH_VERSION, AuthChange, Caller, KvError, Limits};

/// A command with its caller, as it was read from the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proposal {
    /// The command; `None` if this version does not know it.
    pub command: Option<Command>,
    /// The cluster version that the command needs. Members that do not know the command can read
    /// this, and so refuse it like all others.
    pub since: u32,
    /// The caller.
    pub caller: Caller,
    /// The name of a write that a remote client may send more than once.
    pub tag: Option<WriteTag>,
}

impl Command {
    /// Encodes the command of a caller as the payload of a log entry.
    pub fn to_payload_of(&self, caller: &Caller) -> Bytes {
        self.to_tagged_payload(caller, None)
    }

    /// Does the same for a command that may have a tag.
    pub fn to_tagged_payload(&self, caller: &Caller, tag: Option<&WriteTag>) -> Bytes {
        let tag_size = tag.map_or(0, |tag| message::encoded_len(TAG, tag));
        let caller = Some(caller).filter(|caller| !caller.is_application());
        let caller_size = caller.map_or(0, |caller| message::encoded_len(CALLER, caller));
        let mut payload = Vec::with_capacity(self.encoded_len() + caller_size + tag_size);
        if let (CommandField::Nested(_), size) = self.field() {
            encode_key(NESTING, WireType::LengthDelimited, &mut payload);
            encode_varint(size as u64, &mut payload);
        }
        self.encode_field(&mut payload);
        if self.since() > 0 {
            uint32::encode(SINCE, &self.since(), &mut payload);
        }
        if let Some(caller) = caller {
            message::encode(CALLER, caller, &mut payload);
        }
        if let Some(tag) = tag {
            message::encode(TAG, tag, &mut payload);
        }
        payload.into()
    }

    /// Returns the size of the payload without a caller.
    pub fn encoded_len(&self) -> usize {
        let size = match self.field() {
            (CommandField::Top(_), size) => size,
            (CommandField::Nested(_), size) => {
                key_len(NESTING) + encoded_len_varint(size as u64) + size
            }
        };
        size + if self.since() > 0 { uint32::encoded_len(SINCE, &self.since()) } else { 0 }
    }
}

impl Proposal {
    /// Decodes the payload of a log entry, which may be anything.
    ///
    /// # Errors
    ///
    /// [`KvError::MalformedCommand`], also if a transaction has more than
    /// [`Limits::COMMAND_PARTS_MAX`] compares and operations.
    pub fn from_payload(payload: &Bytes) -> Result<Self, KvError> {
        check_parts(payload)?;
        Self::decode(payload).ok_or(KvError::MalformedCommand)
    }

    /// Decodes a payload of a trusted source: the memory for a transaction is not bounded.
    pub fn decode(payload: &Bytes) -> Option<Self> {
        let (first, since) = read_fields(payload.clone(), CommandField::Top)?;
        let mut caller = Caller::default();
        let mut later = None;
        let mut tag = None;
        // These fields are copied, because the state keeps parts of them in memory.
        for_each_message(payload, |number, field| {
            match number {
                AUTH | CALLER if field.len() > Limits::AUTH_CHANGE_SIZE_MAX as usize => {
                    return None;
                }
                AUTH if first.is_some() || since < AUTH_VERSION => return None,
                AUTH => later = Some(AuthChange::decode(field).ok()?.into()),
                NESTING if !matches!(later, Some(Command::Auth(_))) => {
                    later = read_fields(field, CommandField::Nested).and_then(|it| it.0);
                }
                CALLER => caller = Caller::decode(field).ok().filter(Caller::is_known)?,
                TAG => tag = WriteTag::decode(field).ok(),
                _ => {}
            }
            Some(())
        })?;
        // Earlier versions skip these fields, so one counts only in a payload that they refuse.
        let command = first.or(later.filter(|command| since >= command.since()));
        Some(Self { command, since, caller, tag })
    }
}

/// Reads the command and the version among the fields of one message, except a change of users.
fn read_fields(
    mut bytes: impl Buf,
    level: fn(u32) -> CommandField,
) -> Option<(Option<Command>, u32)> {
    let mut command = None;
    let mut since = 0;
    while bytes.has_remaining() {
        let (number, wire_type) = decode_key(&mut bytes).ok()?;
        let ctx = DecodeContext::default();
        match level(number) {
            CommandField::Top(SINCE) => {
                uint32::merge(wire_type, &mut since, &mut bytes, ctx).ok()?
            }
            CommandField::Top(AUTH) => skip_field(wire_type, AUTH, &mut bytes, ctx).ok()?,
            field => Command::merge_field(&mut command, (field, wire_type), &mut bytes)?,
        }
    }
    Some((command, since))
}

/// The field number of a change of users and roles.
const AUTH: u32 = 2009;

/// The field number of the version.
const SINCE: u32 = 3000;

/// The field number of the caller.
pub(crate) const CALLER: u32 = 3001;

/// The field number of the tag.
const TAG: u32 = 3002;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::delivery::ReleaseRequest;
    use crate::{Api, AuthAction, AuthStep, Constraint, HoldRequest, PutRequest, Secret};

    fn user() -> Caller {
        Caller::application().narrowed(Constraint::User("billing".into()))
    }

    #[test]
    fn change_of_users_is_urgent_and_hides_its_password() {
        let step = AuthStep::new(AuthAction::AddUser).user("a").password(Secret::new([201; 4]));
        let command = Command::from(AuthChange::new(Api::V3, [step]));
        let payload = command.to_payload_of(&user());
        assert!(Command::is_urgent(&payload));
        let read = Proposal::from_payload(&payload).unwrap();
        assert!(!format!("{read:?}").contains("201"));
        let command = Some(command);
        assert_eq!(read, Proposal { command, since: AUTH_VERSION, caller: user(), tag: None });
    }

    #[test]
    fn unknown_constraint_is_not_taken_for_the_application() {
        let mut payload = Command::from(PutRequest::new("k", "v")).to_payload().to_vec();
        prost::encoding::bytes::encode(CALLER, &vec![0x0a, 2, 0x48, 1], &mut payload);
        assert_eq!(Proposal::from_payload(&payload.into()), Err(KvError::MalformedCommand));
    }

    #[test]
    fn unknown_command_reports_the_version_it_requires() {
        let unknown = Bytes::from_static(b"\xca\xbb\x01\0\xc0\xbb\x01\x09");
        let read = Proposal::from_payload(&unknown).expect("fields may be unknown");
        assert_eq!((read.command, read.since), (None, 9));
    }

    #[test]
    fn nested_command_is_followed_by_its_version() {
        let payload = Command::from(HoldRequest { key: "k".into(), revisions_max: 7 }).to_payload();
        assert_eq!(payload, &b"\xd2\x7d\x07\x22\x05\x0a\x01k\x10\x07\xc0\xbb\x01\x05"[..]);
    }

    /// A member of version 5 does not know the command, so no member may apply it as one of 5.
    #[test]
    fn a_command_counts_only_with_its_own_version() {
        let command = Command::from(ReleaseRequest { revision: 7 });
        let mut payload = command.to_payload().to_vec();
        assert_eq!(Command::decode(&payload.clone().into()), Some(command));
        *payload.last_mut().unwrap() = 5;
        assert_eq!(Command::decode(&payload.into()), None);
    }
}
