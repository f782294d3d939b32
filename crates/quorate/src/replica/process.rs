//! The threads of a replica: one calls its source, the other one does what its supervisor says.

mod addresses;
mod archive;
mod backups;
mod faults;
#[cfg_attr(not(feature = "durable"), path = "process/without_folder.rs")]
mod folder;
mod health;
mod host;
mod job;
mod lister;
mod members;
mod readiness_log;
mod reporters;
mod routes;
mod shipment;
mod shown;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_client::Connector;
use quorate_client::backend::ResponsePromise;
use quorate_client::remote::switch::Switch;
use quorate_kv_api::Response;
use quorate_raft_node::driver::contain;
use quorate_runtime::threads::{self, Condvar};
use quorate_supervisor::internal::{
    Mailbox, ReplicaHost as _, ReplicaNote, STEP_INTERVAL, StopDeadlines, Supervisor,
    SupervisorSettings,
};
use quorate_supervisor::{Listing, Readiness, ReplicaRole, WaitCause};
use quorate_transport::tcp::TcpTransport;
use tracing::{error, info};

use self::addresses::AddressKeeper;
use self::archive::ArchiveWorker;
use self::backups::BackupSchedule;
use self::folder::ReplicaFolder;
use self::host::ProcessHost;
use self::lister::{Lister, Location};
use self::readiness_log::ReadinessLog;
use self::routes::Routes;
use crate::client::Client;
use crate::config::{Config, Data, Network};
use crate::error::{Error, OpenError, RemoteError, StartError, StopCause};
use crate::ids::draw_number;
use crate::member::audit_log::AuditLog;
use crate::member::monitoring::problems::Problem;
use crate::member::monitoring::problems::log::ProblemLog;
use crate::member::operator::Operator;
use crate::replica::archived::SavedRevision;
use crate::replica::gateway_host::GatewayState;
use crate::replica::settings::{Replicas, unusable};
use crate::replica::simulated::{MACHINE, ReplicaControl, move_onto};
use crate::replica::source::{self, Source};

/// What the handles and the threads of a replica share.
pub(crate) struct Shared {
    pub(crate) client: Client,
    pub(crate) deadlines: StopDeadlines,
    pub(super) is_without_volume: bool,
    pub(super) has_archive: bool,
    may_lose_data: bool,
    #[cfg(feature = "axum")]
    pub(super) metrics_port: super::settings::MetricsPort,
    switch: Arc<Switch>,
    mailbox: Arc<Mutex<Mailbox>>,
    pub(super) audit: Arc<AuditLog>,
    pub(super) gateway: GatewayState,
    pub(crate) state: Mutex<SharedState>,
    pub(crate) changed: Condvar,
}

pub(crate) struct SharedState {
    pub(crate) readiness: Readiness,
    pub(crate) operator: Option<Operator>,
    /// Whether requests go to that member.
    is_route_local: bool,
    /// Whether they ever did. One that joins lacks data, and also the users.
    has_member_served: bool,
    /// Whether requests wait because there are two sets of data.
    pub(super) is_disputed: bool,
    pub(super) was_ready: bool,
    /// The role with which it was last ready.
    role: Option<ReplicaRole>,
    /// Whether a caller has seen it ready. Until then, caches hold that back.
    was_shown_ready: bool,
    pub(super) waiting_since: Option<quorate_types::Instant>,
    /// A member of the replica reports them among its own.
    pub(super) folder_problems: Vec<Problem>,
    pub(super) saved: SavedRevision,
    /// The transport that takes the connections which the application has accepted.
    pub(crate) tcp: Option<Arc<TcpTransport>>,
    #[cfg(feature = "axum")]
    pub(crate) exposure: crate::config::route::RouteExposure,
    pub(crate) stop: Option<StopMode>,
    /// When the grace period ends.
    deadline: Option<quorate_types::Instant>,
    /// Is set when the folder is released.
    pub(crate) outcome: Option<Result<(), Error>>,
    pub(crate) awaiting_ready: Vec<ResponsePromise>,
    pub(crate) awaiting_end: Vec<ResponsePromise>,
    location: Option<Location>,
    listing: Option<Listing>,
    source_failure: Option<String>,
}

/// How a replica stops, from the most orderly way.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum StopMode {
    HandOver,
    Close,
    Kill,
}

