//! Tests with faulty members. After an ordinary history, one member of three, or a process that is
//! not a member, sends messages derived from real ones, with changed fields, entries and senders.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::{Config, RngAlgorithm, RngSeed, TestCaseError, TestRunner};
use quorate_raft_node::core::{CoreError, Probe};
use quorate_types::{LogIndex, LogPosition, MemberId, Term};

use crate::cluster::Cluster;
use crate::peer_message::{Entry, PeerBody, RaftMessage, Snapshot};
use crate::sampling;

/// A step of an ordinary history.
#[derive(Clone, Debug)]
enum Step {
    Propose(usize),
    /// Enough commands for the log to be purged, so that an absent member needs a snapshot.
    ProposeMany(usize),
    Read(usize),
    Transfer(usize, usize),
    Cut(usize),
    Heal,
    Restart(usize),
    Pause(u64),
}

/// A message to a member, derived from one that was really sent.
#[derive(Clone, Debug)]
struct Attack {
    original: Index,
    victim: usize,
    /// Whether a Raft message gets the receiver's current term, so that it is not ignored.
    present_term: bool,
    numbers: Vec<(Index, Value)>,
    entries: Entries,
    /// Turns the message into the header of a snapshot that ends at this index, with this
    /// membership.
    snapshot: Option<(Value, &'static [u8])>,
    pause: u64,
}

/// The new value of a number.
#[derive(Clone, Copy, Debug)]
enum Value {
    Exactly(u64),
    /// The old value, changed by this amount.
    Off(i64),
    /// The value of the next number.
    Neighbour,
    /// The receiver's own value, changed by this amount.
    Term(i64),
    LogLast(i64),
    Commit(i64),
    LogStart(i64),
}

/// A derived message, and the last position of its snapshot if it is the header of one.
type ForgedMessage = (PeerBody, Option<LogPosition>);

/// How the entries of an append message are changed.
#[derive(Clone, Copy, Debug)]
enum Entries {
    Keep,
    Remove(Index),
    /// Adds this many entries after the last one.
    Continue(u64),
    /// Replaces the data of each entry.
    Data(&'static [u8]),
    Swap,
}

#[test]
fn a_faulty_member_stops_no_other() {
    let strategy = (prop::collection::vec(step(), 0..12), 0usize..3, attacks());
    let survived = Cell::new(0);
    let cases = u32::try_from(sampling::seeds(0..1_500).end).unwrap();
    check(cases, strategy, |(steps, hostile, attacks), story| {
        let mut cluster = after(&steps);
        for attack in &attacks {
            let Some(message) = attack.message(&cluster, hostile as u64 + 1) else { continue };
            let victim = attack.victim;
            story.borrow_mut().push(format!("{message:?} to {:?}", cluster.probe(victim)));
            let from = MemberId::new(hostile as u64 + 1);
            let result = deliver(&mut cluster, from, victim, message);
            reopen_if_stopped(&mut cluster, result.map_err(|error| (victim, error)));
            for _ in 0..attack.pause {
                let result = cluster.step_time();
                reopen_if_stopped(&mut cluster, result);
            }
        }
        no_entry_is_acknowledged_that_is_not_there(&cluster);
        story.borrow_mut().push("silence".to_owned());
        cluster.cut(hostile);
        let others = [(hostile + 1) % 3, (hostile + 2) % 3];
        if !agree(&cluster, &others) {
            return;
        }
        survived.set(survived.get() + 1);
        others.iter().for_each(|member| cluster.restart(*member));
        let leader = cluster.elect_among(&others);
        cluster.propose(leader, "afterwards");
        let is_done = |cluster: &Cluster, member: &usize| {
            cluster.applied(*member).last().map(String::as_str) == Some("afterwards")
        };
        for _ in 0..1_000 {
            if others.iter().all(|member| is_done(&cluster, member)) {
                return;
            }
            cluster.step_time().expect("no member stops");
        }
        panic!("nothing is committed any more: {:?}", others.map(|member| cluster.probe(member)));
    });
    // A false leader may make members commit different entries, after which they cannot continue.
    assert!(survived.get() > cases / 2, "only {} cases went on", survived.get());
}

/// A member with a term raised far ahead must still be accepted by members with other terms.
#[test]
fn members_with_very_different_terms_elect_a_leader() {
    let mut cluster = Cluster::new(3);
    let hostile = cluster.elect();
    let others = [(hostile + 1) % 3, (hostile + 2) % 3];
    for _ in 0..3 {
        let term = cluster.probe(others[0]).term.get() + (1 << 32);
        report_term(&mut cluster, hostile, others[0], term);
    }
    go_on_without(&mut cluster, hostile);
}

/// The same when one member has run for a month, and the other was just started.
#[test]
fn members_with_very_different_uptimes_elect_a_leader() {
    let mut cluster = Cluster::new(3);
    let hostile = cluster.elect();
    let others = [(hostile + 1) % 3, (hostile + 2) % 3];
    cluster.skip(Duration::from_secs(30 * 24 * 3_600));
    cluster.elect();
    cluster.restart(others[1]);
    for bits in 32..64 {
        report_term(&mut cluster, hostile, others[0], 1 << bits);
    }
    go_on_without(&mut cluster, hostile);
}

/// Sends a response to a heartbeat that was never sent, with a later term.
fn report_term(cluster: &mut Cluster, from: usize, victim: usize, term: u64) {
    let [from, to] = [from, victim].map(|member| member as u64 + 1);
    let message = RaftMessage { kind: HEARTBEAT_RESPONSE, from, to, term, ..Default::default() };
    let message = PeerBody::Raft(message).into_bytes();
    cluster.receive(MemberId::new(from), victim, message).expect("no member stops");
}

fn go_on_without(cluster: &mut Cluster, hostile: usize) {
    cluster.cut(hostile);
    let others = [(hostile + 1) % 3, (hostile + 2) % 3];
    let leader = cluster.elect_among(&others);
    cluster.propose(leader, "together");
    cluster.settle();
    assert_eq!(cluster.responses(leader), [Ok("together".to_owned())]);
}

#[test]
fn an_unknown_peer_changes_nothing() {
    let strategy = (prop::collection::vec(step(), 0..12), 4u64..7, attacks());
    check(500, strategy, |(steps, stranger, attacks), story| {
        let mut cluster = after(&steps);
        // A member that was just started has work to do before it receives anything.
        cluster.step_time().expect("no member stops");
        for attack in &attacks {
            let Some(message) = attack.message(&cluster, stranger) else { continue };
            let before = cluster.probe(attack.victim);
            let sent = cluster.sent().len();
            story.borrow_mut().push(format!("{message:?} to {before:?}"));
            let from = MemberId::new(stranger);
            deliver(&mut cluster, from, attack.victim, message).expect("no member stops");
            let after = cluster.probe(attack.victim);
            assert_eq!(after.counters.messages_refused, before.counters.messages_refused + 1);
            assert_eq!(without_counters(after), without_counters(before));
            assert_eq!(cluster.sent().len(), sent, "an unknown peer got a response");
        }
    });
}

fn deliver(
    cluster: &mut Cluster,
    from: MemberId,
    to: usize,
    (message, snapshot): ForgedMessage,
) -> Result<(), CoreError> {
    match snapshot {
        Some(position) => {
            let head = message.into_bytes();
            // Other snapshots are received without an offer, as if the member no longer needed
            // them.
            let asks = position.index.get().is_multiple_of(2);
            if asks && !cluster.offer(from, to, head.clone())? {
                return Ok(());
            }
            cluster.receive_snapshot(from, to, position, head)
        }
        None => cluster.receive(from, to, message.into_bytes()),
    }
}

fn without_counters(probe: Probe) -> Probe {
    Probe { counters: Default::default(), ..probe }
}

/// Returns a cluster with this history, in which all members are connected.
fn after(steps: &[Step]) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    for step in steps {
        match *step {
            Step::Propose(member) => cluster.propose(member, "before"),
            Step::ProposeMany(member) => {
                for _ in 0..30 {
                    cluster.propose(member, "many");
                    cluster.settle();
                }
            }
            Step::Read(member) => cluster.read(member, "read"),
            Step::Transfer(member, to) => cluster.transfer(member, to),
            Step::Cut(member) => cluster.cut(member),
            Step::Heal => cluster.heal(),
            Step::Restart(member) => cluster.restart(member),
            Step::Pause(steps) => cluster.run_for(Duration::from_millis(10 * steps)),
        }
    }
    cluster.heal();
    cluster.step_time().expect("no member stops");
    cluster
}

/// Restarts a member that stopped. The only valid reason is a message that says that acknowledged
/// entries are missing, on this member or on a leader. The message may be false, and then the
/// member finds all its entries after the restart.
fn reopen_if_stopped(cluster: &mut Cluster, result: Result<(), (usize, CoreError)>) {
    if let Err((member, error)) = result {
        let is_loss = matches!(
            error,
            CoreError::LogLost { .. }
                | CoreError::HistoryContradicted { .. }
                | CoreError::HistoryLost { .. }
        );
        assert!(is_loss, "member {member} stopped: {error}");
        cluster.restart(member);
    }
}

fn no_entry_is_acknowledged_that_is_not_there(cluster: &Cluster) {
    for sent in cluster.sent() {
        let PeerBody::Raft(message) = PeerBody::from_member(&sent.message) else { continue };
        if message.kind == APPEND_RESPONSE && message.reject == 0 {
            let last = sent.log_last.get();
            assert!(message.index <= last, "{message:?} of a log that ends at {last}");
        }
    }
}

/// Whether the log that wins the next election contains all entries that each member has committed.
fn agree(cluster: &Cluster, members: &[usize]) -> bool {
    let logs = members.iter().map(|member| cluster.log(*member));
    let newest = logs.max_by_key(|log| log.last().copied()).unwrap_or_default();
    members.iter().all(|member| {
        let Probe { commit, members, .. } = cluster.probe(*member);
        let committed = cluster.log(*member).into_iter().filter(|entry| entry.index <= commit);
        let is_known = |entry| newest.contains(&entry) || newest.first() > Some(&entry);
        committed.into_iter().all(is_known) && members.len() == 3
    })
}

/// Tests a property, and reports the messages of the smallest failing case.
fn check<S: Strategy>(cases: u32, strategy: S, property: impl Fn(S::Value, &RefCell<Vec<String>>)) {
    let config = Config {
        cases,
        failure_persistence: None,
        rng_algorithm: RngAlgorithm::ChaCha,
        rng_seed: RngSeed::Fixed(0x71756f72),
        ..Config::default()
    };
    let result = TestRunner::new(config).run(&strategy, |value| {
        let story = RefCell::new(Vec::new());
        let run = catch_unwind(AssertUnwindSafe(|| property(value, &story)));
        run.map_err(|cause| {
            let text = cause.downcast_ref::<String>().cloned();
            let text = text.or(cause.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            let story = story.take().join("\n  ");
            TestCaseError::fail(format!("{}\n  {story}", text.unwrap_or_default()))
        })
    });
    if let Err(failure) = result {
        panic!("{failure}");
    }
}

impl Attack {
    /// Returns the message to send in the name of `from`; `None` if no message was ever sent.
    fn message(&self, cluster: &Cluster, from: u64) -> Option<ForgedMessage> {
        let sent = cluster.sent();
        let original = sent.get(self.original.index(sent.len().max(1)))?;
        let victim = cluster.probe(self.victim);
        let mut message = PeerBody::from_member(&original.message);
        message.readdress(from, self.victim as u64 + 1);
        if let PeerBody::Raft(raft) = &mut message {
            if self.present_term {
                raft.term = victim.term.get();
            }
            self.entries.change(&mut raft.entries);
            if let Some((index, membership)) = self.snapshot {
                raft.kind = SNAPSHOT;
                raft.entries.clear();
                let index = index.apply(raft.index, raft.commit, &victim);
                let membership = Bytes::from_static(membership);
                raft.snapshot =
                    Some(Snapshot { term: raft.term, index, membership, ..Snapshot::default() });
            }
        }
        for (which, value) in &self.numbers {
            let mut numbers = message.numbers();
            let index = which.index(numbers.len().max(1));
            let neighbour = numbers.get(index + 1).map_or(0, |number| **number);
            if let Some(number) = numbers.get_mut(index) {
                **number = value.apply(**number, neighbour, &victim);
            }
        }
        let snapshot = match &message {
            PeerBody::Raft(RaftMessage { snapshot: Some(snapshot), .. }) => {
                Some(LogPosition::new(Term::new(snapshot.term), LogIndex::new(snapshot.index)))
            }
            _ => None,
        };
        Some((message, snapshot))
    }
}

impl Value {
    fn apply(self, old: u64, neighbour: u64, victim: &Probe) -> u64 {
        match self {
            Self::Exactly(value) => value,
            Self::Off(by) => old.wrapping_add_signed(by),
            Self::Neighbour => neighbour,
            Self::Term(by) => victim.term.get().wrapping_add_signed(by),
            Self::LogLast(by) => victim.log_last.get().wrapping_add_signed(by),
            Self::Commit(by) => victim.commit.get().wrapping_add_signed(by),
            Self::LogStart(by) => victim.log_start.index.get().wrapping_add_signed(by),
        }
    }
}

impl Entries {
    fn change(self, entries: &mut Vec<Entry>) {
        let Some(last) = entries.last().cloned() else { return };
        match self {
            Self::Keep => {}
            Self::Remove(which) => {
                entries.remove(which.index(entries.len()));
            }
            Self::Continue(count) => entries
                .extend((1..=count).map(|more| Entry { index: last.index + more, ..last.clone() })),
            Self::Data(data) => {
                entries.iter_mut().for_each(|entry| entry.data = Bytes::from_static(data));
            }
            Self::Swap => entries.reverse(),
        }
    }
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0usize..3).prop_map(Step::Propose),
        1 => (0usize..3).prop_map(Step::ProposeMany),
        1 => (0usize..3).prop_map(Step::Read),
        1 => (0usize..3, 0usize..3).prop_map(|(member, to)| Step::Transfer(member, to)),
        2 => (0usize..3).prop_map(Step::Cut),
        2 => Just(Step::Heal),
        1 => (0usize..3).prop_map(Step::Restart),
        3 => (1u64..300).prop_map(Step::Pause),
    ]
}

