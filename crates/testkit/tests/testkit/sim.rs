//! Tests of simulated clusters: many seeds, equal runs, and bugs that must be found.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_testkit::plan::{CutMode, Fault, MemberStep, Target, TimedFault};
use quorate_testkit::{
    Counts, FaultClass, FaultKind, Faults, Instant, Level, Options, Plan, Sabotage, run_plan,
    run_seed, secs,
};

use crate::sampling;

/// Runs seeds on two threads and returns the sum of their counters.
fn run(seeds: Range<u64>, options: &Options) -> Counts {
    let next = AtomicU64::new(seeds.start);
    let counts = Mutex::new(Counts::default());
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            match run_seed(seed, options) {
                Ok(report) => counts.lock().expect("no thread panics here").add(&report.counts),
                Err(failure) => panic!("{failure}"),
            }
        }
    };
    std::thread::scope(|scope| [scope.spawn(work), scope.spawn(work)].map(|thread| thread.join()))
        .into_iter()
        .for_each(|joined| joined.expect("no seed breaks a promise"));
    counts.into_inner().expect("the threads were joined")
}

/// Runs plans in which a learner is added, and then a voter is gone for long among other faults.
fn run_with_dead_voters(seeds: Range<u64>) -> Counts {
    let faults = Faults::none().with(FaultClass::Memberships, Level::Low);
    let faults = faults.with(FaultClass::Crashes, Level::Low).with(FaultClass::Loss, Level::Low);
    let options =
        Options { faults, members: Some(3), duration: Some(secs(20)), ..Options::default() };
    let mut counts = Counts::default();
    for seed in seeds {
        let mut plan = Plan::from_seed(seed, &options);
        let target = if seed % 3 == 0 { Target::Leader } else { Target::Member(1) };
        let gone = match seed % 2 {
            0 => Fault::Crash { target, down: secs(15) },
            _ => Fault::Isolate { target, lasting: secs(15), mode: CutMode::Drop },
        };
        let add = Fault::ChangeMembers { asked: vec![0], steps: vec![MemberStep::AddListener] };
        for (at, fault) in [(1, add), (3, gone)] {
            plan.faults.push(TimedFault { at: Instant::ZERO + secs(at), fault });
        }
        plan.faults.sort_by_key(|fault| fault.at);
        counts.add(&run_plan(&plan, &options).unwrap_or_else(|failure| panic!("{failure}")).counts);
    }
    counts
}

#[test]
fn members_with_little_space_refuse_writes_and_recover() {
    let options = Options::default();
    let has_quota = |plan: &Plan| plan.limits.space_quota > 0;
    let plans = (0..).map(|seed| Plan::from_seed(seed, &options)).filter(has_quota);
    let mut counts = Counts::default();
    for plan in plans.take(8) {
        counts.add(&run_plan(&plan, &options).unwrap_or_else(|failure| panic!("{failure}")).counts);
    }
    assert!(counts.refused_for_space > 0, "{counts:?}");
}

#[test]
fn dead_voters_are_replaced_without_breaking_a_promise() {
    let counts = run_with_dead_voters(sampling::seeds(0..50));
    assert!(counts.dead_members_replaced >= 5 || !sampling::is_whole(), "{counts:?}");
}

#[test]
fn no_promise_is_broken_in_four_hundred_seeds() {
    let mut counts = run(sampling::seeds(0..400), &Options::default());
    let faults = Faults::none()
        .with(FaultClass::Memberships, Level::High)
        .with(FaultClass::LostDisks, Level::Low)
        .with(FaultClass::TinyLimits, Level::High)
        .with(FaultClass::Crashes, Level::Low);
    counts.add(&run(sampling::seeds(0..45), &Options { faults, ..Options::default() }));
    counts.add(&run_with_dead_voters(sampling::seeds(50..70)));
    counts.add(&quorate_testkit::recipes::locks().seeds(0..10).run().counts);
    // A run without faults proves nothing: every kind of event must have occurred.
    for (name, count) in counts.fields() {
        assert!(count > 0 || !sampling::is_whole(), "nothing was counted as {name}");
    }
}

#[test]
fn clusters_of_each_size_survive_longer_runs() {
    for members in [1, 3, 5] {
        let duration = Some(Duration::from_secs(60));
        run(
            sampling::seeds(1_000..1_004),
            &Options { members: Some(members), duration, ..Options::default() },
        );
    }
}

