//! Actors on simulated members: their turns, and their calls.

use quorate::Error;
use quorate::api::ResponseHeader;
use quorate::monitoring::{Consensus, Status};
use quorate_kv_api::receipts::WriteTag;
use quorate_kv_api::room::FullStore;
use quorate_kv_api::{Caller, Query, Response, WatchUpdate};
use quorate_mvcc::Reader;
use quorate_raft_node::core::ProposeError;
use quorate_raft_node::driver::{Completer, StopCause};
use quorate_types::{ClusterId, Instant};
use std::sync::Arc;
use std::time::Duration;

use super::World;
use super::holders::CallOrigin;
use super::memberships::name_of;
use super::permissions::RestrictedCall;
use crate::actors::cast::ActorSet;
use crate::actors::remote::NO_MEMBER;
use crate::actors::script::PartOutcome;
use crate::actors::stage::{ActorOp, CallKind, ClusterView, StuckActor};
use crate::member::Ticket;
use crate::oracle::history::{Call, CallEnd};
use crate::plan::Work;
use crate::response::ReadData;
use crate::rng::{Purpose, Stream};
use crate::violation::Violation;
use crate::world::queue::Event;

/// The state of a run's actors.
pub(super) struct ActorStates {
    pub(super) cast: ActorSet,
    /// Counts turns; selects the noise.
    turns: u64,
    /// Time when the setup had finished and the actors began.
    begun: Option<Instant>,
    /// Whether all actors have ended.
    left: bool,
    /// Time when the end check began.
    end_begun: Option<Instant>,
    /// Whether the end check has ended.
    end_done: bool,
}

/// The waiting caller of a call.
pub(super) type WaitingCaller = Completer<Result<Response, Error>>;

impl ActorStates {
    pub(super) fn new(cast: ActorSet) -> Self {
        Self { cast, turns: 0, begun: None, left: false, end_begun: None, end_done: false }
    }
}

