//! The in-process network: conformance and faults.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_transport::conformance::{Network, Recorder};
use quorate_transport::hub::{Hub, HubConfig, HubTransport, LinkRules, PPM};
use quorate_transport::{BulkSource, Inbox, Transport, TransportError};
use quorate_types::{ByteSize, ClusterId, MemberId};

crate::suite::run_conformance!(crate::hub::HubNetwork::new());

const CLUSTER: ClusterId = ClusterId::new(5);

/// A hub with limits that are low enough for the checks.
/// The second one has the default limits.
struct HubNetwork(Hub, Hub);

impl HubNetwork {
    fn new() -> Self {
        let config = HubConfig {
            message_size_max: ByteSize::mib(1),
            queue_count_max: 1_024,
            queue_size_max: ByteSize::mib(4),
            bulk_size_max: ByteSize::mib(16),
            ..HubConfig::default()
        };
        Self(Hub::with_config(config).expect("the limits are valid"), Hub::new())
    }
}

impl Network for HubNetwork {
    fn cluster(&self) -> ClusterId {
        CLUSTER
    }

    fn join(&self, cluster: ClusterId, member: MemberId) -> Arc<dyn Transport> {
        self.0.join_as(&self.address(member), cluster, member, known())
    }

    fn join_unknown(&self, member: MemberId) -> Arc<dyn Transport> {
        self.0.join(CLUSTER, member, known())
    }

    fn create(&self, member: MemberId) -> Arc<dyn Transport> {
        self.1.join_as(&self.address(member), CLUSTER, member, [])
    }

    fn address(&self, member: MemberId) -> String {
        format!("member {member}")
    }

    fn contact(
        &self,
        address: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        self.0.contact(address, request, timeout)
    }

    fn bulk_size_max(&self) -> ByteSize {
        ByteSize::mib(16)
    }

    fn message_size_max(&self) -> ByteSize {
        ByteSize::mib(1)
    }

    fn refused_too_large(&self) -> u64 {
        self.0.stats().refused_too_large
    }
}

/// Returns the peers of every member in these checks.
fn known() -> impl Iterator<Item = MemberId> {
    (1..=8).map(MemberId::new)
}

/// A started member of a hub.
struct Member {
    id: MemberId,
    transport: Arc<HubTransport>,
    recorder: Arc<Recorder>,
}

fn pair(hub: &Hub) -> [Member; 2] {
    [1, 2].map(|id| {
        let id = MemberId::new(id);
        let transport = hub.join(CLUSTER, id, known());
        let recorder = Arc::new(Recorder::new());
        transport.start(recorder.clone()).expect("the place is free");
        Member { id, transport, recorder }
    })
}

fn send_numbers(from: &Member, to: &Member, count: u32) {
    for number in 0..count {
        from.transport.send(to.id, Bytes::copy_from_slice(&number.to_be_bytes()));
    }
}

fn numbers(recorder: &Recorder) -> Vec<u32> {
    let seen = recorder.seen();
    let bytes = seen.messages.iter().map(|(_, m)| m.as_ref().try_into().expect("four bytes"));
    bytes.map(u32::from_be_bytes).collect()
}

#[test]
fn messages_arrive_in_order_without_rules() {
    let hub = Hub::new();
    let [a, b] = pair(&hub);
    send_numbers(&a, &b, 10_000);
    b.recorder.wait("all messages", |seen| seen.messages.len() == 10_000);
    assert_eq!(numbers(&b.recorder), (0..10_000).collect::<Vec<_>>());
    let stats = hub.stats();
    assert_eq!((stats.sent, stats.delivered), (10_000, 10_000));
}

#[test]
fn lost_and_duplicated_messages_are_counted() {
    let hub = Hub::with_seed(42);
    let [a, b] = pair(&hub);
    let rules = LinkRules { drop_ppm: PPM / 10, duplicate_ppm: PPM / 5, ..LinkRules::default() };
    hub.set_link(a.id, b.id, rules).expect("the rules are valid");
    send_numbers(&a, &b, 10_000);
    let stats = hub.stats();
    let expected = stats.sent + stats.duplicated - stats.dropped_by_rule;
    b.recorder.wait("what is left", |seen| seen.messages.len() as u64 == expected);
    assert!((800..1_200).contains(&stats.dropped_by_rule), "{stats:?}");
    assert!((1_500..2_100).contains(&stats.duplicated), "{stats:?}");
    // The other direction has no rules.
    send_numbers(&b, &a, 100);
    a.recorder.wait("the answers", |seen| seen.messages.len() == 100);
    assert_eq!(hub.stats().delivered, expected + 100);
}

