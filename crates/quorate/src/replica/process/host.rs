//! The folder, the member and the network of a real replica.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::room::VOTERS_KEY;
use quorate_kv_api::{Command, RangeRequest};
use quorate_runtime::clock::Clock;
use quorate_runtime::threads;
use quorate_supervisor::internal::{
    ArchiveOutcome, ArchiveTask, Arrivals, AsideKind, Continuation, DataFault, Mailbox, MemberView,
    MovedMembers, NewMember, Publication, RemotePath, Renewal, ReplicaHost, ReplicaNote,
    RouteChoice, Shipment, ShipmentResult, StoredMember,
};
use quorate_supervisor::{Readiness, WaitCause};
use quorate_transport::{BulkSource, Inbox, Transport, TransportError};
use quorate_types::lineage::{Era, Lineage};
use quorate_types::{LogIndex, MemberId};
use tracing::warn;

use super::Shared;
use super::archive::ArchiveWorker;
use super::faults::{fault_of_opening, fault_of_stop};
use super::folder::ReplicaFolder;
use super::job::JobSlot;
use super::members::{
    consensus_view, health_view, identity_of, lone_cluster, lone_identity, recorded_members,
    stored_member,
};
use super::reporters::Reporters;
use super::routes::Routes;
use crate::client::base::status::Consensus;
use crate::config::cluster::Cluster;
use crate::config::first_start::{MEMBERS_MAX, ReplicaLink};
use crate::config::memory::MemoryData;
use crate::config::{Config, Data};
use crate::data::OpenData;
use crate::error::{Error, OpenError, RemoteError};
use crate::ids::draw_number;
use crate::member::monitoring::problems::Problem;
use crate::member::node::{Node, open_transport};
use crate::replica::simulated::MACHINE;
use crate::tools::archive::restore_empty;
use crate::tools::repair;
use crate::tools::successor::Succession;

pub(super) struct ProcessHost {
    /// It has the address of the replica.
    pub(super) config: Config,
    /// `None` for data in memory.
    folder: Option<ReplicaFolder>,
    shared: Arc<Shared>,
    reporters: Reporters,
    pub(super) routes: Routes,
    pub(super) node: Option<Node>,
    pub(super) archive: Option<ArchiveWorker>,
    /// The transport that responds to other replicas while no member is open.
    listener: Option<Arc<dyn Transport>>,
    /// The invalid number of voters that was last logged.
    invalid_voters: Option<Bytes>,
    /// Why the state lacks the engine of the settings, until it is put aside.
    engine_problem: Option<Problem>,
    conversion: JobSlot<Result<(), String>>,
    /// Whether the member has stopped or was not opened, for a cause that may last.
    has_failed: bool,
}

impl ProcessHost {
    pub(super) fn new(
        config: Config,
        folder: Option<ReplicaFolder>,
        shared: Arc<Shared>,
        routes: Routes,
    ) -> Self {
        let reporters = Reporters::new(&config, shared.mailbox.clone());
        Self {
            config,
            folder,
            shared,
            reporters,
            routes,
            node: None,
            archive: None,
            listener: None,
            invalid_voters: None,
            engine_problem: None,
            conversion: JobSlot::new(),
            has_failed: false,
        }
    }

    /// Gives the state the engine of the settings, before the first opening. That takes as long as
    /// a copy of the data, and an order to stop cancels it.
    pub(super) fn change_engine(&mut self) {
        let Some(folder) = &self.folder else { return };
        let begin = |engine| {
            let cause = format!("its state is being converted to the engine {engine}");
            self.shared.set_readiness(Readiness::Waiting(WaitCause::Folder { cause }));
        };
        let is_cancelled = || self.shared.state.lock().stop.is_some();
        self.engine_problem = folder.change_engine(&self.config, &begin, &is_cancelled);
    }

    /// Returns the problems of the folder's content.
    pub(super) fn folder_problems(&mut self) -> Vec<Problem> {
        let Some(folder) = &mut self.folder else { return Vec::new() };
        let mut problems = folder.problems_of_data_aside();
        problems.extend(self.engine_problem.clone());
        problems
    }

    /// Waits for a conversion, which holds the folder and cannot be cancelled.
    pub(super) fn end_conversion(&self) {
        while self.conversion.is_busy() {
            threads::sleep(Duration::from_millis(10));
        }
    }

    /// Returns the settings with the engine that the state has. A new state gets the wanted one.
    fn config_for_state(&self) -> Config {
        let found = self.folder.as_ref().and_then(ReplicaFolder::engine);
        self.config.clone().engine(found.or(self.config.engine))
    }

