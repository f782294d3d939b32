//! Tests of an application that changes its working folder and starts other processes.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate::{ByteSize, Config, Node};
use tempfile::TempDir;

use super::process::{Child, Conditions, is_child, planned, say};

#[test]
fn a_member_keeps_the_folder_where_it_was_opened() {
    if is_child(MOVED) {
        return live_and_move();
    }
    let folder = TempDir::new().expect("a temporary folder");
    let plan = [("FOLDER", folder.path().display().to_string())];
    let mut child = Child::start(MOVED, &plan, &Conditions::default());
    let reported: Vec<String> = std::iter::from_fn(|| child.line()).collect();
    assert!(reported.iter().any(|line| line == "closed"), "{reported:?}");
    let node = Node::open(Config::new(folder.path().join("data"))).expect("it is there");
    assert!(node.get(LAST).wait().expect("read").is_some());
}

/// Opens a member in a relative folder, and changes the working folder.
fn live_and_move() {
    std::env::set_current_dir(planned("FOLDER")).expect("it is there");
    let config =
        Config::new("data").flush_after_size(ByteSize::kib(64)).write_buffer_size(ByteSize::mib(1));
    let node = Node::open(config).expect("opens");
    std::env::set_current_dir("/").expect("it is there");
    for number in 0..=LAST_NUMBER {
        node.put(format!("{number}"), vec![b'v'; 10_000]).wait().expect("written");
    }
    node.close().wait().expect("closes");
    say("\nclosed");
}

#[test]
fn child_processes_inherit_no_files_of_a_member() {
    let folder = TempDir::new().expect("a temporary folder");
    let node = Node::open(Config::new(folder.path())).expect("opens");
    node.put("k", "v").wait().expect("written");
    let path = folder.path().canonicalize().expect("it is there");
    assert!(!files_below(&path, "/proc/self/fd").is_empty(), "a member has open files");
    let mut command = Command::new("sh");
    command.args(["-c", "echo; exec sleep 600"]).stdout(Stdio::piped());
    let mut sleeper = command.spawn().expect("starts");
    // `spawn` may return before the system has closed the files that are not inherited.
    sleeper.stdout.as_mut().expect("it is a pipe").read_exact(&mut [0]).expect("it runs");
    let inherited = files_below(&path, &format!("/proc/{}/fd", sleeper.id()));
    sleeper.kill().expect("it runs");
    sleeper.wait().expect("it was started here");
    assert!(inherited.is_empty(), "{inherited:?}");
}

/// Returns the files below `folder` that a process has open.
fn files_below(folder: &Path, descriptors: &str) -> Vec<PathBuf> {
    let open = fs::read_dir(descriptors).expect("the process runs");
    let paths = open.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    paths.filter(|path| path.starts_with(folder)).collect()
}

const MOVED: &str = "storage_tier::surroundings::a_member_keeps_the_folder_where_it_was_opened";
const LAST_NUMBER: u32 = 400;
const LAST: &str = "400";
