//! The sources and options of `import`.

use std::fs;

use quorate::recipes::JobOptions;
use quorate_kv_api::{KeyValue, PutRequest};
use serde_json::json;

use crate::program::{Site, assert_contains};
use crate::servers::{Client, TestServer, with_each_etcd};

#[test]
fn the_folder_of_a_killed_etcd_includes_what_only_its_log_has() {
    with_each_etcd(|tools, site| {
        let flags = ["--backend-batch-interval=1h", "--enable-v2"];
        let etcd = tools.start(site, "etcd", &flags);
        site.refuses("import etcd data", 1, &["an etcd is running", "give its URL"]);
        let mut client = Client::new(etcd.url());
        client.write(0);
        for line in ["set k v", "rm k --with-value other"] {
            let line = format!("--endpoints {} {line}", etcd.url());
            let mut v2 = site.command(tools.program().with_file_name("etcdctl"), &line);
            v2.env("ETCDCTL_API", "2").output().unwrap();
        }
        for options in ["data", "followed --follow"] {
            let line = format!("import {} {options}", etcd.url());
            site.refuses(&line, 1, &["v2 API", "--leave-behind"]);
        }
        client.grant(77);
        client.put(PutRequest::new("app/last", "acknowledged").lease(77));
        drop(etcd);

        for source in ["etcd", "etcd/member/snap/db"] {
            site.refuses(&format!("import {source} data"), 1, &["v2 API", "--leave-behind"]);
        }
        let imported = site.json("import etcd data --leave-behind");
        assert!(imported["logged_requests"].as_u64() > Some(0), "{imported}");
        assert!(imported["cluster"].is_string(), "{imported}");
        site.text("import etcd/member part --prefix app/ --leave-behind");
        let files = site.json("inspect etcd")["files"].to_string();
        assert!(files.contains("write-ahead log") && !files.contains("unknown"), "{files}");
        let etcd = tools.start(site, "etcd", &flags);
        let mut client = Client::new(etcd.url());
        assert_eq!(Client::new(TestServer::open(site, "data").url()).content(), client.content());
        let mut keys = client.keys(0);
        keys.retain(|kv| kv.key.starts_with(b"app/"));
        assert_eq!(Client::new(TestServer::open(site, "part").url()).keys(0), keys);
    });
}

#[test]
fn the_whole_log_gives_the_state_of_etcd_with_users_and_refusals() {
    with_each_etcd(|tools, site| {
        drop(tools.start(site, "etcd", &[]));
        let database = site.path("etcd/member/snap/db");
        let empty = fs::read(&database).unwrap();
        let etcd = tools.start(site, "etcd", &[]);
        let mut client = Client::new(etcd.url());
        let middle = client.write(0);
        client.compact(middle);
        tools.add_users(site, etcd.url());
        for line in [
            "user passwd app --interactive=false",
            "role add other",
            "role grant-permission other write a b",
            "role revoke-permission other a b",
            "user grant-role machine other",
            "user revoke-role machine other",
            "role delete other",
            "user add gone:gone",
            "user delete gone",
            // The last user counts. etcd logs this request, and refuses it when it applies it.
            "--user=app:second put app/forbidden 1",
        ] {
            fs::write(site.path("password"), "second\n").unwrap();
            let line =
                format!("--endpoints={} --command-timeout=60s --user=root:root {line}", etcd.url());
            let mut command = site.command(tools.program().with_file_name("etcdctl"), &line);
            let output = command.stdin(fs::File::open(site.path("password")).unwrap()).output();
            assert_eq!(output.unwrap().status.success(), !line.contains("forbidden"), "{line}");
        }
        let original = tools.content_behind_users(site, etcd.url(), "second");
        drop(etcd);
        fs::write(&database, empty).unwrap();

        site.text("import etcd data");
        assert_eq!(site.json("inspect data")["roles"].as_array().unwrap().len(), 1);
        let member = TestServer::open(site, "data");
        assert_eq!(tools.content_behind_users(site, member.url(), "second"), original);
    });
}

