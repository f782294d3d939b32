//! Tests of the readiness notification of members, and of clients that connect right after it.

use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use quorate_etcd_tests::etcd::binaries;

use crate::cluster::{Cluster, TIMEOUT, put, skip, text};

/// Returns every `etcdctl` that comes with an etcd.
fn etcdctls() -> Vec<std::path::PathBuf> {
    let peers = binaries().unwrap_or_else(|cause| panic!("{cause}"));
    let programs = peers.into_iter().map(|peer| peer.path.with_file_name("etcdctl"));
    let programs: Vec<_> = programs.filter(|program| program.exists()).collect();
    if programs.is_empty() {
        skip("there is no etcd with its etcdctl");
    }
    programs
}

/// Waits until the member notifies its service manager that it is ready.
fn until_ready(manager: &UnixDatagram, log: &std::path::Path) {
    manager.set_read_timeout(Some(TIMEOUT)).expect("the timeout is valid");
    let mut received = [0; 256];
    let size = manager.recv(&mut received).unwrap_or_else(|error| panic!("{error}; {}", text(log)));
    assert!(
        received[..size].starts_with(b"READY=1"),
        "{:?}",
        received[..size].escape_ascii().to_string()
    );
}

#[test]
fn clients_can_use_all_members_that_are_ready() {
    let mut cluster = Cluster::new(3, "http", &[]);
    let managers: Vec<UnixDatagram> = (0..3)
        .map(|slot| {
            let socket = cluster.folder.path().join(format!("manager-{slot}"));
            let member = &mut cluster.members[slot];
            member.variables.push(("NOTIFY_SOCKET", socket.display().to_string()));
            UnixDatagram::bind(socket).expect("the folder is there")
        })
        .collect();
    cluster.start_all();
    for (slot, manager) in managers.iter().enumerate() {
        until_ready(manager, &cluster.log(slot));
    }
    for program in etcdctls() {
        for member in &cluster.members {
            let mut command = Command::new(&program);
            command.env("ETCDCTL_API", "3").args(["--endpoints", &member.client_url]);
            command.args(["endpoint", "health", "--cluster", "--command-timeout=60s"]);
            let output = command.output().expect("the program can be run");
            let said =
                String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            assert_eq!(said.matches("is healthy").count(), 3, "{program:?}: {said}");
        }
    }
}

#[test]
fn watches_begin_while_a_cluster_starts() {
    let mut cluster = Cluster::new(3, "http", &[]);
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_served(slot));
    for program in etcdctls() {
        (0..3).for_each(|slot| cluster.kill(slot));
        cluster.start_all();
        // A client that connects before the member listens only retries after a while.
        let until = Instant::now() + TIMEOUT;
        while (0..3).any(|slot| cluster.page(slot, "/version").is_none()) {
            assert!(Instant::now() < until, "{}", text(&cluster.log(0)));
            thread::sleep(Duration::from_millis(5));
        }
        let watch = |slot: usize| {
            let mut command = Command::new(&program);
            command.env("ETCDCTL_API", "3").stdin(Stdio::null()).stdout(Stdio::piped());
            command.args(["--endpoints", &cluster.members[slot].client_url]);
            command.args(["watch", "--prefix", "k", "--", "sh", "-c", "echo got; kill $PPID"]);
            command.spawn().expect("the program can be run")
        };
        let watches: Vec<_> = (0..3).map(watch).collect();
        (0..3).for_each(|slot| cluster.until_served(slot));
        let mut client = cluster.client(0);
        for watch in watches {
            let mut watch = watch;
            // The start of a watch cannot be observed, so there must always be a new event.
            while watch.try_wait().expect("it is a child of this process").is_none() {
                assert!(put(&mut client, "k", "v"), "the cluster serves");
                assert!(Instant::now() < until, "a watch received nothing");
                thread::sleep(Duration::from_millis(20));
            }
            let output = watch.wait_with_output().expect("it has ended");
            let said = String::from_utf8_lossy(&output.stdout).into_owned();
            assert!(said.contains("got"), "{program:?} gave up: {said}");
        }
    }
}
