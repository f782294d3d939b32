//! Background maintenance of a member: it revokes expired leases, compacts, and removes compacted
//! data.

pub(crate) mod auto_compaction;
#[cfg(feature = "tls-no-provider")]
pub(crate) mod certificate;
pub(crate) mod closing;
pub(crate) mod damage_alarm;
mod downtime;
mod expiry;
pub(crate) mod growth;
pub(crate) mod hash_check;
pub(crate) mod history;
mod idle_clients;
pub(crate) mod losses;
pub(crate) mod membership;
mod replacement;
pub(crate) mod scrubber;
mod skipping;
pub(crate) mod space;
mod state_repair;
mod yielding;

use std::sync::Arc;
use std::time::Duration;

use quorate_kv_api::{COMMANDS_VERSION_MIN, Command, CompactionRequest};
use quorate_mvcc::{GarbageCollector, Lessor, LessorTiming, Reader, Store, StoreError};
use quorate_raft_node::core::HealthReport;
use quorate_raft_node::driver::{Leadership, StopCause};
use quorate_types::{Instant, MemberId};

use crate::config::Config;
use crate::config::maintenance::AutoCompaction;
use crate::config::test_clock::ClockControl;
use crate::data::HeldData;
use crate::data::given_addresses::GivenAddresses;
use crate::member::Member;
use crate::member::maintenance::auto_compaction::{Compactor, REVISIONS_INTERVAL};
use crate::member::maintenance::damage_alarm::DamageAlarm;
use crate::member::maintenance::hash_check::HashChecker;
use crate::member::maintenance::history::HistoryMaintenance;
use crate::member::maintenance::membership::{MemberFacts, MembershipMaintenance};
use crate::member::maintenance::replacement::VoterReplacer;
use crate::member::maintenance::scrubber::Scrubber;
use crate::member::memory::MemberMemory;
use crate::member::memory::gauge::MemoryGauge;
use crate::member::memory::sharing::{BudgetShare, SHARING_MEMBERS};
use crate::member::monitoring::cluster_log::ClusterLog;
use crate::member::monitoring::problems::log::ProblemLog;
use crate::member::monitoring::resources::ResourceMeter;
use crate::member::old_version::{LeadershipReturn, OldWriters};
use crate::member::repairs::NotedBackup;

/// The background maintenance of a member as a function of the time, without a thread or a clock.
/// `advance` is called by a thread of the member, or by a simulator.
pub struct Maintenance {
    reader: Reader,
    /// Measure the time to live of leases and of the nodes of the v2 store.
    lessors: [Lessor; 2],
    collector: GarbageCollector,
    gc_records_max: usize,
    compactor: Compactor,
    /// The time of the next check of the leases.
    next_lease_tick: Instant,
    comparer: HashChecker,
    damage_alarm: DamageAlarm,
    has_led: bool,
    old_writers: OldWriters,
    /// Whether it may change data. Below [`COMMANDS_VERSION_MIN`] that needs [`OldWriters`].
    maintains_data: bool,
    idle_clients: idle_clients::IdleClients,
    expiry: Arc<parking_lot::Mutex<expiry::ExpiryTicker>>,
    /// It needs the times of day, so only the thread of a member calls it.
    downtime: downtime::DowntimeMaintenance,
    membership: Option<MembershipMaintenance>,
    replacement: Option<VoterReplacer>,
    /// It needs the time of day, so only the thread of a member calls it.
    history: Option<HistoryMaintenance>,
    /// It needs the disk, so the thread of a member calls it on its own.
    space: space::SpaceMaintenance,
    gauge: MemoryGauge,
    /// Until when hashes and garbage collection yield to writes.
    paused_until: Option<Instant>,
    /// Whether there is no operator to clear the alarms of removed members.
    ends_space_alarms: bool,
    /// `None` unless the member has the clock of a test.
    test_clock: Option<Arc<ClockControl>>,
}

impl std::fmt::Debug for Maintenance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Maintenance").finish_non_exhaustive()
    }
}

/// Settings of a [`Maintenance`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MaintenanceConfig {
    /// The timing of leases.
    pub leases: LessorTiming,
    /// When a leader compacts automatically.
    pub auto_compaction: AutoCompaction,
    /// How often the number of revisions is checked, if the compaction keeps a number of them.
    pub revisions_interval: Duration,
    /// The number of history records that one step of garbage collection examines.
    pub gc_records_max: usize,
    /// The id of the member.
    pub member: MemberId,
    /// How often a leader has the members compare their hashes; `None` for never.
    pub hash_check_interval: Option<Duration>,
}

