//! Tests that the recipes of Go's `clientv3` and of `quorate::recipes` exclude each other.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};

use quorate::recipes::{self, Election, Session};
use quorate::{Client, Range};
use rustix::fs::{FlockOperation, flock};
use tempfile::TempDir;

use crate::TestServer;

/// The directory in which Debian installs the sources of Go libraries.
const SOURCES: &str = "/usr/share/gocode";
const TIMEOUT: Duration = Duration::from_secs(60);
const ROUNDS: u32 = 50;

/// The compiled program in `tests/clients/go`.
struct Go {
    folder: TempDir,
}

impl Go {
    fn build() -> Option<Self> {
        let has_go = Command::new("go").arg("version").output().is_ok();
        if !has_go || !Path::new(SOURCES).join("src/go.etcd.io/etcd/clientv3").exists() {
            let missing = "Go's client of etcd is missing; get it: \
                           `apt-get install golang-go golang-etcd-server-dev`";
            let required = env::var("QUORATE_REQUIRE_PEERS").is_ok_and(|value| value == "1");
            assert!(!required, "{missing}");
            eprintln!("SKIPPED: {missing}");
            return None;
        }
        let folder = TempDir::new().expect("a temporary folder");
        // The first build takes a while; `nice` gives other tests precedence.
        let one_at_a_time = File::create(Path::new(env!("CARGO_TARGET_TMPDIR")).join("go.lock"));
        let one_at_a_time = one_at_a_time.expect("the folder of the build can be written");
        flock(&one_at_a_time, FlockOperation::LockExclusive).expect("a file can be locked");
        let built = Command::new("nice")
            .args(["go", "build", "-o"])
            .arg(folder.path().join("clients"))
            .arg(".")
            .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/clients/go"))
            .envs([("GO111MODULE", "off"), ("GOPATH", SOURCES)])
            .status();
        assert!(built.expect("there is Go").success());
        Some(Self { folder })
    }

    fn start(&self, served: &TestServer, arguments: &[&str]) -> Child {
        Command::new(self.folder.path().join("clients"))
            .args(arguments)
            .env("ENDPOINTS", served.url())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("it was built")
    }
}

/// Both clients increment a number by reading and writing it, which loses increments if both ever
/// hold the lock.
#[test]
fn lock_is_held_by_one_client_at_a_time() {
    let Some(go) = Go::build() else { return };
    let served = TestServer::new();
    let node = &served.node;
    let session = Session::start(node, Duration::from_secs(60)).wait().expect("it is served");
    let lock = recipes::Mutex::new(&session, "turns");
    let first = lock.lock().wait().expect("it is free");
    let mut other = go.start(&served, &["turns", "turns", &ROUNDS.to_string()]);
    until_waiting(node, "turns/", 2);
    first.unlock().wait().expect("it is served");

    for _ in 0..ROUNDS {
        let held = lock.lock().wait().expect("it is served");
        let found = node.get("turns-sum").wait().expect("it is served");
        let sum = found.map_or(0, |kv| {
            str::from_utf8(&kv.value).ok().and_then(|text| text.parse::<u32>().ok()).expect("a sum")
        });
        node.put("turns-sum", (sum + 1).to_string()).wait().expect("it is served");
        held.unlock().wait().expect("it is served");
    }
    assert!(other.wait().expect("it ends").success());
    let sum = node.get("turns-sum").wait().expect("it is served").expect("it was written");
    assert_eq!(sum.value, (2 * ROUNDS).to_string());
}

#[test]
fn leadership_passes_between_clients() {
    let Some(go) = Go::build() else { return };
    let served = TestServer::new();
    let node = &served.node;
    let session = Session::start(node, Duration::from_secs(60)).wait().expect("it is served");
    let election = Election::new("leader");
    let leads = election.campaign(&session, "quorate").wait().expect("there is no other candidate");

    let mut other = go.start(&served, &["lead", "leader", "go"]);
    let mut printed = BufReader::new(other.stdout.take().expect("it is piped")).lines();
    let mut next = || printed.next().expect("it goes on").expect("it is text");
    assert_eq!(next(), "led by quorate");
    until_waiting(node, "leader/", 2);
    leads.resign().wait().expect("it is served");
    assert_eq!(next(), "elected");
    let leader = election.leader(node).wait().expect("it is served").expect("there is a leader");
    assert_eq!(leader.value, "go");

    thread::scope(|scope| {
        let again = scope.spawn(|| election.campaign(&session, "quorate again").wait());
        until_waiting(node, "leader/", 2);
        // The program resigns at the end of its input.
        drop(other.stdin.take());
        drop(again.join().expect("it has not panicked").expect("it is elected"));
    });
    assert!(other.wait().expect("it ends").success());
}

/// Waits until `count` keys are in a queue.
fn until_waiting(client: &Client, prefix: &'static str, count: i64) {
    let until = Instant::now() + TIMEOUT;
    while client.range(Range::prefix(prefix).count_only()).wait().expect("served").count < count {
        assert!(Instant::now() < until, "too few keys below {prefix}");
        thread::sleep(Duration::from_millis(10));
    }
}
