//! The event loop: members, network and disks in one virtual time.

mod acknowledgements;
pub(crate) mod actors;
mod administration;
mod audit;
mod bulk;
mod clients;
mod consensus;
mod faults;
mod finish;
mod holders;
mod introductions;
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
mod repairs;
mod room;
mod space;
mod stalls;
mod steady;
mod steps;
mod storage;
mod tight_disks;
mod tree_waits;
mod usurpation;
mod watchers;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::core::Input;
use quorate_types::{Instant, MemberId};

use crate::actors::cast::Cast;
use crate::actors::stage::Stage;
use crate::counts::{Counts, FaultKind};
use crate::member::{Member, Running, Ticket};
#[cfg(feature = "mutants")]
use crate::mutants::run_as;
use crate::network::Links;
use crate::oracle::applied::AppliedLog;
use crate::oracle::consensus::{Consensus, Holdings, hash_bytes};
use crate::oracle::history::Record;
use crate::oracle::invariants::{ReadFloors, Revisions};
use crate::plan::conditions::Conditions;
use crate::plan::{ClockRate, Plan, Step, Work};
use crate::rng::{MILLION, Purpose, Stream};
use crate::sabotage::Sabotage;
use crate::timeline::Recorder;
use crate::trace::Trace;
use crate::violation::Violation;
use crate::world::queue::{Event, Queue};

use self::actors::{Caller, Players};
use self::administration::Administration;
use self::bulk::Transfer;
use self::faults::{Lasting, kind_of_step};
use self::finish::Recovery;
use self::maintenance::LeaseTimes;
pub(crate) use self::maintenance::MaintenanceThread;
use self::memberships::place_of;
use self::parked::Parked;
use self::watchers::Watchers;

/// A run in progress.
pub(crate) struct World<'a> {
    plan: &'a Plan,
    sabotage: Option<Sabotage>,
    /// Durations of work: as planned, and short once everything is healed.
    work: Work,
    now: Instant,
    queue: Queue,
    members: Vec<Member>,
    /// What each member stores.
    holdings: Vec<Holdings>,
    links: Links,
    transfers: BTreeMap<u64, Transfer>,
    transfers_begun: u64,
    pictures_opened: u64,
    consensus: Consensus,
    applied: AppliedLog,
    revisions: Revisions,
    read_floors: ReadFloors,
    history: Vec<Record>,
    /// Effects of the present faults that must be undone at their ends.
    lasting: BTreeMap<usize, Lasting>,
    /// Time until which clients write nothing.
    quiet_until: Instant,
    /// A member that loses power as soon as the present event is processed.
    crash_now: Option<(usize, Duration, FaultKind)>,
    recovery: Option<Recovery>,
    players: Option<Players>,
    /// Connection between the simulator and the actors.
    stage: Option<Arc<Stage>>,
    /// The waiting caller of each call.
    callers: BTreeMap<Ticket, Caller>,
    /// The open calls of callers other than the application.
    restricted: BTreeMap<Ticket, permissions::Restricted>,
    holders: holders::Holders,
    stalls: stalls::Stalls,
    steady: Option<steady::Steady>,
    administration: Administration,
    /// The last membership change that the world has processed.
    members_changed: u64,
    /// Counts join requests and their responses.
    introductions: u64,
    parked: Parked,
    watchers: Watchers,
    lease_times: LeaseTimes,
    /// The last call of the recovery that frees space.
    making_room: Option<Ticket>,
    finished: bool,
    pub(crate) counts: Counts,
    pub(crate) trace: Trace,
    pub(crate) recorder: Recorder,
}

impl<'a> World<'a> {
    /// Creates a cluster that has not begun.
    pub(crate) fn new(plan: &'a Plan, sabotage: Option<Sabotage>, lines_max: usize) -> Self {
        let member = |(id, clock): (u64, &ClockRate)| Member::new(MemberId::new(id), *clock);
        let places = plan.places();
        Self {
            plan,
            sabotage,
            work: plan.work.clone(),
            now: Instant::ZERO,
            queue: Queue::new(plan.seed),
            members: (1..).zip(plan.clocks.iter().cycle().take(places)).map(member).collect(),
            holdings: vec![Holdings::default(); places],
            links: Links::new(places),
            transfers: BTreeMap::new(),
            transfers_begun: 0,
            pictures_opened: 0,
            consensus: Consensus::of_founders(plan.members),
            applied: AppliedLog::new(),
            revisions: Revisions::default(),
            read_floors: ReadFloors::default(),
            history: Vec::with_capacity(plan.operations.len()),
            lasting: BTreeMap::new(),
            quiet_until: Instant::ZERO,
            crash_now: None,
            recovery: None,
            players: None,
            stage: (plan.newcomers > 0).then(|| Arc::new(Stage::new(0))),
            callers: BTreeMap::new(),
            restricted: BTreeMap::new(),
            holders: holders::Holders::default(),
            stalls: stalls::Stalls::default(),
            steady: Conditions::of(plan).map(steady::Steady::new),
            administration: Administration::default(),
            members_changed: 0,
            introductions: 0,
            parked: Parked::default(),
            watchers: Watchers::new(plan),
            lease_times: LeaseTimes::default(),
            making_room: None,
            finished: false,
            counts: Counts::default(),
            trace: Trace::new(lines_max),
            recorder: Recorder::default(),
        }
    }

    /// Returns the same cluster with actors on it.
    pub(crate) fn with_cast(mut self, cast: Cast) -> Self {
        self.stage = Some(cast.stage.clone());
        self.players = Some(Players::new(cast));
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
        self.audit()
    }

