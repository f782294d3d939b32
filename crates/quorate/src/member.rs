//! A running member: its node, stores and background maintenance, and the state that all its
//! handles share.

pub(crate) mod admission;
pub(crate) mod archived;
pub(crate) mod audit_log;
pub(crate) mod client_server;
pub(crate) mod damage;
pub(crate) mod fullness;
pub(crate) mod gate;
pub(crate) mod gateway_calls;
mod join;
pub(crate) mod leadership;
pub(crate) mod logins;
pub(crate) mod long_reads;
pub(crate) mod machine;
pub(crate) mod maintenance;
pub(crate) mod memory;
pub(crate) mod monitoring;
pub(crate) mod no_network;
pub(crate) mod node;
mod old_version;
pub(crate) mod open_store;
pub(crate) mod operator;
pub(crate) mod parked;
pub mod remote;
pub(crate) mod renewals;
pub(crate) mod repairs;
pub(crate) mod requests;
pub(crate) mod room;
#[cfg(feature = "axum")]
pub(crate) mod router;
pub(crate) mod shutdown;
pub(crate) mod simulated;
pub(crate) mod space_quota;
mod staging;
pub(crate) mod startup_gate;
pub(crate) mod test_time;
pub(crate) mod tokens;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::time::Duration;

use parking_lot::{MappedRecursiveRwLockReadGuard, Mutex};
use quorate_kv_api::{Command, CommandResponse, KvError, Limits, Response};
use quorate_mvcc::{Reader, RequestError, StoreError};
use quorate_raft_node::core::ProposeError;
use quorate_raft_node::driver::{Completion, Driver, StopCause, Timers};
use quorate_runtime::foreign_tasks::ForeignTasks;
use quorate_transport::tcp::TcpTransport;
use quorate_types::{ClusterId, Instant, MemberId};

use crate::client::base::status::{Consensus, Progress, Status};
use crate::data::given_addresses::GivenAddresses;
use crate::error::Error;
use crate::member::admission::PrefixAdmission;
use crate::member::audit_log::AuditLog;
use crate::member::monitoring::inquiry::InquiryState;
use crate::member::monitoring::problems::voters::VoterWatch;
use crate::member::open_store::OpenStore;
use crate::member::repairs::RepairLog;

use crate::member::tokens::TokenStore;

/// The result of a command, as consensus returns it.
pub(crate) type CommandResult = Result<CommandResponse, KvError>;

/// A proposed command.
type PendingCommand = Completion<Result<CommandResult, ProposeError>>;

/// The state that all handles to one member share.
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) cluster_id: ClusterId,
    pub(crate) member_id: MemberId,
    /// The URLs for clients that the member publishes.
    pub(crate) client_urls: Vec<String>,
    /// Whether the cluster has recorded these URLs since the member was opened.
    pub(crate) is_published: AtomicBool,
    /// Whether a [`Replica`](crate::Replica) has opened it.
    pub(crate) is_of_replica: bool,
    pub(crate) election_timeout: Duration,
    pub(crate) driver: Driver<CommandResult>,
    /// The transport, if it is TCP. The driver starts and stops it.
    pub(crate) tcp: Option<Arc<TcpTransport>>,
    #[cfg(feature = "axum")]
    pub(crate) exposure: crate::config::route::RouteExposure,
    /// The credentials for remote clients, if the member serves any.
    pub(crate) acceptor: Option<client_server::Acceptor>,
    /// The configured addresses of members, in addition to those in the store.
    pub(crate) given: Arc<GivenAddresses>,
    pub(crate) store: OpenStore,
    /// `None` unless a replica has opened it.
    pub(crate) archive: Option<archived::ArchiveLink>,
    pub(crate) repairs: RepairLog,
    pub(crate) inquiries: InquiryState,
    /// The user as which its replica acts while it holds no data.
    pub(crate) replica_user: Option<String>,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) tokens: Arc<TokenStore>,
    pub(crate) limits: Limits,
    pub(crate) memory: memory::MemberMemory,
    pub(crate) fullness: fullness::FullnessNotes,
    pub(crate) room: Arc<room::DiskSpace>,
    pub(crate) timers: Arc<Timers>,
    /// What the background maintenance waits on between its steps.
    pub(crate) housekeeping: Arc<Timers>,
    pub(crate) ttl_clocks: maintenance::closing::TtlClocks,
    pub(crate) startup: startup_gate::StartupGate,
    /// `None` unless the member has the clock of a test.
    pub(crate) test_time: Option<Arc<test_time::TestTime>>,
    pub(crate) foreign_tasks: ForeignTasks,
    /// The progress of the content hash that the background maintenance computes.
    pub(crate) hashing: Mutex<Option<(i64, i64)>>,
    /// The time from which garbage collection no longer yields, because a caller waits for it.
    pub(crate) collection_due: Mutex<Option<Instant>>,
    /// The number of running watches.
    pub(crate) watches: AtomicU32,
    pub(crate) admission: PrefixAdmission,
    pub(crate) voters: Mutex<VoterWatch>,
    /// Identifies this incarnation among all incarnations of the member.
    pub(crate) boot_id: u64,
    /// The number of unique names given in this incarnation.
    pub(crate) uniques: AtomicU64,
}

