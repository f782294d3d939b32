//! The guards and the calls of the console. `tests/console` tests its pages in a browser.

mod nested;
mod repairs;

use std::io::Read as _;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate::auth::{Access, PasswordHash, Permission};
use quorate_gateway::{ConsoleSettings, ServiceSet};
use serde_json::{Value, json};

use crate::TestServer;
use crate::http::begin;
use crate::users::enable;
use crate::without_data::{AnyServer, both};

const DONE: &str = "the application may do everything";

/// The headers of a call of the console's own page.
const OWN: &str = "Host: localhost\r\nOrigin: http://localhost\r\nX-Quorate-Console: 1\r\n";

struct HttpResponse {
    status: u16,
    head: String,
    body: Value,
}

fn served(settings: ConsoleSettings) -> TestServer {
    TestServer::with(|gateway| gateway.listen("127.0.0.1:0").with_console(settings))
}

fn writable() -> TestServer {
    served(ConsoleSettings::default().writable())
}

fn both_writable() -> [AnyServer; 2] {
    both(|gateway| {
        gateway.listen("127.0.0.1:0").with_console(ConsoleSettings::default().writable())
    })
}

fn send(url: &str, request: &str, headers: &str, body: &str) -> HttpResponse {
    let (head, mut rest) = begin(url, request, headers, body);
    let mut body = String::new();
    rest.read_to_string(&mut body).expect("it is text");
    let status = head[9..12].parse().expect("an answer has a status");
    HttpResponse { status, head, body: serde_json::from_str(&body).unwrap_or_default() }
}

fn call<Owner>(served: &TestServer<Owner>, headers: &str, name: &str, body: Value) -> HttpResponse {
    send(served.url(), &format!("POST /console/api/{name}"), headers, &body.to_string())
}

fn page<Owner>(served: &TestServer<Owner>, headers: &str) -> u16 {
    send(served.url(), "GET /console", headers, "").status
}

fn binary(bytes: impl AsRef<[u8]>) -> String {
    BASE64_STANDARD.encode(bytes)
}

/// Returns the headers for the calls of a user.
fn log_in<Owner>(served: &TestServer<Owner>, user: &str) -> String {
    let HttpResponse { head, .. } =
        call(served, OWN, "login", json!({ "user": user, "password": user }));
    let cookie = head.lines().find_map(|line| line.strip_prefix("set-cookie: ")).expect(&head);
    assert!(cookie.ends_with("; Path=/console; HttpOnly; SameSite=Strict"), "{cookie}");
    format!("{OWN}Cookie: other=1; {}\r\n", cookie.split(';').next().unwrap_or_default())
}

/// Returns the entries of all pages of a folder.
fn children<Owner>(
    served: &TestServer<Owner>,
    headers: &str,
    prefix: &[u8],
    separator: &[u8],
) -> Vec<Vec<u8>> {
    let mut request = json!({ "prefix": binary(prefix), "separator": binary(separator) });
    let mut keys = Vec::new();
    loop {
        let page = call(served, headers, "children", request.clone()).body;
        for entry in page["entries"].as_array().unwrap_or_else(|| panic!("{page}")) {
            let key = entry["key"].as_str().expect("it has a key");
            keys.push(BASE64_STANDARD.decode(key).expect("it is Base64"));
        }
        if page["next"].is_null() {
            return keys;
        }
        request["from"] = page["next"].clone();
    }
}

#[test]
fn the_console_is_served_only_if_enabled_and_not_for_monitoring() {
    assert_eq!(page(&TestServer::new(), OWN), 404);
    let monitored = TestServer::with(|gateway| {
        gateway.listen_for(ServiceSet::Metrics, "127.0.0.1:0").with_console(Default::default())
    });
    assert_eq!(page(&monitored, OWN), 404);
}

#[test]
fn the_console_is_read_only_by_default() {
    let served = served(ConsoleSettings::default());
    served.node.put("k", "v").wait().expect(DONE);
    let edit = json!({ "key": binary("k"), "seen": 2, "at": 1, "isPrefix": false });
    for name in ["put", "delete", "members", "undo", "repair", "retry"] {
        let response = call(&served, OWN, name, edit.clone());
        assert_eq!(response.body["message"], "this console is read-only", "{name}");
    }
    assert_eq!(call(&served, OWN, "get", edit).body["modified"], 2);
}

