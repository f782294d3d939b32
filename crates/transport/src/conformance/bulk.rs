//! Checks of bulk streams.

use std::assert_matches;
use std::io::Write;

use bytes::Bytes;
use quorate_types::MemberId;

use super::recorder::BulkPlan;
use super::{Network, TestMember, foreign, members, pattern};
use crate::{BulkSink, TransportError};

/// Checks that a stream without content arrives with its header.
pub fn carries_nothing(network: &dyn Network) {
    carries(network, 0);
}

/// Checks that 10 MiB arrive unaltered.
pub fn carries_ten_mebibytes(network: &dyn Network) {
    carries(network, 10 << 20);
}

/// Checks that streams of different senders do not mix.
pub fn several_at_once(network: &dyn Network) {
    let members = members(network, 4);
    let mut sinks: Vec<_> =
        members[1..].iter().map(|from| open(from, members[0].id, "together")).collect();
    for (sink, fill) in sinks.iter_mut().zip(1..) {
        write(sink.as_mut(), &pattern(100_000, fill));
    }
    for (sink, fill) in sinks.iter_mut().zip(1..) {
        write(sink.as_mut(), &pattern(100_000, fill));
    }
    for sink in sinks {
        assert_finished(sink);
    }
    let seen = members[0].recorder.seen();
    for fill in 1..=3 {
        let expected = [pattern(100_000, fill), pattern(100_000, fill)].concat();
        let found = seen.bulk.iter().filter(|(_, _, content)| content.as_ref() == Ok(&expected));
        assert_eq!(found.count(), 1, "stream {fill} arrived once and whole");
    }
}

/// Checks that a sender's second stream replaces its first, even if that is stuck.
pub fn the_newest_of_one_sender_wins(network: &dyn Network) {
    let members = members(network, 2);
    let mut stuck = open(&members[0], members[1].id, "stuck");
    write(stuck.as_mut(), &pattern(100, 1));
    members[1].recorder.wait("the first stream", |seen| seen.bulk_begun == 1);
    let mut newest = open(&members[0], members[1].id, "newest");
    write(newest.as_mut(), &pattern(1_000, 2));
    assert_finished(newest);
    let seen = members[1].recorder.seen();
    assert_eq!(seen.bulk.len(), 2, "the call of the first stream ended before the second's");
    assert!(seen.bulk[0].2.is_err() && seen.bulk[1].2.as_ref() == Ok(&pattern(1_000, 2)));
    drop(seen);
    assert!(stuck.finish().is_err(), "the first stream is broken");
}

/// Checks that a sender cannot write more than it announced.
pub fn longer_than_announced(network: &dyn Network) {
    let members = members(network, 2);
    let exact = pattern(300_000, 1);
    let open = || {
        let opened = members[0].transport.open_bulk(members[1].id, Bytes::new(), 300_000);
        opened.unwrap_or_else(|error| panic!("the stream begins: {error}"))
    };
    let mut sink = open();
    write(sink.as_mut(), &exact);
    assert_finished(sink);
    let mut sink = open();
    write(sink.as_mut(), &exact);
    assert!(sink.write_all(b"!").is_err(), "one byte more than announced");
    drop(sink);
    members[1].recorder.wait("the second stream to end", |seen| seen.bulk.len() == 2);
    let seen = members[1].recorder.seen();
    assert!(seen.bulk[0].2.as_ref() == Ok(&exact) && seen.bulk[1].2.is_err());
}

/// Checks that a stream with too large an announced size is refused without a call to the inbox.
pub fn announced_too_long(network: &dyn Network) {
    let members = members(network, 2);
    let limit = network.bulk_size_max().bytes();
    let open = |size_max| members[0].transport.open_bulk(members[1].id, Bytes::new(), size_max);
    let refused = open(limit + 1).and_then(|sink| sink.finish());
    let error = refused.expect_err("the stream is refused");
    assert_matches!(error, TransportError::Bulk { .. });
    assert_eq!(members[1].recorder.seen().bulk_begun, 0);
    let taken = open(limit).and_then(|sink| sink.finish());
    assert!(taken.is_ok(), "{taken:?}");
}

/// Checks that dropping the sink makes the receiver's read fail instead of reporting the end.
pub fn broken_by_the_sender(network: &dyn Network) {
    let members = members(network, 2);
    let mut sink = open(&members[0], members[1].id, "broken");
    write(sink.as_mut(), &pattern(1 << 20, 1));
    drop(sink);
    members[1].recorder.wait("the broken stream", |seen| !seen.bulk.is_empty());
    let seen = members[1].recorder.seen();
    assert!(seen.bulk[0].2.is_err(), "a broken stream must not look complete");
}