impl Member {
    /// Returns the error for callers of a member that has stopped.
    pub(crate) fn stopped(&self) -> Error {
        Error::Stopped(self.driver.stop_cause().unwrap_or(StopCause::Closed))
    }

    /// Returns the error for a request that consensus has dropped. It sets its cause first, unless
    /// the request was in the hands of a thread that is still unwinding.
    pub(crate) fn abandoned(&self) -> Error {
        let panic =
            || StopCause::Panic { thread: "quorate-raft", message: "see the log".to_owned() };
        Error::Stopped(self.driver.stop_cause().unwrap_or_else(panic))
    }

    /// Reads the state and completes the header of the response.
    pub(crate) fn serve(
        &self,
        read: impl FnOnce(&Reader) -> Result<Response, RequestError>,
    ) -> Result<Response, Error> {
        let reader = self.reader()?;
        let response = read(&reader).map_err(|error| self.read_error(error))?;
        Ok(self.signed(response))
    }

    /// Returns the response with a complete header.
    pub(crate) fn signed(&self, mut response: Response) -> Response {
        self.sign(&mut response);
        response
    }

    /// Converts the error of a read. Damage begins the repair of the state.
    pub(crate) fn read_error(&self, error: RequestError) -> Error {
        match error {
            RequestError::Failed(StoreError::Closed) => self.stopped(),
            RequestError::Failed(failure) => Error::Store(self.note_failure(failure)),
            other => other.into(),
        }
    }

    /// Returns the error for callers if the member has stopped.
    pub(crate) fn stop_error(&self) -> Option<Error> {
        self.driver.stop_cause().map(Error::Stopped)
    }

    /// Proposes a command of the member itself, to be replicated and applied.
    pub(crate) fn propose(&self, command: &Command, timeout: Duration) -> PendingCommand {
        self.driver.propose_own(command.name(), command.to_payload(), timeout)
    }

    /// Returns the state, unless the member was closed. The state stays open until the guard is
    /// dropped.
    pub(crate) fn reader(&self) -> Result<MappedRecursiveRwLockReadGuard<'_, Reader>, Error> {
        self.store.read().ok_or_else(|| self.stopped())
    }

    /// Completes the header of a response.
    pub(crate) fn sign(&self, response: &mut Response) {
        if let Some(header) = response.header_mut() {
            header.cluster_id = self.cluster_id.get();
            header.member_id = self.member_id.get();
            header.raft_term = self.driver.term().get();
        }
    }

    /// Returns whether the member has known no leader for two election timeouts. Members that can
    /// reach each other elect one within that time, unless there is a split vote.
    pub(crate) fn is_without_quorum(&self) -> bool {
        // A member that lost its leader has waited for an election timeout before it noticed.
        let elections = if self.driver.has_been_led() { 1 } else { 2 };
        let timeout = self.election_timeout * elections;
        self.driver.leaderless_for().is_some_and(|leaderless| leaderless >= timeout)
    }

    /// Returns the current status of the member.
    pub(crate) fn status(&self) -> Status {
        let consensus = match self.driver.stop_cause() {
            Some(cause) => Err(cause),
            None => Ok(Consensus::seen(self.driver.probe(), self.driver.now())),
        };
        Status {
            name: self.name.clone(),
            cluster_id: self.cluster_id,
            member_id: self.member_id,
            revision: self.reader().map_or(0, |reader| reader.revision()),
            version: self.reader().map_or(0, |reader| reader.members().version()),
            damage: self.reader().ok().and_then(|reader| reader.damage()),
            progress: self.progress(consensus.as_ref().ok()),
            consensus,
        }
    }

    /// Returns the long-running work in progress.
    fn progress(&self, consensus: Option<&Consensus>) -> Vec<Progress> {
        let catching_up = consensus.filter(|consensus| consensus.behind() > BEHIND_MIN);
        let catching_up = catching_up.map(|consensus| Progress::CatchingUp {
            applied: consensus.applied.index,
            commit: consensus.commit,
        });
        let gc = self.reader().ok().and_then(|reader| {
            let collected = reader.collected();
            let target = reader.compact_revision();
            (collected < target).then_some(Progress::Collecting { collected, target })
        });
        let snapshots = self.driver.snapshots().into_iter().map(Progress::Snapshot);
        let hashing = *self.hashing.lock();
        let hashing = hashing.map(|(hashed, target)| Progress::Hashing { hashed, target });
        catching_up.into_iter().chain(snapshots).chain(gc).chain(hashing).collect()
    }
}

/// A member under full load may be several hundred log entries behind for a moment.
const BEHIND_MIN: u64 = 5_000;
