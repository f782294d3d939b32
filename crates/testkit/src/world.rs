//! The event loop: members, network and disks in one virtual time.

mod acknowledgements;
pub(crate) mod actors;
mod administration;
mod audit;
mod bulk;
mod clients;
mod consensus;
mod contact_requests;
mod faults;
mod finish;
mod holders;
mod lookahead;
mod lost_disks;
mod maintenance;
mod manual;
mod memberships;
mod native;
mod open_snapshots;
mod parked;
mod permissions;
mod process;
pub(crate) mod queue;
mod remote;
mod repairs;
mod room;
mod space;
mod stalls;
mod steady;
mod steps;
mod storage;
mod tasks;
mod tight_disks;
mod usurpation;
mod v2_waits;
mod watchers;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::core::Input;
use quorate_types::{Instant, MemberId};

use crate::actors::cast::ActorSet;
use crate::actors::stage::ActorHub;
use crate::counts::{Counts, FaultKind};
use crate::member::{SimMember, SimProcess, Ticket};
#[cfg(feature = "mutants")]
use crate::mutants::run_as;
use crate::network::Links;
use crate::oracle::applied::AppliedLog;
use crate::oracle::consensus::{RaftDisk, RaftOracle, hash_bytes};
use crate::oracle::history::Record;
use crate::oracle::invariants::{ReadFloors, RevisionLog};
use crate::plan::conditions::Conditions;
use crate::plan::{ClockRate, Plan, Step, Work};
use crate::rng::{MILLION, Purpose, Stream};
use crate::sabotage::Sabotage;
use crate::timeline::TimelineWriter;
use crate::trace::Trace;
use crate::violation::Violation;
use crate::world::queue::{Event, EventQueue};

use self::actors::{ActorStates, WaitingCaller};
use self::administration::Administration;
use self::bulk::Transfer;
use self::faults::{FaultEffect, kind_of_step};
use self::finish::Recovery;
use self::maintenance::LeaseTimes;
pub(crate) use self::maintenance::MaintenanceThread;
use self::memberships::slot_of;
use self::parked::ParkedWork;
use self::watchers::SimWatchers;

/// A run in progress.
pub(crate) struct World<'a> {
    plan: &'a Plan,
    sabotage: Option<Sabotage>,
    /// Durations of work: as planned, and short once everything is healed.
    work: Work,
    now: Instant,
    queue: EventQueue,
    members: Vec<SimMember>,
    /// What each member stores.
    holdings: Vec<RaftDisk>,
    links: Links,
    transfers: BTreeMap<u64, Transfer>,
    transfers_begun: u64,
    views_opened: u64,
    consensus: RaftOracle,
    applied: AppliedLog,
    revisions: RevisionLog,
    read_floors: ReadFloors,
    history: Vec<Record>,
    /// Effects of the present faults that must be undone at their ends.
    lasting: BTreeMap<usize, FaultEffect>,
    /// Time until which clients write nothing.
    quiet_until: Instant,
    /// A member that loses power as soon as the present event is processed.
    crash_now: Option<(usize, Duration, FaultKind)>,
    recovery: Option<Recovery>,
    players: Option<ActorStates>,
    /// Connection between the simulator and the actors.
    stage: Option<Arc<ActorHub>>,
    /// The waiting caller of each call.
    callers: BTreeMap<Ticket, WaitingCaller>,
    /// The open calls of callers other than the application.
    restricted: BTreeMap<Ticket, permissions::RestrictedCall>,
    holders: holders::HolderTable,
    stalls: stalls::Stalls,
    steady: Option<steady::SteadyRun>,
    administration: Administration,
    /// The last membership change that the world has processed.
    members_changed: u64,
    /// Counts join requests and their responses.
    contact_requests: u64,
    parked: ParkedWork,
    remote: remote::RemoteClients,
    watchers: SimWatchers,
    lease_times: LeaseTimes,
    /// The last call of the recovery that frees space.
    making_room: Option<Ticket>,
    finished: bool,
    pub(crate) counts: Counts,
    pub(crate) trace: Trace,
    pub(crate) recorder: TimelineWriter,
}

