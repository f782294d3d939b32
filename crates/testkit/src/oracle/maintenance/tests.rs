//! Valid and invalid proposals, made by hand.

use bytes::Bytes;
use quorate_kv_api::{Command, HashMarkRequest, HashReportRequest, LeaseGrantRequest, PutRequest};
use quorate_types::{CommandId, MemberId};

use super::*;
use crate::plan::Faults;
use crate::runner::Options;

fn at(seconds: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(seconds)
}

/// A leader at revision 4 that began its term at second 0, before anything was applied.
const LEADER: Proposer =
    Proposer { member: 1, leads: true, revision: 4, since: (Instant::ZERO, LogIndex::new(0)) };

/// Checks a proposal. Entry 1 grants lease 7 for two seconds, entries 2 to 4 make the revisions of
/// the same numbers, each at the second of its index. One clock runs twice as fast as the others.
fn check(
    change: impl Fn(&mut Plan),
    by: Proposer,
    seconds: u64,
    command: impl Into<Command>,
) -> Option<&'static str> {
    let options = Options { faults: Faults::none(), members: Some(3), ..Options::default() };
    let mut plan = Plan::from_seed(1, &options);
    plan.clocks[2].nanos_per_milli *= 2;
    change(&mut plan);
    let mut model = Model::new();
    let mut progress = LogTimes::default();
    for index in 1..=4 {
        let command: Command = match index {
            1 => LeaseGrantRequest { id: 7, ttl: 2 }.into(),
            _ => PutRequest::new("k", "v").into(),
        };
        let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence: index };
        let payload: Bytes = command.to_payload();
        model.apply(index, id, 1, &payload).expect("it is new");
        progress.note(at(index), index, model.revision());
    }
    let rules = ProposalRules { plan: &plan, model: &model, progress: &progress, now: at(seconds) };
    rules.check(&by, &command.into()).err().map(|violation| violation.checker)
}

fn as_planned(_: &mut Plan) {}

#[test]
fn only_leaders_expire_leases_compact_and_compare_hashes() {
    let follower = Proposer { leads: false, ..LEADER };
    let expire = LeaseExpireRequest { id: 7, renewed_at: 1, of_node: false };
    assert_eq!(check(as_planned, LEADER, 9, expire), None);
    assert_eq!(check(as_planned, follower, 9, expire), Some("led-chores"));
    let compact = CompactionRequest { revision: 2, physical: false };
    assert_eq!(check(as_planned, LEADER, 9, compact), None);
    assert_eq!(check(as_planned, follower, 9, compact), Some("led-chores"));
    assert_eq!(check(as_planned, follower, 9, HashMarkRequest {}), Some("led-chores"));
    assert_eq!(check(as_planned, follower, 9, HashReportRequest::default()), None);
}

#[test]
fn a_lease_lasts_its_whole_time_by_the_fastest_clock() {
    let expire = LeaseExpireRequest { id: 7, renewed_at: 1, of_node: false };
    assert_eq!(check(as_planned, LEADER, 1, expire), Some("lease-early"));
    assert_eq!(check(as_planned, LEADER, 2, expire), None);
    let other = LeaseExpireRequest { id: 7, renewed_at: 2, of_node: false };
    assert_eq!(check(as_planned, LEADER, 9, other), Some("lease-early"));
    // A later term gives the lease its whole time again, plus an election timeout.
    let elected = Proposer { since: (at(5), LogIndex::new(1)), ..LEADER };
    let slow = |plan: &mut Plan| plan.limits.election_timeout = Duration::from_secs(2);
    assert_eq!(check(slow, elected, 6, expire), Some("lease-early"));
    assert_eq!(check(slow, elected, 7, expire), None);
}

#[test]
fn a_compaction_retains_the_configured_history() {
    let compact = |revision| CompactionRequest { revision, physical: false };
    let so_long = |plan: &mut Plan| plan.housekeeping.retention = Duration::from_secs(4);
    assert_eq!(check(so_long, LEADER, 4, compact(2)), None);
    assert_eq!(check(so_long, LEADER, 4, compact(3)), Some("compaction-early"));
    assert_eq!(check(so_long, LEADER, 5, compact(3)), None);
    assert_eq!(check(so_long, LEADER, 99, compact(5)), Some("compaction-early"));
    let so_many = |plan: &mut Plan| plan.housekeeping.revisions_kept = 2;
    assert_eq!(check(so_many, LEADER, 4, compact(2)), None);
    assert_eq!(check(so_many, LEADER, 4, compact(3)), Some("compaction-early"));
}
