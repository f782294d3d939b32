//! What all connections of remote clients to one member share.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_client::protocol::{Heartbeat, MemberContact};
use quorate_kv_api::receipts::WriteTag;
use quorate_kv_api::{Caller, Command, MembersResponse, Response, ResponseHeader};
use quorate_mvcc::Members;
use quorate_types::lineage::Lineage;
use quorate_types::{Instant, MemberId};

use super::{ClientConnection, ClientLimits};
use crate::address;
use crate::client::Client;
use crate::client::base::pending::Pending;
use crate::client::base::status::Status;
use crate::config::budget::MemoryBudget;
use crate::member::memory::MemoryPools;

/// What the handshake of a connection has shown about the client.
#[derive(Clone, PartialEq, Eq, Debug)]
#[doc(hidden)]
pub enum ClientIdentity {
    /// It may do everything, unless it logs in.
    Application,
    /// Its certificate names this user.
    User(String),
    /// It must log in while authentication is enabled, unless it is a replica.
    Guest,
    /// It must log in.
    Anonymous,
}

/// Verifies passwords.
pub trait Authenticator: Send + Sync {
    /// Returns a handle with the rights of the user.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`](crate::Error::Refused) for a wrong user or password. After other errors
    /// the client tries again.
    fn log_in(&self, user: &str, password: &str) -> Pending<Client>;
}

/// Proposes the commands of remote clients.
pub trait TaggedWrites: Send + Sync {
    /// Runs `work`, and passes its requests to consensus together.
    fn gather(&self, work: &mut dyn FnMut()) {
        work();
    }

    /// Returns the eras of the committed entries; by default none are known.
    fn lineage(&self) -> Lineage {
        Lineage::default()
    }

    /// Returns the members as of the last applied entry; by default none are known.
    fn members(&self) -> Option<Arc<Members>> {
        None
    }

    /// Proposes a valid command. Nothing but the log may refuse a withdrawal for good.
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    fn submit(
        &self,
        caller: &Caller,
        command: Command,
        tag: Option<WriteTag>,
        timeout: Duration,
    ) -> Pending<Response>;
}

/// The settings of a [`ClientHost`].
#[derive(Clone, Default)]
pub struct HostOptions {
    /// The limits.
    pub limits: ClientLimits,
    /// The zone of the member.
    pub zone: Option<String>,
    /// Without one, no client can log in.
    pub authenticator: Option<Arc<dyn Authenticator>>,
}

impl std::fmt::Debug for HostOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HostOptions").field("limits", &self.limits).finish_non_exhaustive()
    }
}

/// Serves remote clients through a member's own handle.
pub struct ClientHost {
    pub(super) client: Client,
    pub(super) writes: Arc<dyn TaggedWrites>,
    pub(super) options: HostOptions,
    pub(super) memory: MemoryPools,
    /// The member has reached this revision.
    pub(super) revision: AtomicI64,
    pub(crate) connections: AtomicU32,
    /// The requests in flight, without long polls.
    pub(super) requests: AtomicUsize,
    is_leaving: AtomicBool,
    is_draining: AtomicBool,
    view: Mutex<ClusterView>,
}

impl std::fmt::Debug for ClientHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientHost").finish_non_exhaustive()
    }
}

/// What heartbeats report. It is renewed only while clients ask for it.
#[derive(Default)]
struct ClusterView {
    state: Heartbeat,
    members: Arc<Vec<MemberContact>>,
    status_request: Option<Pending<Status>>,
    /// The state from which `members` was made.
    source: Option<Arc<Members>>,
    next_status: Option<Instant>,
}

impl ClientHost {
    /// Creates the host of a member. `client` must be unrestricted.
    pub fn new(client: Client, writes: Arc<dyn TaggedWrites>, options: HostOptions) -> Arc<Self> {
        Self::within(client, writes, options, MemoryPools::new(MemoryBudget::Unlimited))
    }

    /// Creates a host whose requests and replies count for the pools of its member.
    pub(super) fn within(
        client: Client,
        writes: Arc<dyn TaggedWrites>,
        options: HostOptions,
        memory: MemoryPools,
    ) -> Arc<Self> {
        Arc::new(Self {
            client,
            writes,
            options,
            memory,
            revision: AtomicI64::new(0),
            connections: AtomicU32::new(0),
            requests: AtomicUsize::new(0),
            is_leaving: AtomicBool::new(false),
            is_draining: AtomicBool::new(false),
            view: Mutex::default(),
        })
    }

