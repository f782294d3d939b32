//! The end of a run: faults end, first for a quorum and then for all members, and both must
//! recover.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{
    KeyValue, KvError, Limits, PutRequest, RangeRequest, RangeResponse, ResponseHeader,
};
use quorate_types::Instant;

use super::World;
use super::memberships::slot_of;
use crate::counts::FaultKind;
use crate::exemptions::Exemption;
use crate::member::Ticket;
use crate::network::SLOW_MAX;
use crate::oracle::history::{self, Call, CallEnd, Record};
use crate::oracle::watch;
use crate::plan::{CutMode, Work};
use crate::rng::{MILLION, Purpose, Stream};
use crate::timeline::difference;
use crate::violation::Violation;
use crate::world::queue::Event;

/// Progress of the cluster since faults ended.
pub(super) struct Recovery {
    /// Members that must recover in this phase.
    who: Vec<usize>,
    /// Whether these are all members.
    pub(super) complete: bool,
    /// Members that stay down in this phase.
    down: Vec<usize>,
    /// Time when this phase began or, in the last one, when the last actor had finished.
    pub(super) since: Instant,
    /// Time when a leader was elected.
    elected: Option<Instant>,
    /// Calls that each of these members has served.
    proofs: Vec<RecoveryCalls>,
}

/// Writes and linearizable reads of a member's clients, in turn.
#[derive(Clone, Debug, Default)]
struct RecoveryCalls {
    done: usize,
    open: Vec<Ticket>,
}

/// State of a member that is not among those that must recover first.
#[derive(Clone, Copy, Debug)]
enum AbsentState {
    /// It is turned off if it still runs.
    Down,
    /// It is paused.
    Paused,
    /// Its links are cut in both directions.
    CutOff,
    /// Messages to it are lost, but the others receive its messages.
    Deaf,
}

