//! Responses of a member that has lost its leader, or has none yet.

use std::io::{BufRead as _, Read as _};
use std::thread;
use std::time::Duration;

use quorate::hub::Hub;
use quorate::{ByteSize, Cluster, Config, MemoryData, Node};
use quorate_gateway::Gateway;

use crate::etcdctl::{Etcdctl, programs};
use crate::http::{ask_at, begin};

/// The bootstrap members of a cluster in this process, started one by one.
struct Bootstrap {
    hub: Hub,
    cluster: Cluster,
    request_timeout: Duration,
}

impl Bootstrap {
    fn new(request_timeout: Duration) -> Self {
        let cluster = Cluster::of_names("without-leader", ["a", "b", "c"]);
        Self { hub: Hub::new(), cluster, request_timeout }
    }

    /// Opens a member with a client address that only appears in the member list.
    fn open(&self, name: &str) -> Node {
        let config = Config::in_memory(&MemoryData::new())
            .named(name)
            .cluster(self.cluster.clone())
            .in_process(&self.hub)
            .client_urls([format!("http://{name}:2379")])
            .heartbeat_interval(Duration::from_millis(30))
            .election_timeout(Duration::from_millis(300))
            .request_timeout(self.request_timeout);
        Node::open(config).expect("memory is there")
    }

    /// Starts all members, kills all but one, and returns the remaining one with its gateway.
    fn survivor(&self) -> (Node, Gateway) {
        let nodes = ["a", "b", "c"].map(|name| self.open(name));
        for node in &nodes {
            node.on_ready().wait().expect("all are there");
        }
        let [last, second, third] = nodes;
        let gateway = serve(&last);
        second.kill();
        third.kill();
        let is_lost = last.leader_changes().any(|leader| leader.member.is_none());
        assert!(is_lost, "no other member is left");
        (last, gateway)
    }
}

fn serve(node: &Node) -> Gateway {
    Gateway::builder(node).listen("http://127.0.0.1:0").serve().expect("there is a free port")
}

/// Longer than any test runs: operations that need a quorum never time out.
const NEVER: Duration = Duration::from_mins(50);

/// The headers of a client that refuses to wait on a member without a leader.
const WANTS_LEADER: &str = "Host: any\r\nGrpc-Metadata-hasleader: true\r\n";

#[test]
fn requests_about_the_cluster_work_without_a_quorum() {
    let (node, gateway) = Bootstrap::new(NEVER).survivor();
    let url = &gateway.urls()[0];
    for (method, path, body, status, expected) in [
        ("GET", "/health", "", 503, "RAFT NO LEADER"),
        ("GET", "/health?serializable=true", "", 200, r#""health":"true""#),
        ("GET", "/readyz", "", 503, "[-]linearizable_read failed: etcdserver: no leader"),
        ("GET", "/livez", "", 200, "ok"),
        ("POST", "/v3/maintenance/status", "{}", 200, r#""errors":["etcdserver: no leader"]"#),
        ("POST", "/v3/maintenance/hash", "{}", 200, r#""hash":"#),
        ("POST", "/v3/cluster/member/list", r#"{"linearizable":true}"#, 200, "http://c:2379"),
        ("POST", "/v3/maintenance/alarm", "{}", 200, "header"),
        ("POST", "/v3/lease/leases", "{}", 200, "header"),
        ("POST", "/v3/kv/range", r#"{"key":"aw==","serializable":true}"#, 200, "header"),
        ("POST", "/v3/cluster/member/remove", r#"{"ID":"7"}"#, 503, "unhealthy cluster"),
    ] {
        let response = ask_at(url, method, path, body);
        assert!(response.0 == status && response.1.contains(expected), "{path}: {response:?}");
    }
    for program in programs() {
        let etcdctl = Etcdctl { program, url: url.clone() };
        let long_timeout = "--command-timeout=60s";
        etcdctl.check(&["endpoint", "status", long_timeout], "etcdserver: no leader");
        etcdctl.check(&["endpoint", "hashkv", long_timeout], url);
        etcdctl.check(&["member", "list", long_timeout], "http://b:2379");
        etcdctl.check(&["alarm", "list", long_timeout], "");
    }
    drop(node);
}

#[test]
fn a_member_that_waits_for_its_state_is_alive_and_says_why_it_is_not_ready() {
    let folder = tempfile::tempdir().unwrap();
    let hub = Hub::new();
    let open = |name: &str| {
        let config = Config::new(folder.path().join(name)).named(name).in_process(&hub);
        let config = config.cluster(Cluster::of_names("repair", ["a", "b"])).request_timeout(NEVER);
        Node::open(config.flush_after_size(ByteSize::kib(64)).log_keep_entries(5)).unwrap()
    };
    let nodes = ["a", "b"].map(open);
    while nodes[0].status().wait().unwrap().consensus.unwrap().log_start.index.get() == 0 {
        nodes[0].put("key", vec![1; 10_000]).wait().unwrap();
    }
    drop(nodes);
    std::fs::remove_dir_all(folder.path().join("a/state")).unwrap();
    let node = open("a");
    let gateway = serve(&node);
    let why = "the state is being replaced";
    for (path, status, expected) in
        [("/livez", 200, "ok"), ("/readyz", 503, why), ("/health", 503, why)]
    {
        let response = ask_at(&gateway.urls()[0], "GET", path, "");
        assert!(response.0 == status && response.1.contains(expected), "{path}: {response:?}");
    }
}

#[test]
fn watches_wait_for_the_first_leader_but_not_after_its_loss() {
    let members = Bootstrap::new(NEVER);
    let first = members.open("a");
    let gateway = serve(&first);
    let url = gateway.urls()[0].clone();
    let create = r#"{"create_request":{"key":"aw=="}}"#;
    let watching = thread::spawn(move || {
        let (mut reported, mut response) = begin(&url, "POST /v3/watch", WANTS_LEADER, create);
        // The body is chunked; each chunk follows a line with its size.
        while !reported.contains(r#"{"result":"#) && !reported.contains("error") {
            assert_ne!(response.read_line(&mut reported).expect("it is text"), 0, "{reported}");
        }
        reported
    });
    let second = members.open("b");
    let reported = watching.join().expect("it does not panic");
    assert!(reported.contains(r#""created":true"#), "{reported}");
    drop((first, second));

    let (_node, gateway) = Bootstrap::new(Duration::from_millis(500)).survivor();
    let (head, mut response) = begin(&gateway.urls()[0], "POST /v3/watch", WANTS_LEADER, create);
    let mut reported = String::new();
    response.read_to_string(&mut reported).expect("it is text");
    assert!(reported.contains("etcdserver: no leader"), "{head}{reported}");
}

#[test]
fn members_are_healthy_once_their_client_addresses_are_published() {
    let members = Bootstrap::new(NEVER);
    let first = members.open("a");
    let gateway = serve(&first);
    let get = |path| ask_at(&gateway.urls()[0], "GET", path, "");
    assert!(get("/health").1.contains("RAFT NO LEADER"));
    assert!(get("/readyz/published").1.contains("failed"));
    let second = members.open("b");
    while get("/health").0 != 200 {
        first.after(Duration::from_millis(1)).wait().expect("it runs");
    }
    assert_eq!(get("/readyz").0, 200);
    let members = second.members().wait().expect("there is a leader").members;
    assert!(members.iter().any(|it| it.client_urls == ["http://a:2379"]), "{members:?}");
}