/// Checks the settings, locks the folder and starts the threads.
pub(crate) fn start(mut config: Config, mut replicas: Replicas) -> Result<Arc<Shared>, OpenError> {
    let machine = MACHINE.get();
    let note = machine.map(|machine| move_onto(machine, &mut config, &mut replicas)).transpose()?;
    replicas.validate(&config)?;
    replicas.complete(&mut config);
    config.validate()?;
    #[cfg(feature = "tls-no-provider")]
    replicas.check_credentials(&config)?;
    let archive = replicas.archive.as_ref().map(|archive| archive.open().map(ArchiveWorker::new));
    let archive = archive.transpose().map_err(unusable)?;
    let backups =
        replicas.backups.as_ref().map(BackupSchedule::new).transpose().map_err(unusable)?;
    let folder = match &config.data {
        Data::Folder(path) => Some(ReplicaFolder::hold(path)?),
        Data::Memory(_) => None,
    };
    if let Some(folder) = &folder {
        config.data = folder.path().into();
    }
    let mut note =
        folder.as_ref().map(ReplicaFolder::note).transpose()?.or(note).unwrap_or_default();
    // The addresses on a cloned volume lead to the service of the original.
    if *replicas.name.get_or_insert_with(|| replicas.source.service()) != note.service {
        note.addresses.clear();
    }
    let failed = |error| StartError::Thread { thread: THREAD, cause: Arc::new(error) };
    let switch = Switch::start(config.effective_limits()).map_err(failed)?;
    let is_named = matches!(config.network, Network::Hub(_) | Network::Custom(_));
    let address = config.address.clone().or_else(|| is_named.then(|| config.name.clone()));
    let lister = Lister::new(replicas.clone(), address.is_none());
    let former = note.addresses.last().filter(|own| replicas.source.could_list(&own.address));
    let address = address.or(former.map(|own| own.address.clone()));
    let shared = Arc::new(Shared::new(&config, &replicas, switch, address));
    let listed = Arc::downgrade(&shared);
    let addresses = AddressKeeper::new(&config, &note);
    let order = folder.as_ref().map(ReplicaFolder::order);
    let problem_log = ProblemLog::default();
    let runner = Runner {
        shared: shared.clone(),
        config,
        replicas,
        addresses,
        order,
        archive,
        backups,
        problem_log,
    };
    let spawn =
        |name: &str, body: Box<dyn FnOnce() + Send>| threads::spawn(name, body).map_err(failed);
    spawn("quorate-source", Box::new(move || lister.run(&listed)))
        .and_then(|_| spawn(THREAD, Box::new(move || runner.run_guarded(folder, note))))
        .inspect_err(|_| shared.finish(Ok(())))?;
    if let Some(machine) = machine {
        machine.adopt(ReplicaControl(shared.clone()));
    }
    Ok(shared)
}

impl SharedState {
    #[cfg_attr(not(feature = "axum"), expect(unused_variables, reason = "no route"))]
    fn new(config: &Config, replicas: &Replicas, address: Option<String>) -> Self {
        Self {
            readiness: Readiness::Waiting(WaitCause::Joining),
            operator: None,
            is_route_local: false,
            has_member_served: false,
            is_disputed: false,
            was_ready: false,
            role: None,
            was_shown_ready: false,
            waiting_since: Some(quorate_types::Instant::ZERO),
            folder_problems: Vec::new(),
            saved: SavedRevision::default(),
            tcp: None,
            #[cfg(feature = "axum")]
            exposure: config.route_exposure(
                config.address.as_deref().unwrap_or(replicas.source.typical_address()),
            ),
            stop: None,
            deadline: None,
            outcome: None,
            awaiting_ready: Vec::new(),
            awaiting_end: Vec::new(),
            location: address.map(|address| Location {
                address,
                listens_anywhere: false,
                ip: None,
            }),
            listing: None,
            source_failure: None,
        }
    }
}

impl Shared {
    fn new(
        config: &Config,
        replicas: &Replicas,
        switch: Arc<Switch>,
        address: Option<String>,
    ) -> Self {
        let client = switch.client(config.request_timeout);
        let name = (config.name != Config::new("").name).then(|| config.name.clone());
        client.set_process_name(name.or(address.clone()).unwrap_or_else(source::host_name));
        if replicas.may_lose_data_after.is_some() {
            switch.outlive_losses(&client);
        }
        Self {
            client,
            switch,
            mailbox: Arc::default(),
            audit: Arc::default(),
            gateway: GatewayState::new(config),
            deadlines: StopDeadlines::new(replicas.grace_period),
            is_without_volume: replicas.is_without_volumes,
            has_archive: replicas.archive.is_some(),
            may_lose_data: replicas.may_lose_data_after.is_some(),
            #[cfg(feature = "axum")]
            metrics_port: replicas.metrics_port.clone(),
            state: Mutex::new(SharedState::new(config, replicas, address)),
            changed: Condvar::new(),
        }
    }

