//! A dispatcher and a host, with a connection whose bytes the test moves or loses.

use std::assert_matches;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_client::dispatch::{DispatchOptions, Dispatcher, LinkAction, LinkFailure, LinkId};
use quorate_client::error::RemoteError;
use quorate_client::protocol::{ClientMessage, FrameQueue, Lane, MemberMessage, MessageReader};
use quorate_client::remote::switch::{Route, Switch};
use quorate_kv_api::{
    CommandResponse, KvError, PrefixLimits, Query, RangeRequest, ResponseHeader, TxnRequest,
    VersionRequest, ViewQuery,
};

use super::{ClientConnection, ClientHost, ClientIdentity, ClientLimits};
use crate::client::Client;
use crate::client::base::pending::Pending;
use crate::config::Config;
use crate::config::memory::MemoryData;
use crate::error::Error;
use crate::member::memory::pool::UnsentResponses;
use crate::member::memory::requests::RequestAccount;
use crate::member::node::Node;
use crate::members::NewMember;

struct Network {
    node: Node,
    host: Arc<ClientHost>,
    dispatcher: Arc<Dispatcher>,
    client: Client,
    connections: BTreeMap<LinkId, ClientConnection>,
    /// While this is set, what the client sends is kept here.
    held: Option<Vec<u8>>,
    loses_replies: bool,
}

fn open() -> Node {
    Node::open(Config::in_memory(&MemoryData::new()).memory(crate::ByteSize::mib(32))).unwrap()
}

impl Network {
    fn new(limits: ClientLimits) -> Self {
        let mut network = Self::unconnected(limits);
        network.finish(network.dispatcher.connected()).unwrap();
        network
    }

    fn unconnected(limits: ClientLimits) -> Self {
        Self::to(open(), limits)
    }

    fn to(node: Node, limits: ClientLimits) -> Self {
        let timeout = Duration::from_secs(60);
        let options = DispatchOptions { timeout, ..DispatchOptions::new(vec!["a".into()], 7) };
        let dispatcher = Dispatcher::new(options, node.runtime(), Waker::noop().clone());
        Self {
            host: node.operator.client_host(limits, None),
            client: dispatcher.client(),
            node,
            dispatcher,
            connections: BTreeMap::new(),
            held: None,
            loses_replies: false,
        }
    }

    fn step(&mut self) {
        let mut actions = Vec::new();
        self.dispatcher.advance(&mut actions);
        for action in actions {
            match action {
                LinkAction::Open { link, .. } => {
                    let waker = Waker::noop().clone();
                    self.connections
                        .insert(link, self.host.connection(ClientIdentity::Application, waker));
                    self.dispatcher.opened(link);
                }
                LinkAction::Send { link, bytes } => {
                    self.dispatcher.written(link, bytes.len());
                    match &mut self.held {
                        Some(held) => held.extend_from_slice(&bytes),
                        None => self.connections.get_mut(&link).unwrap().receive(&bytes),
                    }
                }
                LinkAction::Close { link } => drop(self.connections.remove(&link)),
            }
        }
        for (link, connection) in &mut self.connections {
            let mut output = Vec::new();
            connection.advance(&mut output);
            if !self.loses_replies && !output.is_empty() {
                self.dispatcher.received(*link, &output);
            }
        }
        self.node.after(Duration::from_millis(1)).wait().unwrap();
    }

    fn finish<T: Unpin>(&mut self, mut pending: Pending<T>) -> Result<T, Error> {
        loop {
            match Pin::new(&mut pending).poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(result) => return result,
                Poll::Pending => self.step(),
            }
        }
    }

    /// Breaks the connection for the client, and returns the member's end.
    fn disconnect(&mut self) -> ClientConnection {
        let (link, connection) = self.connections.pop_first().unwrap();
        self.dispatcher.closed(link, LinkFailure::Broken("reset".into()));
        self.loses_replies = false;
        connection
    }

    /// Passes a message to the client that the member has not sent.
    fn forge(&self, message: &MemberMessage) {
        let mut queue = FrameQueue::default();
        queue.push(Lane::Quick, message);
        let mut bytes = Vec::new();
        queue.drain(&mut bytes, usize::MAX);
        self.dispatcher.received(*self.connections.keys().next().unwrap(), &bytes);
    }

    /// Loses the write that the client sends next, and returns its id.
    fn intercept(&mut self) -> u64 {
        let mut reader = MessageReader::default();
        loop {
            self.held = Some(Vec::new());
            self.step();
            reader.receive(&self.held.take().unwrap());
            if let Some(ClientMessage::Write(head, _)) = reader.read(0).unwrap() {
                return head.id;
            }
        }
    }

    fn version(&self, key: &'static str) -> Option<i64> {
        self.node.get(key).wait().unwrap().map(|found| found.version)
    }

    fn refuse_writes(&self, refuses: bool) {
        let rate = if refuses { 0 } else { 1_000 };
        self.node
            .set_limits(
                crate::Prefix::partial("k"),
                PrefixLimits::default().writes_per_second(rate),
            )
            .wait()
            .unwrap();
    }
}

