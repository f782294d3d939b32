//! The output and refusals of `inspect`.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use quorate::settings::Engine;
use quorate::{Config, Node};
use serde_json::json;

use crate::program::{ENGINES, Site, WORKS, assert_contains};

pub(crate) fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(folder).expect(WORKS).map(|entry| entry.expect(WORKS).path());
    let read = |path: PathBuf| match path.is_dir() {
        true => files(&path),
        false => BTreeMap::from([(path.clone(), fs::read(&path).expect(WORKS))]),
    };
    paths.flat_map(read).collect()
}

#[test]
fn the_summary_explains_every_file_and_changes_none() {
    for &engine in ENGINES {
        let site = Site::with_member(engine);
        let before = files(&site.path("data"));
        let summary = site.json("inspect data");
        assert_eq!(
            (&summary["engine"], &summary["revision"]),
            (&json!(engine.to_string()), &json!(7))
        );
        assert_eq!(summary["members"][0]["id"], summary["member"]);
        assert_eq!((&summary["key_count"], &summary["lease_count"]), (&json!(3), &json!(1)));
        assert_eq!(summary["largest_prefixes"][0]["prefix"], "/app/config/");
        assert_eq!(summary["files"].as_array().unwrap().len(), before.len());
        let text = site.text("inspect data");
        assert_contains(&text, &["0000000000000abc", "read prefix \"/app/\"", "Raft log: entries"]);
        assert!(!text.contains("unknown") && !text.contains("$2"), "{text}");
        site.text("inspect data log");
        site.text("export data snapshot");
        assert!(files(&site.path("data")) == before, "the folder of {engine} has changed");
    }
}

#[test]
fn the_summary_explains_the_files_of_a_replica() {
    let site = Site::with_member(Engine::Checkpoint);
    for name in ["replica", "replica.lock", "CONTINUE", "aside-1/IDENTITY", "kept-2/log/LOCK"] {
        let path = site.path("data").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "").unwrap();
    }
    let text = site.text("inspect data");
    assert_contains(&text, &["kept-2/log/LOCK", "may have writes which the cluster lacks"]);
    assert!(!text.contains("unknown"), "{text}");
}

#[test]
fn keys_values_and_history_are_the_same_in_a_folder_and_in_both_kinds_of_files() {
    let site = Site::with_member(ENGINES[0]);
    site.text("backup data backup");
    site.text("export backup snapshot");
    let hash = site.json("inspect data hash");
    for source in ["data", "backup", "snapshot"] {
        let text = |subject: &str| site.text(&format!("inspect {source} {subject}"));
        let expected = "key\tcreate revision\tmod revision\tversion\tlease\tvalue size\n\
            \\x00\\xff\\x1b[2J\t6\t6\t1\t-\t2\n\
            /app/config/color\t2\t3\t2\t-\t5\n\
            /locks/a\t7\t7\t1\t0000000000000abc\t4\n";
        assert_eq!(text("keys"), expected);
        assert_contains(&text("keys /app/ --revision 4"), &["/app/gone"]);
        assert_eq!(text("get /app/config/color --revision 2"), "red");
        let binary = site.json(&format!("inspect {source} get --hex 00ff1b5b324a"));
        assert_eq!(binary["value_base64"], "/go=");
        let history = site.json_lines(&format!("inspect {source} history /app/gone"));
        let changes: Vec<_> = history.iter().map(|it| (&it["change"], &it["value"])).collect();
        assert_eq!(changes, [(&json!("put"), &json!("soon")), (&json!("delete"), &json!(""))]);
        assert_eq!(site.json(&format!("inspect {source} hash")), hash);
        assert_eq!(site.json(&format!("inspect {source}"))["users"][0]["name"], "app");
    }
}

#[test]
fn other_users_cannot_read_the_temporary_copy() {
    let site = Site::new();
    let node = Node::open(Config::new(site.path("data"))).unwrap();
    node.put("k", vec![7; 1 << 20]).wait().unwrap();
    node.close().wait().unwrap();
    // The program waits while its output fills the pipe.
    let mut child = site.quorate("inspect data get k").stdout(Stdio::piped()).spawn().unwrap();
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    let copy = fs::read_dir(site.path("scratch")).unwrap().next().unwrap().unwrap();
    assert_eq!(copy.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    drop(child.stdout.take());
    assert!(child.wait().unwrap().success() && !copy.path().exists(), "a closed pipe is no error");
}

#[test]
fn the_log_is_decoded_without_secrets() {
    let site = Site::with_member(Engine::Checkpoint);
    let text = site.text("inspect data log");
    assert_contains(&text, &["Put\tapplication\t\"/app/gone\" = \"soon\"", "AddUser user \"app\""]);
    assert!(!text.contains("$2") && !text.contains('\x1b'), "{text}");
    let last = site.json("inspect data")["log_last"].clone();
    let entries = site.json_lines(&format!("inspect data log --from {last}"));
    assert!(!entries.is_empty() && entries.iter().all(|entry| entry["index"] == last));
}

#[test]
fn refusals_say_what_to_do() {
    let site = Site::with_member(Engine::Checkpoint);
    site.text("backup data backup");
    site.refuses("inspect data get absent", 1, &["no key \"absent\"", "`history`"]);
    site.refuses("inspect data keys --revision 99", 1, &["99", "shows the revisions"]);
    site.refuses("inspect data get --hex 0g", 2, &["two hexadecimal digits"]);
    site.refuses("inspect backup log", 2, &["has no log"]);
    site.refuses("inspect scratch", 1, &["is no data folder"]);
    site.refuses("inspect data keys --scratch absent", 1, &["cannot create a folder in absent"]);
    let node = Node::open(Config::new(site.path("data"))).unwrap();
    site.refuses("inspect data keys", 1, &["in use by a member", "quorate export URL"]);
    node.close().wait().unwrap();
}

#[test]
fn the_files_of_a_damaged_folder_are_still_listed() {
    let site = Site::with_member(Engine::Checkpoint);
    fs::write(site.path("data/WATERMARK"), "damaged").unwrap();
    fs::write(site.path("data/notes.txt"), "").unwrap();
    let output = site.quorate("inspect data").output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert_contains(&String::from_utf8_lossy(&output.stdout), &["notes.txt", "unknown"]);
    assert_contains(&String::from_utf8_lossy(&output.stderr), &[" data/WATERMARK"]);
}
