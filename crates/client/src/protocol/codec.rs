//! The field numbers of messages, errors and the status.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use quorate_types::codec::{
    self, FieldValue, Output, Record, proto_enum, proto_error, proto_struct,
};
use quorate_types::positional::{self, Wire, wire_struct};
use quorate_types::proto_fields;

use super::messages::{
    ClientMessage, Heartbeat, Hello, MemberContact, MemberMessage, Refusal, RequestHead, Welcome,
    WriteBody,
};
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::remote_error::RemoteError;
use crate::client::base::status::{Consensus, Progress, Status};

/// What one side of a connection sends.
pub trait Message: Record {
    /// Appends the message as it is sent.
    fn put(&self, out: &mut Vec<u8>);

    /// Decodes a message; `None` if it is malformed.
    fn decode(bytes: Bytes) -> Option<Self>;
}

impl Message for ClientMessage {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Hello(hello) => put_handshake(hello, out),
            other => other.write_fields(&mut Output::sent(out)),
        }
    }

    fn decode(bytes: Bytes) -> Option<Self> {
        decode_with(bytes, Self::Hello, Self::Unrecognized)
    }
}

impl Message for MemberMessage {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Refusal(refusal) => put_handshake(refusal, out),
            other => other.write_fields(&mut Output::sent(out)),
        }
    }

    fn decode(bytes: Bytes) -> Option<Self> {
        decode_with(bytes, Self::Refusal, Self::Unrecognized)
    }
}

/// The first byte of a hello and of a refusal. Their fields are positional, so that two releases
/// with different versions of the protocol can say that. No protobuf field begins with it.
const HANDSHAKE: u8 = 0;

wire_struct! {
    Hello { version, client, login }
    Refusal { is_final, reason }
}

fn put_handshake(message: &impl Wire, out: &mut Vec<u8>) {
    out.push(HANDSHAKE);
    message.put(out);
}

/// Decodes a handshake, another known message, or the request id in one of a later release.
fn decode_with<M: Record, H: Wire>(
    bytes: Bytes,
    handshake: fn(H) -> M,
    unrecognized: fn(u64) -> M,
) -> Option<M> {
    if bytes.first() == Some(&HANDSHAKE) {
        return positional::decode(bytes.slice(1..)).map(handshake);
    }
    M::read_fields(bytes.clone()).or_else(|| request_id(bytes).map(unrecognized))
}

/// Returns the request id of any message. That is field 1, or field 1 of the head in that field.
fn request_id(mut message: Bytes) -> Option<u64> {
    let first_field = |mut fields: Bytes| {
        let mut fields = std::iter::from_fn(|| codec::next_field(&mut fields));
        fields.find(|(number, _)| *number == 1).map_or(FieldValue::Missing, |(_, value)| value)
    };
    match first_field(codec::next_field(&mut message)?.1.bytes()?) {
        FieldValue::Bytes(head) => first_field(head).number(),
        id => id.number(),
    }
}

proto_enum! {
    ClientMessage {
        1 => Hello(2: hello),
        2 => Ping,
        3 => Write(1: head, 2: body),
        4 => Query(1: head, 2: revision_min, 3: query),
        5 => Status(1: id),
        6 => Cancel(1: id),
        7 => Reserve(1: id, 2: span),
        8 => Seen(2: tip),
        100 => Unrecognized(1: id),
    }
    MemberMessage {
        1 => Refusal(2: refusal),
        2 => Welcome(2: welcome),
        3 => Heartbeat(2: heartbeat),
        4 => Reply(1: id, 2: result),
        5 => Status(1: id, 2: now, 3: status),
        6 => Tip(2: tip),
        7 => HistoryLost,
        100 => Unrecognized(1: id),
    }
}