fn attacks() -> impl Strategy<Value = Vec<Attack>> {
    let numbers = prop::collection::vec((any::<Index>(), value()), 0..4);
    let pause = prop_oneof![3 => Just(0u64), 2 => 1u64..5, 1 => 5u64..300];
    let snapshot = (value(), prop::sample::select(&MEMBERSHIPS[..]));
    let snapshot = prop::option::weighted(0.1, snapshot);
    let changes = (numbers, entries(), snapshot);
    let attack = (any::<Index>(), 0usize..3, prop::bool::weighted(0.8), changes, pause);
    let attack = attack.prop_map(|(original, victim, present_term, changes, pause)| {
        let (numbers, entries, snapshot) = changes;
        Attack { original, victim, present_term, numbers, entries, snapshot, pause }
    });
    prop::collection::vec(attack, 1..12)
}

fn value() -> impl Strategy<Value = Value> {
    let near = -2i64..3;
    prop_oneof![
        3 => prop::sample::select(&[0, 1, 2, 3, 1 << 32, 1 << 63, u64::MAX - 1, u64::MAX][..])
            .prop_map(Value::Exactly),
        2 => near.clone().prop_map(Value::Off),
        1 => prop::sample::select(&[1 << 16, 1 << 31, 1 << 32, 1 << 40][..]).prop_map(Value::Off),
        1 => Just(Value::Neighbour),
        1 => near.clone().prop_map(Value::Term),
        1 => near.clone().prop_map(Value::LogLast),
        1 => near.clone().prop_map(Value::Commit),
        1 => near.prop_map(Value::LogStart),
    ]
}

