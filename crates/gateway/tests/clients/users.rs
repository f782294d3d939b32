//! Logins and permissions through the JSON API, which makes the same calls as gRPC.

use std::io::{BufRead as _, Read as _, Write as _};
use std::net::TcpStream;

use quorate::auth::{Access, PasswordHash, Permission};
use quorate::hub::Hub;
use quorate::{Client, Cluster, Config, MemoryData, Node, Watch};
use quorate_gateway::{AuthSettings, Gateway, Jwt};
use quorate_kv_api::Query;
use tungstenite::client::IntoClientRequest as _;

use crate::TestServer;
use crate::http::{ask_at, begin};
use crate::without_data::{AnyServer, ReplicaPair, both};

/// The key `app`.
const KEY: &str = r#"{"key":"YXBw"}"#;
const WATCH: &str = r#"{"create_request":{"key":"YXBw"}}"#;
const DONE: &str = "the application may do everything";

fn hash(password: &str) -> PasswordHash {
    PasswordHash::with_cost(password, 4).expect("it is short")
}

/// Adds root, and a user for the prefix `app`.
pub(crate) fn enable(node: &Client) {
    let auth = node.auth();
    for name in ["root", "app"] {
        auth.add_user(name, Some(hash(name))).wait().expect(DONE);
        auth.add_role(name).wait().expect(DONE);
        auth.grant_role(name, name).wait().expect(DONE);
    }
    auth.grant_partial("app", Permission::prefix("app", Access::ReadWrite)).wait().expect(DONE);
    auth.enable().wait().expect(DONE);
}

fn served(settings: AuthSettings) -> [AnyServer; 2] {
    let servers = both(|gateway| gateway.listen("127.0.0.1:0").auth(settings.clone()).with_v2());
    servers.iter().for_each(|served| enable(&served.node));
    servers
}

fn headers(token: &str) -> String {
    let name = if token.is_empty() { "None" } else { "Authorization" };
    format!("Host: any\r\n{name}: {token}\r\n")
}

/// Returns the first line with JSON of a response.
fn call(url: &str, token: &str, path: &str, body: &str) -> String {
    let (_, rest) = begin(url, &format!("POST /v3/{path}"), &headers(token), body);
    rest.lines().map_while(Result::ok).find(|line| line.starts_with('{')).unwrap_or_default()
}

#[track_caller]
pub(crate) fn check(url: &str, token: &str, path: &str, body: &str, expected: &str) {
    let response = call(url, token, path, body);
    assert!(response.contains(expected), "{path}: {response}");
}

fn login(name: &str, password: &str) -> String {
    serde_json::json!({ "name": name, "password": password }).to_string()
}

pub(crate) fn token(url: &str, name: &str) -> String {
    let response = call(url, "", "auth/authenticate", &login(name, name));
    let fields: serde_json::Value = serde_json::from_str(&response).expect("it is JSON");
    fields["token"].as_str().unwrap_or_else(|| panic!("{response}")).to_owned()
}

/// GHSA-q8m4-xhhv-38mg. The paths come from the gateway's table, so a new call is tested, too.
#[test]
fn every_call_needs_a_user_and_administration_needs_root() {
    for served in served(AuthSettings::default()) {
        let url = served.url();
        let app = token(url, "app");
        let rows = include_str!("../../src/json/paths.rs").lines();
        let paths: Vec<_> =
            rows.filter_map(|row| row.strip_prefix("    (\"")?.split('"').next()).collect();
        assert!(paths.len() > 50);
        for path in
            paths.into_iter().filter(|it| !["auth/authenticate", "auth/status"].contains(it))
        {
            let body = match path {
                "watch" => WATCH,
                "maintenance/alarm" => r#"{"action":"DEACTIVATE"}"#,
                "auth/role/grant" => r#"{"perm":{}}"#,
                _ => "{}",
            };
            check(url, "", path, body, "user name is empty");
            check(url, "guessed.1", path, body, "invalid auth token");
            if ["cluster/member/list", "maintenance/status"].contains(&path) {
                check(url, &app, path, body, "header");
            } else if ["auth", "cluster", "maintenance", "kv/compaction"]
                .iter()
                .any(|it| path.starts_with(it))
            {
                check(url, &app, path, body, "permission denied");
            }
        }
        assert_eq!(ask_at(url, "DELETE", "/v2/members/1", "").0, 401);
        assert_eq!(ask_at(url, "GET", "/health", "").0, 200);
    }
}

