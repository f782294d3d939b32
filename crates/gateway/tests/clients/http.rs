//! Tests of the JSON API and the pages with a plain HTTP client.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use quorate::hub::Hub;
use quorate::members::NewMember;
use quorate::{Cluster, Config, MemoryData, Node};
use quorate_gateway::{Gateway, ServiceSet};

use crate::{TestServer, headers};

/// Much longer than any response takes on a slow machine.
const TIMEOUT: Duration = Duration::from_mins(2);

/// Sends a request with additional headers. Returns the response headers and the connection with
/// the body.
pub(crate) fn begin(
    url: &str,
    request: &str,
    headers: &str,
    body: &str,
) -> (String, BufReader<TcpStream>) {
    let address = url.strip_prefix("http://").expect("it listens at a port");
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("the timeout is valid");
    let size = body.len();
    let head = format!("{request} HTTP/1.1\r\nConnection: close\r\n{headers}");
    write!(stream, "{head}Content-Length: {size}\r\n\r\n{body}").expect("it reads");
    let mut response = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(response.read_line(&mut head).expect("it answers"), 0, "it ends after {head}");
    }
    (head, response)
}

/// Returns the status and the body of a response.
fn ask(served: &TestServer, method: &str, path: &str, body: &str) -> (u16, String) {
    ask_at(served.url(), method, path, body)
}

pub(crate) fn ask_at(url: &str, method: &str, path: &str, body: &str) -> (u16, String) {
    let (head, mut rest) = begin(url, &format!("{method} {path}"), "Host: any\r\n", body);
    let mut body = String::new();
    rest.read_to_string(&mut body).expect("it is text");
    (status(&head), body)
}

pub(crate) fn status(head: &str) -> u16 {
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    status.expect("an answer has a status")
}

fn check(served: &TestServer, path: &str, body: &str, expected: (u16, &str)) {
    let (status, response) = ask(served, "POST", path, body);
    assert!(status == expected.0 && response.contains(expected.1), "{path}: {status} {response}");
}

