//! The payload of a command in the log: the command, the version that it needs, and its caller.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint,
    encoded_len_varint, key_len, message, skip_field, uint32,
};
use quorate_types::since;

use crate::command::{Command, CommandField, NESTING};
use crate::decode::{check_parts, for_each_message, is_transient};
use crate::receipts::WriteTag;
use crate::room::FullStore;
use crate::{AuthChange, Caller, KvError, Limits, PutRequest};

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
    /// The mark of a member that knows of no room.
    pub full: Option<FullStore>,
    /// The time of day at which a member has proposed it, in milliseconds since 1970; 0 if that is
    /// not known, or if the command starts no timer.
    pub proposed_ms: u64,
}

impl Command {
    /// Encodes the command of a caller as the payload of a log entry.
    pub fn to_payload_of(&self, caller: &Caller) -> Bytes {
        self.to_tagged_payload(caller, None)
    }

    /// Does the same for a command that may have a tag.
    pub fn to_tagged_payload(&self, caller: &Caller, tag: Option<&WriteTag>) -> Bytes {
        self.to_payload_in(caller, tag, 0, &mut BytesMut::new())
    }

    /// Does the same with [`Proposal::proposed_ms`], and in the memory of the empty `block` if that
    /// has room.
    pub fn to_payload_in(
        &self,
        caller: &Caller,
        tag: Option<&WriteTag>,
        proposed_ms: u64,
        block: &mut BytesMut,
    ) -> Bytes {
        let tag_size = tag.map_or(0, |tag| message::encoded_len(TAG, tag));
        let caller = Some(caller).filter(|caller| !caller.is_application());
        let caller_size = caller.map_or(0, |caller| message::encoded_len(CALLER, caller));
        let time_size =
            if proposed_ms > 0 { message::encoded_len(PROPOSED, &proposed_ms) } else { 0 };
        let size = self.encoded_len() + caller_size + tag_size + time_size;
        let mut payload = match size <= block.capacity() {
            true => {
                block.resize(size, 0);
                block.split()
            }
            false => BytesMut::zeroed(size),
        };
        let (fields, mut time) = payload.split_at_mut(size - time_size);
        self.encode(caller, tag, fields);
        if proposed_ms > 0 {
            message::encode(PROPOSED, &proposed_ms, &mut time);
        }
        payload.freeze()
    }

    /// Fills a payload of exactly the right size.
    fn encode(&self, caller: Option<&Caller>, tag: Option<&WriteTag>, mut payload: &mut [u8]) {
        if let (CommandField::Nested(_), size) = self.field() {
            encode_key(NESTING, WireType::LengthDelimited, &mut payload);
            encode_varint(size as u64, &mut payload);
        }
        match self {
            Self::Put(put) => encode_put(put, &mut payload),
            _ => self.encode_field(&mut payload),
        }
        if self.since() > 0 {
            uint32::encode(SINCE, &self.since(), &mut payload);
        }
        if let Some(caller) = caller {
            message::encode(CALLER, caller, &mut payload);
        }
        if let Some(tag) = tag {
            message::encode(TAG, tag, &mut payload);
        }
    }