    pub(super) fn member_with_data(&self) -> Option<Operator> {
        let state = self.state.lock();
        state.operator.clone().filter(|_| state.has_member_served)
    }

    pub(super) fn serving_member(&self) -> Option<Operator> {
        let state = self.state.lock();
        state.operator.clone().filter(|_| state.is_route_local)
    }

    /// Begins the grace period, unless it has begun. Returns its end.
    pub(crate) fn note_signal(&self) -> quorate_types::Instant {
        let now = self.client.now();
        self.client.stop_work(now + self.deadlines.work());
        let mut state = self.state.lock();
        if state.outcome.is_none() {
            state.readiness = Readiness::Stopping;
        }
        *state.deadline.get_or_insert(now + self.deadlines.grace_period())
    }

    /// Returns whether the replica keeps its role for running handlers. It is killed at `deadline`.
    fn lets_work_finish(&self, deadline: quorate_types::Instant) -> bool {
        let left = deadline.saturating_since(self.client.now());
        self.client.has_work() && left > self.deadlines.grace_period() - self.deadlines.hand_over()
    }

    /// Returns how long a closing member may wait for others.
    fn time_to_close(&self) -> Duration {
        let now = self.client.now();
        let Some(deadline) = self.state.lock().deadline else { return self.deadlines.close() };
        let for_files = self.deadlines.grace_period() - self.deadlines.close();
        deadline.saturating_since(now).saturating_sub(for_files)
    }

    /// Returns the part of that for what is in flight.
    fn time_to_drain(&self) -> Duration {
        DRAIN_TIMEOUT.min(self.time_to_close() / 2)
    }

    /// Returns how the replica stops if its last handle is dropped, as when `main` fails.
    pub(crate) fn mode_of_drop(&self) -> StopMode {
        let now = self.client.now();
        if self.state.lock().stop.is_none() {
            self.client.stop_work(now);
        }
        let mut state = self.state.lock();
        if state.stop.is_none() && self.is_without_volume {
            state.deadline.get_or_insert(now + self.deadlines.time_after_drop());
            return StopMode::HandOver;
        }
        state.stop.unwrap_or(StopMode::Close)
    }

    pub(crate) fn order(&self, mode: StopMode) {
        if mode != StopMode::Kill {
            self.note_signal();
        }
        let mut state = self.state.lock();
        state.stop = state.stop.max(Some(mode));
        if state.outcome.is_none() {
            state.readiness = Readiness::Stopping;
        }
        self.changed.notify_all();
    }

    fn finish(&self, outcome: Result<(), Error>) {
        let error = outcome.clone().err().unwrap_or(Error::Stopped(StopCause::Closed));
        self.switch.end(error.clone());
        let mut state = self.state.lock();
        state.readiness = Readiness::Stopped;
        state.operator = None;
        state.tcp = None;
        state.outcome = Some(outcome.clone());
        let awaiting_ready = std::mem::take(&mut state.awaiting_ready);
        let awaiting_end = std::mem::take(&mut state.awaiting_end);
        drop(state);
        self.changed.notify_all();
        awaiting_ready.into_iter().for_each(|promise| promise(Err(error.clone())));
        awaiting_end
            .into_iter()
            .for_each(|promise| promise(outcome.clone().map(|()| Response::Done)));
    }

    fn pause(&self) {
        self.changed.wait_until(&mut self.state.lock(), Instant::now() + STEP_INTERVAL);
    }
}

struct Runner {
    shared: Arc<Shared>,
    /// As the application has given it, perhaps without a name and an address.
    config: Config,
    replicas: Replicas,
    addresses: AddressKeeper,
    order: Option<PathBuf>,
    archive: Option<ArchiveWorker>,
    backups: Option<BackupSchedule>,
    problem_log: ProblemLog,
}

impl Runner {
    fn run_guarded(self, folder: Option<ReplicaFolder>, note: ReplicaNote) {
        let shared = self.shared.clone();
        let message = "see the log".to_owned();
        let panicked = Error::Stopped(StopCause::Panic { thread: THREAD, message });
        let outcome = contain(|| self.run(folder, note)).unwrap_or(Err(panicked));
        match &outcome {
            Err(error @ Error::Remote(RemoteError::HistoryLost)) => error!(
                %error,
                "the replica has stopped, as it must after a restore or an order to continue; \
                 start it again with the same folder"
            ),
            Err(error) => error!(%error, "the replica has stopped"),
            Ok(()) => {}
        }
        shared.finish(outcome);
    }