/// The results of a step of a [`Maintenance`].
#[derive(Debug)]
pub struct MaintenanceOutput {
    /// The commands to be proposed. Their responses can be ignored; a lost command is proposed
    /// again.
    pub commands: Vec<Command>,
    /// The latest time of the next call.
    pub next: Instant,
    /// Whether garbage collection after a compaction has just finished. The removed data takes
    /// space until the state is flushed.
    pub has_collected: bool,
    /// Whether leases were checked. The time to live of leases that are new or were renewed counts
    /// from now.
    pub has_looked_at_leases: bool,
    /// The revision up to which the store is hashed, and the one up to which it has to be; `None`
    /// if there is no hash in progress.
    pub hashing: Option<(i64, i64)>,
}

impl MaintenanceOutput {
    fn none_until(next: Instant) -> Self {
        let commands = Vec::new();
        Self { commands, next, has_collected: false, has_looked_at_leases: false, hashing: None }
    }
}

impl Maintenance {
    /// Creates the background maintenance of a member with this store.
    pub fn new(store: &Store, config: MaintenanceConfig) -> Self {
        let lessors = [store.lessor(), store.node_lessor()];
        for lessor in &lessors {
            lessor.configure(config.leases);
        }
        Self {
            reader: store.reader(),
            lessors,
            collector: store.garbage_collector(),
            gc_records_max: config.gc_records_max,
            compactor: Compactor::new(config.auto_compaction, config.revisions_interval),
            next_lease_tick: Instant::ZERO,
            damage_alarm: DamageAlarm::new(store.reader(), config.member),
            comparer: HashChecker::new(store.reader(), config.member, config.hash_check_interval),
            idle_clients: idle_clients::IdleClients::default(),
            expiry: Arc::new(expiry::ExpiryTicker::new(config.member).into()),
            downtime: downtime::DowntimeMaintenance::default(),
            has_led: false,
            old_writers: OldWriters::default(),
            maintains_data: false,
            membership: None,
            replacement: None,
            history: None,
            space: space::SpaceMaintenance::default(),
            gauge: MemoryGauge::default(),
            paused_until: None,
            ends_space_alarms: false,
            test_clock: None,
        }
    }

    /// Creates the background maintenance of a member with this configuration.
    pub(crate) fn configured(
        config: &Config,
        store: &Store,
        member: MemberId,
        memory: &MemberMemory,
    ) -> Self {
        // A lease must not outlive its time because the test has granted it before the election.
        let extension =
            if config.test_clock.is_some() { Duration::ZERO } else { config.election_timeout };
        let settings = MaintenanceConfig {
            leases: LessorTiming {
                election_timeout: extension,
                checkpoint_interval: config.lease_checkpoint_interval,
                ..LessorTiming::default()
            },
            auto_compaction: config.auto_compaction,
            revisions_interval: REVISIONS_INTERVAL,
            gc_records_max: GC_RECORDS_MAX,
            member,
            hash_check_interval: config.hash_check_interval,
        };
        let mut maintenance = Self::new(store, settings);
        maintenance.expiry.lock().may_lack_downtime = config.counts_downtime;
        let history =
            HistoryMaintenance::new(store.reader(), memory.history).within(memory.steady_quota());
        maintenance.history = Some(history.counting(memory.history_cost));
        maintenance.ends_space_alarms = config.ends_space_alarm();
        let kept_size = memory.history.map(|kept| kept.size.bytes());
        maintenance.space = space::SpaceMaintenance::new(config.compact_when_full, kept_size);
        if config.ends_space_alarm() {
            maintenance.space = maintenance.space.without_operator();
        }
        maintenance.gauge = MemoryGauge::new(config);
        maintenance.gauge.look(memory, &maintenance.reader, Default::default(), Instant::ZERO);
        maintenance.replacing_dead_members(config.replace_dead_members)
    }

    /// Adds the maintenance of the membership.
    #[must_use]
    pub fn keeping_members(self, facts: MemberFacts) -> Self {
        let keeper = MembershipMaintenance::new(self.reader.clone(), facts);
        Self { membership: Some(keeper), ..self }
    }

    /// Adds the publication of the member's address if it is new. Call this after
    /// [`Self::keeping_members`].
    #[must_use]
    pub fn with_given_addresses(mut self, given: Arc<GivenAddresses>) -> Self {
        if let Some(keeper) = &mut self.membership {
            keeper.given = Some(given);
        }
        self
    }

    /// Adds the replacement of voters that have not responded for `after`.
    #[must_use]
    pub fn replacing_dead_members(self, after: Option<Duration>) -> Self {
        Self { replacement: after.map(VoterReplacer::new), ..self }
    }