proto_struct! {
    Hello { 1: version, 2: client, 3: login }
    RequestHead { 1: id, 2: timeout, 3: caller }
    WriteBody { 1: tag, 2: payload }
    Refusal { 1: is_final, 2: reason }
    Welcome {
        1: version, 2: cluster, 3: member, 4: zone, 5: user, 6: limits, 7: requests_max,
        8: requests_size_max, 9: confirmed_revision, 10: heartbeat,
    }
    Heartbeat { 1: leader, 2: applied, 3: cluster_version, 4: is_leaving, 5: members }
    MemberContact { 1: id, 2: data_id, 3: address }
}

proto_error! {
    Error {
        1 => Refused(1: cause),
        2 => Overloaded,
        3 => TimedOut,
        4 => OutcomeUnknown,
        5 => ResponseLost,
        6 => Stopped(1: cause),
        7 => Store(1: cause),
        8 => NoSuchMember { 1: member },
        9 => NotTransferred { 1: to },
        10 => NoLeader,
        11 => UnsafeChange { 1: missing },
        12 => NotCaughtUp { 1: member, 2: behind },
        13 => Malformed { 1: key, 2: revision, 3: cause },
        14 => Recipe(1: cause),
        15 => Remote(1: cause),
        16 => StepFailed { 1: name, 2: cause },
    }
}

proto_enum! {
    RemoteError {
        1 => Unreachable { 1: causes }, 2 => Refused { 1: address, 2: reason }, 3 => HistoryLost,
    }
    RecipeError {
        1 => SessionLost { 1: lease },
        2 => AlreadyHeld { 1: name, 2: lease },
        3 => NotLeader { 1: name },
        4 => CountsDiffer { 1: name, 2: count },
        5 => ZeroCount { 1: name },
        6 => TooManyConflicts { 1: attempts },
        7 => InvalidName { 1: name },
        8 => TakenOver { 1: key, 2: lease },
        9 => BadValue { 1: key, 2: revision, 3: reason },
        10 => NoDelivery { 1: name },
        11 => RequirementFailed { 1: index, 2: key },
        12 => NotUnique { 1: index, 2: term, 3: owner },
        13 => ClaimLost { 1: name, 2: token },
        14 => InvalidSetting { 1: setting, 2: reason },
        15 => OtherNamespace,
        16 => IndexNotReady { 1: index, 2: reason },
        17 => StepRepeated { 1: name },
        18 => Asleep { 1: name },
        19 => AlreadyExists { 1: key },
        20 => IndexDiffers { 1: index },
        21 => CacheNotLoaded { 1: prefix },
        22 => NotNextChange { 1: name, 2: key, 3: revision },
    }
    Progress {
        1 => CatchingUp { 1: applied, 2: commit },
        2 => Snapshot(1: progress),
        3 => Collecting { 1: collected, 2: target },
        4 => Hashing { 1: hashed, 2: target },
    }
}

proto_struct! {
    Consensus {
        1: term, 2: role, 3: leader, 4: commit, 5: applied, 6: log_start, 7: log_last, 8: log_size,
        9: members, 10: membership, 11: health_report, 12: requests_pending, 13: writing_for,
        14: counters,
    }
}

/// Kinds of progress that only a later release knows are left out.
impl Record for Status {
    fn write_fields(&self, out: &mut Output<'_>) {
        out.field(1, &self.name);
        out.field(2, &self.cluster_id);
        out.field(3, &self.member_id);
        out.field(4, &self.revision);
        out.field(5, &self.version);
        out.field(6, &self.damage);
        out.field(7, &self.consensus);
        out.field(8, &self.progress);
    }

    fn read_fields(input: Bytes) -> Option<Self> {
        proto_fields! {
            input => 1: name, 2: cluster_id, 3: member_id, 4: revision, 5: version, 6: damage,
            7: consensus, 8: progress
        }
        let progress: Vec<Bytes> = progress;
        let progress = progress.into_iter().filter_map(Progress::read_fields).collect();
        Some(Self { name, cluster_id, member_id, revision, version, damage, consensus, progress })
    }
}
