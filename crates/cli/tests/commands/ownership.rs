//! Commands that only look write nothing, and root leaves no file that the service cannot open.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

use quorate::repair::force_new_cluster;
use quorate::settings::Engine;
use quorate::{Config, Node};

use crate::inspecting::files;
use crate::program::{ENGINES, Site, WORKS, succeeded};

const LOOKING: [&str; 6] = [
    "compare data",
    "force-new-cluster data",
    "backup data backup",
    "export data snapshot",
    "inspect data",
    "inspect data hash",
];

const SERVICE: u32 = 65_534;

/// Returns a folder and everything in it.
fn all_paths(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten();
    let mut all: Vec<_> =
        entries.flat_map(|entry| all_paths(&entry.expect(WORKS).path())).collect();
    all.push(path.to_owned());
    all.sort();
    all
}

/// Returns whether the test may change owners and mount folders.
fn is_root(site: &Site) -> bool {
    let probe = site.command("unshare", "--mount true").output();
    let is_root = probe.is_ok_and(|output| output.status.success());
    assert!(is_root || std::env::var_os("QUORATE_REQUIRE_PEERS").is_none(), "it needs root");
    is_root
}

fn give_to_service(path: &Path) {
    all_paths(path).iter().for_each(|it| lchown(it, Some(SERVICE), Some(SERVICE)).expect(WORKS));
}

fn of_others(path: &Path) -> Vec<PathBuf> {
    let owner = |path: &PathBuf| path.metadata().map(|it| (it.uid(), it.gid())).expect(WORKS);
    all_paths(path).into_iter().filter(|path| owner(path) != (SERVICE, SERVICE)).collect()
}

#[test]
fn commands_that_only_look_change_nothing() {
    for &engine in ENGINES {
        let site = Site::with_member(engine);
        let data = site.path("data");
        let changed_at = |path: &PathBuf| path.metadata().map(|it| it.ctime_nsec()).unwrap();
        let state = || (files(&data), all_paths(&data).iter().map(changed_at).collect::<Vec<_>>());
        // A copy of a folder may lack it.
        fs::remove_file(data.join("RESERVE")).unwrap();
        let before = state();
        for line in LOOKING {
            site.text(line);
            assert!(state() == before, "{line} changes the folder of {engine}");
        }
        site.refuses("backup data other --scratch absent", 1, &["in absent", "--scratch"]);
    }
}

#[test]
fn commands_that_only_look_work_on_a_read_only_mount() {
    for &engine in ENGINES {
        let site = Site::with_member(engine);
        if !is_root(&site) {
            return;
        }
        let script = LOOKING.map(|line| format!(" && \"$0\" {line}")).concat();
        let script = format!("mount --bind -o ro data data && ! touch data/file{script}");
        let mut command = site.command("unshare", "--mount sh -c");
        succeeded(
            &script,
            &command.args([&script, env!("CARGO_BIN_EXE_quorate")]).output().unwrap(),
        );
        assert_eq!(site.json("verify backup")["revision"], 7);
    }
}

#[test]
fn commands_of_root_that_write_keep_the_owner() {
    for &engine in ENGINES {
        let site = Site::with_member(engine);
        if !is_root(&site) {
            return;
        }
        site.text("backup data backup");
        site.text("export data snapshot");
        fs::rename(site.path("data/log"), site.path("log")).unwrap();
        symlink(site.path("log"), site.path("data/log")).unwrap();
        for folder in ["data", "restored", "imported"] {
            fs::create_dir_all(site.path(folder)).unwrap();
            give_to_service(&site.path(folder));
        }
        lchown(site.path("log"), Some(SERVICE), Some(SERVICE)).unwrap();
        let other = ENGINES.iter().find(|it| **it != engine).unwrap_or(&engine);
        for (line, folder) in [
            ("force-new-cluster data --yes".to_owned(), "data"),
            (format!("convert-engine data {other}"), "data"),
            (format!("restore backup restored --engine {engine}"), "restored"),
            (format!("import snapshot imported --engine {engine}"), "imported"),
        ] {
            site.text(&line);
            assert_eq!(of_others(&site.path(folder)), [] as [PathBuf; 0], "{line} of {engine}");
        }
    }
}

#[test]
fn other_files_of_root_are_not_given_away() {
    let site = Site::with_member(Engine::Checkpoint);
    if !is_root(&site) {
        return;
    }
    give_to_service(&site.path("data"));
    let kept = ["scratch", "linked", "named-twice", "data/notes.txt"].map(|name| site.path(name));
    kept[1..].iter().for_each(|path| fs::write(path, "").unwrap());
    symlink(&kept[0], site.path("data/FOLDER")).unwrap();
    symlink(&kept[1], site.path("data/FILE")).unwrap();
    fs::hard_link(&kept[2], site.path("data/TWICE")).unwrap();
    site.text("force-new-cluster data --yes");
    assert_eq!(kept.map(|path| path.metadata().unwrap().uid()), [0; 4]);
}

#[test]
fn a_plan_keeps_the_member_away_and_is_carried_out_on_the_folder() {
    for &engine in ENGINES {
        let site = Site::with_member(engine);
        let config = Config::new(site.path("data"));
        let plan = force_new_cluster(&config).unwrap();
        assert!(Node::open(config.clone()).is_err_and(|error| error.is_retryable()));
        let cluster = plan.carry_out().unwrap();
        let node = Node::open(config).unwrap();
        assert_eq!(node.cluster_id(), cluster);
        assert_eq!(node.get("/app/config/color").wait().unwrap().unwrap().value, "green");
    }
}