#[test]
fn a_seed_always_runs_the_same_way() {
    for seed in sampling::seeds(0..20) {
        let options = Options { lines_max: 100_000, ..Options::default() };
        let first = run_seed(seed, &options).expect("no seed breaks a promise");
        let second = run_seed(seed, &options).expect("no seed breaks a promise");
        assert_eq!(first.checkpoints, second.checkpoints, "seed {seed}");
        assert_eq!(first.lines, second.lines, "seed {seed}");
        assert_eq!(first, second, "seed {seed}");
    }
}

#[test]
fn different_seeds_run_differently() {
    let hash = |seed| run_seed(seed, &Options::default()).expect("no promise is broken").trace_hash;
    assert_ne!(hash(1), hash(2));
}

/// Runs seeds until a built-in bug is found; one of these checkers must find it.
fn check_found(sabotage: Sabotage, checkers: &[&str]) {
    let options = Options { sabotage: Some(sabotage), ..Options::default() };
    let found = (0..200).find_map(|seed| run_seed(seed, &options).err());
    let failure = found.unwrap_or_else(|| panic!("{sabotage:?} was not found in 200 seeds"));
    let checker = failure.violation.checker;
    assert!(checkers.contains(&checker), "{sabotage:?} was found by another checker: {failure}");
}

#[test]
fn a_disk_that_lies_about_syncs_is_found() {
    let checkers = ["vote-durable", "answer-durable", "commit-durable", "term-sent-durable"];
    check_found(Sabotage::SyncLies, &checkers);
}

#[test]
fn appends_reported_before_their_sync_are_found() {
    check_found(Sabotage::ReportBeforeSync, &["answer-durable", "commit-durable", "vote-durable"]);
}

#[test]
fn messages_sent_before_their_sync_are_found() {
    let checkers = ["vote-durable", "answer-durable", "term-sent-durable"];
    check_found(Sabotage::SendBeforeSync, &checkers);
}

#[test]
fn a_forgotten_vote_is_found() {
    check_found(Sabotage::ForgetVote, &["vote-kept", "one-vote", "one-leader"]);
}

#[test]
fn a_flush_that_did_not_happen_is_found() {
    check_found(Sabotage::FlushLies, &["storage", "durable-state", "purge-durable"]);
}

#[test]
fn commands_applied_twice_by_one_member_are_found() {
    let checkers = ["apply-model", "state-agreement", "revision-monotonic"];
    check_found(Sabotage::ApplyTwice, &checkers);
}

#[test]
fn commands_skipped_by_one_member_are_found() {
    check_found(Sabotage::SkipApply, &["apply-model"]);
}

#[test]
fn commands_applied_again_by_all_members_are_found() {
    check_found(Sabotage::SkipDeduplication, &["apply-model"]);
}

#[test]
fn reads_without_a_confirmation_are_found() {
    check_found(Sabotage::ReadUnconfirmed, &["real-time-order"]);
}

#[test]
fn reads_of_a_leader_that_may_be_deposed_are_found() {
    check_found(Sabotage::ReadAsLeader, &["real-time-order"]);
}

#[test]
fn a_write_that_was_wrongly_reported_as_failed_is_found() {
    check_found(Sabotage::UnknownIsFailure, &["failed-without-effect"]);
}

#[test]
fn a_plan_runs_from_its_file_as_it_did_from_its_seed() {
    for seed in sampling::seeds(0..200) {
        let options = Options { duration: Some(Duration::from_secs(2)), ..Options::default() };
        let plan = Plan::from_seed(seed, &options);
        let read = Plan::from_json(&plan.to_json()).expect("own text");
        assert_eq!(read.to_json(), plan.to_json());
        let first = run_plan(&plan, &options).expect("no seed breaks a promise");
        let second = run_plan(&read, &options).expect("no seed breaks a promise");
        assert_eq!(first, second, "seed {seed}");
    }
}

#[test]
fn a_cluster_without_faults_serves_all_calls() {
    for seed in 0..10 {
        let options = Options { faults: Faults::none(), ..Options::default() };
        let report = run_seed(seed, &options).expect("no seed breaks a promise");
        let away = [FaultKind::Outsider, FaultKind::Crash, FaultKind::RestartQuick];
        for kind in FaultKind::all().filter(|kind| !away.contains(kind)) {
            let harmless = [FaultKind::MessageCut, FaultKind::StateLost, FaultKind::LogLost];
            if !harmless.contains(&kind) {
                assert_eq!(report.counts.fault(kind), 0, "seed {seed}: {kind:?}");
            }
        }
        assert!(report.counts.operations_done * 10 > report.counts.operations * 8, "seed {seed}");
    }
}