    /// Responds to other replicas, unless a member does.
    pub(super) fn listen(&mut self) -> Result<(), OpenError> {
        if self.node.is_some() || self.listener.is_some() {
            return Ok(());
        }
        let address = self.config.own_address();
        let placeholder = lone_identity(&self.config.name, &address, draw_number());
        let (transport, tcp) =
            open_transport(&self.config, &placeholder, &Default::default(), &[])?;
        if let Some(tcp) = &tcp {
            tcp.serve_only_contacts();
            tcp.keep_contacts();
        }
        let inbox = Arc::new(self.report_inbox());
        transport.start(inbox).map_err(OpenError::Transport)?;
        self.shared.state.lock().tcp = tcp;
        self.listener = Some(transport);
        Ok(())
    }

    pub(super) fn stop_listening(&mut self) {
        if let Some(listener) = self.listener.take() {
            self.shared.state.lock().tcp = None;
            listener.stop();
        }
    }

    pub(super) fn follow(&mut self, route: RouteChoice, is_disputed: bool) {
        let mut state = self.shared.state.lock();
        state.is_disputed = is_disputed;
        state.is_route_local = route == RouteChoice::Local;
        state.has_member_served |= state.is_route_local;
        drop(state);
        self.routes.follow(route, self.node.as_ref());
    }

    /// Takes the member away from the replica's handles, once their requests have ended.
    pub(super) fn take_node(&mut self, timeout: Duration) -> Option<Node> {
        self.shared.state.lock().is_route_local = false;
        self.routes.leave_member(self.node.as_ref());
        let deadline = Instant::now() + timeout;
        while !self.routes.has_left_member() && Instant::now() < deadline {
            threads::sleep(Duration::from_millis(2));
        }
        self.shared.state.lock().operator = None;
        self.node.take()
    }

    /// Ends a restore, which holds the folder. A store that hangs is not awaited for long.
    pub(super) fn end_restore(&mut self, timeout: Duration) {
        self.cancel_archive_task();
        let deadline = Instant::now() + timeout;
        while self.archive.as_ref().is_some_and(ArchiveWorker::is_busy) && Instant::now() < deadline
        {
            threads::sleep(Duration::from_millis(10));
        }
    }

    fn report_inbox(&self) -> ReportInbox {
        // In this order, the inbox's time is not behind that of the supervisor.
        let clock = Clock::start();
        ReportInbox { mailbox: self.shared.mailbox.clone(), clock, start: self.shared.client.now() }
    }

    fn node(&self) -> &Node {
        self.node.as_ref().expect("the supervisor has opened the member")
    }
}

impl ReplicaHost for ProcessHost {
    fn stored(&mut self) -> Result<Option<StoredMember>, DataFault> {
        match OpenData::owner(&self.config.data) {
            Ok((identity, _)) => Ok(Some(stored_member(&identity))),
            Err(OpenError::NoData { path }) => {
                match ["log", "state"].iter().find(|store| path.join(store).exists()) {
                    Some(store) => Err(DataFault::Rejected(format!("{store} has no IDENTITY"))),
                    None => Ok(None),
                }
            }
            Err(error) => Err(fault_of_opening(error)),
        }
    }

    fn identify(&self, member: &NewMember) -> Option<StoredMember> {
        identity_of(member).as_ref().map(stored_member)
    }

    fn open(&mut self, new: Option<&NewMember>, moved: &MovedMembers) -> Result<(), DataFault> {
        // Each failed opening would leave files of the stores behind.
        if let Some(folder) = &self.folder
            && self.has_failed
        {
            folder.probe().map_err(|error| DataFault::Other(error.to_string()))?;
        }
        self.has_failed = true;
        let identity = match new {
            Some(new) => identity_of(new).expect("the supervisor has identified the member"),
            None => OpenData::owner(&self.config.data).map_err(fault_of_opening)?.0,
        };
        let mut others = Cluster::new("");
        for (name, address) in moved {
            others = others.member(name, address);
        }
        self.stop_listening();
        let inbox = self.report_inbox();
        let mut config = self.config_for_state().named(&identity.name).members_at(others);
        let respond = Arc::new(move |request: &[u8]| inbox.respond(request));
        config.replica = Some(ReplicaLink { identity, respond });
        let node = Node::open(config).map_err(fault_of_opening)?;
        node.member().inquiries.work.lock().push(self.shared.client.work_board().clone());
        let mut state = self.shared.state.lock();
        state.tcp.clone_from(&node.member().tcp);
        if let Some(tcp) = &state.tcp {
            tcp.keep_contacts();
        }
        node.member().audit.of_replica.get_or_init(|| self.shared.audit.clone());
        if let Some(pages) = self.shared.gateway.peer_pages.get() {
            node.operator().serve_peer_pages(*pages);
        }
        state.operator = Some(node.operator());
        state.has_member_served = false;
        self.node = Some(node);
        self.has_failed = false;
        Ok(())
    }