impl<'a> World<'a> {
    /// Creates a cluster that has not begun.
    pub(crate) fn new(plan: &'a Plan, sabotage: Option<Sabotage>, lines_max: usize) -> Self {
        let member = |(id, clock): (u64, &ClockRate)| SimMember::new(MemberId::new(id), *clock);
        let positions = plan.slots();
        Self {
            plan,
            sabotage,
            work: plan.work.clone(),
            now: Instant::ZERO,
            queue: EventQueue::new(plan.seed),
            members: (1..).zip(plan.clocks.iter().cycle().take(positions)).map(member).collect(),
            holdings: vec![RaftDisk::default(); positions],
            links: Links::new(positions),
            transfers: BTreeMap::new(),
            transfers_begun: 0,
            views_opened: 0,
            consensus: RaftOracle::bootstrapped(plan.members),
            applied: AppliedLog::new(),
            revisions: RevisionLog::default(),
            read_floors: ReadFloors::default(),
            history: Vec::with_capacity(plan.operations.len()),
            lasting: BTreeMap::new(),
            quiet_until: Instant::ZERO,
            crash_now: None,
            recovery: None,
            players: None,
            stage: (plan.joining_members > 0).then(|| Arc::new(ActorHub::new(0))),
            callers: BTreeMap::new(),
            restricted: BTreeMap::new(),
            holders: holders::HolderTable::default(),
            stalls: stalls::Stalls::default(),
            steady: Conditions::of(plan).map(steady::SteadyRun::new),
            administration: Administration::default(),
            members_changed: 0,
            contact_requests: 0,
            parked: ParkedWork::default(),
            remote: remote::RemoteClients::default(),
            watchers: SimWatchers::new(plan),
            lease_times: LeaseTimes::default(),
            making_room: None,
            finished: false,
            counts: Counts::default(),
            trace: Trace::new(lines_max),
            recorder: TimelineWriter::default(),
        }
    }

    /// Returns the same cluster with actors on it.
    pub(crate) fn with_cast(mut self, cast: ActorSet) -> Self {
        self.stage = Some(cast.stage.clone());
        self.players = Some(ActorStates::new(cast));
        self
    }

    /// Returns the present virtual time.
    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    /// Runs until the healed cluster has recovered and everything is checked.
    pub(crate) fn run(&mut self) -> Result<(), Violation> {
        self.open_all()?;
        match &self.players {
            Some(_) => self.set_up(),
            None => self.begin(),
        }
        while !self.finished {
            if !self.step()? {
                return Err(Violation::new("liveness", "there are no more events"));
            }
        }
        self.check_end()?;
        self.check_remote()?;
        self.audit()
    }

    /// Opens all members for the first time.
    pub(crate) fn open_all(&mut self) -> Result<(), Violation> {
        self.count_constants();
        (0..self.plan.members).try_for_each(|slot| self.start(slot))
    }

    /// Processes the next event; returns `false` if there is none.
    pub(crate) fn step(&mut self) -> Result<bool, Violation> {
        let Some((at, event)) = self.queue.pop() else { return Ok(false) };
        self.now = at;
        if let Some((slot, _)) = event.member()
            && self.members[slot].defers(&event, at)
        {
            self.members[slot].deferred.push(event);
            return Ok(true);
        }
        self.note(&event);
        let _counted = quorate_runtime::time_slice::counted();
        self.dispatch(event)?;
        self.after_event();
        Ok(true)
    }

    /// Processes the immediate consequences of an event.
    fn after_event(&mut self) {
        if let Some((slot, down, kind)) = self.crash_now.take() {
            self.crash(slot, down, kind);
        }
        self.wake_parked();
        self.wake_tasks();
        self.wake_actors();
        self.wake_remote();
        self.wake_administrators();
    }

    /// Schedules everything that is planned, beginning now.
    fn begin(&mut self) {
        self.begin_plan();
        self.queue.push(self.now + self.plan.duration, Event::Heal);
    }

