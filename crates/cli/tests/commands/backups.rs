//! Backups, repairs, and the commands that need no data.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use quorate::hub::Hub;
use quorate::settings::Engine;
use quorate::{Archive, Config, Node, Replica, Replicas};
use serde_json::{Value, json};

use crate::program::{ENGINES, Site, assert_contains, succeeded};
use crate::servers::with_each_etcd;

#[test]
fn both_kinds_of_files_are_verified_and_restored_from_paths_and_streams() {
    let site = Site::with_member(ENGINES[0]);
    let cluster = site.json("backup data backup")["cluster"].clone();
    assert_contains(
        &site.text("export data snapshot"),
        &["snapshot contains revision 7 of cluster"],
    );
    for file in ["backup", "snapshot"] {
        assert_contains(&site.text(&format!("verify {file}")), &["is valid", "made at 20"]);
        assert_eq!(site.json(&format!("verify {file}"))["cluster"], cluster);
        site.text(&format!("restore {file} {file}-path --keep-revisions --bump-revision 100"));
        for line in ["verify -".to_owned(), format!("restore - {file}-stream")] {
            let output = site.quorate(&line).stdin(File::open(site.path(file)).unwrap()).output();
            assert_contains(&succeeded(&line, &output.unwrap()), &["revision 7"]);
        }
        for (folder, revisions) in [("path", 108..109), ("stream", 1 << 50..1 << 53)] {
            let node = Node::open(Config::new(site.path(&format!("{file}-{folder}")))).unwrap();
            assert_eq!(node.get("/app/config/color").wait().unwrap().unwrap().value, "green");
            assert!(revisions.contains(&node.put("k", "v").wait().unwrap().header.revision));
        }
    }
}

#[test]
fn nothing_is_replaced_and_failures_leave_no_file() {
    let site = Site::with_member(Engine::Checkpoint);
    site.text("backup data backup");
    site.refuses("backup data backup", 1, &["already exists", "never replaced"]);
    site.refuses("export data backup", 1, &["already exists"]);
    site.refuses("restore backup data", 1, &["Choose a new folder"]);
    site.refuses("backup absent other", 1, &["IDENTITY"]);
    site.refuses("export absent other", 1, &["cannot read absent"]);
    assert_eq!(fs::read_dir(site.path("")).unwrap().count(), 3, "data, backup and scratch");
    fs::write(site.path("short"), &fs::read(site.path("backup")).unwrap()[..200]).unwrap();
    site.refuses("verify short", 1, &["truncated at byte 200", "save the file again"]);
    site.refuses("verify data", 2, &["is a folder"]);
    site.refuses("restore backup new --member a", 2, &["NAME=URL"]);
}

#[test]
fn folders_are_compared_forced_and_converted() {
    let site = Site::with_member(Engine::Checkpoint);
    let compared = site.json("compare absent data");
    assert_eq!(
        (&compared["newest"], &compared["folders"][1]["entries_behind"]),
        (&json!("data"), &json!(0))
    );
    assert_contains(&site.text("compare data"), &["NEWEST"]);
    site.refuses("compare absent", 1, &["no folder is the newest"]);

    let cluster = || site.json("inspect data")["cluster"].clone();
    let old = cluster();
    assert_contains(&site.text("force-new-cluster data"), &["Nothing was changed"]);
    assert_eq!(cluster(), old);
    let forced = site.json("force-new-cluster data --yes");
    assert_eq!((&forced["old_cluster"], &forced["new_cluster"]), (&old, &cluster()));
    assert_ne!(cluster(), old);
    let old = cluster();
    assert_contains(&site.text("detach-copy data"), &["in this copy", "Nothing was changed"]);
    assert_eq!(cluster(), old);
    assert_eq!(site.json("detach-copy data --yes")["new_cluster"], cluster());
    assert_ne!(cluster(), old);
    site.refuses("force-new-cluster absent", 1, &["IDENTITY"]);

    if cfg!(feature = "rocksdb") {
        assert_eq!(site.text("convert-engine data rocksdb"), "data has the engine rocksdb\n");
        assert_eq!(site.json("inspect data")["engine"], "rocksdb");
    } else {
        site.refuses("convert-engine data rocksdb", 2, &["the feature `rocksdb` is disabled"]);
    }
    site.refuses("convert-engine data sqlite", 2, &["checkpoint or rocksdb"]);
}