#[test]
fn the_last_heartbeat_of_a_member_names_one_that_has_just_joined() {
    for was_leaving in [false, true] {
        let mut network = Network::new(ClientLimits::default());
        network.host.set_leaving(was_leaving);
        network.step();
        network.node.add_member(NewMember::at("successor:2380")).wait().unwrap();
        network.host.drain();
        let mut output = Vec::new();
        network.disconnect().advance(&mut output);
        assert!(String::from_utf8_lossy(&output).contains("successor:2380"), "{was_leaving}");
    }
}

#[test]
fn a_lost_response_is_found_again_even_if_the_member_refuses_the_copy() {
    for refuses in [false, true] {
        let mut network = Network::new(ClientLimits::default());
        network.loses_replies = true;
        let put = network.client.put("k", "v");
        while network.version("k").is_none() {
            network.step();
        }
        let revision = network.node.put("other", "v").wait().unwrap().header.revision;
        network.refuse_writes(refuses);
        network.disconnect();
        assert_eq!(network.finish(put).unwrap().header.revision, revision - 1);
        assert_eq!(network.version("k"), Some(1));
    }
}

#[test]
fn a_write_that_was_reported_as_refused_is_never_applied() {
    let mut network = Network::new(ClientLimits::default());
    network.held = Some(Vec::new());
    let put = network.client.put("k", "v");
    network.step();
    let late_copy = network.held.take().unwrap();
    network.refuse_writes(true);
    let mut old = network.disconnect();
    let error = network.finish(put).unwrap_err();
    assert!(matches!(error, Error::Refused(KvError::LimitExceeded { .. })), "{error}");
    network.refuse_writes(false);
    old.receive(&late_copy);
    old.advance(&mut Vec::new());
    network.node.put("after the copy", "v").wait().unwrap();
    assert_eq!(network.version("k"), None);
}

#[test]
fn without_a_member_only_a_write_that_was_sent_has_an_unknown_outcome() {
    let mut network = Network::new(ClientLimits::default());
    let client = network.client.with_timeout(Duration::from_millis(50));
    network.held = Some(Vec::new());
    let sent = client.put("k", "v");
    network.step();
    network.disconnect();
    let unsent = client.put("k", "w");
    assert!(matches!(network.finish(sent), Err(Error::OutcomeUnknown)));
    assert!(matches!(network.finish(unsent), Err(Error::TimedOut)));
}

#[test]
fn the_commands_of_members_are_refused() {
    let mut network = Network::new(ClientLimits::default());
    let command = VersionRequest::default().into();
    let result = network.finish(network.client.backend().submit(command, network.client.timeout()));
    assert_matches!(result, Err(Error::Refused(KvError::MalformedCommand)));
}

#[test]
fn requests_watches_and_connections_have_limits() {
    let limits = ClientLimits {
        connections_max: 1,
        requests_max: 2,
        request_bytes_max: quorate_types::ByteSize::new(1_000),
        watches_max: 1,
    };
    let mut network = Network::new(limits);
    let client = network.client.clone();
    let results =
        [2_000, 1].map(|size| client.put("k", vec![0; size])).map(|it| network.finish(it));
    assert_matches!(results, [Ok(_), Err(Error::Overloaded)]);
    let results = [(); 3].map(|()| client.get("k")).map(|it| network.finish(it));
    assert_matches!(results, [Ok(_), Ok(_), Err(Error::Overloaded)]);
    let watches = [(); 2].map(|()| network.finish(client.watch(quorate_client::Watch::all())));
    assert!(matches!(watches, [Ok(_), Err(Error::Refused(KvError::TooManyWatches { limit: 1 }))]));
    let mut second = network.host.connection(ClientIdentity::Application, Waker::noop().clone());
    let mut output = Vec::new();
    assert_eq!(second.advance(&mut output), None);
    assert!(output.ends_with(b"the member has its limit of 1 clients"));
}