    /// Carries out the work that is due. `report` is the latest health report of the leader.
    ///
    /// # Errors
    ///
    /// [`StoreError`] if the state cannot be read or written; the member must stop.
    #[doc(hidden)]
    pub fn advance(
        &mut self,
        now: Instant,
        mut leadership: Leadership,
        report: Option<&HealthReport>,
    ) -> Result<MaintenanceOutput, StoreError> {
        if self.reader.check_intact().is_err() {
            self.comparer.cancel();
            return Ok(MaintenanceOutput::none_until(now + LEASE_TICK_INTERVAL));
        }
        let mut commands = Vec::new();
        let leads_members = leadership.leads;
        self.maintains_data = self.reader.members().version() >= COMMANDS_VERSION_MIN
            || self.old_writers.are_at_work(now, leads_members, self.reader.last_write());
        leadership.leads &= self.maintains_data;
        // The run of the member may be shorter than the interval.
        let begins_to_lead = leadership.leads && !std::mem::replace(&mut self.has_led, true);
        let has_looked_at_leases = now >= self.next_lease_tick || begins_to_lead;
        if has_looked_at_leases {
            let Leadership { term, leads, .. } = leadership;
            commands.extend(
                self.lessors.iter().flat_map(|lessor| lessor.due_commands(now, term, leads)),
            );
            let is_due = |lessor: &Lessor| lessor.next().is_some_and(|next| next <= now);
            let has_more = leads && self.lessors.iter().any(is_due);
            let pause = if has_more { LEASE_BURST_PAUSE } else { LEASE_TICK_INTERVAL };
            self.next_lease_tick = now + pause;
        }
        let target = self.compactor.look_at(now, &self.reader)?.filter(|_| leadership.leads);
        commands.extend(compaction_up_to(&self.reader, target)?.map(Command::from));
        if let Some(replacement) = self.replacement.as_mut().filter(|_| has_looked_at_leases) {
            let members = self.reader.members();
            commands.extend(replacement.step(now, leads_members, &members, report));
        }
        commands.extend(self.damage_alarm.step(now));
        commands.extend(self.idle_clients.step(now, leadership.leads, &self.reader));
        if leadership.leads {
            self.comparer.await_deciders(now, report);
            commands.extend(self.damage_alarm.clear_for_removed(now, self.ends_space_alarms));
            commands.extend(self.comparer.end_dispute(now, report));
        }
        // Hashes and garbage collection would meet known damage again and again.
        let is_damaged = self.reader.damage().is_some();
        let next_comparison = match self.paused_until {
            _ if is_damaged => Instant::MAX,
            Some(end) => end,
            None => self.comparer.step(now, leadership.leads, &mut commands)?,
        };
        let mut next = self.next_lease_tick.min(self.compactor.next()).min(next_comparison);
        let (tick, next_tick) =
            self.expiry.lock().step(now, leadership.leads, self.reader.expiry_clock());
        commands.extend(tick.map(Command::from));
        next = next.min(next_tick);
        if let Some(keeper) = &mut self.membership {
            next = next.min(keeper.step(now, leads_members, report, &mut commands));
        }
        commands.retain(|command| self.maintains_data || command.passes_version_gate());
        let before = self.collector.collected();
        let is_collecting = self.paused_until.is_none()
            && !is_damaged
            && self.collector.step(self.gc_records_max)?;
        if is_collecting {
            next = next.min(now + GC_PAUSE);
        }
        let has_collected = !is_collecting && self.collector.collected() > before;
        let hashing = self.comparer.progress();
        Ok(MaintenanceOutput { commands, next, has_collected, has_looked_at_leases, hashing })
    }
}

/// Returns the compaction that gets as near to `target` as the holds of consumers allow.
fn compaction_up_to(
    reader: &Reader,
    target: Option<i64>,
) -> Result<Option<CompactionRequest>, StoreError> {
    let Some(target) = target else { return Ok(None) };
    let revision = target.min(reader.held_revision()?.unwrap_or(target));
    let is_new = revision > reader.compact_revision().max(1);
    Ok(is_new.then_some(CompactionRequest { revision, physical: false }))
}

/// Returns the time marks and compactions that are due. Lost ones are returned again.
fn keep_history(
    member: &Member,
    history: &mut HistoryMaintenance,
    leads: bool,
) -> Result<Vec<Command>, StoreError> {
    history.quota = member.memory.steady_quota();
    history.set_other_clocks(member.other_clocks().into_iter().map(|(_, time)| time).collect());
    let work = history.step(member.now(), leads, || member.time_of_day())?;
    let mut commands = Vec::new();
    for command in work.other_commands() {
        if let Command::ReleaseHistory(release) = &command {
            member.note_release(release.revision, member.driver.now());
        }
        commands.push(command);
    }
    commands.extend(work.compaction.map(Command::from));
    Ok(commands)
}