    fn run(mut self, folder: Option<ReplicaFolder>, note: ReplicaNote) -> Result<(), Error> {
        let Some(mut location) = self.await_location() else { return Ok(()) };
        let shared = self.shared.clone();
        let clock = &shared.client;
        let routes = Routes::new(shared.switch.clone(), self.connector());
        let mut host = ProcessHost::new(self.config.clone(), folder, shared.clone(), routes);
        // Data in memory must be freed when the host puts them aside.
        self.config.data = Data::Folder(Default::default());
        host.change_engine();
        let mut supervisor = self.supervise_at(&location, note, &mut host);
        host.archive = self.archive.take();
        let mut log = ReadinessLog::default();
        let (is_killed, failure) = loop {
            let mut state = shared.state.lock();
            let stop = state.stop;
            let has_signal = state.deadline.is_some();
            let listing = state.listing.take();
            let may_move = stop.is_none() && !supervisor.is_announcing_continuation(clock.now());
            let moved = state.location.clone().filter(|now| *now != location && may_move);
            supervisor.set_source_failure(state.source_failure.clone());
            drop(state);
            if let Some(moved) = moved {
                info!(address = moved.address, "the replica is listed at another address");
                location = moved;
                host.close();
                host.end_restore(DRAIN_TIMEOUT);
                host.stop_listening();
                supervisor = self.supervise_at(&location, supervisor.note().clone(), &mut host);
            }
            if let Some(listing) = listing {
                supervisor.set_listing(listing);
            }
            let may_close =
                !clock.has_work() && !supervisor.is_announcing_continuation(clock.now());
            match stop {
                Some(StopMode::Kill) => break (true, None),
                Some(StopMode::Close) if may_close => break (false, None),
                Some(StopMode::HandOver) if !shared.lets_work_finish(shared.note_signal()) => {
                    supervisor.begin_stop(shared.note_signal(), clock.now())
                }
                _ => {}
            }
            if supervisor.note_work(clock.has_work(), has_signal, clock.now()) {
                clock.stop_work(clock.now());
            }
            supervisor.set_creation_objection(self.objection_to_creation(&host, &supervisor));
            let output = supervisor.step(clock.now(), &mut host);
            shared.follow_archive(&mut supervisor);
            let is_open = supervisor.note().generation.is_open();
            let awaits_work = clock.has_work() && is_open;
            if let Some(outcome) = output.outcome.filter(|end| end.is_err() || !awaits_work) {
                // A closing member would wait for a quorum that has gone.
                let is_last = outcome.is_err() || !is_open;
                let cause = outcome.err().map(|detail| StopCause::NotHandedOver { detail });
                break (is_last, cause.map(Error::Stopped));
            }
            host.follow(output.route, output.is_disputed);
            self.stop_if_client_has_failed();
            let readiness = self.explain(output.readiness, host.listen());
            log.note(&readiness, clock.now());
            self.look_for_problems(&mut host, &supervisor);
            self.inform_member(&host, &supervisor, &readiness);
            shared.set_readiness(readiness);
            self.log_problems(&host);
            self.addresses.look(&location, &mut supervisor, &mut host, clock.now());
            shared.pause();
        };
        self.finish(&mut host, &supervisor, is_killed, failure)
    }

    /// Ends the work of the host, and returns the outcome of the replica.
    fn finish(
        &self,
        host: &mut ProcessHost,
        supervisor: &Supervisor,
        is_killed: bool,
        failure: Option<Error>,
    ) -> Result<(), Error> {
        let shared = &self.shared;
        if supervisor.note().is_restoring {
            host.end_restore(shared.time_to_drain());
        }
        host.end_conversion();
        let closed = end_member(host, is_killed, shared);
        if let Some(error) = failure.or(shared.switch.failure()) {
            return Err(error);
        }
        match supervisor.folder_fault() {
            Some(detail) if !is_killed => {
                Err(Error::Stopped(StopCause::Folder { detail: detail.to_owned() }))
            }
            _ => closed,
        }
    }