/// traefik #11941, jetcd #1192.
#[test]
fn token_ends_only_with_its_own_password_or_user() {
    let jwt = Jwt::new("HS256", Some(b"secret"), None).unwrap();
    let settings = [AuthSettings::default(), AuthSettings::default().jwt(jwt)];
    for served in settings.into_iter().flat_map(served) {
        let url = served.url();
        let auth = served.node.auth();
        let first = token(url, "app");
        auth.set_password("root", hash("root")).wait().unwrap();
        auth.grant("app", Permission::key("k", Access::Read)).wait().unwrap();
        check(url, &format!("Bearer {first}"), "kv/put", KEY, "header");
        let (_, watch) = begin(url, "POST /v3/watch", &headers(&first), WATCH);
        let mut lines = watch.lines().map(Result::unwrap);
        assert!(lines.any(|line| line.contains("created")));
        auth.set_password("app", hash("app")).wait().unwrap();
        assert!(
            lines.any(|line| line.contains("code = Unauthenticated desc = etcdserver: invalid"))
        );
        check(url, &first, "kv/put", KEY, "invalid auth token");
        let second = token(url, "app");
        auth.delete_user("app").wait().unwrap();
        auth.add_user("app", Some(hash("app"))).wait().unwrap();
        check(url, &second, "kv/put", KEY, "invalid auth token");
    }
}

/// etcd #14850.
#[test]
fn second_waiter_gets_the_lock() {
    for served in served(AuthSettings::default()) {
        let url = served.url();
        let app = token(url, "app");
        let name = r#"{"name":"YXBw"}"#;
        let first: serde_json::Value = call(url, &app, "lock/lock", name).parse().unwrap();
        let mut queue = served.node.watch(Watch::prefix("app/")).wait().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| check(url, &app, "lock/lock", name, "key"));
            queue.next().unwrap().unwrap();
            check(url, &app, "lock/unlock", &format!(r#"{{"key":{}}}"#, first["key"]), "header");
        });
        check(url, &app, "lock/lock", r#"{"name":"eA=="}"#, "permission denied");
    }
}

#[test]
fn failed_logins_look_alike_and_block_only_their_connection() {
    for served in served(AuthSettings::default()) {
        let url = served.url();
        // The hash of root stands in for that of an unknown one.
        let failed =
            ["app", "unknown"].map(|it| call(url, "", "auth/authenticate", &login(it, "root")));
        assert!(failed[0] == failed[1] && failed[0].contains("invalid user ID or password"));
        let mut connection = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
        for (password, then) in [("wrong", "keep-alive"); 10].into_iter().chain([("root", "close")])
        {
            let body = login("root", password);
            let head = format!("Host: any\r\nConnection: {then}\r\nContent-Length: {}", body.len());
            write!(connection, "POST /v3/auth/authenticate HTTP/1.1\r\n{head}\r\n\r\n{body}")
                .unwrap();
        }
        let mut responses = String::new();
        connection.read_to_string(&mut responses).unwrap();
        assert_eq!(
            ["HTTP/1.1 400", "HTTP/1.1 429"].map(|it| responses.matches(it).count()),
            [10, 1]
        );
        token(url, "root");
    }
}

#[test]
fn root_without_any_way_to_log_in_cannot_enable() {
    let served = TestServer::new();
    served.node.auth().add_user("root", None).wait().unwrap();
    served.node.auth().grant_role("root", "root").wait().unwrap();
    check(served.url(), "", "auth/enable", "{}", "locked out");
}