    fn view(&mut self) -> Result<MemberView, DataFault> {
        if let Some(cause) = self.node().member().driver.stop_cause() {
            self.has_failed = true;
            return Err(fault_of_stop(cause));
        }
        let member = self.node().member();
        let reader = member.reader().map_err(|error| DataFault::Other(error.to_string()))?;
        let set =
            reader.range(&RangeRequest::key(VOTERS_KEY)).ok().and_then(|mut found| found.kvs.pop());
        let voters =
            set.as_ref().and_then(|kv| str::from_utf8(&kv.value).ok()?.trim().parse().ok());
        let voters = voters.filter(|voters| (1..=MEMBERS_MAX).contains(voters));
        let now = member.driver.now();
        let members = reader.members();
        let revision = reader.revision();
        let consensus = Consensus::seen(member.driver.probe(), now);
        let view = MemberView {
            members: recorded_members(&members, &consensus, now),
            removed: members.removed().iter().map(|removed| removed.id).collect(),
            bootstrap_ids: members.bootstrap_members().to_vec(),
            changed: members.changed(),
            version: members.version(),
            generation: members.generation(),
            revision,
            last_write: reader.last_write().get(),
            last_mark: reader.last_mark().get(),
            written_size: reader.changes_size(),
            consensus: consensus_view(&consensus),
            health: consensus.health_report.map(|report| health_view(report, now)),
            voters,
            is_detached: self.routes.has_left_member(),
            lacks_room: member.is_own_disk_full(),
        };
        drop(reader);
        let invalid = set.filter(|_| voters.is_none()).map(|set| set.value);
        if invalid.is_some() && invalid != self.invalid_voters {
            warn!("ignoring the key {VOTERS_KEY}: expected a number from 1 to {MEMBERS_MAX}");
        }
        self.invalid_voters = invalid;
        Ok(view)
    }

    fn lineage(&self) -> Lineage {
        self.node().member().driver.lineage()
    }

    fn note_committed(&mut self, tip: Era) {
        self.node().member().driver.note_committed(tip);
    }

    fn check_remote(&self) -> Option<RemotePath> {
        Some(match self.routes.check_remote()? {
            Ok(()) => RemotePath::Works,
            Err(error @ Error::Remote(RemoteError::Unreachable { .. })) => {
                RemotePath::Unreachable(error.to_string())
            }
            Err(error) => RemotePath::Fails(error.to_string()),
        })
    }

    fn old_version(&self) -> Option<String> {
        // Its member may still be replaying the entries of an old version, and a route that this
        // step has chosen is not set yet. So the higher version counts.
        let of_member = self.node.as_ref().map_or(0, |node| node.backend().cluster_version());
        let version = self.routes.cluster_version().max(of_member);
        let problem = Problem::of_cluster_version(version, None)?;
        let own = self.node.as_ref().and_then(|node| node.member().old_version());
        Some(own.unwrap_or(problem).to_string())
    }

    fn close(&mut self) {
        let is_in_use =
            self.shared.state.lock().readiness.is_ready() && !self.routes.has_left_member();
        if let Some(machine) = MACHINE.get() {
            machine.note_close(is_in_use);
        }
        // The supervisor has seen the cause if the member has stopped.
        let _stopped = self
            .take_node(Duration::ZERO)
            .map(|node| node.close_within(self.shared.time_to_close()));
    }

    fn put_aside(&mut self, kind: AsideKind) -> Result<(), String> {
        match &self.folder {
            // No person would remove the folders that are kept.
            Some(folder) if self.shared.may_lose_data => {
                folder.put_aside(AsideKind::Replaceable)?
            }
            Some(folder) => folder.put_aside(kind)?,
            None => {
                let data = MemoryData::new();
                let data = if self.config.has_log_in_memory() { data.in_service() } else { data };
                if let Some(machine) = MACHINE.get() {
                    machine.put_aside(kind != AsideKind::Replaceable, &data);
                }
                self.config.data = Data::Memory(data);
            }
        }
        self.engine_problem = None;
        Ok(())
    }