#[test]
fn other_origins_cannot_call_the_console() {
    let served = writable();
    for headers in [
        "Origin: http://localhost\r\n",
        "X-Quorate-Console: 1\r\nOrigin: http://other.example\r\n",
        "X-Quorate-Console: 1\r\nOrigin: http://localhost:8080\r\n",
        "X-Quorate-Console: 1\r\nOrigin: null\r\n",
        "X-Quorate-Console: 1\r\nSec-Fetch-Site: same-site\r\n",
    ] {
        let response =
            call(&served, &format!("Host: localhost\r\n{headers}"), "session", json!({}));
        assert_eq!(response.status, 403, "{headers}");
    }
    for (request, status) in [("OPTIONS /console/api/put", 405), ("GET /console", 200)] {
        let response = send(served.url(), request, OWN, "");
        assert_eq!(response.status, status, "{request}");
        assert!(!response.head.contains("access-control"), "{}", response.head);
        assert!(response.head.contains("content-security-policy: default-src 'none'; script-src"));
    }
}

#[test]
fn without_users_the_console_is_local_and_refuses_unknown_names() {
    let proxied = "Host: localhost\r\nX-Forwarded-For: 192.0.2.1\r\n";
    let named = "Host: rebound.example\r\n";
    let local = writable();
    assert_eq!([page(&local, proxied), page(&local, named)], [403, 421]);
    assert_eq!(page(&local, "Host: [::1]:2379\r\n"), 200);
    let remote = served(ConsoleSettings::default().remote_without_users());
    assert_eq!([page(&remote, proxied), page(&remote, named)], [200, 421]);
    enable(&local.node);
    assert_eq!([page(&local, proxied), page(&local, named)], [200, 200]);
    let listed = TestServer::with(|gateway| {
        gateway.listen("127.0.0.1:0").hosts(["listed.example"]).with_console(Default::default())
    });
    assert_eq!([page(&listed, "Host: listed.example\r\n"), page(&listed, named)], [200, 421]);
}

#[test]
fn a_session_has_the_rights_of_its_user() {
    for served in both_writable() {
        enable(&served.node);
        served.node.auth().grant("app", Permission::key("z/one", Access::Read)).wait().expect(DONE);
        for key in ["app/a", "secret/a", "z/one", "z/two"] {
            served.node.put(key, "v").wait().expect(DONE);
        }
        let app = log_in(&served, "app");
        assert_eq!(children(&served, &app, b"", b""), [&b"app/a"[..], b"z/one"]);
        assert_eq!(call(&served, &app, "count", json!({ "prefix": "" })).body, 2);
        let key = binary("secret/a");
        let secret = json!({ "key": key, "prefix": key, "name": key, "seen": 0, "from": 1 });
        let member = served.node.status().wait().expect(DONE).member_id;
        let lead = json!({ "action": "lead", "id": member.to_string() });
        for name in ["get", "put", "delete", "watch", "queues"] {
            assert_eq!(call(&served, &app, name, secret.clone()).status, 403, "{name}");
        }
        let history = json!({ "key": key, "isPrefix": false, "at": 1, "seen": 5 });
        assert_eq!(call(&served, &app, "history", history).status, 403);
        let compared = json!({ "key": key, "isPrefix": true, "from": 1, "ranges": [[3, 3]] });
        for name in ["diff", "revisions", "totals", "plan"] {
            assert_eq!(call(&served, &app, name, compared.clone()).status, 403, "{name}");
        }
        let target = json!({ "start": binary("z/one"), "end": "", "ranges": [[4, 4]] });
        assert_eq!(call(&served, &app, "undo", json!({ "target": target })).status, 403);
        assert_eq!(call(&served, &app, "retry", json!({ "name": "secret" })).status, 403);
        for action in ["compact", "clear"] {
            let repair = json!({ "action": action, "until": 2, "alarm": "noSpace" });
            assert_eq!(call(&served, &app, "repair", repair).status, 403, "{action}");
        }
        assert_eq!(call(&served, &app, "members", lead.clone()).status, 403);
        assert_eq!(call(&served, &log_in(&served, "root"), "members", lead).status, 200);
    }
}