#[test]
fn one_class_of_faults_can_be_run_alone() {
    let faults = Faults::none().with(FaultClass::Swizzles, Level::High);
    let counts = run(0..20, &Options { faults, ..Options::default() });
    assert!(counts.fault(FaultKind::Swizzle) > 0);
    assert_eq!(counts.fault(FaultKind::CrashOfAll), 0);
}

/// Runs a plan that once broke a promise. Such plans are saved as files, because the plan of a seed
/// changes with the known faults.
fn check_plan(text: &str) {
    let plan = Plan::from_json(text).expect("a plan of ours");
    if let Err(failure) = run_plan(&plan, &Options::default()) {
        panic!("{failure}");
    }
}

/// A member became leader when every command in its queue had expired, and proposed nothing: a
/// panic.
#[test]
fn a_leader_whose_callers_gave_up() {
    check_plan(include_str!("../plans/a_leader_whose_callers_gave_up.json"));
}

/// A member reached its election timeout while a snapshot replaced its log: a panic.
#[test]
fn an_election_during_the_installation_of_a_snapshot() {
    check_plan(include_str!("../plans/an_election_during_the_installation_of_a_snapshot.json"));
}

/// Seeds that once reported a violation although no promise was broken: a snapshot stream with a
/// paused sender, late messages of a leader that is away, late messages of a leader's earlier
/// incarnation, and a leader with late votes. Further ones were found when the seeds had other
/// plans: entries lost before any member applied them, a purge written out of order, a disk too
/// slow for the time limit of the recovery, appends held back, a purge overtaken by a snapshot, a
/// response overtaken by a newer leader.
#[test]
fn seeds_that_once_raised_false_alarms() {
    for seed in [19, 112, 201, 404, 432, 561, 8_114, 18_570, 48_529, 2_006_456] {
        if let Err(failure) = run_seed(seed, &Options::default()) {
            panic!("{failure}");
        }
    }
    check_plan(include_str!("../plans/late_heartbeats_of_an_earlier_incarnation.json"));
}

/// A call waited at a member for a revision, and the member's clock stood still before the call's
/// deadline: the call never ended.
#[test]
fn a_deadline_by_a_clock_that_stood_still() {
    check_plan(include_str!("../plans/a_deadline_by_a_clock_that_stood_still.json"));
}

/// Seed 15236: a transaction put a key and deleted it, that revision was compacted, and a watch
/// from there returned fragments. The checker missed the put although it is not guaranteed.
#[test]
fn a_watch_in_pieces_from_the_compact_revision() {
    check_plan(include_str!("../plans/a_watch_in_pieces_from_the_compact_revision.json"));
}

/// Seeds 49, 126 and 293 with `memberships=high,lost-disks=low`: a member restarted without its
/// data, and only asked the bootstrap members whether it still belonged to the cluster. They had
/// been removed, so it waited for ever.
#[test]
fn a_lost_disk_when_all_bootstrap_members_have_gone() {
    check_plan(include_str!("../plans/a_lost_disk_when_all_bootstrap_members_have_gone.json"));
}

/// Seed 332 with `memberships=high,lost-disks=high`: a disk was set back to a time when its member
/// was the only voter. The others sent join requests to it, and it became a second leader in a
/// later term.
#[test]
fn a_disk_set_back_to_when_its_member_decided_alone() {
    check_plan(include_str!("../plans/a_disk_set_back_to_when_its_member_decided_alone.json"));
}

/// Members got new addresses while one of them was down, which responded to the old addresses.
#[test]
fn an_address_that_others_missed() {
    check_plan(include_str!("../plans/an_address_that_others_missed.json"));
}

/// Seed 7046659: a member got a new address, and the leader, the only member that knew it, was
/// isolated. The others used the old address, and elected no leader.
#[test]
fn a_member_that_moved_and_a_leader_cut_off() {
    check_plan(include_str!("../plans/a_member_that_moved_and_a_leader_cut_off.json"));
}

/// Seed 7266533: one step changed the address of a member and gave its vote to its replacement. The
/// simulated operator did not move the member to the new address, where the replacement tried to
/// reach it.
#[test]
fn a_member_that_is_moved_as_it_is_replaced() {
    check_plan(include_str!("../plans/a_member_that_is_moved_as_it_is_replaced.json"));
}

/// A hash up to a negative revision was requested when some key had many versions: the search for
/// those of that revision never ended.
#[test]
fn hashes_up_to_negative_revisions() {
    for seed in [19, 23, 24, 38] {
        if let Err(failure) = run_seed(seed, &Options::default()) {
            panic!("{failure}");
        }
    }
}