#[test]
fn few_large_ranges_are_read_at_once_and_a_get_passes_the_others() {
    let mut network = Network::new(ClientLimits::default());
    for key in 0..4 {
        network.node.put(format!("large/{key}"), vec![0; 600 << 10]).wait().unwrap();
    }
    let large = || network.client.range(crate::Range::prefix("large/"));
    let ranges: Vec<_> = std::iter::repeat_with(large).take(30).collect();
    network.step();
    assert_eq!(network.finish(network.client.get("absent")).unwrap(), None);
    let revision = network.node.put("later", "").wait().unwrap().header.revision;
    let found = ranges.into_iter().map(|range| network.finish(range).unwrap());
    let found = found.inspect(|range| assert_eq!(range.kvs.len(), 4));
    let begun = found.filter(|range| range.header.revision < revision).count();
    assert!((1..20).contains(&begun), "{begun} ranges had begun");
}

#[test]
fn a_client_that_reads_nothing_is_disconnected_when_another_read_needs_the_memory() {
    let mut network = Network::new(ClientLimits::default());
    for key in 0..10 {
        network.node.put(format!("large/{key}"), vec![0; 1 << 20]).wait().unwrap();
    }
    network.loses_replies = true;
    let _unread = network.client.range(crate::Range::prefix("large/"));
    while network.connections.values().all(|it| it.unsent.is_empty()) {
        network.step();
    }
    let mut stalled = network.disconnect();
    let mut local = network.node.with_timeout(Duration::from_mins(10)).range(crate::Range::all());
    let mut output = Vec::new();
    while stalled.advance(&mut output).is_some() {
        assert!(local.wait_timeout(Duration::from_millis(10)).is_none(), "it waits for the memory");
        assert_eq!(network.node.range(crate::Range::all().keys_only()).wait().unwrap().count, 10);
        output.clear();
    }
    assert!(String::from_utf8_lossy(&output).contains("does not read its responses"));
    assert_eq!(local.wait().unwrap().kvs.len(), 10);
    assert_eq!(network.node.metrics().responses_size, 0);
}

#[test]
fn a_cluster_that_was_created_again_ends_the_client() {
    let config = || Config::in_memory(&MemoryData::new());
    for config in [config(), config().named("with-another-id")] {
        let mut network = Network::new(ClientLimits::default());
        network.finish(network.client.put("k", "v")).unwrap();
        let other = Node::open(config).unwrap();
        (0..3).for_each(|_| drop(other.put("k", "other").wait().unwrap()));
        network.host = other.operator.client_host(ClientLimits::default(), None);
        network.disconnect();
        for _ in 0..2 {
            let result = network.finish(network.client.get("k"));
            assert_matches!(result, Err(Error::Remote(RemoteError::HistoryLost)));
        }
    }
}

#[test]
fn a_switch_ends_when_its_cluster_goes_back_in_time() {
    let nodes = [open(), open()];
    let route = |node: &Node| Some(node.route());
    assert_eq!(nodes[0].cluster_id(), nodes[1].cluster_id());
    let switch = Switch::start(Default::default()).unwrap();
    let client = switch.client(Duration::from_secs(60));
    switch.set_route(route(&nodes[0]));
    client.put("k", "v").wait().unwrap();
    switch.set_route(route(&nodes[1]));
    let result = client.get("k").wait();
    assert_matches!(result, Err(Error::Remote(RemoteError::HistoryLost)));
}

#[test]
fn local_reads_of_a_switch_wait_for_a_route_that_is_behind() {
    let nodes = [open(), open()];
    let route = |node: &Node| Some(node.route());
    let switch = Switch::start(Default::default()).unwrap();
    let client = switch.client(Duration::from_secs(60));
    switch.set_route(route(&nodes[0]));
    let revision = client.put("k", "v").wait().unwrap().header.revision;
    switch.set_route(route(&nodes[1]));
    let range = RangeRequest { serializable: true, ..RangeRequest::key("k") };
    let txn = TxnRequest { success: vec![range.clone().into()], ..TxnRequest::default() };
    let mut txn = client.txn_with(txn);
    let mut range = client.range(range);
    let query = Query::View(ViewQuery::Delivery("position".into()));
    let mut view = client.backend().query(query, client.timeout());
    assert!(view.wait_timeout(Duration::from_millis(50)).is_none());
    assert!(range.wait_timeout(Duration::from_millis(50)).is_none());
    assert!(txn.wait_timeout(Duration::from_millis(50)).is_none());
    nodes[1].put("k", "v").wait().unwrap();
    assert_eq!(range.wait().unwrap().header.revision, revision);
    assert_eq!(txn.wait().unwrap().header.revision, revision);
    view.wait().unwrap();
}

