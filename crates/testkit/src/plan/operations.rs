//! Generates the operations of a seed: times, members and timeouts. [`super::draw`] generates their
//! requests.

use std::time::Duration;

use quorate_kv_api::{AlarmAction, AlarmType};
use quorate_types::Instant;

use super::draw::{Mix, by_clock, clears};
use super::profile::{ClientMix, Profile};
use super::v2::v2_operations;
use super::{Alarm, Compact, Delete, Operation, Request, Revision, Span};
use crate::rng::{Purpose, Stream, nanos};

/// Returns the mix of requests of the clients of a seed.
pub(super) fn mix_of(seed: u64) -> Mix {
    begin(seed).2
}

/// Returns the random stream of the times, the mean time between two operations, and the mix.
fn begin(seed: u64) -> (Stream, Duration, Mix) {
    let mut stream = Stream::new(seed, Purpose::Operations, TIMES, 0);
    let gap = Duration::from_millis(stream.between(10, 80));
    let mix = Mix::draw(&mut stream);
    match clients_of(seed) {
        ClientMix::ByClock | ClientMix::OfFewKeys => {
            (stream, Duration::from_millis(10), Mix::of_few_keys())
        }
        ClientMix::Any => (stream, gap, mix),
    }
}

fn clients_of(seed: u64) -> ClientMix {
    Profile::of(seed).map_or(ClientMix::Any, |profile| profile.clients(seed))
}

/// Returns operations, ordered by time; on average they are spread evenly.
pub(super) fn operations(seed: u64, members: usize, duration: Duration) -> Vec<Operation> {
    let (mut stream, gap, mix) = begin(seed);
    let clocks = match clients_of(seed) {
        ClientMix::ByClock => 3,
        _ => Stream::new(seed, Purpose::Operations, CLOCKS, 0).below(4),
    };
    let mut operations: Vec<Operation> = Vec::new();
    let mut at = Instant::ZERO;
    loop {
        // Sometimes many operations come at once.
        at += stream.long_tail(gap / 8, gap * 8);
        if nanos(at - Instant::ZERO) >= nanos(duration) || operations.len() >= OPERATIONS_MAX {
            if space_quota_of(seed) > 0 {
                make_room(seed, members, duration, &mut operations);
            }
            operations.extend(v2_operations(seed, members, duration));
            operations.sort_by_key(|operation| operation.at);
            return operations;
        }
        let timeout = match stream.below(4) {
            0 => stream.duration(Duration::from_millis(1), Duration::from_millis(500)),
            _ => stream.duration(Duration::from_millis(500), Duration::from_secs(5)),
        };
        let member = stream.index(members);
        let number = operations.len() as u64;
        // Each request has its own random stream, so that it does not change the others.
        let mut content = Stream::new(seed, Purpose::Operations, CONTENTS, number);
        let request = by_clock(mix.request(&mut content), clocks, &mut content);
        let cleared = clears(&request);
        operations.push(Operation { at, member, timeout, request });
        if let Some(alarm) = cleared {
            // Soon, and several times, because one of them may be lost.
            for _ in 0..CLEARS {
                let at = at + content.duration(Duration::from_millis(100), CLEAR_WITHIN);
                let member = content.index(members);
                let request = Request::Alarm(alarm.clone());
                operations.push(Operation { at, member, timeout, request });
            }
        }
    }
}

/// Returns the quota of the members of a seed in bytes; 0 for no limit.
pub(super) fn space_quota_of(seed: u64) -> u64 {
    let mut stream = Stream::new(seed, Purpose::Operations, SPACE, 0);
    if stream.below(8) == 0 { stream.between(16_384, 65_536) } else { 0 }
}

/// Adds clients that free space from time to time: they delete everything, compact, and clear the
/// alarms.
fn make_room(seed: u64, members: usize, duration: Duration, operations: &mut Vec<Operation>) {
    let mut stream = Stream::new(seed, Purpose::Operations, SPACE, 1);
    let mut at = Instant::ZERO;
    loop {
        at += stream.duration(Duration::from_secs(2), Duration::from_secs(6));
        if at - Instant::ZERO >= duration {
            return;
        }
        let clears = (1..=members as u64).map(|member| {
            let action = AlarmAction::Deactivate.into();
            let alarm = AlarmType::NoSpace.into();
            Request::Alarm(Alarm { action, member, alarm })
        });
        let delete = Request::Delete(Delete { span: Span::from("\0"), prev_kv: false });
        let compact = Request::Compact(Compact { revision: Revision::Seen(0), physical: true });
        for (request, step) in [delete, compact].into_iter().chain(clears).zip(1..) {
            let at = at + ROOM_STEP * step;
            let member = stream.index(members);
            let timeout = Duration::from_secs(2);
            operations.push(Operation { at, member, timeout, request });
        }
    }
}

/// Random streams of operations: one for their times, one for each request, one for the share of
/// lease reads, one for the quota and for the clients that free space.
const TIMES: u64 = 0;
const CONTENTS: u64 = 1;
const CLOCKS: u64 = 2;
const SPACE: u64 = 3;

/// Time between the steps of a client that frees space.
const ROOM_STEP: Duration = Duration::from_millis(100);

/// Number of requests that clear a raised alarm, and the time within which they are made.
const CLEARS: usize = 3;
const CLEAR_WITHIN: Duration = Duration::from_millis(1_500);

/// Limits the size of plans for very long runs.
const OPERATIONS_MAX: usize = 1_000_000;