fn entries() -> impl Strategy<Value = Entries> {
    let data: &[&[u8]] = &[b"", b"\xff\xff\xff", b"\x0a\x02\x10\x01"];
    prop_oneof![
        6 => Just(Entries::Keep),
        1 => any::<Index>().prop_map(Entries::Remove),
        1 => (1u64..300).prop_map(Entries::Continue),
        1 => prop::sample::select(data).prop_map(Entries::Data),
        1 => Just(Entries::Swap),
    ]
}

/// Kinds of Raft messages, see `docs/wire_format.md`.
const APPEND_RESPONSE: u64 = 4;
const SNAPSHOT: u64 = 7;
const HEARTBEAT_RESPONSE: u64 = 9;

/// Encoded memberships: members 1 to 3; 1 and 2; 1 as voter and as learner; 1 to 3 as voters of
/// both configurations; no member; an unknown member.
const MEMBERSHIPS: [&[u8]; 6] = [
    b"\x0a\x18\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0",
    b"\x0a\x10\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0",
    b"\x0a\x08\x01\0\0\0\0\0\0\0\x12\x08\x01\0\0\0\0\0\0\0",
    b"\x0a\x18\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\
        \x1a\x18\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0",
    b"",
    b"\x0a\x08\x09\0\0\0\0\0\0\0",
];
