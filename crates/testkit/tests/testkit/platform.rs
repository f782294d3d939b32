//! Tests of identical replicas on the simulated platform.

use quorate_testkit::platform;

use crate::sampling;

fn check(seed: u64) -> u64 {
    platform::run(seed, 0).unwrap_or_else(|failure| panic!("{}", failure.report())).trace_hash
}

fn check_episode(name: &str, seeds: impl IntoIterator<Item = u64>) {
    let episode = platform::episode(name).expect("the episode exists");
    for seed in seeds {
        let result = platform::run_episode(seed, Some(episode), 0);
        result.unwrap_or_else(|failure| panic!("{}", failure.report()));
    }
}

#[test]
fn replicas_keep_their_promises() {
    sampling::seeds(0..20).for_each(|seed| _ = check(seed));
}

#[test]
fn a_run_repeats_exactly() {
    assert_eq!(check(20), check(20));
}

#[test]
fn old_copies_are_recognized_after_further_starts() {
    check_episode("set a quorum back", sampling::seeds(0..6));
}

#[test]
fn a_crowd_agrees_on_old_copies_with_new_addresses() {
    check_episode("set a quorum back", [115, 868]);
}

#[test]
fn diverged_replicas_name_the_same_survivor() {
    check_episode("set a quorum back", [269, 286]);
}

#[test]
fn slow_disks_and_links_move_no_role() {
    check_episode("slow all down", sampling::seeds(0..6));
}

#[test]
fn a_heartbeat_of_old_copies_does_not_reject_the_newer_data() {
    check_episode("set a quorum back", [1, 120]);
}

#[test]
fn an_earlier_stall_does_not_make_a_slow_disk_the_worst() {
    check(1_996);
}

#[test]
fn a_suspended_replica_gives_no_advice_before_it_has_asked() {
    let lines = platform::run(1_629, usize::MAX).expect("it passes").lines;
    let is_of_pod = |line: &&String| line.contains("pod 5 is waiting");
    let last = lines.iter().rfind(is_of_pod).expect("it has waited");
    assert!(last.contains("joining"), "{last}");
}

#[test]
fn a_stuck_disk_is_relieved_after_all_were_slow() {
    check(10_628);
}