#[test]
fn errors_are_json_on_request() {
    let site = Site::new();
    for (line, status) in [("--json verify absent", 1), ("--json sing", 2)] {
        let output = site.quorate(line).output().unwrap();
        let error: Value = serde_json::from_slice(&output.stderr).unwrap();
        assert!(error["error"].is_string() && output.stdout.is_empty(), "{error}");
        assert_eq!(output.status.code(), Some(status));
    }
}

#[test]
fn member_has_the_flags_of_etcd_also_in_the_completions() {
    let site = Site::new();
    assert_contains(&site.text("member --help"), &["--initial-cluster-state"]);
    site.refuses("member --no-such-flag", 2, &["no-such-flag"]);
    for shell in ["bash", "zsh", "fish"] {
        let script = site.text(&format!("completions {shell}"));
        assert_contains(&script, &["force-new-cluster", "listen-client-urls", "switch"]);
    }
    site.refuses("completions dos", 2, &["bash"]);
}

#[test]
fn the_version_is_that_of_member() {
    let site = Site::new();
    let version = site.text("--version");
    assert_contains(&version, &[env!("CARGO_PKG_VERSION"), "cluster version: ", "state format: "]);
    assert_eq!(version, site.text("member --version").replace("member", "quorate"));
}

#[test]
fn bench_measures_each_case_for_each_subject() {
    with_each_etcd(|tools, site| {
        let line =
            format!("bench --duration 10ms --data scratch --etcd {}", tools.program().display());
        let results = site.json(&line)["results"].as_array().unwrap().clone();
        assert_eq!(results.len(), 1 + 4 * 3);
        assert!(results.iter().all(|it| it["per_second"].as_u64() > Some(0)), "{results:?}");
    });
    let site = Site::new();
    let output = site.quorate("bench --duration 10ms").env("PATH", "").output().unwrap();
    assert_contains(&succeeded("bench", &output), &["not found", "append and fsync", "p99 us"]);
    site.refuses("bench --etcd absent", 1, &["cannot run absent"]);
    site.refuses("bench --data absent", 1, &["cannot create a folder in absent"]);
}

#[test]
fn an_archive_is_listed_verified_and_restored() {
    let site = Site::with_member(Engine::Checkpoint);
    site.refuses("archive list archive", 1, &["cannot list archive"]);
    fs::create_dir(site.path("archive")).unwrap();
    site.refuses("archive verify archive", 1, &["has no backup"]);
    let cluster = site.json("backup data file")["cluster"].as_str().unwrap().to_owned();
    let [good, bad] =
        [2, 1].map(|generation| format!("{generation:010}-{cluster:0>16}-9-7.final.backup"));
    fs::rename(site.path("file"), site.path("archive").join(&good)).unwrap();
    assert_contains(&site.text("archive verify archive"), &[&good, "is valid"]);
    fs::write(site.path("archive").join(&bad), "other").unwrap();
    assert_contains(&site.text("archive list archive"), &[&good, &bad, "Generation 2 has a final"]);
    assert_eq!(site.quorate("archive verify archive").output().unwrap().status.code(), Some(1));
    site.refuses(&format!("archive restore archive new --backup {bad}"), 1, &["not a backup"]);
    site.text("archive restore archive new --keep-revisions");
    let node = Node::open(Config::new(site.path("new"))).unwrap();
    assert_eq!(node.put("k", "v").wait().unwrap().header.revision, 8);
}

fn start_with_archive(site: &Site, name: &str) -> Replica {
    let replicas = Replicas::list([name]).voters(1).without_volumes();
    let config = Config::new(site.path(name)).named(name).in_process(&Hub::new());
    let config = config.engine(Engine::Checkpoint).request_timeout(Duration::from_secs(90));
    let replicas = replicas.archive(Archive::folder(site.path("archive")));
    Replica::start(config, replicas).expect("the settings are valid")
}