    /// Does the same without an end of the faults.
    pub(crate) fn begin_plan(&mut self) {
        let since = self.now - Instant::ZERO;
        for (slot, fault) in self.plan.faults.iter().enumerate() {
            self.queue.push(fault.at + since, Event::Fault(slot));
        }
        for (slot, operation) in self.plan.operations.iter().enumerate() {
            self.queue.push(operation.at + since, Event::Operation(slot));
        }
        self.plan_crashes_of_all();
        self.begin_watchers();
    }

    /// Counts the permanent faults.
    fn count_constants(&mut self) {
        for clock in &self.plan.clocks {
            match clock.nanos_per_milli.cmp(&MILLION) {
                Ordering::Less => self.counts.note(FaultKind::ClockSlow),
                Ordering::Greater => self.counts.note(FaultKind::ClockFast),
                Ordering::Equal => {}
            }
        }
        if self.plan.limits.log_keep_entries < TINY_KEEP_ENTRIES {
            self.counts.note(FaultKind::TinyLimits);
        }
    }

    fn note(&mut self, event: &Event) {
        let member = event.member().map_or(u64::MAX >> 32, |(slot, _)| slot as u64);
        self.trace.event(self.now, event.kind(), member);
        if let Event::Message { from, bytes, .. } = event {
            self.trace.fold(hash_bytes(*from as u64, bytes));
        }
        match event {
            Event::Wake { .. } | Event::Timer { .. } | Event::Chores { .. } => {}
            _ => self.trace.line(self.now, || describe(event)),
        }
    }

    fn dispatch(&mut self, event: Event) -> Result<(), Violation> {
        if self.is_of_earlier_incarnation(&event) {
            return Ok(());
        }
        #[cfg(feature = "mutants")]
        run_as(event.member().map(|(slot, _)| slot));
        self.handle(event)
    }