    fn stop_if_client_has_failed(&self) {
        let shared = &self.shared;
        if shared.switch.failure().is_some() {
            shared.client.stop_work(shared.client.now());
            // The folder may end with the process, and have the only copy of the data.
            let hands_over = shared.is_without_volume;
            shared.order(if hands_over { StopMode::HandOver } else { StopMode::Close });
        }
    }

    /// Returns the address of the replica; `None` if it is stopped before that is known.
    fn await_location(&self) -> Option<Location> {
        let mut log = ReadinessLog::default();
        loop {
            let state = self.shared.state.lock();
            if state.stop.is_some() || state.location.is_some() {
                return state.location.clone().filter(|_| state.stop.is_none());
            }
            let cause = state.source_failure.clone().unwrap_or("listing the replicas".to_owned());
            drop(state);
            let readiness = Readiness::Waiting(WaitCause::Source { cause });
            log.note(&readiness, self.shared.client.now());
            self.shared.set_readiness(readiness);
            self.shared.pause();
        }
    }

    /// Gives the host its name and its address, and returns a new supervisor for it.
    fn supervise_at(
        &self,
        location: &Location,
        note: ReplicaNote,
        host: &mut ProcessHost,
    ) -> Supervisor {
        let address = location.address.clone();
        let mut config = self.config.clone();
        config.data = host.config.data.clone();
        let is_of_platform = config.address.is_none()
            && matches!(self.replicas.source, Source::Dns(_) | Source::StatefulSet(_));
        if config.name == Config::new("").name {
            config.name = if is_of_platform { source::host_name() } else { address.clone() };
        }
        if location.listens_anywhere
            && config.listen.is_none()
            && config.listen_address(&address).is_some()
        {
            config.listen =
                crate::address::parts(&address).1.rsplit(':').next().map(source::any_address);
        }
        config.address = Some(address.clone());
        #[cfg(feature = "axum")]
        {
            self.shared.state.lock().exposure = config.route_exposure(&address);
        }
        let service = self.replicas.name.clone().unwrap_or_default();
        let settings = SupervisorSettings {
            services: [service].into_iter().chain(self.replicas.former_name.clone()).collect(),
            name: config.name.clone(),
            address,
            zone: config.zone.clone().unwrap_or_default(),
            wish: self.replicas.wish.clone(),
            may_create: self.replicas.may_create,
            is_without_volume: self.replicas.is_without_volumes,
            may_lose_data_after: self.replicas.may_lose_data_after,
            deadlines: self.shared.deadlines,
            archive: self.replicas.archive_settings(),
            ends_archive: self.replicas.ends_archive,
            has_remote_access: self.replicas.credentials.is_some(),
            election_timeout: config.election_timeout,
            order: self.order.clone(),
        };
        host.config = config;
        Supervisor::new(settings, note, draw_number(), self.shared.client.now())
    }

    fn connector(&self) -> Option<Connector> {
        let connector = Connector::new([""; 0], self.replicas.credentials.clone()?);
        let connector = connector.dialer(self.config.dialer.clone());
        let connector = self.config.memory.into_iter().fold(connector, Connector::memory);
        Some(self.config.zone.iter().fold(connector, Connector::zone))
    }

    /// Adds what the supervisor cannot know to the cause of a wait.
    fn explain(&self, readiness: Readiness, listening: Result<(), OpenError>) -> Readiness {
        let Readiness::Waiting(cause) = readiness else { return readiness };
        let source_failure = self.shared.state.lock().source_failure.clone();
        Readiness::Waiting(match (cause, listening, source_failure) {
            (_, Err(error), _) => WaitCause::Source { cause: error.to_string() },
            (WaitCause::Bootstrap { .. } | WaitCause::CreationForbidden, _, Some(cause)) => {
                WaitCause::Source { cause }
            }
            (WaitCause::Bootstrap { mut missing }, ..) => {
                missing.extend(self.replicas.source.hint().map(str::to_owned));
                WaitCause::Bootstrap { missing }
            }
            (cause, ..) => cause,
        })
    }
}

/// Closes the member after its requests, or kills it. No wait for others outlasts the grace period.
fn end_member(host: &mut ProcessHost, is_killed: bool, shared: &Shared) -> Result<(), Error> {
    let node = host.take_node(if is_killed { Duration::ZERO } else { shared.time_to_drain() });
    host.stop_listening();
    match node {
        Some(node) if !is_killed => node.close_within(shared.time_to_close()),
        Some(node) => {
            node.kill();
            Ok(())
        }
        None => Ok(()),
    }
}

const THREAD: &str = "quorate-replica";

/// How long a shutdown waits for the writes that are in flight.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