#[test]
fn reordered_and_delayed_messages_all_arrive() {
    let hub = Hub::with_seed(42);
    let [a, b] = pair(&hub);
    let rules = LinkRules {
        reorder_ppm: PPM / 4,
        delay_max: Duration::from_millis(1),
        ..LinkRules::default()
    };
    hub.set_link(a.id, b.id, rules).expect("the rules are valid");
    send_numbers(&a, &b, 1_000);
    b.recorder.wait("all messages", |seen| seen.messages.len() == 1_000);
    let mut found = numbers(&b.recorder);
    assert_ne!(found, (0..1_000).collect::<Vec<_>>(), "some messages overtook others");
    found.sort_unstable();
    assert_eq!(found, (0..1_000).collect::<Vec<_>>());
}

#[test]
fn a_cut_blocks_one_direction_until_healed() {
    let hub = Hub::new();
    let [a, b] = pair(&hub);
    hub.cut(a.id, b.id);
    send_numbers(&a, &b, 10);
    send_numbers(&b, &a, 10);
    a.recorder.wait("the open direction", |seen| seen.messages.len() == 10);
    assert_eq!(hub.stats().dropped_by_rule, 10);
    assert!(b.recorder.seen().messages.is_empty());
    hub.heal();
    send_numbers(&a, &b, 3);
    b.recorder.wait("the healed direction", |seen| seen.messages.len() == 3);
}

#[test]
fn an_isolated_member_stays_isolated_when_it_restarts() {
    let hub = Hub::new();
    let [a, b] = pair(&hub);
    hub.isolate(a.id);
    drop(a);
    let a = hub.join(CLUSTER, MemberId::new(1), known());
    a.start(Arc::new(Recorder::new())).expect("the place is free again");
    a.send(b.id, Bytes::from_static(b"1"));
    b.transport.send(a.member(), Bytes::from_static(b"2"));
    assert_eq!(hub.stats().dropped_by_rule, 2);
}

#[test]
fn a_cut_breaks_bulk_streams() {
    let hub = Hub::new();
    let [a, b] = pair(&hub);
    let sink = a.transport.open_bulk(b.id, Bytes::new(), 0).expect("the link is open");
    b.recorder.wait("the stream", |seen| seen.bulk_begun == 1);
    hub.cut(b.id, a.id);
    b.recorder.wait("the stream to break", |seen| seen.bulk.len() == 1);
    assert!(b.recorder.seen().bulk[0].2.is_err());
    let error = sink.finish().expect_err("the answer cannot arrive");
    assert_matches!(error, TransportError::Bulk { .. });
    let opened = a.transport.open_bulk(b.id, Bytes::new(), 0);
    assert!(matches!(opened.err(), Some(TransportError::Unreachable { .. })));
}

#[test]
fn a_full_queue_drops_the_oldest() {
    let config = HubConfig { queue_count_max: 10, ..HubConfig::default() };
    let hub = Hub::with_config(config).expect("the limits are valid");
    let [a, b] = pair(&hub);
    b.recorder.seen().stalled = true;
    send_numbers(&a, &b, 1);
    b.recorder.wait("the message that stalls", |seen| seen.messages.len() == 1);
    send_numbers(&a, &b, 100);
    a.recorder.wait("the notice", |seen| seen.unreachable.contains_key(&b.id));
    b.recorder.open_gate();
    b.recorder.wait("the newest", |seen| seen.messages.len() == 11);
    assert_eq!(numbers(&b.recorder)[1..], (90..100).collect::<Vec<_>>());
    assert_eq!(hub.stats().dropped_queue_full, 90);
}

#[test]
fn a_full_queue_drops_no_message_of_another_peer() {
    let config = HubConfig { queue_count_max: 10, ..HubConfig::default() };
    let hub = Hub::with_config(config).expect("the limits are valid");
    let [a, b] = pair(&hub);
    let quiet = hub.join(CLUSTER, MemberId::new(3), known());
    quiet.start(Arc::new(Recorder::new())).expect("the place is free");
    b.recorder.seen().stalled = true;
    send_numbers(&a, &b, 1);
    b.recorder.wait("the message that stalls", |seen| seen.messages.len() == 1);
    quiet.send(b.id, Bytes::from_static(&[0xff; 4]));
    send_numbers(&a, &b, 100);
    b.recorder.open_gate();
    b.recorder.wait("all that found room", |seen| seen.messages.len() == 12);
    assert!(numbers(&b.recorder).contains(&u32::MAX), "the quiet peer's message arrived");
}