    /// Creates a connection, which wakes `waker` when it has work. Beyond the limit, it only sends
    /// a refusal.
    pub fn connection(
        self: &Arc<Self>,
        identity: ClientIdentity,
        waker: Waker,
    ) -> ClientConnection {
        ClientConnection::new(self.clone(), identity, waker)
    }

    /// Returns the time by which its connections go.
    pub fn now(&self) -> Instant {
        self.client.now()
    }

    /// Asks all clients to leave. Advance every connection afterwards.
    pub fn drain(&self) {
        self.is_draining.store(true, Ordering::SeqCst);
        self.set_leaving(true);
    }

    /// Sets whether clients are asked to leave. If it returns `true`, advance every connection.
    pub fn set_leaving(&self, is_leaving: bool) -> bool {
        self.is_leaving.swap(is_leaving, Ordering::SeqCst) != is_leaving
    }

    /// Returns whether no request is in flight, except watches.
    pub fn is_drained(&self) -> bool {
        self.requests.load(Ordering::SeqCst) == 0
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::SeqCst)
    }

    /// Returns whether the connections are about to be closed.
    pub(super) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::SeqCst)
    }

    /// Returns a heartbeat, with the members unless they are those that the client has `seen`.
    pub(super) fn heartbeat(&self, seen: &mut Arc<Vec<MemberContact>>, now: Instant) -> Heartbeat {
        let mut guard = self.view.lock();
        let view = &mut *guard;
        // The heartbeat of a leaving member may be its last one.
        let is_due = self.is_leaving() || view.next_status.is_none_or(|at| at <= now);
        if view.status_request.is_none() && is_due {
            view.status_request = Some(self.client.status());
            view.next_status = Some(now + STATUS_INTERVAL);
        }

        if let Some(status) = take_ready(&mut view.status_request) {
            view.state = state_of(&status);
        }
        self.renew_members(view);
        // A client ignores the members of a member without a leader. One that has to leave may
        // have got an older list from a member that lags.
        let is_wanted = self.is_draining() || !Arc::ptr_eq(seen, &view.members);
        let is_new = view.state.leader.is_some() && is_wanted;
        if is_new {
            *seen = view.members.clone();
        }
        let members = is_new.then(|| view.members.to_vec());
        Heartbeat { is_leaving: self.is_leaving(), members, ..view.state.clone() }
    }

    fn renew_members(&self, view: &mut ClusterView) {
        let is_new = |it: &Arc<Members>| {
            it.are_kept() && view.source.as_ref().is_none_or(|source| !Arc::ptr_eq(source, it))
        };
        if let Some(members) = self.writes.members().filter(is_new) {
            view.set_members(&members.response(ResponseHeader::default()));
            view.source = Some(members);
        }
    }

    /// Accepts what a greeting has read, and returns the first heartbeat of its connection.
    pub(super) fn first_heartbeat(&self, status: &Status, members: &MembersResponse) -> Heartbeat {
        let mut view = self.view.lock();
        view.state = state_of(status);
        view.set_members(members);
        view.source = None;
        Heartbeat { members: Some(view.members.to_vec()), ..view.state.clone() }
    }
}

impl ClusterView {
    fn set_members(&mut self, response: &MembersResponse) {
        let contacts = response.members.iter().map(|member| MemberContact {
            id: member.id,
            data_id: member.data_id,
            address: address::for_tcp(&member.peer_urls.join(",")),
        });
        let contacts: Vec<MemberContact> = contacts.collect();
        if *self.members != contacts {
            self.members = Arc::new(contacts);
        }
    }
}

fn state_of(status: &Status) -> Heartbeat {
    let applied = status.consensus.as_ref().map_or(0, |it| it.applied.index.get());
    let leader = status.leader().map(MemberId::get);
    Heartbeat { leader, applied, cluster_version: status.version, ..Heartbeat::default() }
}

/// Takes the result of a request that has succeeded. One that has failed is dropped.
fn take_ready<T: Unpin>(request: &mut Option<Pending<T>>) -> Option<T> {
    let polled = Pin::new(request.as_mut()?).poll(&mut Context::from_waker(Waker::noop()));
    let Poll::Ready(result) = polled else { return None };
    *request = None;
    result.ok()
}

const STATUS_INTERVAL: Duration = Duration::from_millis(50);
