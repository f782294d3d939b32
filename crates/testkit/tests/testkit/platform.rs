//! Tests of identical replicas on the simulated platform.

use quorate_testkit::platform;

fn check(seed: u64) -> u64 {
    platform::run(seed, 0).unwrap_or_else(|failure| panic!("{}", failure.report())).trace_hash
}

#[test]
fn replicas_keep_their_promises() {
    (0..20).for_each(|seed| _ = check(seed));
}

#[test]
fn a_run_repeats_exactly() {
    assert_eq!(check(20), check(20));
}