    /// Returns the key if a payload begins like a put. It is a hint, and checks nothing else.
    pub fn put_key(payload: &[u8]) -> Option<&[u8]> {
        let (put, _) = split_field(payload, PUT_FIELD_KEY)?;
        Some(split_field(put, KEY_FIELD_KEY)?.0)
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

impl FullStore {
    /// Returns a payload with this mark.
    pub fn mark(&self, payload: &[u8]) -> Bytes {
        let mut marked = Vec::with_capacity(payload.len() + message::encoded_len(FULL, self));
        marked.extend_from_slice(payload);
        message::encode(FULL, self, &mut marked);
        marked.into()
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
        // A put without further fields needs only one pass.
        if let Some((_, [])) = split_field(payload, PUT_FIELD_KEY) {
            let (command, since) =
                read_fields(payload.clone(), CommandField::Top).ok_or(KvError::MalformedCommand)?;
            let caller = Caller::default();
            return Ok(Self { command, since, caller, tag: None, full: None, proposed_ms: 0 });
        }
        check_parts(payload)?;
        Self::decode(payload).ok_or(KvError::MalformedCommand)
    }

    /// Decodes a payload of a trusted source: the memory for a transaction is not bounded.
    pub fn decode(payload: &Bytes) -> Option<Self> {
        let (first, since) = read_fields(payload.clone(), CommandField::Top)?;
        let mut caller = Caller::default();
        let mut later = None;
        let mut tag = None;
        let mut full = None;
        let mut proposed_ms = 0;
        // Most of these fields are copied, because the state keeps parts of them in memory.
        for_each_message(payload, |number, field| {
            match number {
                AUTH | CALLER if field.len() > Limits::AUTH_CHANGE_SIZE_MAX as usize => {
                    return None;
                }
                AUTH if first.is_some() || since < since::USERS => return None,
                AUTH => later = Some(AuthChange::decode(field).ok()?.into()),
                NESTING if !matches!(later, Some(Command::Auth(_))) => {
                    let fields = match is_transient(field) {
                        true => read_fields(payload.slice_ref(field), CommandField::Nested),
                        false => read_fields(field, CommandField::Nested),
                    };
                    later = fields.and_then(|it| it.0);
                }
                CALLER => caller = Caller::decode(field).ok().filter(Caller::is_known)?,
                TAG => tag = WriteTag::decode(field).ok(),
                FULL => full = FullStore::decode(field).ok(),
                PROPOSED => proposed_ms = u64::decode(field).unwrap_or(0),
                _ => {}
            }
            Some(())
        })?;
        // Earlier versions skip these fields, so one counts only in a payload that they refuse.
        let command = first.or(later.filter(|command| since >= command.since()));
        Some(Self { command, since, caller, tag, full, proposed_ms })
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

/// Encodes a put as prost does. That would clone key and value, with an allocation for each.
fn encode_put(put: &PutRequest, out: &mut impl BufMut) {
    out.put_u8(PUT_FIELD_KEY);
    encode_varint(put.encoded_len() as u64, out);
    for (field_key, bytes) in [(KEY_FIELD_KEY, &put.key), (VALUE_FIELD_KEY, &put.value)] {
        if !bytes.is_empty() {
            out.put_u8(field_key);
            encode_varint(bytes.len() as u64, out);
            out.put_slice(bytes);
        }
    }
    PutRequest { key: Bytes::new(), value: Bytes::new(), ..*put }.encode_raw(out);
}

/// Returns the content of the first field and the rest, if that field has a length and this key.
fn split_field(message: &[u8], field_key: u8) -> Option<(&[u8], &[u8])> {
    let mut rest = message.strip_prefix(&[field_key])?;
    let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
    rest.split_at_checked(length)
}

/// The number and wire type of a put in a payload, and of the key and the value in a put.
const PUT_FIELD_KEY: u8 = 4 << 3 | WireType::LengthDelimited as u8;
const KEY_FIELD_KEY: u8 = 1 << 3 | WireType::LengthDelimited as u8;
const VALUE_FIELD_KEY: u8 = 2 << 3 | WireType::LengthDelimited as u8;
/// The field number of a change of users and roles.
const AUTH: u32 = 2009;

/// The field number of the version.
const SINCE: u32 = 3000;

/// The field number of the caller.
pub(crate) const CALLER: u32 = 3001;

/// The field number of the tag.
const TAG: u32 = 3002;
/// The field number of the mark of a full store.
const FULL: u32 = 3003;

/// The field number of the time of day of the proposal.
const PROPOSED: u32 = 3004;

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
        assert_eq!(
            read,
            Proposal {
                command,
                since: since::USERS,
                caller: user(),
                tag: None,
                full: None,
                proposed_ms: 0
            }
        );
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

    #[test]
    fn a_put_has_the_bytes_that_prost_gives_it() {
        let mut block = BytesMut::with_capacity(1_000);
        for bits in 0..64 {
            let has = |bit: i64| bits >> bit & 1 == 1;
            let key = Bytes::from(if has(0) { "key" } else { "" });
            let put = Command::Put(PutRequest {
                key: key.clone(),
                value: vec![7; if has(1) { 200 } else { 0 }].into(),
                lease: -i64::from(has(2)),
                prev_kv: has(3),
                ignore_value: has(4),
                ignore_lease: has(5),
            });
            let mut expected = Vec::new();
            put.encode_field(&mut expected);
            let payload = put.to_payload_in(Caller::application(), None, 0, &mut block);
            assert_eq!(payload, expected);
            assert_eq!(Proposal::from_payload(&payload).ok(), Proposal::decode(&payload));
            assert_eq!(Command::put_key(&payload), has(0).then_some(&key[..]));
        }
    }
}