#[test]
fn a_confirmed_revision_below_a_seen_one_ends_the_client() {
    let mut network = Network::new(ClientLimits::default());
    // The reply to a request that has ended shows the client a revision that the member lacks.
    let header = CommandResponse::Header(ResponseHeader::at(9));
    network.forge(&MemberMessage::Reply(0, Ok(header.into())));
    assert!(matches!(network.finish(network.client.put("k", "v")), Err(Error::OutcomeUnknown)));
    let result = network.finish(network.client.get("k"));
    assert_matches!(result, Err(Error::Remote(RemoteError::HistoryLost)));
}

#[test]
fn later_writes_wait_for_one_that_pauses() {
    let forgotten = KvError::Receipt(quorate_kv_api::receipts::ReceiptFault::Forgotten);
    let stopped = Error::Stopped(crate::error::StopCause::Closed);
    for error in [Error::OutcomeUnknown, forgotten.into(), stopped] {
        let mut network = Network::new(ClientLimits::default());
        let first = network.client.put("k", "first");
        let id = network.intercept();
        network.forge(&MemberMessage::Reply(id, Err(error)));
        let second = network.client.put("k", "second");
        let revisions = [first, second].map(|put| network.finish(put).unwrap().header.revision);
        assert_eq!(revisions, [2, 3]);
    }
}

#[test]
fn a_write_that_a_later_one_has_overtaken_fails_without_effect() {
    let mut network = Network::new(ClientLimits::default());
    let first = network.client.put("k", "first");
    network.intercept();
    network.finish(network.client.put("k", "second")).unwrap();
    network.disconnect();
    assert!(matches!(network.finish(first), Err(Error::Overloaded)));
    assert_eq!(network.version("k"), Some(1));
}

#[test]
fn writes_enter_a_new_route_after_those_on_the_former_one() {
    let mut network = Network::new(ClientLimits::default());
    let switch = Switch::start(Default::default()).unwrap();
    let client = switch.client(Duration::from_secs(60));
    let remote = network.dispatcher.clone();
    let cluster = network.node.cluster_id();
    switch.set_route(Some(Route::new(cluster, remote.client(), move || remote.has_writes())));
    let _abandoned = client.put("k", "first").wait_timeout(Duration::ZERO);
    switch.set_route(Some(network.node.route()));
    let second = client.put("k", "second");
    client.lease_keep_alive(7).wait().map(drop).unwrap_or_else(|it| assert!(!it.is_retryable()));
    assert_eq!(client.get("k").wait().unwrap(), None, "reads and renewals do not wait");
    assert_eq!(network.finish(second).unwrap().header.revision, 3);
}

#[test]
fn writes_of_others_on_a_former_route_delay_nothing() {
    let node = open();
    let switch = Switch::start(Default::default()).unwrap();
    switch.set_route(Some(Route::new(node.cluster_id(), node.client(), || true)));
    switch.client(Duration::from_hours(1)).put("k", "first").wait().unwrap();
    switch.set_route(Some(node.route()));
    switch.client(Duration::from_secs(60)).put("k", "second").wait().unwrap();
}

#[cfg(feature = "serde")]
#[test]
fn a_result_belongs_to_its_user_also_before_the_first_connection() {
    let mut network = Network::unconnected(ClientLimits::default());
    network.node.auth().add_user("root", None).wait().unwrap();
    network.node.auth().grant_role("root", "root").wait().unwrap();
    let call = network.client.as_user("root").transact_once("k", (), async |_| Ok::<_, Error>(1));
    let mut call = std::pin::pin!(call.into_future());
    while call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
        network.step();
    }
    assert_eq!(network.version("!quorate/results/root///quorate/requests/k"), Some(1));
}