#[test]
fn a_session_needs_the_password_and_ends_with_it() {
    for served in both_writable() {
        enable(&served.node);
        let wrong = call(&served, OWN, "login", json!({ "user": "app", "password": "root" }));
        assert!(wrong.status == 403 && !wrong.head.contains("set-cookie"), "{}", wrong.head);
        assert_eq!(call(&served, OWN, "session", json!({})).body, Value::Null);
        let status = |headers: &str| call(&served, headers, "samples", json!({})).status;
        let first = log_in(&served, "app");
        let second = log_in(&served, "app");
        assert_eq!([status(OWN), status(&first), status(&second)], [401, 200, 200]);
        call(&served, &first, "logout", json!({}));
        assert_eq!([status(&first), status(&second)], [401, 200]);
        let password = PasswordHash::with_cost("new", 4).expect("it is short");
        served.node.auth().set_password("app", password).wait().expect(DONE);
        assert_eq!(status(&second), 401);
    }
}

#[test]
fn the_folder_view_lists_each_entry_once_whatever_its_bytes() {
    for served in both_writable() {
        let keys: Vec<Vec<u8>> = (0..=255).flat_map(|it| [vec![it], vec![it, 255, 255]]).collect();
        let puts: Vec<_> = keys.iter().map(|key| served.node.put(key.clone(), "")).collect();
        puts.into_iter().for_each(|put| drop(put.wait().expect(DONE)));
        assert_eq!(children(&served, OWN, b"", b""), keys);
        let mut folders: Vec<Vec<u8>> = (0..255).flat_map(|it| [vec![it], vec![it, 255]]).collect();
        folders.push(vec![255]);
        assert_eq!(children(&served, OWN, b"", &[255]), folders);
        assert_eq!(children(&served, OWN, &[255], &[255, 255]), [vec![255], vec![255, 255, 255]]);
    }
}

#[test]
fn an_edit_needs_the_present_revision_and_keeps_the_lease() {
    for served in both_writable() {
        let lease = served.node.lease(Duration::from_mins(10)).wait().expect(DONE).id();
        served.node.put_with(quorate::put("k", "old").lease(lease)).wait().expect(DONE);
        let edit = |name, seen: i64| {
            call(&served, OWN, name, json!({ "key": binary("k"), "value": "", "seen": seen }))
                .status
        };
        assert_eq!([edit("put", 0), edit("put", 2), edit("put", 2)], [409, 200, 409]);
        assert_eq!(served.node.get("k").wait().expect(DONE).map(|kv| kv.lease), Some(lease));
        assert_eq!([edit("delete", 2), edit("delete", 3), edit("put", 3)], [409, 200, 409]);
    }
}

#[test]
fn pages_of_the_history_continue_within_a_revision() {
    for served in both_writable() {
        served.node.put("first", "").wait().expect(DONE);
        let puts = (0..120).map(|number| quorate::put(format!("k{number}"), ""));
        puts.fold(served.node.txn(), |txn, put| txn.then(put)).commit().wait().expect(DONE);
        let mut request = json!({ "key": "", "isPrefix": true });
        let mut keys = Vec::new();
        for size in [50, 50, 21] {
            let page = call(&served, OWN, "history", request.clone()).body;
            let changes = page["changes"].as_array().unwrap_or_else(|| panic!("{page}"));
            assert_eq!(changes.len(), size);
            keys.extend(changes.iter().map(|change| change["key"].to_string()));
            request["from"] = page["next"].clone();
        }
        assert_eq!(request["from"], Value::Null);
        keys.sort();
        keys.dedup();
        assert_eq!(keys.len(), 121);
    }
}

#[test]
fn malformed_calls_are_refused() {
    for served in both_writable() {
        for (name, body) in [
            ("get", json!({ "key": "not Base64" })),
            ("get", json!({ "key": "" })),
            ("put", json!({ "key": "aw==" })),
            ("leases", json!({ "from": "xyz" })),
            ("members", json!({ "action": "add", "peerUrls": ["no URL"], "isLearner": false })),
            ("members", json!({ "action": "remove", "id": "0" })),
            ("login", json!({ "user": "a", "password": "a".repeat(9000) })),
            ("diff", json!({ "key": "", "isPrefix": true, "from": i64::MAX })),
            ("unknown", json!({})),
        ] {
            assert_eq!(call(&served, OWN, name, body).body["kind"], "invalid", "{name}");
        }
    }
}
