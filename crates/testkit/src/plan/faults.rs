//! Generates the fault timeline of a seed.

use std::time::Duration;

use quorate_types::Instant;

use super::classes::{FaultClass, Faults};
use super::{CutMode, DiskOperation, Fault, MemberStep, Plan, Step, Target, TimedFault};
use crate::rng::{MILLION, Stream, nanos};

/// Returns faults of all classes, ordered by time. Each class has its own random stream, so none
/// changes when another one is turned off.
pub(super) fn fault_timeline(
    seed: u64,
    members: usize,
    duration: Duration,
    levels: &Faults,
) -> Vec<TimedFault> {
    let mut faults = Vec::new();
    for (class, draw) in CLASSES {
        let level = levels.level(seed, class);
        let Some(gap) = level.pick(None, Some(GAP_LOW), Some(GAP_HIGH)) else { continue };
        let mut stream = class.stream(seed);
        let mut at = Instant::ZERO;
        let mut count = 0;
        loop {
            at += stream.duration(gap / 4, gap * 2);
            count += 1;
            if nanos(at - Instant::ZERO) >= nanos(duration) || count > FAULTS_MAX {
                break;
            }
            if let Some(fault) = draw(&mut stream, members) {
                faults.push(TimedFault { at, fault });
            }
        }
    }
    faults.sort_by_key(|fault| fault.at);
    faults
}

/// Returns the stalls of this number of actors, which are on the members in turn.
pub(crate) fn actor_stalls(plan: &Plan, actors: usize, levels: &Faults) -> Vec<TimedFault> {
    let class = FaultClass::ActorStalls;
    let Some(gap) = levels.level(plan.seed, class).pick(None, Some(GAP_LOW * 4), Some(GAP_LOW))
    else {
        return Vec::new();
    };
    let mut stream = class.stream(plan.seed);
    let mut faults = Vec::new();
    // A stall waits for its moment, and many actors take their locks only at the start.
    let mut after = if stream.chance(MILLION * 2 / 3) { Duration::ZERO } else { gap / 8 };
    while actors > 0 && after < plan.duration && faults.len() < FAULTS_MAX {
        let target = Target::Member(stream.index(actors) % plan.members);
        let fault = Fault::Pause { target, lasting: Fault::BEYOND_LEASES, frozen: false };
        faults.push(TimedFault { at: Instant::ZERO + after, fault });
        after += stream.duration(Duration::ZERO, gap * 2);
    }
    faults
}

type FaultDraw = fn(&mut Stream, usize) -> Option<Fault>;

/// Classes that consist of faults at certain times; the others are noise.
const CLASSES: [(FaultClass, FaultDraw); 20] = [
    (FaultClass::Cuts, cut),
    (FaultClass::Partitions, partition),
    (FaultClass::PartialPartitions, partial_partition),
    (FaultClass::Swizzles, swizzle),
    (FaultClass::SlowReceivers, slow_receiver),
    (FaultClass::Crashes, crash),
    (FaultClass::CrashesAtSteps, crash_at),
    (FaultClass::CrashesOfAll, crash_all),
    (FaultClass::CrashLoops, crash_loop),
    (FaultClass::Reopens, reopen),
    (FaultClass::Pauses, pause),
    (FaultClass::SlowMembers, slow),
    (FaultClass::DiskFailures, disk_failure),
    (FaultClass::ReadFailures, read_failure),
    (FaultClass::Stalls, stall),
    (FaultClass::Transfers, transfer),
    (FaultClass::Replays, replay),
    (FaultClass::Usurpations, usurp),
    (FaultClass::Memberships, change_members),
    (FaultClass::LostDisks, lose_disk),
];

fn target(stream: &mut Stream, members: usize) -> Target {
    if stream.chance(MILLION / 2) { Target::Leader } else { Target::Member(stream.index(members)) }
}

/// Returns a downtime: often short enough to restart within the same term, sometimes long enough to
/// need a snapshot.
fn down(stream: &mut Stream) -> Duration {
    match stream.below(10) {
        0..5 => stream.duration(Duration::ZERO, Duration::from_millis(100)),
        5..9 => stream.duration(Duration::ZERO, Duration::from_secs(3)),
        _ => stream.duration(Duration::from_secs(3), Duration::from_secs(10)),
    }
}

/// Returns a duration: half of them shorter than an election, half long enough for one.
fn lasting(stream: &mut Stream) -> Duration {
    if stream.chance(MILLION / 2) {
        return stream.duration(Duration::from_millis(500), Duration::from_secs(4));
    }
    stream.long_tail(Duration::from_millis(100), Duration::from_secs(6))
}