    /// Opens all members for the first time.
    pub(crate) fn open_all(&mut self) -> Result<(), Violation> {
        self.count_constants();
        (0..self.plan.members).try_for_each(|place| self.start(place))
    }

    /// Processes the next event; returns `false` if there is none.
    pub(crate) fn step(&mut self) -> Result<bool, Violation> {
        let Some((at, event)) = self.queue.pop() else { return Ok(false) };
        self.now = at;
        if let Some((place, _)) = event.member()
            && self.members[place].defers(&event, at)
        {
            self.members[place].deferred.push(event);
            return Ok(true);
        }
        self.note(&event);
        self.dispatch(event)?;
        self.after_event();
        Ok(true)
    }

    /// Processes the immediate consequences of an event.
    fn after_event(&mut self) {
        if let Some((place, down, kind)) = self.crash_now.take() {
            self.crash(place, down, kind);
        }
        self.wake_parked();
        self.wake_actors();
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
        for (place, fault) in self.plan.faults.iter().enumerate() {
            self.queue.push(fault.at + since, Event::Fault(place));
        }
        for (place, operation) in self.plan.operations.iter().enumerate() {
            self.queue.push(operation.at + since, Event::Operation(place));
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
        let member = event.member().map_or(u64::MAX >> 32, |(place, _)| place as u64);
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
        if self.is_of_earlier_life(&event) {
            return Ok(());
        }
        #[cfg(feature = "mutants")]
        run_as(event.member().map(|(place, _)| place));
        match event {
            Event::Operation(place) => self.operation(place),
            Event::Fault(place) => self.fault(place),
            Event::FaultStep { fault, step } => self.fault_step(fault, step),
            Event::Resume(place) => {
                self.resume(place);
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
            Event::Introduced { from, life, to, receiver, request } => {
                self.introduced((from, life), to, receiver, request);
                Ok(())
            }
            Event::Answered { member, to, answer, .. } => {
                self.tell(member, Input::Answered { to, answer });
                Ok(())
            }
            Event::Unreachable { member, peer } => {
                self.tell(member, Input::Unreachable { peer: self.members[peer].id });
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
            Event::Restart { member, life } => self.restart(member, life),
            Event::Heal => self.heal_when_due(),
            Event::Progress => self.progress(),
            Event::Parked { member, ticket, .. } => self.try_parked(member, ticket),
            Event::Task { member, number, .. } => self.step_task(member, number),
            Event::Watcher { watcher, step } => self.watcher_step(watcher, step),
            Event::Chores { member, .. } => self.chores(member),
            Event::Turn { actor, number, .. } => self.turn(actor, number),
            Event::StallEnd { actor, fault, .. } => self.end_stall(actor, fault),
            Event::Administrators => self.advance_changes(),
        }
    }

    fn is_of_earlier_life(&self, event: &Event) -> bool {
        let Some((place, Some(life))) = event.member() else { return false };
        self.members[place].life != life || self.members[place].running.is_none()
    }

    /// Starts a member, unless it runs already or must stay down.
    fn restart(&mut self, member: usize, life: u64) -> Result<(), Violation> {
        let now = &self.members[member];
        let is_due = now.life == life && now.running.is_none();
        if is_due && !self.stays_down(member) { self.start(member) } else { Ok(()) }
    }

    // Sending and receiving.

    fn send(&mut self, from: usize, to: MemberId, bytes: Bytes) {
        let to = place_of(to.get());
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
        self.tell(to, Input::Message { from: sender, message: bytes });
    }

    /// Adds an input to the inbox of a member's consensus thread, if the member runs.
    fn tell(&mut self, place: usize, input: Input<Ticket, crate::response::Answer>) {
        let Some(running) = &mut self.members[place].running else { return };
        if let Input::Read { ticket, .. } = &input {
            self.read_floors.called(*ticket, self.consensus.commit());
        }
        running.inbox.push(input);
        self.wake_soon(place);
    }

    fn wake_soon(&mut self, place: usize) {
        let Some(running) = &mut self.members[place].running else { return };
        if !running.wake_scheduled {
            running.wake_scheduled = true;
            self.schedule_wake(place);
        }
    }

    fn schedule_wake(&mut self, place: usize) {
        let member = &mut self.members[place];
        member.noise.wakes += 1;
        let counter = member.noise.wakes;
        let mut noise = Stream::new(self.plan.seed, Purpose::Wake, place as u64, counter);
        let delay = member.slowed(noise.duration(Duration::ZERO, self.work.wake_max));
        let event = Event::Wake { member: place, life: member.life };
        self.queue.push(self.now + delay, event);
    }

    // Helpers.

    /// Returns whether the member is to crash at this step; it then does so after the present
    /// event.
    fn reached(&mut self, place: usize, step: Step) -> bool {
        let member = &mut self.members[place];
        let Some(order) = member.crash_at.iter().position(|(at, _)| *at == step) else {
            return false;
        };
        let (_, down) = member.crash_at.remove(order);
        self.crash_now = Some((place, down, kind_of_step(step)));
        true
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        let leading = |place: &usize| {
            let member = &self.members[*place];
            member.running.is_some() && member.last.leads
        };
        (0..self.members.len()).filter(leading).max_by_key(|place| self.members[*place].last.term)
    }

    fn running(&mut self, place: usize) -> Option<&mut Running> {
        self.members[place].running.as_mut()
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