impl World<'_> {
    /// Ends the faults of a quorum, drawn by the seed; the others stay away. The quorum must
    /// recover without them, in whatever state the faults left it.
    pub(super) fn heal(&mut self) -> Result<(), Violation> {
        let mut noise = Stream::new(self.plan.seed, Purpose::Recovery, 0, 0);
        let mut order = self.present();
        for slot in (1..order.len()).rev() {
            order.swap(slot, noise.index(slot + 1));
        }
        // A member without its state may need any of the others.
        order.sort_by_key(|slot| self.members[*slot].lacks_state);
        let decide = |count: &usize| self.is_quorum(&order[..*count]);
        order.truncate((1..order.len()).find(decide).unwrap_or(order.len()));
        let others = (0..self.members.len()).filter(|slot| !order.contains(slot));
        let others: Vec<usize> = others.collect();
        self.work = Work::quick();
        self.lasting.clear();
        self.recovery = Some(Recovery::of(order.clone(), false, self.now));
        for slot in others {
            if self.is_absent(slot) {
                continue;
            }
            let away = match noise.below(4) {
                _ if self.members[slot].running.is_none() => AbsentState::Down,
                0 if !self.has_stalled_actor(slot) => AbsentState::Down,
                1 => AbsentState::Paused,
                2 => AbsentState::CutOff,
                _ => AbsentState::Deaf,
            };
            self.counts.note(FaultKind::Outsider);
            self.trace.line(self.now, || format!("member {} is away: {away:?}", slot + 1));
            self.put_away(slot, away);
        }
        self.recover(&order)?;
        self.queue.push(self.now + STEP, Event::Progress);
        Ok(())
    }

    fn put_away(&mut self, slot: usize, away: AbsentState) {
        match away {
            AbsentState::Down => {
                self.crash(slot, Duration::ZERO, FaultKind::Crash);
                if let Some(recovery) = &mut self.recovery {
                    recovery.down.push(slot);
                }
            }
            AbsentState::Paused => self.members[slot].paused_until = Instant::MAX,
            AbsentState::CutOff | AbsentState::Deaf => {}
        }
        self.recorder.away(self.now, slot, matches!(away, AbsentState::Paused));
        self.queue.lose_messages(slot);
        for other in (0..self.members.len()).filter(|other| *other != slot) {
            self.links.heal(slot, other);
            self.links.cut(other, slot, CutMode::Drop);
            if !matches!(away, AbsentState::Deaf) {
                self.links.cut(slot, other, CutMode::Drop);
            }
        }
    }

    /// Ends the faults of these members, and of the links between them.
    fn recover(&mut self, who: &[usize]) -> Result<(), Violation> {
        self.trace.line(self.now, || format!("members {who:?} are healed"));
        self.recorder.healed(self.now);
        for from in who {
            who.iter().for_each(|to| self.links.heal(*from, *to));
        }
        for slot in who {
            self.members[*slot].heal(self.now);
            self.resume(*slot);
            if self.members[*slot].running.is_none() && !self.is_absent(*slot) {
                self.start(*slot)?;
            }
        }
        Ok(())
    }

    /// Returns whether a member must not be opened yet.
    pub(super) fn stays_down(&self, slot: usize) -> bool {
        let is_down = |recovery: &Recovery| recovery.down.contains(&slot);
        self.is_absent(slot) || self.recovery.as_ref().is_some_and(is_down)
    }

    /// Checks the progress of the recovery. Begins the next phase, or ends the run.
    pub(super) fn progress(&mut self) -> Result<(), Violation> {
        self.queue.push(self.now + STEP, Event::Progress);
        if self.actors_play()? || self.end_check_runs()? {
            return Ok(());
        }
        if let Some(since) = self.recovery.as_ref().filter(|it| it.complete).map(|it| it.since) {
            self.time_out_unrepaired(self.now - since);
        }
        let Some(mut recovery) = self.recovery.take() else { return Ok(()) };
        if Exemption::QuorumChanged.applies(!self.follow_members(&mut recovery)) {
            return self.next_phase(recovery);
        }
        for proof in &mut recovery.proofs {
            self.advance(proof);
        }
        if recovery.elected.is_none() && self.leads_among(&recovery.who) {
            recovery.elected = Some(self.now);
            if !recovery.complete {
                let waited = millis(self.now - recovery.since);
                self.counts.elect_ms_max = self.counts.elect_ms_max.max(waited);
            }
        }
        let recovered = self.recovered(&recovery);
        let result = self.check_time(&recovery);
        if recovered {
            if recovery.complete && !self.watchers_caught_up()? {
                self.recovery = Some(recovery);
                return Ok(());
            }
            return self.next_phase(recovery);
        }
        self.recovery = Some(recovery);
        result?;
        self.ask_all()
    }

    fn next_phase(&mut self, recovery: Recovery) -> Result<(), Violation> {
        if recovery.complete {
            let took = millis(self.now - recovery.since);
            self.recovery = Some(recovery);
            self.finished = self.end_checked();
            self.counts.converge_ms_max = self.counts.converge_ms_max.max(took);
            return Ok(());
        }
        let took = millis(self.now - recovery.elected.unwrap_or(recovery.since));
        self.counts.serve_ms_max = self.counts.serve_ms_max.max(took);
        let all: Vec<usize> = (0..self.members.len()).collect();
        self.recovery = Some(Recovery::of(self.present(), true, self.now));
        self.recover(&all)
    }

    /// Removes members that left the cluster in the meantime, because of an earlier change, from
    /// those that must recover. Returns whether the others can decide without them.
    fn follow_members(&self, recovery: &mut Recovery) -> bool {
        if self.plan.joining_members == 0 {
            return true;
        }
        let present = self.present();
        let Recovery { who, proofs, .. } = recovery;
        let mut stays = who.iter().map(|slot| present.contains(slot)).collect::<Vec<_>>();
        let mut proofs_stay = stays.clone().into_iter();
        proofs.retain(|_| proofs_stay.next().unwrap_or(false));
        let mut stays = stays.drain(..);
        who.retain(|_| stays.next().unwrap_or(false));
        recovery.complete || self.can_decide(|slot| recovery.who.contains(&slot))
    }

    /// Counts the calls that got a response; the others are made again.
    fn advance(&self, proof: &mut RecoveryCalls) {
        proof.open.retain(|ticket| {
            let ending = self.history[*ticket].ended.as_ref().map(|(_, ending)| ending);
            proof.done += usize::from(matches!(ending, Some(CallEnd::Reply(_) | CallEnd::Read(_))));
            ending.is_none()
        });
    }

    /// Returns whether the newest term of these members has a leader among them.
    fn leads_among(&self, who: &[usize]) -> bool {
        let newest = who.iter().max_by_key(|slot| {
            let last = &self.members[**slot].last;
            (last.term, last.leads)
        });
        newest.is_some_and(|slot| {
            self.members[*slot].running.is_some() && self.members[*slot].last.leads
        })
    }

    fn ask_all(&mut self) -> Result<(), Violation> {
        let Some(mut recovery) = self.recovery.take() else { return Ok(()) };
        let wanted = recovery.wanted();
        self.make_room(&recovery.who)?;
        if recovery.complete {
            self.remove_lost()?;
        }
        self.clear_alarms(&recovery.who)?;
        let Recovery { who, proofs, .. } = &mut recovery;
        for (slot, proof) in who.iter().zip(proofs) {
            while proof.open.len() < CALLS_AT_ONCE && proof.done + proof.open.len() < wanted {
                let read = (proof.done + proof.open.len()) % 2 == 1 || self.players.is_some();
                let call = if read { Call::Range(every_key().into()) } else { proof_write(*slot) };
                let ticket = self.call_of_client(*slot, call, Limits::default(), PROOF_TIMEOUT)?;
                self.recorder.probe(ticket);
                proof.open.push(ticket);
            }
        }
        self.recovery = Some(recovery);
        Ok(())
    }

    /// Returns whether the members of this phase served their calls and applied everything and, if
    /// these are all members, whether no call is left without a response.
    fn recovered(&self, recovery: &Recovery) -> bool {
        let commit = self.consensus.commit();
        let present = self.present();
        let recent = self.history.iter().rev().take(RECENT_CALLS);
        // A removed member may find no quorum that could notify it, and keeps waiting.
        let mut recent = recent.filter(|record| present.contains(&record.member));
        recovery.proofs.iter().all(|proof| proof.done >= recovery.wanted())
            && recovery.who.iter().all(|slot| self.members[*slot].last.applied == commit)
            && self.joiner_among(&recovery.who).is_none()
            && (!recovery.complete
                || (self.all_have_applied(commit)
                    && self.chores_left().is_none()
                    && self.members_left().is_none()
                    && recent.all(has_ended)))
    }

    /// Returns a member of this phase that is to get a vote and has none yet. Once it has caught up
    /// it gets its vote, even if another new voter is away.
    fn joiner_among(&self, who: &[usize]) -> Option<u64> {
        let mut members = self.applied.model().cluster().members.iter();
        members.find(|it| it.is_joining && who.contains(&slot_of(it.id))).map(|it| it.id)
    }

    fn all_have_applied(&self, commit: u64) -> bool {
        self.present().into_iter().all(|slot| self.members[slot].last.applied == commit)
    }

    /// Checks that a phase of the recovery stays within its time limit.
    fn check_time(&self, recovery: &Recovery) -> Result<(), Violation> {
        let waited = self.now - recovery.since;
        let (checker, limit) = match recovery.elected {
            _ if recovery.complete => ("liveness-converge", self.converge_max()),
            None => ("liveness-elect", self.elect_max()),
            Some(_) if self.joiner_among(&recovery.who).is_some() => {
                ("liveness-vote", self.elect_max() + SERVE_MAX)
            }
            Some(_) => ("liveness-serve", self.elect_max() + SERVE_MAX),
        };
        Violation::unless(waited <= limit, checker, || {
            format!("not within {limit:?}: {}", self.describe_stall(recovery))
        })
    }

    /// Returns the time limit for all members to agree. It is longer if new members must catch up
    /// and members without data must be removed.
    fn converge_max(&self) -> Duration {
        if self.plan.joining_members == 0 { CONVERGE_MAX } else { CONVERGE_MAX * 2 }
    }

    /// Returns the time limit for an election, by the slowest of all clocks: a member that is away
    /// may lead at first.
    fn elect_max(&self) -> Duration {
        let rate = self.members.iter().map(|member| member.clock.nanos_per_milli).min();
        let rate = rate.unwrap_or(MILLION).clamp(1, MILLION);
        let timeouts = match self.plan.joining_members {
            0 => ELECTION_TIMEOUTS,
            _ => ELECTION_TIMEOUTS + CONTACT_TIMEOUTS,
        };
        let timeout = self.plan.limits.election_timeout * timeouts;
        let nanos = timeout.as_nanos() * u128::from(MILLION) / u128::from(rate);
        UNDER_WAY_MAX + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    fn describe_stall(&self, recovery: &Recovery) -> String {
        let members: Vec<String> = self
            .members
            .iter()
            .map(|member| {
                let probe = member.running.as_ref().map(|running| running.core.probe());
                format!("{:?} {probe:?}", member.id)
            })
            .collect();
        let Recovery { who, proofs, .. } = recovery;
        let commit = self.consensus.commit();
        let open = self.history.iter().filter(|call| call.ended.is_none()).count();
        let left = (self.chores_left(), self.members_left());
        let calls = format!("{open} calls open, {left:?}, {proofs:?}");
        format!("{who:?}, commit {commit}, {calls}, members {members:#?}")
    }

    /// Runs the checks that are only possible at the end.
    pub(super) fn check_end(&mut self) -> Result<(), Violation> {
        let mut rows = BTreeMap::new();
        for slot in self.present() {
            let Some(running) = self.members[slot].running.take() else { continue };
            self.count_core(&running);
            self.compare_state(slot, &running.machine)?;
            self.check_rows(slot, &running.machine, &mut rows)?;
            let reader = running.machine.kv.store().reader();
            let found = reader.range(&every_key()).map_err(|error| {
                Violation::new("state-readable", format!("member {}: {error}", slot + 1))
            })?;
            let model = self.applied.model();
            let same = found.kvs.iter().eq(model.keys()) && reader.revision() == model.revision();
            Violation::unless(same, "state-model", || {
                let header = ResponseHeader::at(model.revision());
                let kvs: Vec<KeyValue> = model.keys().cloned().collect();
                let count = kvs.len() as i64;
                let expected = RangeResponse { header, count, kvs, more: false };
                let reported = difference(&found, &expected);
                format!("{reported}: the final data of member {}", slot + 1)
            })?;
            let members = reader.members();
            let cluster = model.cluster();
            let removed = members.removed().iter().map(|removed| removed.id).collect();
            let same = members.list().eq(&cluster.members) && cluster.removed == removed;
            Violation::unless(same, "members-model", || {
                format!("member {} ends with {members:?}, expected {cluster:?}", slot + 1)
            })?;
            let hash = reader.hash(0).map_err(|error| {
                Violation::new("state-readable", format!("member {}: {error}", slot + 1))
            })?;
            let expected = model.hash(0, model.revision(), model.compact_revision());
            Violation::unless(expected.as_ref() == Ok(&hash), "state-model", || {
                let reported = difference(&Ok::<_, KvError>(hash), &expected);
                format!("{reported}: the final hash of member {}", slot + 1)
            })?;
        }
        history::check(&self.history, &self.applied)?;
        watch::check(&self.history, &self.watchers.chains(), &self.applied)
    }
}