impl World<'_> {
    /// Begins the setup, without faults.
    pub(super) fn set_up(&mut self) {
        self.links.set_calm(true);
        self.work = Work::quick();
        self.cue(SETUP);
    }

    /// Begins faults and actors after the setup.
    fn raise_curtain(&mut self) {
        let Some(players) = &mut self.players else { return };
        players.begun = Some(self.now);
        let actors = players.cast.actors();
        self.links.set_calm(false);
        self.work = self.plan.work.clone();
        self.begin();
        actors.for_each(|slot| self.cue(slot));
    }

    /// Returns whether the plan leaves out an actor, or has stopped it by now.
    fn stands_still(&self, slot: usize) -> bool {
        let (Some(planned), Some(players)) = (&self.plan.actors, &self.players) else {
            return false;
        };
        let actors = players.cast.actors();
        let over = players.begun.is_some_and(|begun| self.now - begun >= planned.lasting);
        actors.contains(&slot) && (over || !planned.numbers.contains(&(slot - actors.start)))
    }

    /// Schedules the first turn of a part.
    fn cue(&mut self, slot: usize) {
        let event = self.turn_of(slot, 0);
        self.queue.push(self.now, event);
    }

    /// Returns the event of an actor's turn.
    fn turn_of(&self, actor: usize, number: u64) -> Event {
        if self.players.as_ref().is_some_and(|players| players.cast.is_remote(actor)) {
            return Event::Turn { member: NO_MEMBER, actor, number };
        }
        let member = self.players.as_ref().map_or(0, |players| players.cast.node(actor));
        Event::Turn { member: self.host(member), actor, number }
    }

    /// Gives an actor its turn, unless it waits for something else by now.
    pub(super) fn turn(&mut self, actor: usize, number: u64) -> Result<(), Violation> {
        let Some(players) = &self.players else { return Ok(()) };
        let current = players.cast.stage.waiting(actor);
        if current.is_none_or(|waiting| waiting.number != number) || self.stands_still(actor) {
            return Ok(());
        }
        let event = self.turn_of(actor, number);
        if self.stalls.defers(actor, event) {
            return Ok(());
        }
        let incarnations =
            self.members.iter().map(|m| m.running.as_ref().map(|_| m.incarnation)).collect();
        let running = self.members.iter().map(|member| member.running.as_ref());
        let memberships =
            running.clone().map(|it| Some(it?.machine.kv.store().reader().members())).collect();
        let limits = running.map(|it| it?.machine.kv.store().reader().limited_prefixes()).collect();
        let healed = self.healed() && !self.stalls.is_any();
        let hosts = (0..self.plan.members).map(|node| self.host(node)).collect();
        let space = self.space_of(self.host(players.cast.node(actor)));
        let seen =
            ClusterView { now: self.now, incarnations, limits, memberships, hosts, space, healed };
        let stage = players.cast.stage.clone();
        if stage.give_turn(actor, seen) == Err(StuckActor) {
            return Err(self.stuck(actor));
        }
        let asks = stage.take_asks();
        self.aim_at(actor, &asks);
        self.execute_asks_of(actor, asks)?;
        match stage.waiting(actor) {
            Some(waiting) => {
                if let Some(until) = waiting.until {
                    let event = self.turn_of(actor, waiting.number);
                    self.queue.push(until.max(self.now + SHORTEST_WAIT), event);
                }
                Ok(())
            }
            None => self.part_ended(actor),
        }
    }

    /// Executes the requests of an actor's own thread, or keeps them while it is stalled.
    pub(super) fn execute_asks_of(
        &mut self,
        actor: usize,
        asks: Vec<ActorOp>,
    ) -> Result<(), Violation> {
        self.holders.running = Some(CallOrigin { actor, task: None });
        for ask in asks {
            self.stalls.pass(actor, ask).map_or(Ok(()), |ask| self.ask_of_actor(ask))?;
        }
        self.take_asks()?;
        self.holders.running = None;
        Ok(())
    }

    /// Executes the requests of actors and of their tasks.
    pub(super) fn take_asks(&mut self) -> Result<(), Violation> {
        let Some(stage) = self.stage.clone() else { return Ok(()) };
        loop {
            // Values dropped here may make further requests.
            let asks = stage.take_asks();
            if asks.is_empty() {
                return Ok(());
            }
            asks.into_iter().try_for_each(|ask| self.ask_of_actor(ask))?;
        }
    }

    pub(super) fn healed(&self) -> bool {
        self.recovery.as_ref().is_some_and(|recovery| recovery.complete)
    }

    fn stuck(&mut self, actor: usize) -> Violation {
        let Some(players) = &mut self.players else { return Violation::new("actor-stuck", "") };
        players.cast.give_up();
        let name = players.cast.name(actor).to_owned();
        Violation::new("actor-stuck", format!("{name} waits for something outside the run"))
    }

    /// Schedules turns for the actors that were woken.
    pub(super) fn wake_actors(&mut self) {
        let Some(players) = &self.players else { return };
        for actor in players.cast.stage.take_woken() {
            let Some(players) = &mut self.players else { return };
            let Some(waiting) = players.cast.stage.waiting(actor) else { continue };
            players.turns += 1;
            let entity = actor as u64;
            let mut noise = Stream::new(self.plan.seed, Purpose::Turn, entity, players.turns);
            let delay = noise.duration(Duration::ZERO, TURN_DELAY_MAX);
            let event = self.turn_of(actor, waiting.number);
            self.queue.push(self.now + delay, event);
        }
    }

    fn ask_of_actor(&mut self, ask: ActorOp) -> Result<(), Violation> {
        match ask {
            ActorOp::Status { slot, incarnation, completer } => {
                completer.complete(Ok(self.status(slot, incarnation)));
            }
            ActorOp::HealthReport { slot, incarnation } => {
                self.request_health_report(slot, incarnation);
            }
            ActorOp::Task { slot, incarnation, number, task } => {
                self.add_task((slot, incarnation), number, task);
            }
            ActorOp::Connect { actor, dispatcher } => {
                self.add_remote_client(actor, dispatcher);
            }
            ActorOp::Withdrawal { number } => {
                self.withdraw_task(number);
            }
            ActorOp::Users { slot, incarnation, caller, query, completer } => {
                completer.complete(
                    self.query_auth(slot, incarnation, &caller, &query)?.map(Response::Auth),
                );
            }
            ActorOp::Query { slot, incarnation, caller, query, completer } => {
                completer.complete(self.query_view((slot, incarnation), &caller, &query)?);
            }
            ActorOp::Request {
                slot,
                incarnation,
                caller,
                mut request,
                tag,
                timeout,
                completer,
            } => {
                if self.members[slot].process(incarnation).is_none() {
                    completer.complete(Err(Error::Stopped(StopCause::Closed)));
                    return Ok(());
                }
                if let CallKind::Command(command) = &mut request
                    && let Err(refused) = self.assign_joiners(command)
                {
                    completer.complete(Err(Error::Refused(refused)));
                    return Ok(());
                }
                let full = match self.verdict_on_space(slot, &mut request)? {
                    Ok(full) => full,
                    Err(refused) => {
                        completer.complete(Err(Error::Refused(refused)));
                        return Ok(());
                    }
                };
                // The call may end at once, so its caller is recorded first.
                let ticket = self.history.len();
                self.callers.insert(ticket, completer);
                self.holders.begin_call(ticket);
                let call = call_with(&request, &caller, tag.as_ref(), full);
                if !caller.is_application() && !request.needs_users() {
                    self.restricted.insert(ticket, RestrictedCall { caller, request });
                }
                let begun = self.call_of_actor(slot, call, timeout)?;
                assert_eq!(begun, ticket, "calls are numbered in order");
            }
        }
        Ok(())
    }

    fn request_health_report(&mut self, slot: usize, incarnation: u64) {
        let member = &mut self.members[slot];
        let now = member.local_time(self.now);
        if let Some(running) = member.running.as_mut().filter(|_| member.incarnation == incarnation)
        {
            running.core.request_health_report(now);
            self.wake_soon(slot);
        }
    }

    fn status(&self, slot: usize, incarnation: u64) -> Status {
        let member = &self.members[slot];
        let running = member.process(incarnation);
        let reader = running.map(|running| running.machine.kv.store().reader());
        Status {
            progress: Vec::new(),
            name: name_of(slot),
            cluster_id: CLUSTER,
            member_id: member.id,
            revision: reader.as_ref().map_or(0, Reader::revision),
            version: reader.as_ref().map_or(0, |reader| reader.members().version()),
            damage: reader.as_ref().and_then(Reader::damage),
            consensus: match running {
                Some(running) => {
                    let mut probe = running.core.probe();
                    // The caller measures true time.
                    if let Some(report) = &mut probe.health_report {
                        let taken = member.true_time(report.taken);
                        Arc::make_mut(report).taken = taken;
                    }
                    Ok(Consensus::seen(probe, member.local_time(self.now)))
                }
                None => Err(StopCause::Closed),
            },
        }
    }

    /// Notifies an actor why its call failed.
    pub(super) fn notify_actor_of_cause(&mut self, ticket: Ticket, cause: ProposeError) {
        if let Some(completer) = self.callers.remove(&ticket) {
            self.holders.end_call(ticket, None);
            completer.complete(Err(cause.into()));
        }
    }

    /// Notifies an actor of the outcome of its call.
    pub(super) fn notify_actor(&mut self, ticket: Ticket) {
        let Some(completer) = self.callers.remove(&ticket) else { return };
        let record = &self.history[ticket];
        let member = &self.members[record.member];
        let mut result = result_of(record.ending());
        if let Ok(response) = &mut result
            && let Some(header) = response.header_mut()
        {
            header.cluster_id = CLUSTER.get();
            header.member_id = member.id.get();
            header.raft_term = member.last.term;
        }
        self.holders.end_call(ticket, result.as_ref().ok());
        completer.complete(result);
    }

    fn part_ended(&mut self, actor: usize) -> Result<(), Violation> {
        let Some(players) = &self.players else { return Ok(()) };
        let name = players.cast.name(actor);
        self.trace.line(self.now, || format!("{name} has ended"));
        let of_actor = players.cast.actors().contains(&actor);
        match players.cast.ended(actor) {
            Some(PartOutcome::ActorError(trouble)) => {
                let checker = if of_actor { "actor" } else { "user-check" };
                let violation = Violation::new(checker, format!("{name}: {trouble}"));
                return Err(violation.found_at(trouble.location()));
            }
            Some(PartOutcome::Panicked(text)) => {
                let checker = if of_actor { "actor-panicked" } else { "user-check" };
                return Err(Violation::new(checker, format!("{name}: {text}")));
            }
            Some(PartOutcome::Well | PartOutcome::Unfinished) | None => {}
        }
        if actor == SETUP {
            self.raise_curtain();
        } else if let Some(players) = self.players.as_mut().filter(|_| !of_actor) {
            players.end_done = true;
        }
        Ok(())
    }

    /// Returns whether actors still run on the healed cluster. The time limit of the recovery
    /// begins at their end.
    pub(super) fn actors_play(&mut self) -> Result<bool, Violation> {
        let healed = self.healed();
        let Some(players) = self.players.as_ref().filter(|players| healed && !players.left) else {
            return Ok(false);
        };
        let mut unfinished = players.cast.unfinished();
        unfinished.retain(|slot| !self.stands_still(*slot));
        let (Some(players), Some(recovery)) = (&mut self.players, &mut self.recovery) else {
            return Ok(false);
        };
        if unfinished.is_empty() {
            players.left = true;
            recovery.since = self.now;
            return Ok(false);
        }
        if self.stalls.is_any() {
            recovery.since = self.now;
        }
        let waited = self.now - recovery.since;
        Violation::unless(waited <= FINISH_MAX, "actors-finish", || {
            let names = unfinished.iter().map(|slot| players.cast.name(*slot));
            let names = names.collect::<Vec<_>>().join(", ");
            format!("{names} did not end within {waited:?} without faults")
        })?;
        self.stop_removed_members(waited);
        Ok(true)
    }

    /// Begins the end check after the cluster has recovered; returns whether it has finished.
    pub(super) fn end_checked(&mut self) -> bool {
        let Some(players) = &mut self.players else { return true };
        if players.end_begun.is_some() {
            return players.end_done;
        }
        players.end_begun = Some(self.now);
        let end = players.cast.end_index();
        self.cue(end);
        false
    }

    /// Returns whether the end check runs. It may write, so the members must agree once more after
    /// it, and their time limit begins again.
    pub(super) fn end_check_runs(&mut self) -> Result<bool, Violation> {
        let running = self.players.as_ref().filter(|players| !players.end_done);
        let (Some(begun), Some(recovery)) =
            (running.and_then(|it| it.end_begun), &mut self.recovery)
        else {
            return Ok(false);
        };
        recovery.since = self.now;
        let waited = self.now - begun;
        Violation::unless(waited <= FINISH_MAX, "actors-finish", || {
            format!("the end check did not end within {waited:?}")
        })?;
        Ok(true)
    }
}