#[test]
fn browser_sends_its_token_as_a_protocol() {
    for served in served(AuthSettings::default()) {
        let url = format!("{}/v3/kv/put", served.url().replace("http", "ws"));
        let mut request = url.into_client_request().unwrap();
        let offered = format!("Bearer, {}", token(served.url(), "app"));
        request.headers_mut().insert("sec-websocket-protocol", offered.parse().unwrap());
        let (mut socket, _) = tungstenite::connect(request).unwrap();
        socket.send(KEY.into()).unwrap();
        assert!(socket.read().unwrap().to_string().contains("header"));
    }
}

#[test]
fn token_counts_at_all_members_and_root_logs_in_without_a_quorum() {
    let hub = Hub::new();
    let cluster = Cluster::of_names("test", ["a", "b"]);
    let [a, b] = ["a", "b"].map(|name| {
        let config = Config::in_memory(&MemoryData::new()).named(name).cluster(cluster.clone());
        let node = Node::open(config.in_process(&hub)).unwrap();
        let gateway = Gateway::builder(&node).listen("127.0.0.1:0").serve().unwrap();
        TestServer { node, gateway }
    });
    enable(&a.node.with_timeout(std::time::Duration::from_mins(2)));
    for (issuer, other) in [(&a, &b), (&b, &a)].repeat(10) {
        check(other.url(), &token(issuer.url(), "app"), "kv/put", KEY, "header");
    }
    drop(b);
    check(a.url(), &token(a.url(), "root"), "maintenance/status", "{}", "raftTerm");
}

#[test]
fn empty_new_password_is_refused() {
    for served in served(AuthSettings::default()) {
        let url = served.url();
        check(url, &token(url, "root"), "auth/user/changepw", &login("root", ""), "is empty");
        token(url, "root");
    }
}

#[test]
fn waiter_that_loses_its_permission_leaves_the_queue() {
    for served in served(AuthSettings::default()) {
        let url = served.url();
        served.node.put("app/holder", "").wait().unwrap();
        served
            .node
            .as_user("app")
            .lease_grant_with(quorate::api::LeaseGrantRequest { id: 1, ttl: 600 })
            .wait()
            .unwrap();
        let mut queue = served.node.watch(Watch::prefix("app/")).wait().unwrap();
        std::thread::scope(|scope| {
            let lock = r#"{"name":"YXBw","lease":1}"#;
            scope.spawn(|| check(url, &token(url, "app"), "lock/lock", lock, "permission denied"));
            queue.next().unwrap().unwrap();
            served.node.auth().delete_role("app").wait().unwrap();
        });
        let left = queue.next_timeout(std::time::Duration::from_mins(2)).unwrap().unwrap();
        assert!(left.events[0].is_delete());
    }
}

#[test]
fn metrics_name_limited_prefixes_only_to_a_reader_of_all_keys() {
    let [served, _] = served(AuthSettings::default());
    let url = served.url();
    served.node.set_limits("secret/", quorate::limits::PrefixLimits::default()).wait().unwrap();
    let has_prefix = |token: &str| {
        let (_, rest) = begin(url, "GET /metrics", &headers(token), "");
        let page: Vec<String> = rest.lines().map_while(Result::ok).collect();
        assert!(page.iter().any(|line| line.starts_with("etcd_server_has_leader")));
        page.iter().any(|line| line.contains("secret/"))
    };
    let tokens = [String::new(), "guessed.1".to_owned(), token(url, "app"), token(url, "root")];
    assert_eq!(tokens.map(|token| has_prefix(&token)), [false, false, false, true]);
    served.node.auth().disable().wait().unwrap();
    assert!(has_prefix(""));
}