#[test]
fn an_unknown_reply_ends_only_its_request() {
    let mut network = Network::new(ClientLimits::default());
    let put = network.client.put("k", "v");
    let id = network.intercept();
    network.forge(&MemberMessage::Unrecognized(0));
    network.forge(&MemberMessage::Unrecognized(id));
    assert!(network.finish(put).unwrap_err().is_outcome_unknown());
    network.finish(network.client.put("k", "v")).unwrap();
}

#[test]
fn a_member_welcomes_later_clients_and_refuses_those_of_the_first_version() {
    let network = Network::new(ClientLimits::default());
    for version in [1, 2, 9] {
        let mut connection =
            network.host.connection(ClientIdentity::Application, Waker::noop().clone());
        let mut queue = FrameQueue::default();
        let hello = quorate_client::protocol::Hello { version, client: (1, 2), login: None };
        queue.push(Lane::Quick, &ClientMessage::Hello(hello));
        queue.push(Lane::Quick, &ClientMessage::Unrecognized(5));
        let mut bytes = Vec::new();
        queue.drain(&mut bytes, usize::MAX);
        connection.receive(&std::mem::take(&mut bytes));
        while bytes.is_empty() {
            let is_open = connection.advance(&mut bytes).is_some();
            assert!(is_open || version == 1);
        }
        let mut reader = MessageReader::default();
        reader.receive(&bytes);
        let mut next = || reader.read::<MemberMessage>(0).unwrap().unwrap();
        if version == 1 {
            assert!(matches!(next(), MemberMessage::Refusal(it) if it.is_final));
            continue;
        }
        assert!(matches!(next(), MemberMessage::Welcome(it) if it.version == 2));
        let refusal = next();
        assert!(matches!(
            refusal,
            MemberMessage::Reply(5, Err(Error::Refused(KvError::NotKnownToAll)))
        ));
    }
}

#[test]
fn a_switch_keeps_the_cluster_version_until_its_next_route_has_connected() {
    let network = Network::unconnected(ClientLimits::default());
    network.node.on_ready().wait().unwrap();
    let switch = Switch::start(Default::default()).unwrap();
    let client = switch.client(network.client.timeout());
    switch.set_route(Some(network.node.route()));
    client.get("k").wait().unwrap();
    let remote = Route::new(network.node.cluster_id(), network.client.clone(), || false);
    for route in [None, Some(remote)] {
        switch.set_route(route);
        assert_eq!(client.backend().cluster_version(), crate::COMMANDS_VERSION);
    }
    switch.end(Error::TimedOut);
}

#[test]
fn a_large_write_waits_at_its_client_while_small_requests_pass() {
    let mut network = Network::new(ClientLimits::default());
    let mut other = RequestAccount::new(network.node.operator.member.memory.pools.requests.clone());
    assert!(other.poll_turn(1 << 30, Waker::noop()).is_ready());
    for _ in 0..10 {
        network.finish(network.client.put("small", vec![0; 30_000])).unwrap();
    }
    let large = network.client.put("large", vec![0; 1 << 20]);
    (0..50).for_each(|_| network.step());
    assert_eq!(network.node.metrics().writers_waiting, 1);
    assert_eq!(network.finish(network.client.get("large")).unwrap(), None);
    drop(other);
    network.finish(large).unwrap();
    assert_eq!(network.node.metrics().requests_size, 0);
}

#[test]
fn large_events_wait_for_memory_and_small_ones_pass() {
    let node = open();
    let mut watcher = node.watch(crate::Watch::all()).wait().unwrap();
    let mut unsent =
        [(); 2].map(|()| UnsentResponses::new(node.operator.member.memory.pools.responses.clone()));
    unsent.iter_mut().for_each(|it| it.set_size(1 << 30, node.now()));
    node.put("small", "v").wait().unwrap();
    let puts = (0..9).map(|key| crate::put(key.to_string(), vec![0; 10_000]));
    puts.fold(node.txn(), |txn, put| txn.then(put)).commit().wait().unwrap();
    assert_eq!(watcher.next().unwrap().unwrap().events.len(), 1);
    let large = std::thread::spawn(move || watcher.next().unwrap().unwrap());
    while node.metrics().reads_waiting == 0 {
        assert!(!large.is_finished());
        node.after(Duration::from_millis(1)).wait().unwrap();
    }
    drop(unsent);
    assert_eq!(large.join().unwrap().events.len(), 9);
}
