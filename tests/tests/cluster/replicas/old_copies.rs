//! A quorum of replicas that is set back to old copies of its folders.

use std::fs;
use std::process::Command;

use quorate::Error;
use quorate::error::RemoteError;
use quorate::replicas::WaitCause;

use super::fleet::{Fleet, eventually};

/// Returns a fleet in which only the stand-by 1 has the key `new`, which the client 2 has written.
/// The voter 0 has an old copy, and has written `later` after further starts.
fn set_back() -> Fleet {
    let mut fleet = Fleet::running(1);
    fleet.client(0).put("old", "").wait().expect("it serves");
    let first = fleet.client(0).members().wait().expect("it serves").members[0].incarnation();
    fleet.start(1);
    fleet.await_roles([1, 1, 0]);
    fleet.kill(0);
    let copy = fleet.path(0).with_extension("copy");
    let copied = Command::new("cp").arg("-a").args([&fleet.path(0), &copy]).status();
    assert!(copied.expect("cp runs").success());
    restart(&mut fleet, first + 1);
    fleet.start(2);
    fleet.await_roles([1, 1, 1]);
    fleet.client(2).put("new", "").wait().expect("it serves");
    let standby = fleet.replica(1).operator().expect("it has a member");
    // The second write makes the commit index of the first one durable.
    (0..2).for_each(|_| drop(standby.put("new", "").wait().expect("it serves")));
    (0..2).for_each(|pod| fleet.kill(pod));

    fs::remove_dir_all(fleet.path(0)).expect("the folder exists");
    fs::rename(copy, fleet.path(0)).expect("the copy exists");
    restart(&mut fleet, first + 1);
    fleet.kill(0);
    restart(&mut fleet, first + 2);
    (0..20).for_each(|_| drop(fleet.client(0).put("later", "").wait().expect("it serves")));
    fleet.start(1);
    for pod in 0..3 {
        fleet.await_cause(
            pod,
            |cause| matches!(cause, WaitCause::Diverged { survivor, .. } if survivor == "shop-1"),
        );
    }
    fleet
}

/// Starts the voter, and waits until its state has recorded that start.
fn restart(fleet: &mut Fleet, incarnation: u64) {
    fleet.start(0);
    fleet.replica(0).on_ready().wait().expect("it runs");
    let operator = fleet.replica(0).operator().expect("it has a member");
    let recorded = || {
        let members = operator.members().wait().expect("it serves").members;
        members.iter().find(|member| member.name == "shop-0").map(|it| it.incarnation())
    };
    eventually(recorded, |recorded| *recorded == Some(incarnation));
}

/// Checks that the replicas whose clients were in use stop, and which keys exist afterwards.
fn check_outcome(mut fleet: Fleet, expected: [bool; 3]) -> Fleet {
    for pod in [0, 2] {
        let stopped = fleet.replica(pod).on_stop().wait();
        assert!(matches!(stopped, Err(Error::Remote(RemoteError::HistoryLost))), "{stopped:?}");
        fleet.kill(pod);
        fleet.start(pod);
    }
    fleet.await_roles([1, 1, 1]);
    let exists = |key| fleet.client(2).get(key).wait().expect("it serves").is_some();
    assert_eq!(["old", "new", "later"].map(exists), expected);
    fleet
}

#[test]
fn the_operator_returns_to_the_newer_data() {
    let fleet = set_back();
    fs::write(fleet.path(1).join("CONTINUE"), "").unwrap();
    let fleet = check_outcome(fleet, [true, true, false]);
    assert!(fleet.path(0).join("kept-1/log").exists());
}

#[test]
fn the_operator_keeps_the_old_data() {
    let mut fleet = set_back();
    fleet.kill(1);
    fs::remove_dir_all(fleet.path(1)).unwrap();
    fleet.start(1);
    check_outcome(fleet, [true, false, true]);
}