/// Returns a site with the file `snapshot`, and the keys in it.
fn with_snapshot() -> (Site, Vec<KeyValue>) {
    let site = Site::new();
    let member = TestServer::open(&site, "source");
    let mut client = Client::new(member.url());
    client.write(0);
    site.text(&format!("export {} snapshot", member.url()));
    let keys = client.keys(0);
    member.close();
    (site, keys)
}

#[test]
fn a_prefix_keeps_its_revisions_and_latest_drops_the_history() {
    let (site, keys) = with_snapshot();
    let revision =
        site.json("import snapshot part --prefix app/l --engine checkpoint")["revision"].clone();
    assert_eq!(site.json_lines("inspect part history app/ --prefix").len(), 2);
    let member = TestServer::open(&site, "part");
    let mut client = Client::new(member.url());
    let large: Vec<_> = keys.iter().filter(|kv| kv.key == "app/large").cloned().collect();
    assert_eq!(client.keys(0), large);
    assert_eq!(revision, client.put(PutRequest::new("k", "v")) - 1, "revisions do not go back");

    site.text("import snapshot latest --latest");
    let summary = site.json("inspect latest");
    assert_eq!(summary["compact_revision"], revision);
    assert_eq!(summary["tables"][1]["rows"], keys.len(), "{}", summary["tables"]);
    assert_eq!(Client::new(TestServer::open(&site, "latest").url()).keys(0), keys);
}

#[test]
fn members_that_import_the_same_file_belong_to_one_cluster() {
    let (site, _) = with_snapshot();
    let members = "--initial-cluster a=http://127.0.0.1:1,b=http://127.0.0.1:2";
    let cluster = |folder: &str, options: &str| {
        site.text(&format!("import snapshot {folder} {members} {options}"));
        site.json(&format!("inspect {folder}"))["cluster"].clone()
    };
    let first = cluster("a", "--name a");
    assert_eq!(cluster("b", "--name b"), first);
    assert_ne!(cluster("other", "--name b --latest"), first);
    site.refuses(&format!("import snapshot c {members} --name c"), 2, &["Check --name"]);
}

#[test]
fn keys_are_put_into_a_running_cluster_under_a_prefix() {
    let (site, keys) = with_snapshot();
    let member = TestServer::open(&site, "target");
    member.node.put("own", "stays").wait().unwrap();
    let line = format!("import snapshot --into {} --under old/", member.url());
    assert_eq!(site.json(&line), serde_json::json!({ "keys": keys.len(), "leases": 2 }));
    site.refuses(&line, 1, &["start with \"old/\"", "--overwrite"]);
    assert_contains(&site.text(&format!("{line} --overwrite")), &["keys have been put under"]);
    let mut found = Client::new(member.url()).keys(0);
    assert_eq!(found.pop().unwrap().value, "stays");
    let plain = |kv: &KeyValue, skipped| (kv.key.slice(skipped..), kv.value.clone(), kv.lease != 0);
    assert!(found.iter().map(|kv| plain(kv, 4)).eq(keys.iter().map(|kv| plain(kv, 0))));
}

#[test]
fn keys_that_are_put_into_a_cluster_still_expire_and_timed_jobs_are_refused() {
    let site = Site::new();
    let hour = std::time::Duration::from_hours(1);
    let source = TestServer::open(&site, "source");
    source.node.put_with_ttl("holds/1", "held", hour).wait().unwrap();
    quorate::recipes::Jobs::new(&source.node, "mails")
        .enqueue_with(&"hi".into(), &JobOptions::default().delay(hour))
        .wait()
        .unwrap();
    site.text(&format!("export {} timed", source.url()));

    let target = TestServer::open(&site, "target");
    let line = format!("import timed --into {} --under old/", target.url());
    site.refuses(&line, 1, &["\"mails/\" has delayed or claimed jobs", "--prefix"]);
    site.text(&format!("{line} --prefix holds/"));
    let lease = target.node.get("old/holds/1").wait().unwrap().unwrap().lease;
    assert_eq!(target.node.lease_time_to_live(lease, false).wait().unwrap().granted_ttl, 3_600);
}