fn mode(stream: &mut Stream) -> CutMode {
    match stream.below(6) {
        0 => CutMode::Hold,
        1 => CutMode::Shuffle,
        _ => CutMode::Drop,
    }
}

/// Returns a group of some members, but neither none nor all of them.
fn group(stream: &mut Stream, members: usize) -> Option<u64> {
    let all = (1 << members) - 1;
    let group = stream.below(all + 1);
    (group != 0 && group != all).then_some(group)
}

/// Returns the numbers below `count` in random order.
fn shuffled(stream: &mut Stream, count: usize) -> Vec<usize> {
    let mut order: Vec<usize> = (0..count).collect();
    for position in (1..count).rev() {
        order.swap(position, stream.index(position + 1));
    }
    order
}

fn crash(stream: &mut Stream, members: usize) -> Option<Fault> {
    Some(Fault::Crash { target: target(stream, members), down: down(stream) })
}

fn replay(stream: &mut Stream, members: usize) -> Option<Fault> {
    let within = stream.duration(Duration::from_millis(50), Duration::from_secs(2));
    Some(Fault::Replay { target: target(stream, members), within })
}

fn usurp(stream: &mut Stream, members: usize) -> Option<Fault> {
    let witness = stream.index(members);
    let wait = stream.duration(Duration::from_millis(500), Duration::from_secs(3));
    let lasting = stream.duration(Duration::from_millis(500), Duration::from_secs(2));
    let fault = match stream.below(3) {
        0 => Fault::LateOrder { to: witness, lasting },
        // Long enough for an election.
        1 => Fault::LateResponses { lasting: lasting + Duration::from_secs(1) },
        _ => Fault::Usurpation { witness, wait, lasting },
    };
    (members > 2).then_some(fault)
}

/// Returns membership changes: mostly one step by one administrator.
fn change_members(stream: &mut Stream, members: usize) -> Option<Fault> {
    let administrators = if stream.chance(MILLION / 5) { 2 } else { 1 };
    let steps = match stream.below(4) {
        0 => stream.between(2, 4),
        _ => administrators,
    };
    let asked = (0..administrators).map(|_| stream.index(members)).collect();
    let steps = (0..steps).map(|_| member_step(stream, members)).collect();
    Some(Fault::ChangeMembers { asked, steps })
}

fn member_step(stream: &mut Stream, members: usize) -> MemberStep {
    match stream.below(12) {
        0..3 => MemberStep::Add,
        3 => MemberStep::AddListener,
        4..7 => MemberStep::Remove(target(stream, members)),
        7..9 => MemberStep::Replace(target(stream, members)),
        9 => MemberStep::Promote(stream.index(members)),
        10 => MemberStep::Demote(target(stream, members)),
        _ => MemberStep::Move(target(stream, members)),
    }
}

fn lose_disk(stream: &mut Stream, members: usize) -> Option<Fault> {
    let target = target(stream, members);
    let copy = stream.chance(MILLION / 2);
    Some(Fault::LoseDisk { target, copy, down: down(stream) })
}

fn crash_at(stream: &mut Stream, members: usize) -> Option<Fault> {
    // Few members ever receive a snapshot, and a leader never does.
    let (step, target) = if stream.chance(MILLION / 3) {
        let step = STEPS_OF_SNAPSHOTS[stream.index(STEPS_OF_SNAPSHOTS.len())];
        (step, Target::Member(stream.index(members)))
    } else {
        (Step::ALL[stream.index(Step::ALL.len())], target(stream, members))
    };
    Some(Fault::CrashAt { target, step, down: down(stream) })
}

fn crash_all(stream: &mut Stream, members: usize) -> Option<Fault> {
    // Less frequent than other faults, because it stops everything.
    stream.chance(MILLION / 3).then(|| Fault::CrashAll {
        down: (0..members).map(|_| down(stream).min(Duration::from_secs(2))).collect(),
    })
}

fn crash_loop(stream: &mut Stream, members: usize) -> Option<Fault> {
    let target = target(stream, members);
    let up = (0..stream.between(2, 6))
        .map(|_| stream.long_tail(Duration::from_millis(1), Duration::from_secs(1)))
        .collect();
    let down = stream.duration(Duration::ZERO, Duration::from_millis(200));
    stream.chance(MILLION / 3).then_some(Fault::CrashLoop { target, up, down })
}

fn reopen(stream: &mut Stream, members: usize) -> Option<Fault> {
    Some(Fault::Reopen { target: target(stream, members), down: down(stream) })
}

fn pause(stream: &mut Stream, members: usize) -> Option<Fault> {
    let target = target(stream, members);
    let lasting = lasting(stream);
    Some(Fault::Pause { target, lasting, frozen: stream.chance(MILLION / 3) })
}