/// Checks that a refusal before reading makes the sender's write or finish fail.
pub fn refused_before_reading(network: &dyn Network) {
    refused(network, BulkPlan::RefuseFirst, 4 << 20);
    assert_finish_fails(network, BulkPlan::RefuseFirst, 0);
}

/// Checks that a receiver may still refuse after reading everything, and that finish reports it.
pub fn refused_after_reading(network: &dyn Network) {
    refused(network, BulkPlan::RefuseLast, 1 << 20);
    assert_finish_fails(network, BulkPlan::RefuseLast, 100);
}

/// Checks that a stream fails if the receiver accepts it without having read all of it.
pub fn left_early_by_the_receiver(network: &dyn Network) {
    refused(network, BulkPlan::LeaveEarly, 4 << 20);
    assert_finish_fails(network, BulkPlan::LeaveEarly, 100);
}

/// Checks that no stream opens to a stopped member.
pub fn needs_a_reachable_peer(network: &dyn Network) {
    let members = members(network, 2);
    members[1].transport.stop();
    let opened = members[0].transport.open_bulk(members[1].id, Bytes::new(), 0);
    let error = opened.err().expect("a stopped member cannot be reached");
    // Another network may listen on that address by now.
    let refused = matches!(
        error,
        TransportError::ForeignCluster { .. }
            | TransportError::Untrusted { .. }
            | TransportError::Distrusted { .. }
    );
    assert!(refused || matches!(error, TransportError::Unreachable { .. }), "{error:?}");
    assert_eq!(error.is_retryable(), !refused);
}

/// Checks that no stream opens to another cluster.
pub fn needs_the_same_cluster(network: &dyn Network) {
    let own = TestMember::start(network, network.cluster(), 1);
    let stranger = TestMember::start(network, foreign(network), 2);
    let opened = own.transport.open_bulk(stranger.id, Bytes::new(), 0);
    let error = opened.err().expect("a stranger takes no stream");
    assert_matches!(error, TransportError::ForeignCluster { expected, found: None, .. }
            if expected == network.cluster());
}

fn carries(network: &dyn Network, size: usize) {
    let members = members(network, 2);
    let content = pattern(size, 9);
    let mut sink = open(&members[0], members[1].id, "a header");
    write(sink.as_mut(), &content);
    assert_finished(sink);
    let seen = members[1].recorder.seen();
    let (from, header, found) = &seen.bulk[0];
    assert_eq!((*from, header.as_ref()), (members[0].id, b"a header".as_ref()));
    assert!(found.as_ref() == Ok(&content), "the content arrives unaltered");
}

/// Writes `size` bytes to a receiver that will not accept them; a write or the finish must fail.
fn refused(network: &dyn Network, plan: BulkPlan, size: usize) {
    let members = members(network, 2);
    members[1].recorder.seen().bulk_plan = plan;
    let mut sink = open(&members[0], members[1].id, "refused");
    if sink.write_all(&pattern(size, 2)).is_ok() {
        assert!(sink.finish().is_err(), "the sender hears of {plan:?}");
    }
}

/// Writes so few bytes that only the finish can report the failure.
fn assert_finish_fails(network: &dyn Network, plan: BulkPlan, size: usize) {
    let members = members(network, 2);
    members[1].recorder.seen().bulk_plan = plan;
    let mut sink = open(&members[0], members[1].id, "refused");
    write(sink.as_mut(), &pattern(size, 2));
    let error = sink.finish().expect_err("the receiver does not agree");
    assert!(matches!(error, TransportError::Bulk { peer, .. } if peer == members[1].id), "{error}");
    assert!(error.is_outcome_unknown(), "the receiver may have kept what it read");
}

pub(super) fn open(from: &TestMember, to: MemberId, header: &'static str) -> Box<dyn BulkSink> {
    let header = Bytes::from_static(header.as_bytes());
    let opened = from.transport.open_bulk(to, header, SIZE_MAX);
    opened.unwrap_or_else(|error| panic!("member {} opens a stream to {to}: {error}", from.id))
}

fn write(sink: &mut dyn BulkSink, content: &[u8]) {
    let written = sink.write_all(content);
    assert!(written.is_ok(), "the stream takes {} bytes: {written:?}", content.len());
}

pub(super) fn assert_finished(sink: Box<dyn BulkSink>) {
    let finished = sink.finish();
    assert!(finished.is_ok(), "the receiver agrees: {finished:?}");
}

/// The announced size of the streams in these checks; none is longer.
const SIZE_MAX: u64 = 16 << 20;
