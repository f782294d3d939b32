//! What a user with few rights is shown, searches, retries, and the guards against other pages.

use std::time::Duration;

use quorate::limits::PrefixLimits;
use quorate::put;
use quorate::recipes::{Delivery, Jobs};

use super::*;

#[test]
fn a_user_is_shown_all_that_it_may_read_and_nothing_else() {
    let served = writable();
    let node = &served.node;
    enable(node);
    node.auth().grant("app", Permission::prefix("z/", Access::Read)).wait().expect(DONE);
    let mut leases = Vec::new();
    for owner in ["app", "secret", "z"] {
        let lease = node.lease(Duration::from_mins(10)).wait().expect(DONE).id();
        let held = put(format!("{owner}/lock/{lease:x}"), "").lease(lease);
        let hidden = put(format!("secret/of-{owner}"), "").lease(lease);
        node.txn().then(held).then(hidden).commit().wait().expect(DONE);
        Jobs::new(node, format!("{owner}/jobs")).enqueue(&"".into()).wait().expect(DONE);
        Delivery::new(node, format!("{owner}/copy"), "app/").create().wait().expect(DONE);
        node.set_limits(format!("{owner}/"), PrefixLimits::default()).wait().expect(DONE);
        leases.push(format!("{lease:x}"));
    }
    let app = log_in(&served, "app");
    let all = json!({ "key": "", "isPrefix": true, "prefix": "", "name": "", "kind": "jobs" });
    for (name, from, field, count) in [
        ("leases", Value::Null, "leases", 2),
        ("queues", Value::Null, "queues", 2),
        ("limits", Value::Null, "rows", 2),
        ("deliveries", Value::Null, "rows", 2),
        ("users", Value::Null, "users", 1),
        ("search", json!(""), "names", 2),
        ("revisions", Value::Null, "rows", 6),
        ("history", Value::Null, "changes", 8),
        ("diff", json!(1), "differences", 8),
    ] {
        let mut request = all.clone();
        request["from"] = from;
        let shown = call(&served, &app, name, request).body;
        assert_eq!(shown[field].as_array().map(Vec::len), Some(count), "{name}: {shown}");
        let text = shown.to_string();
        assert!(!text.contains("secret") && !text.contains(&binary("secret")), "{name}: {text}");
    }
    let mut request = json!({ "prefix": "", "from": 1 });
    let mut count = 0;
    while count < 8 {
        let page = call(&served, &app, "watch", request.clone()).body;
        count += page["events"].as_array().unwrap_or_else(|| panic!("{page}")).len();
        request["positions"] = page["positions"].clone();
    }
    assert_eq!((count, &request["positions"]), (8, &json!([11, 11])));
    let revoke = json!({ "action": "revoke", "lease": leases[0] });
    assert_eq!(call(&served, &app, "repair", revoke).status, 403);
}

#[test]
fn queues_are_found_behind_a_backlog_and_all_dead_jobs_are_retried() {
    let served = writable();
    let queue = Jobs::new(&served.node, "q").attempts_max(1);
    let sent: Vec<_> = (0..1500).map(|_| queue.enqueue(&"".into())).collect();
    sent.into_iter().for_each(|job| drop(job.wait().expect(DONE)));
    for _ in 0..300 {
        queue.claim().wait().expect(DONE).fail("broken").wait().expect(DONE);
    }
    Jobs::new(&served.node, "q/job/inner").enqueue(&"".into()).wait().expect(DONE);
    served.node.put("other/job/7", "").wait().expect(DONE);
    served.node.put("other/last", "7").wait().expect(DONE);
    let search =
        |kind| call(&served, OWN, "search", json!({ "kind": kind, "prefix": "", "from": "" }));
    assert_eq!(search("jobs").body["names"], json!(["q", "q/job/inner"]));
    assert_eq!(search("schedules").body["names"], json!([]));
    let mut after = json!("");
    while !after.is_null() {
        after =
            call(&served, OWN, "retry", json!({ "name": "q", "after": after })).body["next"].take();
    }
    assert_eq!(queue.counts().wait().expect(DONE).ready, 1500);
}

#[test]
fn a_backup_needs_root_a_writable_console_and_its_link() {
    let status = |served: &TestServer, headers: &str, source: &str| {
        let headers = format!("{headers}Referer: {source}/console\r\n");
        begin(served.url(), "GET /console/backup", &headers, "").0[9..12].to_owned()
    };
    let own = "http://localhost";
    assert_eq!(status(&served(ConsoleSettings::default()), OWN, own), "403");
    let served = writable();
    assert_eq!(status(&served, OWN, "http://other.example"), "403");
    enable(&served.node);
    let visitors = [OWN.to_owned(), log_in(&served, "app"), log_in(&served, "root")];
    assert_eq!(visitors.map(|headers| status(&served, &headers, own)), ["401", "403", "200"]);
}

#[test]
fn other_pages_need_to_be_allowed_with_and_without_a_console_or_users() {
    let with_origins = |origins: &'static [&str]| {
        TestServer::with(|gateway| {
            let gateway = gateway.listen("127.0.0.1:0").origins(origins.iter().copied());
            gateway.with_v2().with_console(Default::default())
        })
    };
    let put = |served: &TestServer, headers: &str| {
        send(served.url(), "POST /v3/kv/put", headers, r#"{"key":"aw=="}"#).status
    };
    let other = "Host: localhost\r\nOrigin: http://other.example\r\n";
    let rebound = "Host: other.example\r\nOrigin: http://other.example\r\n";
    let guarded = with_origins(&[]);
    for headers in [other, rebound, "Host: localhost\r\nOrigin: null\r\n"] {
        assert_eq!(put(&guarded, headers), 403, "{headers}");
    }
    let grpc = format!("{rebound}Content-Type: application/grpc\r\n");
    for (request, headers, status) in [
        ("POST /v3beta/kv/range", other, 403),
        ("GET /v3/watch", other, 403),
        ("POST /v2/keys/k", other, 403),
        ("GET /new", "Host: localhost\r\nSec-Fetch-Site: cross-site\r\n", 403),
        ("POST /etcdserverpb.KV/Put", &grpc, 403),
        ("GET /version", other, 200),
    ] {
        assert_eq!(send(guarded.url(), request, headers, "").status, status, "{request}");
    }
    assert!(guarded.node.get("k").wait().expect(DONE).is_none());
    assert_eq!([put(&guarded, OWN), put(&guarded, "Host: member.example\r\n")], [200, 200]);
    assert_eq!(put(&with_origins(&["http://third.example"]), other), 403);
    for open in [with_origins(&["*"]), with_origins(&["http://other.example"])] {
        assert_eq!(put(&open, other), 200);
    }
    let plain = TestServer::new();
    assert_eq!([put(&plain, other), put(&plain, rebound)], [403, 403]);
    enable(&guarded.node);
    assert_eq!(put(&guarded, other), 403);
}
