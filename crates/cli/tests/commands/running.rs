//! `status`, `history`, `diff` and `undo`.

use std::io::{ErrorKind, Read as _};
use std::net::TcpListener;

use quorate::api::AlarmType;
use quorate::auth::{Access, PasswordHash, Permission};
use quorate::hub::Hub;
use quorate::{Client, Cluster, Config, MemoryData, Node, put};
use quorate_gateway::Gateway;
use serde_json::{Value, json};

use crate::program::{Site, WORKS, assert_contains};
use crate::servers::{TestServer, with_each_etcd};

/// Adds the users `root` and `app`, whose passwords are their names.
pub(crate) fn add_users(client: &Client) {
    let auth = client.auth();
    for name in ["root", "app"] {
        let password = PasswordHash::with_cost(name, 4).expect(WORKS);
        auth.add_user(name, Some(password)).wait().expect(WORKS);
        auth.add_role(name).wait().expect(WORKS);
        auth.grant_role(name, name).wait().expect(WORKS);
    }
    auth.grant("app", Permission::prefix("app/", Access::ReadWrite)).wait().expect(WORKS);
}

/// Repeats `status` until its summary is this one. Returns the result and the exit status.
pub(crate) fn status_when(site: &Site, arguments: &str, summary: &str) -> (Value, Option<i32>) {
    for _ in 0..2000 {
        let output = site.quorate(&format!("status --json {arguments}")).output().expect(WORKS);
        let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        if status["summary"] == summary {
            return (status, output.status.code());
        }
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    panic!("the status is not {summary:?}: {}", site.text(&format!("status {arguments}")));
}

#[test]
fn status_follows_a_cluster_until_it_has_no_quorum() {
    let site = Site::new();
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let [a, b, c] = names.map(|name| {
        let config = Config::in_memory(&MemoryData::new()).named(name).zone(format!("zone-{name}"));
        let config = config.compact_when_full(false);
        Node::open(config.in_process(&hub).cluster(Cluster::of_names("t", names))).expect(WORKS)
    });
    let gateway = Gateway::builder(&a).listen("http://127.0.0.1:0").serve().expect(WORKS);
    add_users(&a);
    a.auth().enable().wait().expect(WORKS);
    site.refuses(&format!("status {}", gateway.urls()[0]), 1, &["--user"]);
    let access = format!("{} --user app:app", gateway.urls()[0]);
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect(WORKS);
    let both = format!("http://{},{access}", silent.local_addr().expect(WORKS));
    let (status, code) = status_when(&site, &both, "1 more voter can fail");
    assert_eq!((&status["members"][2]["zone"], code), (&json!("zone-c"), Some(0)));

    a.raise_alarm(b.member_id(), AlarmType::NoSpace).wait().expect(WORKS);
    c.kill();
    let (status, code) = status_when(&site, &access, "no further voter can fail");
    assert_contains(
        &status["problems"].to_string(),
        &["quota was reached at b", "member c does not respond"],
    );
    assert_eq!(code, Some(1));

    b.kill();
    let (status, code) = status_when(&site, &access, "there is no quorum: b and c do not respond");
    let states = [0, 1, 2].map(|index| status["members"][index]["state"].clone());
    assert_eq!(states, ["responding", "silent", "silent"]);
    assert_contains(&status["advice"].to_string(), &["force-new-cluster"]);
    assert_eq!(code, Some(1));
}

#[test]
fn the_deletions_of_one_user_are_found_and_undone_beside_a_live_key() {
    let site = Site::new();
    let server = TestServer::open(&site, "data");
    let node = &server.node;
    add_users(node);
    let puts = (0..120).map(|number| put(format!("app/{number}"), "old"));
    puts.fold(node.txn(), |txn, put| txn.then(put)).commit().wait().expect(WORKS);
    for number in 0..120 {
        node.as_user("app").delete(format!("app/{number}")).wait().expect(WORKS);
        node.put("app/0", number.to_string()).wait().expect(WORKS);
    }
    node.auth().enable().wait().expect(WORKS);
    let keys = format!("{} app/ --user app:app", server.url());
    let rows = site.json_lines(&format!("history {keys}"));
    assert_eq!((rows.len(), &rows[240]["created"]), (241, &json!(120)));
    assert_eq!(site.json(&format!("history {keys} --deletions --limit 1"))["user"], "app");
    assert_eq!(site.json(&format!("history {keys} --after 1h --by app --count"))["deleted"], 120);
    assert_eq!(site.json(&format!("diff {keys} --from 2 --count"))["deleted"], 119);

    let undo = format!("undo {keys} --after 2 --by app");
    assert_contains(&site.text(&undo), &["119", "app/0", "Nothing was changed"]);
    site.refuses(&format!("{undo} --yes"), 1, &["app/0", "--conflicts skip"]);
    assert_eq!(site.json(&format!("{undo} --yes --conflicts skip"))["put"], 119);
    let live = json!({ "kind": "updated", "key": "app/0", "before": "old", "after": "119" });
    assert_eq!(site.json_lines(&format!("diff {keys} --from 2")), [live]);
    site.text(&format!("undo {keys} --revisions 3,5-5 --yes --conflicts overwrite"));
    assert_eq!(site.text(&format!("diff {keys} --from 2")), "");
    let all = format!("undo {} --all --user app:app --revisions 2 --yes", server.url());
    site.refuses(&all, 1, &["permission denied"]);
    server.close();
}

#[test]
fn a_difference_has_whole_values_and_takes_the_times_of_the_history() {
    let site = Site::new();
    let server = TestServer::open(&site, "data");
    let url = server.url();
    server.node.put(&b"\xff"[..], "first").wait().expect(WORKS);
    let time = loop {
        let row = site.json(&format!("history {url}"));
        assert_eq!(row["prefix_base64"], "/w==");
        if let Some(time) = row["time"].as_str() {
            break time.to_owned();
        }
    };
    for number in 0..6 {
        server.node.put(number.to_string(), "v".repeat(1 << 20)).wait().expect(WORKS);
    }
    let rows = site.json_lines(&format!("diff {url} --from {time}"));
    let sizes: Vec<_> = rows.iter().map(|row| row["after"].as_str().map(str::len)).collect();
    assert_eq!(sizes, [Some(1 << 20); 6]);
    let earlier = time.replace('Z', "+01:00");
    site.refuses(
        &format!("undo {url} --all --after {earlier}"),
        1,
        &["oldest point is revision 1"],
    );
    site.refuses(&format!("history {url} --after 5 --until 3"), 1, &["ends before"]);
    for (arguments, status, word) in [
        ("--revisions 2", 2, "--all"),
        ("--all", 2, "--revisions"),
        ("--all --revisions 5-3", 2, "FIRST-LAST"),
        ("--all --after 2026-03-01T02:30:00", 2, "zone"),
        ("--all --revisions 99", 1, "99"),
        ("other/ --revisions 2", 1, "no such revision"),
    ] {
        site.refuses(&format!("undo {url} {arguments} --yes"), status, &[word]);
    }
    server.close();
}

#[test]
fn the_next_member_is_asked_while_the_first_is_silent() {
    let site = Site::new();
    let server = TestServer::open(&site, "data");
    server.node.put("key", "").wait().expect(WORKS);
    let silent = [0; 2].map(|_| TcpListener::bind("127.0.0.1:0").expect(WORKS));
    let [first, second] = silent.each_ref().map(|it| it.local_addr().expect(WORKS));
    let mut command = site.quorate(&format!("history http://{first},http://{second}"));
    let mut waiting = command.spawn().expect(WORKS);
    let [mut call, _next] = silent.each_ref().map(|it| it.accept().expect(WORKS).0);
    call.set_nonblocking(true).expect(WORKS);
    let end = call.read_to_end(&mut Vec::new()).map_err(|it| it.kind());
    waiting.kill().and_then(|()| waiting.wait()).expect(WORKS);
    assert_eq!(end, Err(ErrorKind::WouldBlock), "the first call is still open");
    assert_eq!(site.json_lines(&format!("history http://{first},{}", server.url())).len(), 1);
    server.close();
}

#[test]
fn etcd_is_refused_with_the_reason() {
    with_each_etcd(|tools, site| {
        let etcd = tools.start(site, "etcd", &[]);
        site.refuses(&format!("status {}", etcd.url()), 1, &["needs a member of Quorate"]);
    });
}