#[test]
fn a_refused_compaction_names_the_delivery_and_the_possible_revision() {
    for served in served(AuthSettings::default()) {
        quorate::recipes::Delivery::new(&served.node, "mail", "app").create().wait().unwrap();
        assert_eq!(served.node.put("app", "").wait().unwrap().header.revision, 3);
        let expected = r#"beyond revision 2: the consumer at \"mail/position\""#;
        let root = token(served.url(), "root");
        check(served.url(), &root, "kv/compaction", r#"{"revision":3}"#, expected);
    }
}

#[test]
fn a_member_without_its_state_lets_no_client_in_and_refuses_no_password() {
    let hub = Hub::new();
    let folder = tempfile::tempdir().unwrap();
    let open = |name: &str| {
        let config = Config::new(folder.path().join(name)).named(name).in_process(&hub);
        let config = config.cluster(Cluster::of_names("lost", ["a", "b"]));
        let config = config.flush_after_size(quorate::ByteSize::kib(64)).log_keep_entries(0);
        Node::open(config.request_timeout(std::time::Duration::from_secs(60))).unwrap()
    };
    let nodes = ["a", "b"].map(open);
    enable(&nodes[0]);
    while nodes[0].status().wait().unwrap().consensus.unwrap().log_start.index.get() == 0 {
        nodes[0].put("k", vec![1; 70_000]).wait().unwrap();
    }
    nodes[1].get("k").wait().unwrap();
    nodes.into_iter().for_each(|node| node.close().wait().unwrap());
    std::fs::remove_dir_all(folder.path().join("a/state")).unwrap();
    let hasty = Config::new(folder.path().join("a")).named("a").in_process(&hub);
    let node = Node::open(hasty.request_timeout(std::time::Duration::from_millis(200))).unwrap();
    let serve = |node: &Node| Gateway::builder(node).listen("127.0.0.1:0").serve().unwrap();
    let gateway = serve(&node);
    let url = &gateway.urls()[0];
    // The code is `Unavailable`, so the client tries another member.
    check(url, "", "auth/authenticate", &login("app", "app"), r#""code":14"#);
    check(url, "guessed.1", "kv/range", KEY, r#""code":14"#);
    check(url, "", "kv/range", r#"{"key":"YXBw","serializable":true}"#, r#""code":14"#);
    drop((gateway, node));
    let nodes = ["a", "b"].map(open);
    nodes[0].get("k").wait().unwrap();
    let gateway = serve(&nodes[0]);
    let url = &gateway.urls()[0];
    check(url, &token(url, "app"), "kv/range", KEY, "header");
    check(url, "", "kv/range", KEY, "user name is empty");
}

#[test]
fn tokens_and_the_audit_span_replicas_with_and_without_data() {
    let pair = ReplicaPair::start();
    enable(&pair);
    let mut audit = pair.voter.audit();
    let [a, b] = [&pair.voter, &pair.other]
        .map(|it| Gateway::for_replica(it).listen("127.0.0.1:0").serve().unwrap());
    check(&b.urls()[0], "", "auth/authenticate", &login("app", "wrong"), "invalid user ID");
    assert!(audit.any(|record| format!("{record:?}").contains("LoginFailed")));
    for (issuer, other) in [(&a, &b), (&b, &a)] {
        let app = token(&issuer.urls()[0], "app");
        check(&other.urls()[0], &app, "kv/put", KEY, "header");
        check(&other.urls()[0], &app, "kv/range", r#"{"key":"eA=="}"#, "permission denied");
    }
}

#[test]
fn the_history_names_the_client_of_a_replica_that_connects_as_root() {
    let pair = ReplicaPair::start_as_root();
    let gateway = Gateway::for_replica(&pair.other).listen("127.0.0.1:0").serve().unwrap();
    let url = &gateway.urls()[0];
    let app = token(url, "app");
    check(url, &app, "kv/put", KEY, "header");
    check(url, &app, "kv/put", r#"{"key":"eA=="}"#, "permission denied");
    check(url, "", "kv/put", KEY, "user name is empty");
    pair.other.client().put("app", "").wait().unwrap();
    let users = Vec::from_iter(pair.history("app").map(|change| change.unwrap().user.unwrap()));
    assert_eq!(users, ["app", "root"]);
}

#[test]
fn only_root_gets_what_a_gateway_needs() {
    let pair = ReplicaPair::start();
    enable(&pair);
    let ask =
        |db: Client| db.backend().query(Query::Gateway(b"\x0a\0"[..].into()), db.timeout()).wait();
    for db in [pair.voter.client(), pair.other.client()] {
        for limited in [db.as_user("app"), db.restricted_to("", Access::ReadWrite)] {
            assert!(ask(limited).unwrap_err().is_permission_denied());
        }
        ask(db).unwrap();
    }
}