    fn store_note(&mut self, note: &ReplicaNote) -> Result<(), String> {
        if let Some(machine) = MACHINE.get() {
            machine.store_note(note);
        }
        let Some(folder) = &self.folder else { return Ok(()) };
        folder.store_note(note).map_err(|error| error.to_string())
    }

    fn take_order(&mut self) -> bool {
        self.folder.as_ref().is_some_and(ReplicaFolder::take_order)
            || MACHINE.get().is_some_and(|machine| machine.take_order())
    }

    fn begin_conversion(&mut self, how: Continuation, is_empty: bool) {
        let config = self.config_for_state();
        let succession = Succession::by_replica(how, &config);
        self.conversion.begin("quorate-convert", move |_| {
            if is_empty {
                let restored = restore_empty(&config, lone_cluster(&config), succession);
                return restored.map_err(|error| error.to_string());
            }
            let plan = repair::force_new_cluster_here(&config);
            let forced = plan.and_then(|plan| plan.carry_out_as(succession));
            forced.map(drop).map_err(|error| error.to_string())
        });
    }

    fn take_conversion_result(&mut self) -> Option<Result<(), String>> {
        Some(self.conversion.take()?.and_then(|result| result))
    }

    fn begin_archive_task(&mut self, task: ArchiveTask, generation: u64) {
        let worker = self.archive.as_mut().expect("the replica has an archive");
        worker.begin(task, generation, &self.config, self.node.as_ref());
    }

    fn cancel_archive_task(&mut self) {
        if let Some(archive) = &self.archive {
            archive.cancel();
        }
    }

    fn take_archive_outcome(&mut self) -> Option<ArchiveOutcome> {
        self.archive.as_mut()?.take_outcome()
    }

    fn begin_shipment(&mut self, shipment: Shipment) {
        let node = self.node.as_ref().expect("the supervisor has opened the member");
        self.archive.as_mut().expect("the replica has an archive").begin_shipment(shipment, node);
    }

    fn take_shipment_result(&mut self) -> Option<Result<ShipmentResult, String>> {
        self.archive.as_mut()?.take_shipment_result()
    }

    fn note_archived(&mut self, last: Option<u64>) {
        self.node().member().note_archived(last.map(LogIndex::new));
    }

    fn note_renewal(&mut self, renewal: Renewal) {
        let member = self.node().member();
        let renewal = renewal.on_other_clock(member.driver.now(), self.shared.client.now());
        member.archive.as_ref().expect("a replica has opened the member").note_renewal(renewal);
    }

    fn ask(&mut self, address: &str, request: Bytes) {
        self.reporters.ask(address, request);
    }

    fn take_arrivals(&mut self) -> Arrivals {
        self.shared.mailbox.lock().take_arrivals()
    }

    fn publish(&mut self, publication: Publication) {
        self.shared.mailbox.lock().publish(publication);
    }

    fn propose(&mut self, command: Command) {
        if let Some(machine) = MACHINE.get() {
            machine.note_proposal(&command);
        }
        // A lost change is proposed again.
        let _abandoned = self.node().member().propose(&command, self.config.request_timeout);
    }

    fn transfer(&mut self, to: MemberId) {
        self.node().member().driver.transfer_leader(to);
    }

    fn request_health_report(&mut self) {
        self.node().member().driver.request_health_report();
    }

    fn draw(&mut self) -> u64 {
        draw_number()
    }
}

/// Responds to other replicas. It is the whole inbox of a transport without a member.
struct ReportInbox {
    mailbox: Arc<Mutex<Mailbox>>,
    clock: Clock,
    /// The time of the replica when that clock started.
    start: quorate_types::Instant,
}

impl ReportInbox {
    fn respond(&self, request: &[u8]) -> Option<Result<Bytes, String>> {
        let mut mailbox = self.mailbox.lock();
        mailbox.respond(request, self.start + self.clock.now().saturating_since(Default::default()))
    }
}

impl Inbox for ReportInbox {
    fn message(&self, _from: MemberId, _message: Bytes) {}

    fn bulk(&self, _: MemberId, _: Bytes, _: &mut dyn BulkSource) -> Result<(), TransportError> {
        Err(TransportError::Stopped)
    }

    fn unreachable(&self, _peer: MemberId) {}

    fn introduced(&self, request: Bytes) -> Result<Bytes, String> {
        self.respond(&request).unwrap_or_else(|| Err("the replica runs no member".to_owned()))
    }
}