/// Returns the result that the caller of a call gets.
pub(super) fn result_of(ending: Option<&CallEnd>) -> Result<Response, Error> {
    match ending {
        Some(CallEnd::Reply(reply)) => match &reply.result {
            Ok(response) => Ok(Response::from(response.clone())),
            Err(refused) => Err(Error::Refused(refused.clone())),
        },
        Some(CallEnd::Read(Ok(found))) => Ok(match found.clone() {
            ReadData::Range(range) => Response::Range(range),
            ReadData::Txn(txn) => txn.into(),
            ReadData::Hash(hash) => Response::Hash(hash),
            ReadData::LeaseTimeToLive(found) => Response::LeaseTimeToLive(found),
            ReadData::Leases(leases) => Response::Leases(leases),
            ReadData::Alarms(alarms) => alarms.into(),
            ReadData::Members(members) => members.into(),
            ReadData::Watch(batch) => {
                let header = ResponseHeader::at(batch.revision);
                Response::Watch(WatchUpdate { header, batch })
            }
            ReadData::Collected => Response::Done,
            ReadData::V2(found) => found.into(),
            ReadData::V2Update(news) => Response::V2Update(news.into()),
        }),
        Some(CallEnd::Read(Err(refused)) | CallEnd::Refused(refused)) => {
            Err(Error::Refused(refused.clone()))
        }
        // Other causes were reported earlier: here the member's incarnation ended.
        Some(CallEnd::Failed | CallEnd::Unknown | CallEnd::Lost) | None => {
            Err(Error::Stopped(StopCause::Closed))
        }
    }
}