impl Recovery {
    fn of(who: Vec<usize>, complete: bool, since: Instant) -> Self {
        let proofs = vec![RecoveryCalls::default(); who.len()];
        Self { who, complete, down: Vec::new(), since, elected: None, proofs }
    }

    /// Returns how many calls of each member must succeed.
    fn wanted(&self) -> usize {
        if self.complete { CALLS_OF_ALL } else { CALLS_OF_MAJORITY }
    }
}

/// Returns whether a call has ended or only waits for events.
fn has_ended(record: &Record) -> bool {
    record.ended.is_some() || matches!(record.call, Call::Watch(_) | Call::V2Wait(_))
}

fn every_key() -> RangeRequest {
    let zero = Bytes::from_static(&[0]);
    RangeRequest { range_end: zero.clone(), ..RangeRequest::key(zero) }
}

/// Returns a write that shows that a member serves. Runs with users' own keys have none of these.
fn proof_write(slot: usize) -> Call {
    Call::write(PutRequest::new(format!("proof/{slot}"), "given"))
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Interval at which the recovery is checked.
const STEP: Duration = Duration::from_millis(20);

/// Number of successful calls of each member while a quorum recovers alone: enough to rule out
/// luck, and to have the log purged once with tiny limits.
const CALLS_OF_MAJORITY: usize = 20;

/// Number of successful calls of each member at the end: a write and a read.
const CALLS_OF_ALL: usize = 2;

/// Number of these calls in parallel: the queue limit of the tiniest limits.
const CALLS_AT_ONCE: usize = 4;

/// Time limit for an election, in election timeouts. Up to two pass until a member notices that
/// there is no leader, up to two more until a candidate retries after a split vote.
const ELECTION_TIMEOUTS: u32 = 5;

/// Additional time, in election timeouts, for members that have never run together: they send join
/// requests after every second one.
const CONTACT_TIMEOUTS: u32 = 3;

/// Longest time until everything has ended that was in progress when the faults ended: work of the
/// slow threads of a slow member, and messages, among them late ones of a leader's earlier
/// incarnation, which keep followers from requesting votes.
const UNDER_WAY_MAX: Duration = SLOW_MAX.saturating_add(Duration::from_millis(500));

/// Time limit until clients are served and all members have caught up. It is longer than two
/// timeouts of a call, because some calls get no response: their commands arrived at their own
/// member as part of a snapshot.
const SERVE_MAX: Duration = Duration::from_secs(15);

/// Time limit for the recovery of all members: many election timeouts.
const CONVERGE_MAX: Duration = Duration::from_secs(30);

/// Timeout of each of these calls.
const PROOF_TIMEOUT: Duration = Duration::from_secs(3);

/// Calls that may still be open when faults end; older ones have reached their deadlines.
const RECENT_CALLS: usize = 4_096;