/// Runs the background maintenance on a thread of the member until the member stops.
pub(crate) fn run(
    member: &Arc<Member>,
    mut maintenance: Maintenance,
    mut scrubber: Scrubber,
    folder: &HeldData,
) -> Result<(), StopCause> {
    let driver = &member.driver;
    let timers = &member.housekeeping;
    let mut cluster_log = ClusterLog::default();
    let mut problem_log = ProblemLog::default();
    let mut yielding = yielding::GcThrottle::default();
    #[cfg(feature = "tls-no-provider")]
    let mut certificate = certificate::ExpiryWatch::default();
    let mut resources = ResourceMeter::default();
    let mut repair = state_repair::StateRepair::default();
    let mut leadership_return = LeadershipReturn::default();
    let mut backup = NotedBackup::open(&member.repairs, folder);
    let mut share = BudgetShare::take(&member.memory, &SHARING_MEMBERS);
    while driver.stop_cause().is_none() {
        let now = driver.now();
        // From here on, a nudge ends the next wait.
        timers.run_due(now);
        let known = maintenance.reader.incarnation();
        let own = driver.incarnation();
        if known > own {
            return Err(StopCause::DataLost { known, own });
        }
        member.watch_voters(now);
        leadership_return.look(member, now);
        cluster_log.look(member);
        // A replica logs them together with its own.
        if !member.is_of_replica {
            problem_log.look(Some(member), || member.problems(), now);
        }
        #[cfg(feature = "tls-no-provider")]
        certificate.look(member, now);
        resources.look(member, now);
        let Maintenance { gauge, reader, .. } = &mut maintenance;
        let history = *member.room.key_history_share.lock();
        gauge.look(&member.memory, reader, history, now);
        share.adjust(reader, gauge.limit(), gauge.is_tight());
        member.given.remember(folder);
        maintenance.paused_until = yielding.paused_until(member, &maintenance);
        backup.look(&member.repairs, folder);
        if scrubber.look(member, folder, now) {
            repair.scrub();
        }
        let is_intact = repair.look(member, &maintenance.reader, folder);
        let next = match work_on_state(member, &mut maintenance, is_intact, now) {
            Ok(next) => next,
            Err(failure) => member.survive(failure).map(|()| now + DAMAGE_PAUSE)?,
        };
        if timers.wait(next) {
            break;
        }
    }
    backup.look(&member.repairs, folder);
    scrubber.finish(member, folder);
    Ok(())
}

/// Carries out the work that reads the state. Returns the time of the next call.
fn work_on_state(
    member: &Member,
    maintenance: &mut Maintenance,
    is_intact: bool,
    now: Instant,
) -> Result<Instant, StoreError> {
    let driver = &member.driver;
    let mut leadership = driver.leadership();
    // While renewals are refused no lease may expire. They begin again as after an election.
    leadership.leads &= !member.lacks_lease(&maintenance.reader);
    let skipped = member.skipped();
    maintenance.paused_until = maintenance.paused_until.map(|end| end + skipped);
    let next_look = maintenance.count_downtime(member, leadership.leads);
    let work =
        maintenance.advance(now + skipped, leadership, driver.probe().health_report.as_deref())?;
    let mut next = member.driver_instant(work.next.min(next_look));
    *member.hashing.lock() = work.hashing;
    for command in work.commands {
        // The response is ignored: a lost command is proposed again.
        let _abandoned = member.propose(&command, CHORE_TIMEOUT);
    }
    if !is_intact {
        member.attend_to_room();
        return Ok(next);
    }
    let leads = driver.leadership().leads && maintenance.maintains_data;
    if let Some(history) = &mut maintenance.history {
        for command in keep_history(member, history, leads)? {
            let _abandoned = member.propose(&command, CHORE_TIMEOUT);
        }
    }
    if let Some(replacement) = &maintenance.replacement {
        member.voters.lock().to_be_replaced = replacement.problems().to_vec();
    }
    if work.has_collected && member.is_short_of_space() {
        // The result is ignored: a failed flush stops the member.
        let _abandoned = driver.flush();
    }
    next = next.min(maintenance.space.run(member, &maintenance.reader, leads, now)?);
    if let Some(control) = maintenance.test_clock.clone() {
        next = next.min(skipping::run(member, maintenance, &control)?);
    }
    Ok(next)
}

/// How often leases are checked. A lease expires late by at most this, plus the time that the
/// command takes.
const LEASE_TICK_INTERVAL: Duration = Duration::from_millis(250);

/// The interval while more leases have expired than one check revokes. The log can handle this rate
/// beside all other work.
const LEASE_BURST_PAUSE: Duration = Duration::from_millis(50);

/// The number of history records that one step of garbage collection examines, which takes a
/// millisecond or two.
const GC_RECORDS_MAX: usize = 1_000;

/// The pause between two steps of garbage collection, which leaves disk bandwidth to other work.
const GC_PAUSE: Duration = Duration::from_millis(1);

/// The timeout of commands proposed by the background maintenance.
const CHORE_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause after the maintenance has met damage, which it may meet again.
const DAMAGE_PAUSE: Duration = Duration::from_millis(50);
