//! The tables against the handshake of release 0.1.4, and against messages of a later release.

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use quorate_kv_api::KvError;
use quorate_types::codec::{ErrorFlags, ErrorRecord, check_samples};
use quorate_types::errors::{StopCause, StoreError};
use quorate_types::status::{Counters, HealthReport, MemberReport, Membership, Role};
use quorate_types::{ByteSize, ClusterId, Instant, LogIndex, LogPosition, MemberId, Term};

use super::*;

const MEMBER: MemberId = MemberId::new(7);

#[test]
fn hello_and_refusal_keep_their_bytes() {
    fn sent(message: &impl Message) -> Bytes {
        let mut bytes = Vec::new();
        message.put(&mut bytes);
        bytes.into()
    }
    let login = Some(("u".to_owned(), "p".to_owned()));
    let hello = ClientMessage::Hello(Hello { version: 2, client: (3, 4), login });
    assert_eq!(sent(&hello), b"\x00\x02\x03\x04\x01\x01u\x01p"[..]);
    assert_eq!(ClientMessage::decode(sent(&hello)), Some(hello));
    let refusal = sent(&MemberMessage::Refusal(Refusal { is_final: true, reason: "no".into() }));
    assert_eq!(refusal, b"\x00\x01\x02no"[..]);
    assert!(
        matches!(MemberMessage::decode(refusal), Some(MemberMessage::Refusal(it)) if it.is_final)
    );
}

#[test]
fn errors_keep_their_text_and_kind() {
    let cause = Arc::new(StoreError::Diverged { revision: 3 });
    let malformed = Arc::new(std::io::Error::other("no"));
    let errors = [
        KvError::TooManyWatches { limit: 5 }.into(),
        KvError::MemberNotUpdated { member: 7, name: "a".into() }.into(),
        Error::OutcomeUnknown,
        Error::Stopped(StopCause::Closed),
        Error::Store(StoreError::Repairing { cause }),
        Error::UnsafeChange { missing: vec![MEMBER] },
        Error::Malformed { key: "k".into(), revision: 2, cause: malformed },
    ];
    let seen = |it: Error| (it.to_string(), it.is_retryable(), it.is_outcome_unknown());
    for error in errors {
        assert_eq!(Error::read_fields(codec::encode(&error)).map(seen), Some(seen(error)));
    }
}

#[test]
fn status_survives() {
    let index = LogIndex::new;
    let report =
        MemberReport { member: MEMBER, matched: index(1), silent: Duration::MAX, version: 2 };
    let health = HealthReport {
        taken: Instant::from_nanos(3),
        last: index(4),
        known_change: None,
        members: vec![report],
    };
    let consensus = Consensus {
        term: Term::new(5),
        role: Role::Leader,
        leader: Some(MEMBER),
        commit: index(6),
        applied: LogPosition::new(Term::new(5), index(6)),
        log_start: LogPosition::default(),
        log_last: index(8),
        log_size: ByteSize::kib(1),
        members: vec![MEMBER],
        membership: Arc::new(Membership::of_voters([MEMBER])),
        health_report: Some(Arc::new(health)),
        requests_pending: 9,
        writing_for: None,
        counters: Counters { last_refusal: Some("too old"), ..Counters::default() },
    };
    check_samples(&[Status {
        name: "a".into(),
        cluster_id: ClusterId::new(1),
        member_id: MEMBER,
        revision: 2,
        version: 3,
        damage: None,
        consensus: Ok(consensus),
        progress: vec![Progress::Collecting { collected: 1, target: 2 }],
    }]);
}

/// A reply as a later release might define it, with a derive instead of a table.
#[derive(Clone, PartialEq, prost::Message)]
struct LaterMessage {
    #[prost(message, optional, tag = "4")]
    reply: Option<LaterReply>,
    #[prost(message, optional, tag = "33")]
    other_kind: Option<LaterReply>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct LaterReply {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, required, tag = "2")]
    result: LaterResult,
    #[prost(double, tag = "9")]
    load: f64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct LaterResult {
    #[prost(message, required, tag = "2")]
    error: ErrorRecord,
}

#[derive(Clone, PartialEq, prost::Message)]
struct LaterCause {
    #[prost(message, required, tag = "1")]
    cause: ErrorRecord,
}

fn error_in(message: Vec<u8>) -> Error {
    match MemberMessage::decode(message.into()) {
        Some(MemberMessage::Reply(7, Err(error))) => error,
        other => panic!("expected an error, found {other:?}"),
    }
}

fn received(error: ErrorRecord) -> Error {
    let reply = Some(LaterReply { id: 7, result: LaterResult { error }, load: 0.5 });
    error_in(LaterMessage { reply, other_kind: None }.encode_to_vec())
}

fn later_error(is_retryable: bool, is_outcome_unknown: bool) -> ErrorRecord {
    let flags = ErrorFlags { is_retryable, is_outcome_unknown };
    ErrorRecord { code: 900, flags, data: "any".into(), text: "too warm".into() }
}

#[test]
fn a_derive_reads_what_a_table_has_written() {
    let bytes = codec::encode(&MemberMessage::Reply(7, Err(Error::OutcomeUnknown)));
    let reply = LaterMessage::decode(bytes).unwrap().reply.unwrap();
    let text = Error::OutcomeUnknown.to_string();
    let expected = ErrorRecord { code: 4, data: Bytes::new(), text, ..later_error(true, true) };
    assert_eq!((reply.id, reply.result.error), (7, expected));
}

#[test]
fn an_unknown_error_keeps_its_flags_and_text() {
    for flags in [(false, false), (true, false), (true, true)] {
        let error = received(later_error(flags.0, flags.1));
        assert_eq!(error.to_string(), "too warm");
        assert_eq!((error.is_retryable(), error.is_outcome_unknown()), flags);
    }
}

#[test]
fn an_unknown_cause_keeps_the_kind_of_its_error() {
    let data = Bytes::from(LaterCause { cause: later_error(true, false) }.encode_to_vec());
    let of_kind = |code| received(ErrorRecord { code, data: data.clone(), ..Default::default() });
    assert!(matches!(of_kind(1), Error::Refused(cause) if cause.is_retryable()));
    assert!(matches!(of_kind(6), Error::Stopped(cause) if cause.to_string() == "too warm"));
    assert!(matches!(of_kind(7), Error::Store(cause) if cause.is_retryable()));
}

#[test]
fn an_unknown_message_names_its_request() {
    let other_kind = Some(LaterReply { id: 7, ..LaterReply::default() });
    let bytes = Bytes::from(LaterMessage { reply: None, other_kind }.encode_to_vec());
    assert!(matches!(MemberMessage::decode(bytes.clone()), Some(MemberMessage::Unrecognized(7))));
    assert_eq!(ClientMessage::decode(bytes), Some(ClientMessage::Unrecognized(7)));
    // A query with the id 9 in its head, and the variant 99.
    let query = Bytes::from_static(b"\x22\x09\x0a\x02\x08\x09\x1a\x03\x9a\x06\x00");
    assert_eq!(ClientMessage::decode(query.clone()), Some(ClientMessage::Unrecognized(9)));
    assert_eq!(ClientMessage::decode(query.slice(..9)), None);
}