#[test]
fn json_requests_are_converted_to_calls() {
    let served = TestServer::new();
    check(&served, "/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#, (200, r#""revision":"2""#));
    check(&served, "/v3beta/kv/range", r#"{"key":"Zm9v"}"#, (200, r#""value":"YmFy""#));
    let swap = r#"{"compare":[{"key":"Zm9v","target":"CREATE","createRevision":"2"}],
        "success":[{"requestPut":{"key":"Zm9v","value":"YQ=="}}],"unknown":1}"#;
    check(&served, "/v3/kv/txn", swap, (200, r#""succeeded":true"#));
    let future = r#""error":"etcdserver: mvcc: required revision is a future revision""#;
    check(&served, "/v3/kv/range", r#"{"key":"Zm9v","revision":99}"#, (400, future));
    check(&served, "/v3/kv/range", "{", (400, r#""code":3"#));
    check(&served, "/v3/kv/range", "", (400, "key is not provided"));
    check(&served, "/v3/lease/keepalive", r#"{"ID":7}"#, (200, r#"},"ID":"7"}}"#));
    check(&served, "/v3/lock/lock", r#"{"name":"YQ==","lease":9}"#, (500, "lease not found"));
    check(&served, "/v3/auth/user/get", "", (400, "user name not found"));
    let large = format!(r#"{{"key":"Zm9v","value":"{}"}}"#, "AAAA".repeat(800_000));
    check(&served, "/v3/kv/put", &large, (429, "grpc: received message larger than max (24000"));
    check(&served, "/v3/none", "", (404, "Not Found"));
    assert_eq!(ask(&served, "GET", "/v3/kv/range", "").0, 405);
    assert_eq!(ask(&served, "OPTIONS", "/v3/kv/range", "").0, 200);
}

#[test]
fn json_fields_have_the_order_of_etcd() {
    let served = TestServer::new();
    let put = r#"{"key":"aw==","value":"dg=="}"#;
    check(&served, "/v3/kv/put", put, (200, r#""revision":"2","raft_term":"#));
    let found = concat!(
        r#"},"kvs":[{"key":"aw==","create_revision":"2","mod_revision":"2","version":"1","#,
        r#""value":"dg=="}],"count":"1"}"#
    );
    check(&served, "/v3/kv/range", put, (200, found));
    check(&served, "/v3/kv/range", "", (400, r#"provided","code":3,"message":"etcdserver"#));
    let (_, refused) = ask(&served, "POST", "/v3/watch", r#"{"create_request":"quoted"}"#);
    assert!(refused.starts_with(r#"{"error":{"grpc_code":3,"http_code":400,"#), "{refused}");
    serde_json::from_str::<serde_json::Value>(&refused).expect("the message is escaped");
    assert!(ask(&served, "GET", "/version", "").1.starts_with(r#"{"etcdserver":"#));
}

#[test]
fn a_new_lease_has_less_than_its_granted_time() {
    let served = TestServer::new();
    for id in 1..=3 {
        let lease = format!(r#"{{"ID":{id},"TTL":900}}"#);
        check(&served, "/v3/lease/grant", &lease, (200, r#""TTL":"900""#));
        check(&served, "/v3/lease/timetolive", &lease, (200, r#""TTL":"8"#));
    }
    check(&served, "/v3/lease/timetolive", r#"{"ID":4}"#, (200, r#""TTL":"-1""#));
}

#[test]
fn calls_are_counted_for_a_limited_number_of_client_versions() {
    let served = TestServer::new();
    let invalid = ["a\"b".to_owned(), format!("3.{:0100}", 1)];
    for version in invalid.into_iter().chain((0..20).map(|minor| format!("3.{minor}"))) {
        let headers = format!("Host: any\r\nGrpc-Metadata-Client-Api-Version: {version}\r\n");
        begin(served.url(), "POST /v3/kv/range", &headers, r#"{"key":"aw=="}"#);
    }
    ask(&served, "POST", "/v3/kv/range", "");
    ask(&served, "POST", "/v3/lease/keepalive", "{}");
    let (_, page) = ask(&served, "GET", "/metrics", "");
    for sample in [
        r#"client_requests_total{client_api_version="3.15",type="unary"} 1"#,
        r#"client_requests_total{client_api_version="unknown",type="unary"} 7"#,
        r#"client_requests_total{client_api_version="unknown",type="stream"} 1"#,
        r#"range_duration_seconds_count{success="true"} 22"#,
        r#"range_duration_seconds_count{success="false"} 1"#,
    ] {
        assert!(page.contains(&format!("etcd_server_{sample}\n")), "{sample}: {page}");
    }
}

#[test]
fn the_only_voter_stays_and_a_ready_learner_is_promoted_at_the_first_attempt() {
    let hub = Hub::new();
    let config = |name| Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
    let node = Node::open(config("a").cluster(Cluster::of_names("test", ["a"]))).unwrap();
    let gateway = Gateway::builder(&node).listen("127.0.0.1:0").serve().expect("a free port");
    let served = TestServer { node, gateway };
    served.node.member_changes().find(|members| !members.is_empty()).expect("it runs");
    let own = format!(r#"{{"ID":"{}"}}"#, served.node.member_id().get());
    check(&served, "/v3/cluster/member/remove", &own, (500, "not enough started members"));
    let added = served.node.add_member(NewMember::at("b").learner()).wait().unwrap();
    let added = format!(r#"{{"ID":"{}"}}"#, added.id);
    check(&served, "/v3/cluster/member/promote", &added, (400, "in sync with leader"));
    let learner = Node::open(config("b").join("a")).unwrap();
    learner.on_ready().wait().unwrap();
    check(&served, "/v3/cluster/member/promote", &added, (200, "members"));
}

#[test]
fn compares_on_an_isolated_member_are_not_served_from_stale_state() {
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let nodes = names.map(|name| {
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        let config = config.cluster(Cluster::of_names("test", names));
        Node::open(config.request_timeout(Duration::from_secs(2))).expect("memory is there")
    });
    let [node, other, _third] = nodes;
    let gateway = Gateway::builder(&node).listen("127.0.0.1:0").serve().expect("a free port");
    let served = TestServer { node, gateway };
    while other.put("foo", "old").wait().is_err() {}
    let old = r#""compare":[{"key":"Zm9v","target":"VALUE","value":"b2xk"}]"#;
    let is_old = format!("{{{old}}}");
    check(&served, "/v3/kv/txn", &is_old, (200, r#""succeeded":true"#));
    hub.isolate(served.node.member_id());
    while other.put("foo", "new").wait().is_err() {}
    check(&served, "/v3/kv/txn", &is_old, (503, "timed out"));
    let read = r#""success":[{"requestRange":{"key":"Zm9v","serializable":true}}]"#;
    let may_be_old = format!("{{{old},{read}}}");
    check(&served, "/v3/kv/txn", &may_be_old, (200, r#""succeeded":true"#));
}

#[test]
fn removal_that_would_lose_the_quorum_is_refused() {
    let names = ["a", "b", "c"];
    let hub = Hub::new();
    let cluster = Cluster::of_names("members", names);
    let open = |name: &str| {
        let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
        Node::open(config.cluster(cluster.clone())).expect("memory is there")
    };
    let [asked, living, dead] = names.map(open);
    asked.member_changes().find(|members| members.len() == 3).expect("it runs");
    let gateway = Gateway::builder(&asked).listen("127.0.0.1:0").serve().expect("a free port");
    dead.kill();
    let removed = format!(r#"{{"ID":"{}"}}"#, living.member_id().get());
    let response = ask_at(&gateway.urls()[0], "POST", "/v3/cluster/member/remove", &removed);
    assert!(
        response.0 == 503 && response.1.contains("etcdserver: unhealthy cluster"),
        "{response:?}"
    );
    living.put("by", "two of three").wait().expect("a quorum is left");
}

#[test]
fn pages_show_version_health_and_metrics() {
    let served = TestServer::new();
    served.node.put("k", "v").wait().expect("it is served");
    let get = |path| ask(&served, "GET", path, "");
    assert!(get("/version").1.contains(r#""etcdserver":"3."#));
    assert_eq!(get("/health"), (200, "{\"health\":\"true\",\"reason\":\"\"}\n".to_owned()));
    assert!(get("/metrics").1.contains("etcd_mvcc_put_total 1"));
    assert_eq!(get("/livez"), (200, "ok\n".to_owned()));
    assert!(get("/readyz?verbose").1.contains("[+]linearizable_read ok\n"));
    assert_eq!(get("/readyz/none").0, 404);
    assert_eq!(get("/none").0, 404);
    let member = served.node.member_id();
    let corrupt = quorate::api::AlarmType::Corrupt;
    served.node.raise_alarm(member, corrupt).wait().expect("it is served");
    assert_eq!(get("/readyz/data_corruption").0, 503);
    assert!(get("/readyz").1.contains("[-]data_corruption failed"));
    assert_eq!(get("/readyz?exclude=data_corruption").0, 200);
    assert!(get("/health").1.contains("ALARM CORRUPT"));
}

#[test]
fn watches_end_with_a_status_when_the_server_shuts_down() {
    let served = TestServer::new();
    let create = r#"{"create_request":{"key":"aw=="}}"#;
    let (_, mut response) = begin(served.url(), "POST /v3/watch", "Host: any\r\n", create);
    let mut next = |wanted: &str| {
        let mut line = String::new();
        while !line.contains(wanted) {
            line.clear();
            assert_ne!(response.read_line(&mut line).expect("it is text"), 0, "no {wanted} comes");
        }
    };
    next(r#""created":true}}"#);
    served.node.put("k", "v").wait().expect("it is served");
    next(r#""value":"dg==""#);
    served.gateway.close();
    next("etcdserver: server stopped");
}

#[test]
fn addresses_can_offer_some_services_only() {
    let offers = [ServiceSet::Everything, ServiceSet::Http, ServiceSet::Metrics, ServiceSet::Grpc];
    let served = TestServer::with(|gateway| {
        offers.iter().fold(gateway, |it, offer| it.listen_for(*offer, "127.0.0.1:0"))
    });
    for (url, (json, version, metrics)) in served.gateway.urls().iter().zip([
        (200, 200, 200),
        (200, 200, 200),
        (404, 404, 200),
        (404, 404, 404),
    ]) {
        assert_eq!(ask_at(url, "POST", "/v3/kv/range", r#"{"key":"aw=="}"#).0, json, "{url}");
        assert_eq!(ask_at(url, "GET", "/version", "").0, version, "{url}");
        for page in ["/metrics", "/health", "/livez", "/readyz"] {
            assert_eq!(ask_at(url, "GET", page, "").0, metrics, "{page} at {url}");
        }
    }
    // gRPC calls over HTTP/1.1, each with an empty message.
    let grpc = |url: &str| {
        let headers = "Host: any\r\nContent-Type: application/grpc\r\n";
        begin(url, "POST /etcdserverpb.KV/Range", headers, "\0\0\0\0\0").0
    };
    let known = served.gateway.urls().iter().map(|url| grpc(url).contains("grpc-status: 3"));
    assert_eq!(known.collect::<Vec<_>>(), [true, false, false, true]);
}

#[test]
fn browser_requests_are_checked_by_host_and_origin() {
    let served = TestServer::with(|gateway| {
        let gateway = gateway.hosts(["localhost", "::1"]).origins(["https://good.example"]);
        gateway.listen("127.0.0.1:0")
    });
    let ask = |request: &str, headers: &str| begin(served.url(), request, headers, "").0;
    for (host, expected) in
        [("localhost:2379", 200), ("[::1]:1", 200), ("evil.example", 421), ("127.0.0.1", 421)]
    {
        assert_eq!(status(&ask("GET /version", &format!("Host: {host}\r\n"))), expected, "{host}");
    }
    let allowed = "access-control-allow-origin: ";
    let good = ask("OPTIONS /v3/kv/put", "Host: localhost\r\nOrigin: https://good.example\r\n");
    assert!(good.contains(&format!("{allowed}https://good.example\r\n")), "{good}");
    let evil = ask("GET /health", "Host: localhost\r\nOrigin: https://evil.example\r\n");
    assert!(!evil.contains(allowed), "{evil}");
    let by_default = begin(TestServer::new().url(), "GET /health", "Host: any\r\n", "").0;
    assert!(!by_default.contains(allowed), "{by_default}");
}

#[test]
fn a_lock_does_not_accept_a_key_that_was_created_together_with_another_one() {
    let served = TestServer::new();
    let node = &served.node;
    for id in [1, 2] {
        node.lease_grant_with(quorate::api::LeaseGrantRequest { id, ttl: 600 }).wait().unwrap();
    }
    let both = node.txn().then(quorate::put("app/1", "").lease(1));
    let tied = both.then(quorate::put("app/2", "").lease(2)).commit().wait().unwrap();
    let mut changes = node.watch(quorate::Watch::key("app/1").without_deletes()).wait().unwrap();
    std::thread::scope(|scope| {
        let lock = || ask(&served, "POST", "/v3/lock/lock", r#"{"name":"YXBw","lease":1}"#).0;
        let waiting = scope.spawn(lock);
        let created = changes.events().next().unwrap().unwrap().kv.create_revision;
        assert!(created > tied.header.revision && !waiting.is_finished());
        node.delete("app/2").wait().unwrap();
        assert_eq!(waiting.join().unwrap(), 200);
    });
}

#[test]
fn headers_are_bounded_one_by_one_and_in_sum() {
    let node = Node::open(Config::in_memory(&MemoryData::new()).memory(headers::BUDGET)).unwrap();
    let gateway = Gateway::builder(&node).listen("127.0.0.1:0").serve().unwrap();
    let address = gateway.urls()[0].trim_start_matches("http://");
    headers::check_bounds(address, ["/version", "/v3/lease/timetolive"]);
}