#[test]
fn a_member_cannot_run_twice_at_the_same_time() {
    let hub = Hub::new();
    let [a, _b] = pair(&hub);
    let second = hub.join(CLUSTER, a.id, known());
    let error = second.start(Arc::new(Recorder::new())).expect_err("the place is taken");
    assert_matches!(error, TransportError::Listen { .. });
    drop(second);
    a.transport.send(MemberId::new(2), Bytes::from_static(b"unharmed"));
    assert_eq!(hub.stats().dropped_away, 0);
}

#[test]
fn messages_of_another_cluster_are_refused_and_counted() {
    let hub = Hub::new();
    let [a, _b] = pair(&hub);
    let stranger = hub.join(ClusterId::new(6), MemberId::new(3), known());
    stranger.start(Arc::new(Recorder::new())).expect("the place is free");
    stranger.send(a.id, Bytes::from_static(b"foreign"));
    assert_eq!(hub.stats().refused_foreign, 1);
}

#[test]
fn unknown_callers_reach_a_running_member_by_name() {
    let hub = Hub::new();
    let ask = |name| hub.contact(name, Bytes::from_static(b"?"), Duration::from_secs(60));
    let assert_nobody = |name| {
        let error = ask(name).expect_err("no member has this name");
        assert_matches!(error, TransportError::AddressUnreachable { .. });
    };
    let [a, b] = [1, 2].map(MemberId::new);
    let first = hub.join_as("first", CLUSTER, a, [b]);
    assert_nobody("first");
    first.start(Arc::new(Recorder::new())).expect("the place is free");
    let unnamed = hub.join(CLUSTER, b, [a]);
    unnamed.start(Arc::new(Recorder::new())).expect("the place is free");
    assert_nobody("");
    hub.cut(a, b);
    hub.isolate(b);
    assert_eq!(ask("first").expect("it is there"), "?");
    hub.isolate(a);
    assert_nobody("first");
    hub.heal();
    assert!(ask("first").is_ok());

    let namesake = hub.join_as("first", ClusterId::new(6), MemberId::new(3), [a]);
    namesake.start(Arc::new(Recorder::new())).expect("its id is free");
    assert_nobody("first");
    first.stop();
    assert!(ask("first").is_ok(), "only one is left");
}

/// An inbox without support for requests of unknown peers.
struct PlainInbox;

impl Inbox for PlainInbox {
    fn message(&self, _from: MemberId, _message: Bytes) {}

    fn bulk(
        &self,
        _from: MemberId,
        _header: Bytes,
        _source: &mut dyn BulkSource,
    ) -> Result<(), TransportError> {
        Ok(())
    }

    fn unreachable(&self, _peer: MemberId) {}
}

#[test]
fn an_inbox_refuses_unknown_peers_by_default() {
    let hub = Hub::new();
    let member = hub.join_as("plain", CLUSTER, MemberId::new(1), []);
    member.start(Arc::new(PlainInbox)).expect("the place is free");
    let refused = hub.contact("plain", Bytes::new(), Duration::from_secs(60));
    let error = refused.expect_err("it knows no strangers");
    assert_matches!(error, TransportError::Refused { .. });
    assert!(!error.is_retryable());
}

fn check_invalid(config: HubConfig, expected: &str) {
    let error = Hub::with_config(config).expect_err("the limits are invalid");
    assert_eq!(error.to_string(), expected);
}

#[test]
fn refuses_limits_outside_their_range() {
    let valid = HubConfig::default();
    check_invalid(
        HubConfig { message_size_max: ByteSize::mib(34), ..valid },
        "invalid message_size_max: found 34 MiB, expected 1 B to 33 MiB",
    );
    check_invalid(
        HubConfig { queue_count_max: 0, ..valid },
        "invalid queue_count_max: found 0, expected at least 1",
    );
    check_invalid(
        HubConfig { queue_size_max: ByteSize::mib(1), ..valid },
        "invalid queue_size_max: found 1 MiB, expected at least message_size_max",
    );
    let rules = LinkRules { drop_ppm: PPM + 1, ..LinkRules::default() };
    assert!(Hub::new().set_link(MemberId::new(1), MemberId::new(2), rules).is_err());
}