#[test]
fn a_restore_to_a_time_has_the_state_of_that_time_or_names_the_newest_one() {
    let site = Site::with_member(Engine::Checkpoint);
    fs::create_dir(site.path("archive")).unwrap();
    let replica = start_with_archive(&site, "first");
    let db = replica.client();
    let write = |value| db.put("k", value).wait().unwrap().header.revision;
    let marked_from = |revision| loop {
        let now = SystemTime::now();
        if db.revision_at(now).wait().is_ok_and(|found| found >= revision) {
            return now;
        }
        std::thread::sleep(Duration::from_millis(50));
    };
    let first = write("first");
    replica.on_archived(first).unwrap().wait().unwrap();
    // The first backup is of an earlier second.
    std::thread::sleep(Duration::from_secs(1));
    let times = ["a", "b", "c"].map(|value| marked_from(write(value)));
    marked_from(write("later"));
    let newest = write("last");
    replica.on_archived(newest).unwrap().wait().unwrap();
    let wanted = times.map(|time| db.revision_at(time).wait().unwrap());
    replica.kill();

    for (time, revision) in times.into_iter().zip(wanted) {
        let micros = time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_micros();
        let line = format!("-Ins -d @{}.{:06}", micros / 1_000_000, micros % 1_000_000);
        let time = succeeded(&line, &site.command("date", &line).output().unwrap());
        let restored =
            site.json(&format!("archive restore archive at{revision} --until {}", time.trim()));
        assert_eq!(restored["revision"], revision);
    }
    for point in ["2999-01-01T00:00:00,5+01:00", "1800000000"] {
        let line = format!("--json archive restore archive late --until {point}");
        let output = site.quorate(&line).output().unwrap();
        let error: Value = serde_json::from_slice(&output.stderr).unwrap();
        assert_eq!((output.status.code(), &error["newest_revision"]), (Some(1), &json!(newest)));
    }
    site.text(&format!("archive restore archive late --until {newest}"));
}

#[test]
fn the_log_of_an_archive_is_restored_up_to_a_revision_and_given_up_from_outside() {
    let site = Site::with_member(Engine::Checkpoint);
    fs::create_dir(site.path("archive")).unwrap();
    let start = |name| start_with_archive(&site, name);
    let crashed = start("first");
    let revisions = ["a", "b", "c"].map(|value| {
        let revision = crashed.client().put("k", value).wait().unwrap().header.revision;
        crashed.on_archived(revision).unwrap().wait().unwrap();
        revision
    });
    crashed.kill();
    assert_eq!(site.json("archive restore archive all")["revision"], revisions[2]);
    site.text(&format!("archive restore archive part --until {}", revisions[1]));
    let node = Node::open(Config::new(site.path("part"))).unwrap();
    assert_eq!(node.get("k").wait().unwrap().unwrap().value, "b");
    site.refuses("archive restore archive none --until 2001-01-01T00:00:00Z", 1, &["no backup"]);

    let kept = format!("Kept: revision {}", revisions[2]);
    let preview = site.text("archive continue archive");
    assert_contains(&preview, &["last sign of life", &kept, "may still run", "Use --yes"]);
    assert_contains(&site.text("archive list archive"), &["has not ended"]);
    assert_contains(&site.text("archive continue archive --yes"), &["Done"]);
    let next = start("second");
    let found = next.client().range(quorate::Range::key("k")).wait().unwrap();
    assert!(found.kvs[0].value == "c" && found.header.revision > 1 << 32, "{found:?}");

    let later = ["d", "e"].map(|it| next.client().put("k", it).wait().unwrap().header.revision);
    next.shutdown().wait().unwrap();
    for file in fs::read_dir(site.path("archive")).unwrap().map(Result::unwrap) {
        let name = file.file_name().into_string().unwrap();
        if name.starts_with("0000000002-") && name.ends_with(".backup") {
            fs::remove_file(file.path()).unwrap();
        }
    }
    assert_contains(&site.text("archive verify archive"), &["is valid"]);
    let restored = site.json(&format!("archive restore archive later --until {}", later[0]));
    assert_eq!(restored["revision"], later[0]);
    let lost = format!("archive restore archive lost --until {}", revisions[2] + 1);
    let ends = [format!("at revision {}", revisions[2]), format!("on to revision {}", later[1])];
    site.refuses(&lost, 1, &[&ends[0], &ends[1]]);
}