fn cut(stream: &mut Stream, members: usize) -> Option<Fault> {
    let from = stream.index(members);
    let to = stream.index(members);
    let lasting = lasting(stream);
    let mode = mode(stream);
    (from != to).then_some(Fault::Cut { from, to, lasting, mode })
}

fn partition(stream: &mut Stream, members: usize) -> Option<Fault> {
    let lasting = lasting(stream);
    let mode = mode(stream);
    match stream.below(4) {
        // A leader that does not know that it was deposed finds the most bugs.
        0 | 1 => return Some(Fault::Isolate { target: Target::Leader, lasting, mode }),
        2 => {
            let target = Target::Member(stream.index(members));
            return Some(Fault::Isolate { target, lasting, mode });
        }
        _ => {}
    }
    Some(Fault::Split { group: group(stream, members)?, lasting, mode })
}

/// Returns a partial partition if the cluster is large enough for one.
fn partial_partition(stream: &mut Stream, members: usize) -> Option<Fault> {
    let lasting = lasting(stream);
    let mode = mode(stream);
    match stream.below(3) {
        0 if members > 3 => Some(Fault::Ring { order: shuffled(stream, members), lasting, mode }),
        1 => {
            let middle = stream.index(members);
            let group = group(stream, members)?;
            (members > 2).then_some(Fault::Bridge { middle, group, lasting, mode })
        }
        _ => {
            let follower = stream.index(members);
            (members > 2).then_some(Fault::OneFollower { follower, lasting, mode })
        }
    }
}

fn swizzle(stream: &mut Stream, members: usize) -> Option<Fault> {
    let mut cuts = Vec::new();
    for position in shuffled(stream, members * members) {
        let from = position / members;
        let to = position % members;
        if from != to && cuts.len() < SWIZZLE_LINKS_MAX {
            cuts.push((from, to));
        }
    }
    let mends = shuffled(stream, cuts.len());
    let gap = stream.long_tail(Duration::from_millis(10), Duration::from_millis(500));
    let mode = mode(stream);
    let rare = stream.chance(MILLION / 2);
    (rare && !cuts.is_empty()).then_some(Fault::Swizzle { cuts, mends, gap, mode })
}

fn slow_receiver(stream: &mut Stream, members: usize) -> Option<Fault> {
    let delay = stream.long_tail(Duration::from_millis(20), Duration::from_secs(2));
    let target = target(stream, members);
    let lasting = lasting(stream);
    Some(Fault::SlowReceiver { target, delay, lasting })
}

fn disk_failure(stream: &mut Stream, members: usize) -> Option<Fault> {
    let operations = [
        DiskOperation::LogWrite,
        DiskOperation::LogSync,
        DiskOperation::StateWrite,
        DiskOperation::StateFlush,
    ];
    let operation = operations[stream.index(operations.len())];
    Some(Fault::DiskFailure { target: target(stream, members), operation, down: down(stream) })
}

fn read_failure(stream: &mut Stream, members: usize) -> Option<Fault> {
    let operations = [DiskOperation::LogRead, DiskOperation::LogDamage, DiskOperation::StateDamage];
    let operation = operations[stream.index(operations.len())];
    Some(Fault::DiskFailure { target: target(stream, members), operation, down: down(stream) })
}

fn stall(stream: &mut Stream, members: usize) -> Option<Fault> {
    let lasting = stream.long_tail(Duration::from_millis(100), Duration::from_secs(3));
    Some(Fault::Stall { target: target(stream, members), lasting })
}

fn slow(stream: &mut Stream, members: usize) -> Option<Fault> {
    let factor = stream.between(2, 50) as u32;
    Some(Fault::Slow { target: target(stream, members), factor, lasting: lasting(stream) })
}

fn transfer(stream: &mut Stream, members: usize) -> Option<Fault> {
    Some(Fault::TransferLeader { asked: stream.index(members), to: stream.index(members) })
}

const STEPS_OF_SNAPSHOTS: [Step; 4] =
    [Step::Staging, Step::Staged, Step::Installing, Step::Installed];

/// Mean time between two faults of a class at a low level.
const GAP_LOW: Duration = Duration::from_secs(5);

/// Mean time between two faults of a class at a high level.
const GAP_HIGH: Duration = Duration::from_millis(1_500);

/// Limits the size of plans for very long runs.
const FAULTS_MAX: usize = 10_000;

/// Largest number of links that a swizzle cuts, so that it ends in reasonable time.
const SWIZZLE_LINKS_MAX: usize = 8;
