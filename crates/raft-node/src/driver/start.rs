//! Recovers a member and starts its threads.

use std::sync::Arc;
use std::time::Duration;

use quorate_runtime::relay::OpenRelay;
use quorate_storage::{LogStore, StorageError};
use quorate_transport::{PeerAddress, Transport, TransportError};
use quorate_types::{ClusterId, DataId, MemberId};
use thiserror::Error;

use super::admission::CallerLimit;
use super::apply::{self, Applier, ApplyActor};
use super::damage::DamageReporter;
use super::mailbox::{Mailbox, Ticket};
use super::metered::MeteredTransport;
use super::monitor::Monitor;
use super::snapshot::SnapshotExchange;
use super::stop::{StopCause, StopSignal};
use super::sync::{Mutex, channel};
use super::{Clock, Driver, Duty, Timers, consensus, inbox, log, threads};
use crate::core::{Core, CoreConfig, CoreError, OwnAddress, Tuning};
use crate::machine::StateMachine;
use crate::membership::Membership;
use crate::recovery::{RecoveryError, begin, recover_machine};

/// Why a member could not be started.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum StartError {
    /// Log and state on disk do not match or cannot be read.
    #[error("cannot recover the member's data: {0}")]
    Recovery(RecoveryError),
    /// The log store failed.
    #[error("cannot open the log: {0}")]
    Log(StorageError),
    /// Consensus rejected the data on disk.
    #[error("cannot start consensus: {0}")]
    Core(CoreError),
    /// The transport could not be started.
    #[error("cannot start the transport: {0}")]
    Transport(TransportError),
    /// The operating system could not start a thread.
    #[error("cannot start thread {thread}: {cause}")]
    Thread {
        /// The name of the thread.
        thread: &'static str,
        /// The error of the operating system.
        cause: Arc<std::io::Error>,
    },
}

impl StartError {
    /// Returns whether a later start may succeed, because an address or a thread may then be
    /// available.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Transport(_) | Self::Thread { .. })
    }

    /// Returns `false`: starting a member writes nothing on behalf of a caller.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

/// Identity and settings of a member.
#[derive(Clone, Debug)]
pub struct DriverConfig {
    /// The member's cluster.
    pub cluster: ClusterId,
    /// This member.
    pub member: MemberId,
    /// The voters as long as the state machine holds no membership.
    pub initial_membership: Membership,
    /// The members and their addresses when this member joined the cluster.
    pub contacts: Vec<PeerAddress>,
    /// An address of some member of the cluster.
    pub via: Option<String>,
    /// The member's data folder, by which the other members recognize it.
    pub data: DataId,
    /// The newest command version that the state machine supports.
    pub version: u32,
    /// The seed of the election timeouts, which is also the boot id of this incarnation. It must be
    /// drawn again for each start.
    pub seed: u64,
    /// Timing and limits.
    pub tuning: Tuning,
    /// Requests that take longer are reported as `tracing` events.
    pub slow_request: Duration,
}