    fn handle(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Operation(slot) => self.operation(slot),
            Event::Fault(slot) => self.fault(slot),
            Event::FaultStep { fault, step } => self.fault_step(fault, step),
            Event::Resume(slot) => {
                self.resume(slot);
                Ok(())
            }
            Event::LoopCrash { member, down, .. } => {
                self.crash(member, down, FaultKind::CrashInLoop);
                Ok(())
            }
            Event::Message { from, to, bytes } => {
                self.deliver(from, to, bytes);
                Ok(())
            }
            Event::Contact { from, incarnation, to, slot, request } => {
                self.on_contact((from, incarnation), to, slot, request);
                Ok(())
            }
            Event::Response { member, to, reply, .. } => {
                self.notify(member, Input::ContactResponse { to, response: reply });
                Ok(())
            }
            Event::Unreachable { member, peer } => {
                self.notify(member, Input::Unreachable { peer: self.members[peer].id });
                Ok(())
            }
            Event::Wake { member, .. } => self.wake(member),
            Event::Timer { member, .. } => {
                self.timer(member);
                Ok(())
            }
            Event::LogDone { member, .. } => self.log_done(member),
            Event::ApplyDone { member, .. } => self.apply_done(member),
            Event::FlushDone { member, position, early, .. } => {
                self.flush_done(member, position, early)
            }
            Event::FetchDone { member, fetch, .. } => self.fetch_done(member, fetch),
            Event::BulkStep(transfer) => self.bulk_step(transfer),
            Event::BulkIdle { transfer, step } => {
                self.bulk_idle(transfer, step);
                Ok(())
            }
            Event::BulkEnd { transfer, end, .. } => {
                self.sent(transfer, end);
                Ok(())
            }
            Event::BulkLost { from, member, .. } => {
                self.notice_broken(from, member);
                Ok(())
            }
            Event::Restart { member, incarnation } => self.restart(member, incarnation),
            Event::Heal => self.heal_when_due(),
            Event::Progress => self.progress(),
            Event::Parked { member, ticket, .. } => self.try_parked(member, ticket),
            Event::Task { member, number, .. } => self.step_task(member, number),
            Event::Watcher { watcher, step } => self.watcher_step(watcher, step),
            Event::Chores { member, .. } => self.chores(member),
            Event::Turn { actor, number, .. } => self.turn(actor, number),
            Event::StallEnd { actor, fault, .. } => self.end_stall(actor, fault),
            Event::Remote { event, .. } => self.on_remote_event(event),
            Event::Administrators => self.advance_changes(),
        }
    }

    fn is_of_earlier_incarnation(&self, event: &Event) -> bool {
        let Some((slot, Some(incarnation))) = event.member() else { return false };
        self.members[slot].process(incarnation).is_none()
    }

    /// Starts a member, unless it runs already or must stay down.
    fn restart(&mut self, member: usize, incarnation: u64) -> Result<(), Violation> {
        let now = &self.members[member];
        let is_due = now.incarnation == incarnation && now.running.is_none();
        if is_due && !self.stays_down(member) { self.start(member) } else { Ok(()) }
    }

    // Sending and receiving.

    fn send(&mut self, from: usize, to: MemberId, bytes: Bytes) {
        let to = slot_of(to.get());
        self.counts.messages += 1;
        if !self.reaches(from, to) {
            return;
        }
        let counts = &mut self.counts;
        let fate = self.links.route(self.plan, (from, to), &bytes, self.now, counts);
        if fate.noticed {
            let at = self.now + Duration::from_millis(1);
            self.queue.push(at, Event::Unreachable { member: from, peer: to });
        }
        let steady = self.conditions().map_or(Duration::ZERO, |it| it.delay(from, to));
        let delay = self.members[to].receive_delay + steady;
        let [first, copy] = fate.arrivals;
        if let Some(at) = copy {
            let bytes = bytes.clone();
            self.queue.push(at + delay, Event::Message { from, to, bytes });
        }
        if let Some(at) = first {
            self.queue.push(at + delay, Event::Message { from, to, bytes });
        }
    }

    fn deliver(&mut self, from: usize, to: usize, bytes: Bytes) {
        if !self.listens(to, from) {
            return;
        }
        let sender = self.members[from].id;
        self.notify(to, Input::Message { from: sender, message: bytes });
    }

    /// Adds an input to the inbox of a member's consensus thread, if the member runs.
    fn notify(&mut self, slot: usize, input: Input<Ticket, crate::response::LogReply>) {
        let Some(running) = &mut self.members[slot].running else { return };
        if let Input::Read { ticket, .. } = &input {
            self.read_floors.called(*ticket, self.consensus.commit());
        }
        running.inbox.push(input);
        self.wake_soon(slot);
    }

    fn wake_soon(&mut self, slot: usize) {
        let Some(running) = &mut self.members[slot].running else { return };
        if !running.wake_scheduled {
            running.wake_scheduled = true;
            self.schedule_wake(slot);
        }
    }

    fn schedule_wake(&mut self, slot: usize) {
        let member = &mut self.members[slot];
        member.noise.wakes += 1;
        let counter = member.noise.wakes;
        let mut noise = Stream::new(self.plan.seed, Purpose::Wake, slot as u64, counter);
        let delay = member.slowed(noise.duration(Duration::ZERO, self.work.wake_max));
        let event = Event::Wake { member: slot, incarnation: member.incarnation };
        self.queue.push(self.now + delay, event);
    }

    // Helpers.

    /// Returns whether the member is to crash at this step; it then does so after the present
    /// event.
    fn reached(&mut self, slot: usize, step: Step) -> bool {
        let member = &mut self.members[slot];
        let Some(order) = member.crash_at.iter().position(|(at, _)| *at == step) else {
            return false;
        };
        let (_, down) = member.crash_at.remove(order);
        self.crash_now = Some((slot, down, kind_of_step(step)));
        true
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        let leading = |slot: &usize| {
            let member = &self.members[*slot];
            member.running.is_some() && member.last.leads
        };
        (0..self.members.len()).filter(leading).max_by_key(|slot| self.members[*slot].last.term)
    }

    fn running(&mut self, slot: usize) -> Option<&mut SimProcess> {
        self.members[slot].running.as_mut()
    }
}

fn describe(event: &Event) -> String {
    match event {
        Event::Message { from, to, bytes } => {
            let what = crate::network::raft_fields::raft_fields(bytes);
            format!("message {} -> {}: {what:?}", from + 1, to + 1)
        }
        other => format!("{other:?}"),
    }
}

/// Members that keep fewer entries than this have tiny limits.
const TINY_KEEP_ENTRIES: u64 = 10;