#[test]
fn bad_sources_are_refused_with_advice_and_leave_no_data() {
    let (site, _) = with_snapshot();
    let mut file = fs::read(site.path("snapshot")).unwrap();
    fs::write(site.path("short"), &file[..100_000]).unwrap();
    file[1_000_000] ^= 1;
    fs::write(site.path("flipped"), &file).unwrap();
    fs::write(site.path("text"), "no snapshot").unwrap();
    site.refuses("import short data", 1, &["truncated at byte 100000", "save the file again"]);
    site.refuses("import flipped data", 1, &["SHA-256", "another copy"]);
    site.refuses("import text data", 1, &["not a snapshot", "etcdctl snapshot save"]);
    site.refuses("import absent data", 1, &["cannot read absent"]);
    site.refuses("import scratch data", 1, &["is no data folder"]);
    site.refuses("import source data", 2, &["belongs to Quorate already"]);
    site.refuses("import snapshot data --follow", 2, &["needs a URL"]);
    site.refuses("import snapshot data --switch", 2, &["--follow"]);
    site.refuses("import http://127.0.0.1 data", 2, &["http://HOST:PORT"]);
    site.refuses("import https://127.0.0.1:1 data", 2, &["needs --cacert"]);
    assert!(!site.path("data").exists());
    site.refuses("import snapshot source", 1, &["never replaced"]);
}

/// The files are snapshots of etcd 3.7.1, and of an etcd 3.6.14 that was restored with
/// `--bump-revision 1000000 --mark-compacted`. The hashes are theirs.
#[test]
fn snapshots_of_a_newer_and_of_a_bumped_etcd_keep_their_hashes() {
    let newer = &include_bytes!("../snapshots/etcd-3.7.db")[..];
    let bumped = &include_bytes!("../snapshots/etcd-3.6-bumped.db")[..];
    for (file, revision, compacted, hash, keys) in [
        (newer, 6, -1, 3_703_909_417_u32, "shop/k1 5 shop/k3 4"),
        (bumped, 1_000_007, 1_000_006, 184_000_519, "shop/k1 5 shop/k3 4 shop/k4 1000007"),
    ] {
        let site = Site::new();
        fs::write(site.path("file"), file).unwrap();
        assert_eq!(site.json("verify file")["revision"], revision);
        for line in [
            "import file imported --engine checkpoint",
            "restore file restored --keep-revisions",
            "backup imported backup",
            "restore backup again --keep-revisions",
            "detach-copy again --yes",
            "export again exported",
        ] {
            site.text(line);
        }
        let expected = json!({"hash": hash, "revision": revision, "compact_revision": compacted});
        for source in ["file", "imported", "restored", "again", "exported"] {
            assert_eq!(site.json(&format!("inspect {source} hash")), expected, "{source}");
        }
        let served = TestServer::open(&site, "imported");
        let mut client = Client::new(served.url());
        let show = |kv: &KeyValue| format!("{} {}", kv.key.escape_ascii(), kv.mod_revision);
        assert_eq!(client.keys(0).iter().map(show).collect::<Vec<_>>().join(" "), keys);
        assert_eq!(client.content().hash, hash);
    }
}

#[test]
fn a_bumped_etcd_is_followed_and_has_the_same_hash_after_a_compaction() {
    with_each_etcd(|tools, site| {
        fs::write(site.path("file"), include_bytes!("../snapshots/etcd-3.6-bumped.db")).unwrap();
        site.text("export file exported");
        tools.etcdutl(site, "snapshot restore exported --data-dir etcd");
        let etcd = tools.start(site, "etcd", &[]);
        let mut client = Client::new(etcd.url());
        assert_eq!(client.content().hash, 184_000_519);
        // The record of the bump is all that the compaction keeps.
        tools.etcdctl(site, etcd.url(), "del shop/ --prefix");
        let revision = client.put(PutRequest::new("k", "v"));
        client.compact(revision - 1);
        site.text(&format!("import {} data --follow --switch", etcd.url()));
        assert_eq!(Client::new(TestServer::open(site, "data").url()).content(), client.content());
    });
}