impl<R: Send + 'static> Driver<R> {
    /// Recovers a member from its stores and starts its threads.
    ///
    /// # Errors
    ///
    /// [`StartError`]; then no thread is running.
    pub fn start<M: StateMachine<Response = R>>(
        config: DriverConfig,
        log: Box<dyn LogStore>,
        machine: M,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, StartError> {
        Self::start_at(OwnAddress::default(), config, log, machine, transport)
    }

    /// Does the same for a member that knows its addresses; see [`Core::set_own_address`].
    ///
    /// # Errors
    ///
    /// As [`Self::start`].
    pub fn start_at<M: StateMachine<Response = R>>(
        address: OwnAddress,
        config: DriverConfig,
        mut log: Box<dyn LogStore>,
        machine: M,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, StartError> {
        let clock = Clock::start();
        let found = recover_machine(log.as_mut(), &machine, &config.tuning)
            .map_err(StartError::Recovery)?;
        let incarnation = begin(log.as_mut(), config.data).map_err(StartError::Log)?;
        let tuning = &config.tuning;
        let count_max = tuning.commands_pending_max;
        let size_max = tuning.commands_pending_size_max.bytes();
        let monitor = Monitor::new(clock, config.member, config.slow_request);
        let callers = || CallerLimit::new(count_max, size_max, monitor.relay.calling().clone());
        let signal = StopSignal::default();
        let mailbox = Mailbox::new(signal.clone());
        let snapshots = SnapshotExchange::new(
            machine.stager(),
            mailbox.clone(),
            monitor.clone(),
            tuning.snapshot_rate_max,
        )
        .with_damage(DamageReporter::of(&machine, &mailbox));
        let core = CoreConfig {
            logger: Some(monitor.logger.raft_logger()),
            cluster: config.cluster,
            member: config.member,
            incarnation,
            initial_membership: config.initial_membership,
            contacts: config.contacts,
            via: config.via,
            target: machine.target_membership(),
            data: Some(config.data),
            version: config.version,
            seed: config.seed,
            tuning: config.tuning,
        };
        let mut core = Core::open(core, found, clock.now()).map_err(StartError::Core)?;
        machine.bootstrap().into_iter().for_each(|command| core.set_bootstrap(command));
        let is_urgent = machine.is_urgent();
        core.set_urgent(is_urgent);
        core.seed_eras(quorate_runtime::threads::draw_number());
        core.set_own_address(address, clock.now());
        machine.lineage().into_iter().for_each(|lineage| core.learn_lineage(lineage));
        monitor.lineage.lock().clone_from(core.lineage());
        let driver = Self {
            mailbox: mailbox.clone(),
            signal,
            clock,
            callers: callers(),
            is_urgent,
            urgent_callers: callers(),
            flusher: Mutex::default(),
            leadership: Arc::default(),
            published: Arc::new(Mutex::new(core.probe())),
            timers: Arc::new(Timers::new(clock)),
            monitor,
            receptionist: Arc::default(),
            incarnation,
            threads: Mutex::default(),
            on_callers: None,
            gathered: Box::default(),
        };
        let metrics = driver.monitor.metrics.clone();
        let transport = Arc::new(MeteredTransport { transport, metrics });
        driver.spawn_threads(core, log, machine, transport, Arc::new(snapshots))?;
        Ok(driver)
    }

    fn spawn_threads<M: StateMachine<Response = R>>(
        &self,
        mut core: Core<Ticket<R>, R>,
        log: Box<dyn LogStore>,
        machine: M,
        transport: Arc<dyn Transport>,
        snapshots: Arc<SnapshotExchange<R>>,
    ) -> Result<(), StartError> {
        let monitor = || self.monitor.clone();
        let (to_log, log_jobs) = channel::unbounded();
        let applying = Arc::new(ApplyActor::new(apply::THREAD, self.signal.clone()));
        let (to_flush, flush_jobs) = channel::unbounded();
        let (to_fetch, fetch_jobs) = channel::unbounded();
        let to_lookahead = self.spawn_lookahead(&mut core, &machine)?;
        let to_apply = applying.clone();
        let _relay = self.spawn_relay()?;
        let jobs =
            consensus::JobSenders { to_log, to_apply, to_flush, to_fetch, to_lookahead, _relay };
        let reader = log.reader();
        let mailbox = &self.mailbox;
        let is_quick = machine.is_quick();
        let flusher = machine.flusher();
        *self.flusher.lock() = Some(flusher.clone());
        let reports = mailbox.clone();
        let sends = transport.clone();
        let watch = monitor();
        let applies = applying.clone();
        self.spawn_with("quorate-log", log_jobs, move |jobs| {
            log::run(log, jobs, &*sends, &reports, &applies, &watch)
        })?;
        let damage = DamageReporter::of(&machine, mailbox);
        let applier = Applier::new(machine, snapshots.clone(), mailbox.clone(), monitor(), &core);
        self.spawn(apply::THREAD, move || {
            drop(applying.run(Box::new(applier)));
            applying.close();
            Ok(())
        })?;
        let reports = mailbox.clone();
        self.spawn_with("quorate-flush", (flush_jobs, Vec::new()), move |(jobs, waiting)| {
            apply::run_flush(&*flusher, jobs, waiting, &reports, &damage)
        })?;
        let reports = mailbox.clone();
        self.spawn_with("quorate-fetch", fetch_jobs, move |jobs| {
            log::run_fetch(&*reader, jobs, &reports)
        })?;
        let inbox = Arc::new(inbox::MemberInbox::new(
            mailbox.clone(),
            snapshots.clone(),
            monitor().metrics,
            self.receptionist.clone(),
        ));
        transport.start(inbox).map_err(StartError::Transport)?;
        let started = transport.clone();
        let consensus = consensus::ConsensusLoop {
            core,
            backlog: self.mailbox.backlog().clone(),
            monitor: monitor(),
            transport,
            snapshots,
            signal: self.signal.clone(),
            leadership: self.leadership.clone(),
            published: self.published.clone(),
            jobs,
            due: None,
            is_quick,
        };
        let actor = mailbox.consensus().clone();
        let body = move || consensus.run(&actor);
        self.spawn(consensus::THREAD, body).inspect_err(|_| started.stop())
    }

    fn spawn_relay(&self) -> Result<OpenRelay, StartError> {
        let relay = self.monitor.relay.clone();
        let open = relay.open();
        self.spawn("quorate-wake", move || {
            relay.run();
            Ok(())
        })?;
        Ok(open)
    }

    fn spawn(
        &self,
        thread: &'static str,
        body: impl FnOnce() -> Result<(), StopCause> + Send + 'static,
    ) -> Result<(), StartError> {
        self.spawn_with(thread, (), |()| body())
    }

    /// Starts a thread that works on `jobs`. Dropping them tells callers and other threads that it
    /// has ended, so that happens only after the cause is set.
    pub(super) fn spawn_with<J: Send + 'static>(
        &self,
        thread: &'static str,
        mut jobs: J,
        body: impl FnOnce(&mut J) -> Result<(), StopCause> + Send + 'static,
    ) -> Result<(), StartError> {
        let signal = self.signal.clone();
        let mailbox = self.mailbox.clone();
        let timers = self.timers.clone();
        let guarded = move || {
            signal.guard(thread, || body(&mut jobs));
            drop(jobs);
            mailbox.stop();
            // Whatever the cause of the stop, all waits for a time must end.
            timers.stop();
        };
        self.threads.lock().push(threads::start_thread(thread, Duty::Consensus, guarded)?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_is_retryable_unless_the_data_are_at_fault() {
        let cause = Arc::new(std::io::Error::other("no thread"));
        assert!(StartError::Thread { thread: "log", cause }.is_retryable());
        let cause = Arc::new(std::io::ErrorKind::AddrInUse.into());
        let in_use = TransportError::Listen { address: "a:1".to_owned(), cause };
        assert!(StartError::Transport(in_use).is_retryable());
        assert!(!StartError::Core(CoreError::Removed).is_retryable());
        let missing = RecoveryError::LogMissing { applied: Default::default() };
        assert!(!StartError::Recovery(missing).is_retryable());
    }
}