pub(crate) fn call_of(query: Query) -> Call {
    match query {
        Query::Range(read) => Call::Range(read),
        Query::ReadTxn(txn) => Call::ReadTxn(txn),
        Query::Hash(revision) => Call::Hash(revision),
        Query::LeaseTimeToLive(request) => Call::LeaseTimeToLive(request),
        Query::Leases => Call::Leases,
        Query::Alarms => Call::Alarms,
        Query::Members => Call::Members,
        Query::Watch(query) => Call::Watch(query),
        Query::WatchNow(query) => Call::WatchNow(query),
        Query::GarbageCollection(revision) => Call::Collected(revision),
        Query::V2(read) => Call::V2(read),
        Query::V2Wait(wait) => Call::V2Wait(wait),
        Query::Known(query) => call_of(*query),
        Query::Auth(_)
        | Query::View(_)
        | Query::HealthReport
        | Query::TimeOfDay
        | Query::Gateway(_) => {
            unreachable!("{query:?} is answered at once, without a call")
        }
    }
}

/// Position of the setup among the parts.
const SETUP: usize = 0;

/// Id of every simulated cluster.
const CLUSTER: ClusterId = ClusterId::new(0x5155_4f52_4154_4531);

/// Time must pass even for actors that do not wait.
const SHORTEST_WAIT: Duration = Duration::from_nanos(1);

/// Approximate time that an operating system needs to wake a thread.
const TURN_DELAY_MAX: Duration = Duration::from_micros(50);

/// Time limit for actors after everything is healed: many request timeouts.
const FINISH_MAX: Duration = Duration::from_mins(2);

/// Returns the call for a request, with what its member adds to a command.
fn call_with(
    request: &CallKind,
    caller: &Caller,
    tag: Option<&WriteTag>,
    full: Option<FullStore>,
) -> Call {
    match (request, full) {
        (CallKind::Command(command), None) => Call::Write(command.to_tagged_payload(caller, tag)),
        (CallKind::Command(command), Some(full)) => {
            Call::Write(full.mark(&command.to_tagged_payload(caller, tag)))
        }
        (CallKind::Query(query), _) => call_of(query.clone()),
    }
}
