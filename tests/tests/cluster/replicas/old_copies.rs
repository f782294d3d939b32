//! A quorum of replicas that is set back to old copies of its folders.

use std::process::Command;
use std::{assert_matches, fs};

use quorate::Error;
use quorate::error::RemoteError;
use quorate::replicas::WaitCause;

use super::fleet::{Fleet, WAIT_MAX, eventually};

/// Returns a fleet in which only the stand-by 1 has the key `new`, which the client 2 has written.
/// The voter 0 has an old copy, and has written `later` after further starts.
fn set_back() -> Fleet {
    let mut fleet = Fleet::running(1);
    fleet.client(0).put("old", "").wait().expect("it serves");
    fleet.start(1);
    fleet.await_roles([1, 1, 0]);
    fleet.kill(0);
    let copy = fleet.path(0).with_extension("copy");
    let copied = Command::new("cp").arg("-a").args([&fleet.path(0), &copy]).status();
    assert!(copied.expect("cp runs").success());
    restart(&mut fleet);
    fleet.start(2);
    fleet.await_roles([1, 1, 1]);
    fleet.client(2).put("new", "").wait().expect("it serves");
    let standby = fleet.replica(1).operator().expect("it has a member");
    // The second write makes the commit index of the first one durable.
    (0..2).for_each(|_| drop(standby.put("new", "").wait().expect("it serves")));
    (0..2).for_each(|pod| fleet.kill(pod));

    fs::remove_dir_all(fleet.path(0)).expect("the folder exists");
    fs::rename(copy, fleet.path(0)).expect("the copy exists");
    restart(&mut fleet);
    fleet.kill(0);
    restart(&mut fleet);
    (0..20).for_each(|_| drop(fleet.client(0).put("later", "").wait().expect("it serves")));
    restart_after_loss(&mut fleet, 2);
    fleet.start(1);
    for pod in 0..3 {
        fleet.await_cause(
            pod,
            |cause| matches!(cause, WaitCause::Diverged { survivor, .. } if survivor == "shop-1"),
        );
    }
    fleet
}

fn restart(fleet: &mut Fleet) {
    fleet.start(0);
    fleet.replica(0).on_ready().wait().expect("it runs");
}

/// Checks that a replica stops because its client has seen another history, and starts it again.
fn restart_after_loss(fleet: &mut Fleet, pod: usize) {
    let stopped = fleet.replica(pod).on_stop().wait_timeout(WAIT_MAX);
    assert_matches!(stopped, Some(Err(Error::Remote(RemoteError::HistoryLost))));
    fleet.kill(pod);
    fleet.start(pod);
}

fn check_keys(fleet: &Fleet, expected: [bool; 3]) {
    fleet.await_roles([1, 1, 1]);
    let exists = |key| fleet.client(2).get(key).wait().expect("it serves").is_some();
    assert_eq!(["old", "new", "later"].map(exists), expected);
}

#[test]
fn the_operator_returns_to_the_newer_data() {
    let mut fleet = set_back();
    fs::write(fleet.path(1).join("CONTINUE"), "").unwrap();
    restart_after_loss(&mut fleet, 0);
    check_keys(&fleet, [true, true, false]);
    let kept = fleet.path(0).join("kept-1");
    assert!(kept.join("log").exists());
    let has_problem = || fleet.replica(0).problems().iter().any(|it| it.name() == "writes_aside");
    eventually(has_problem, |has| *has);
    fs::remove_dir_all(kept).unwrap();
    eventually(has_problem, |has| !has);
}

#[test]
fn the_operator_keeps_the_old_data() {
    let mut fleet = set_back();
    fleet.kill(1);
    fs::remove_dir_all(fleet.path(1)).unwrap();
    fleet.start(1);
    check_keys(&fleet, [true, false, true]);
    assert!(fleet.client(0).get("later").wait().unwrap().is_some(), "its history goes on");
}
