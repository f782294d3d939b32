//! What a gateway serves: one member, or a replica in any role.
//!
//! Requests go through the client, with the constraints of their callers. What only a member knows
//! comes from the own one while that serves, and else from the one that the client reaches.
//!
//! For the crate `quorate-gateway`; applications must not use these items.

pub(crate) mod remote_read;
pub(crate) mod serving_member;

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use quorate_kv_api::{Caller, Command, Credentials, KvError, Login, Secret};
use quorate_mvcc::AuthState;
use quorate_supervisor::{Readiness, WaitCause};
use quorate_types::{ByteSize, ClusterId, MemberId};

use self::remote_read::RemoteReadTurn;
use self::serving_member::ServingMember;
use super::Replica;
use super::monitoring::ProcessMetrics;
use super::process::Shared;
use crate::client::Client;
use crate::config::Config;
use crate::error::Error;
use crate::member::gateway_calls::{GatewayCall, HoldsReply, MemberFigures, UsersCall, UsersReply};
use crate::member::memory::MemoryPools;
use crate::member::memory::pool::UnsentResponses;
use crate::member::memory::requests::RequestAccount;
use crate::member::monitoring::problems::Problem;
use crate::member::operator::{Operator, PeerPages};
use crate::member::tokens::{LiveToken, TokenStore};

/// A handle with all rights. It keeps neither a member nor a replica running.
#[derive(Clone)]
pub struct GatewayHost(HostKind);

#[derive(Clone)]
enum HostKind {
    Member(Operator),
    Replica(Arc<Shared>),
}

/// What the gateways of a replica keep through its roles.
pub(crate) struct GatewayState {
    /// It differs between the replicas of one machine.
    number: u64,
    election_timeout: Duration,
    /// For the time without a member.
    pub(super) pools: MemoryPools,
    /// Its own logins and the tokens in use, which the next member may lack.
    tokens: TokenStore,
    users: Mutex<AuthState>,
    cluster: OnceLock<ClusterId>,
    pub(super) peer_pages: OnceLock<PeerPages>,
    pub(super) serves_v2: AtomicBool,
}

impl GatewayState {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            number: crc32c::crc32c(format!("{} {:?}", config.name, config.address).as_bytes())
                .into(),
            election_timeout: config.election_timeout,
            pools: MemoryPools::new(config.budget()),
            tokens: TokenStore::default(),
            users: Mutex::default(),
            cluster: OnceLock::new(),
            peer_pages: OnceLock::new(),
            serves_v2: AtomicBool::new(false),
        }
    }
}

impl GatewayHost {
    /// Returns the member of this process, if that has the data.
    pub fn member(&self) -> Option<Operator> {
        match &self.0 {
            HostKind::Member(operator) => Some(operator.clone()),
            HostKind::Replica(shared) => shared.member_with_data(),
        }
    }

    /// Returns a handle for questions about that member, even if another one serves the requests.
    #[must_use]
    pub fn own(&self) -> Self {
        self.member().map_or_else(|| self.clone(), Self::from)
    }

    /// Returns that member, unless one with newer users can be asked.
    fn member_with_users(&self) -> Option<Operator> {
        self.replica().and_then(Shared::serving_member).or_else(|| {
            self.member().filter(|_| self.replica().is_none() || self.unreadiness().is_some())
        })
    }

    /// Returns a number that no other member or replica of this machine has.
    pub fn number(&self) -> u64 {
        match &self.0 {
            HostKind::Member(operator) => operator.member_id().get(),
            HostKind::Replica(shared) => shared.gateway.number,
        }
    }

    /// Returns the id of the cluster, which is known after [`Self::users`].
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.member()
            .map(|it| it.cluster_id())
            .or_else(|| self.replica()?.gateway.cluster.get().copied())
    }

    /// Returns the election timeout.
    pub fn election_timeout(&self) -> Duration {
        match &self.0 {
            HostKind::Member(operator) => operator.election_timeout(),
            HostKind::Replica(shared) => shared.gateway.election_timeout,
        }
    }

    /// Returns the readiness of a replica that is not ready.
    pub fn unreadiness(&self) -> Option<Readiness> {
        Some(self.replica()?.state.lock().readiness.clone()).filter(|it| !it.is_ready())
    }

    /// Returns why the replica waits, if there are two sets of data. The client then takes no
    /// requests, and only the [own member](Self::own) responds.
    pub fn dispute(&self) -> Option<WaitCause> {
        let state = self.replica()?.state.lock();
        match &state.readiness {
            Readiness::Waiting(cause) if state.is_disputed => Some(cause.clone()),
            _ => None,
        }
    }

    /// Returns a handle of the [own member](Self::own), with the rights and timeout of `client`.
    pub fn own_for(&self, client: &Client) -> Client {
        let own = self.own().with_timeout(client.timeout());
        client.backend().caller().constraints().fold(own, |own, it| own.narrowed(it.clone()))
    }

    /// Returns a handle with the rights of `client` that also responds during a
    /// [dispute](Self::dispute). It is for checks of rights and for backups, and must not write.
    pub fn inspector(&self, client: &Client) -> Client {
        if self.dispute().is_some() { self.own_for(client) } else { client.clone() }
    }

    /// Returns [`Operator::is_published`]; true without a member.
    pub fn is_published(&self) -> bool {
        match &self.0 {
            HostKind::Member(operator) => operator.is_published(),
            HostKind::Replica(shared) => shared.serving_member().is_none_or(|it| it.is_published()),
        }
    }

    /// Returns whether a leader was ever known.
    pub fn has_been_led(&self) -> bool {
        self.member().is_some_and(|it| it.has_been_led())
            || self.replica().is_some_and(|it| it.state.lock().was_ready)
    }

    /// Returns for how long no leader is known.
    pub fn leaderless_for(&self) -> Option<Duration> {
        match self.member() {
            Some(member) => member.leaderless_for(),
            None => Some(self.now().saturating_since(self.replica()?.state.lock().waiting_since?)),
        }
    }

    /// Returns the problems of this process.
    pub fn problems(&self) -> Vec<Problem> {
        match &self.0 {
            HostKind::Member(operator) => operator.problems(),
            HostKind::Replica(shared) => shared.problems(),
        }
    }

    /// Returns the metrics of this process.
    pub fn metrics(&self) -> ProcessMetrics {
        match &self.0 {
            HostKind::Member(operator) => ProcessMetrics::of_member(operator),
            HostKind::Replica(shared) => shared.metrics(),
        }
    }

    /// Lets the port of each member respond to HTTP `GET` requests with what `pages` returns.
    pub fn serve_peer_pages(&self, pages: PeerPages) {
        match &self.0 {
            HostKind::Member(operator) => operator.serve_peer_pages(pages),
            HostKind::Replica(shared) => {
                shared.gateway.peer_pages.get_or_init(|| pages);
                shared.state.lock().operator.iter().for_each(|it| it.serve_peer_pages(pages));
            }
        }
    }

    /// Notes that a gateway offers the v2 API, whose guests may then be a problem.
    pub fn note_v2(&self) {
        let flag = match &self.0 {
            HostKind::Member(operator) => &operator.member.inquiries.serves_v2,
            HostKind::Replica(shared) => &shared.gateway.serves_v2,
        };
        flag.store(true, Ordering::Relaxed);
    }

    /// Returns the memory for the headers and the idle connections of one server.
    pub fn connection_room(&self) -> ByteSize {
        self.pools().0.connection_room
    }

    /// Returns an account for a request that is being received.
    pub fn request_account(&self) -> RequestAccount {
        RequestAccount::new(self.pools().0.requests)
    }

    /// Returns an account for responses that are not sent yet, and a handle with its clock.
    pub fn unsent_responses(&self) -> (UnsentResponses, Client) {
        let (pools, clock) = self.pools();
        (UnsentResponses::new(pools.responses), clock)
    }

    /// Returns the turn for a read that may be large; `None` if a member of this process serves it.
    pub fn remote_read_turn(&self) -> Option<RemoteReadTurn> {
        let shared = self.replica().filter(|it| it.serving_member().is_none())?;
        Some(RemoteReadTurn::new(shared.gateway.pools.responses.clone(), shared.client.clone()))
    }

    fn pools(&self) -> (MemoryPools, Client) {
        let of = |it: &Operator| (it.member.memory.pools.clone(), it.client.clone());
        match &self.0 {
            HostKind::Member(operator) => of(operator),
            HostKind::Replica(shared) => shared
                .serving_member()
                .as_ref()
                .map_or_else(|| (shared.gateway.pools.clone(), shared.client.clone()), of),
        }
    }

    /// Returns the users and roles.
    ///
    /// # Errors
    ///
    /// Those of every request.
    pub async fn users(&self) -> Result<AuthState, Error> {
        Ok(self.users_and_token(None).await?.0)
    }

    /// Also returns the credentials of the token with this hash, and restarts its time to live.
    ///
    /// # Errors
    ///
    /// Those of every request.
    pub async fn users_and_token(
        &self,
        token: Option<&Secret>,
    ) -> Result<(AuthState, Option<Credentials>), Error> {
        let renew = |tokens: &TokenStore| tokens.renew(token?, Instant::now());
        let read = |it: &Operator| {
            it.member.reader().map(|reader| (reader.auth(), renew(&it.member.tokens)))
        };
        let own = match &self.0 {
            HostKind::Member(operator) => {
                return read(operator)
                    .map(|(users, found)| (users, found.map(|it| it.credentials)));
            }
            HostKind::Replica(shared) => &shared.gateway,
        };
        let (users, found) = match self.member_with_users().as_ref().map(read) {
            Some(Ok(found)) => found,
            _ => Box::pin(self.fetch_users(own, token)).await?,
        };
        if let Some((digest, found)) = token.zip(found) {
            own.tokens.insert(digest.clone(), found, Instant::now());
        }
        Ok((users, renew(&own.tokens).map(|it| it.credentials)))
    }

    /// The copy only saves the transfer: each call confirms it, so that no revocation is missed.
    async fn fetch_users(
        &self,
        own: &GatewayState,
        token: Option<&Secret>,
    ) -> Result<(AuthState, Option<LiveToken>), Error> {
        let mut users = own.users.lock().clone();
        let call = UsersCall { stamp: users.stamp(), token: token.cloned() };
        let UsersReply { cluster, records, of_token } = self.ask(GatewayCall::Users(call)).await?;
        ClusterId::from_u64(cluster).into_iter().for_each(|id| _ = own.cluster.set(id));
        if !records.is_empty() {
            users = AuthState::from_records(&records).ok_or(KvError::MalformedCommand)?;
            own.users.lock().clone_from(&users);
        }
        Ok((users, of_token))
    }

    /// Makes this process alone accept a token.
    pub fn add_token(&self, login: Login) {
        let tokens = match &self.0 {
            HostKind::Member(operator) => &operator.member.tokens,
            HostKind::Replica(shared) => &shared.gateway.tokens,
        };
        tokens.add(login, Instant::now(), UNIX_EPOCH.elapsed().unwrap_or_default());
    }

    /// Adds an attempt to log in to the audit of a member.
    ///
    /// # Errors
    ///
    /// Those of every request.
    pub async fn record_login(
        &self,
        client: Credentials,
        has_succeeded: bool,
    ) -> Result<(), Error> {
        let call = if has_succeeded { GatewayCall::Login } else { GatewayCall::FailedLogin };
        self.own().ask(call(client)).await
    }

    /// Checks the permission for a command ahead of the state machine.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if `caller` lacks it, and those of every request.
    pub async fn check_command(&self, caller: &Caller, command: &Command) -> Result<(), Error> {
        match self.member_with_users() {
            Some(member) => member.check_command(caller, command).await,
            None => self.ask(GatewayCall::MayApply(command.to_payload_of(caller))).await,
        }
    }

    /// Describes the member that serves the requests.
    ///
    /// # Errors
    ///
    /// Those of every request.
    pub async fn figures(&self) -> Result<MemberFigures, Error> {
        ServingMember(self).figures().await
    }

    /// Returns the position key of each delivery, and its prefix if that is known.
    ///
    /// # Errors
    ///
    /// Those of every request.
    pub async fn held_prefixes(&self) -> Result<Vec<(Bytes, Option<Bytes>)>, Error> {
        let HoldsReply { holds } = self.ask(GatewayCall::Holds(())).await?;
        Ok(holds.into_iter().map(|it| (it.key, it.prefix)).collect())
    }

    /// Transfers the leadership.
    ///
    /// # Errors
    ///
    /// As [`Operator::transfer_leader`].
    pub async fn transfer_leader(&self, to: MemberId) -> Result<(), Error> {
        self.ask(GatewayCall::Lead(to.get())).await
    }

    async fn ask<Reply: Message + Default>(&self, call: GatewayCall) -> Result<Reply, Error> {
        ServingMember(self).ask(call).await
    }

    fn replica(&self) -> Option<&Shared> {
        if let HostKind::Replica(shared) = &self.0 { Some(shared) } else { None }
    }
}

impl From<Operator> for GatewayHost {
    fn from(operator: Operator) -> Self {
        Self(HostKind::Member(operator))
    }
}

impl From<&Replica> for GatewayHost {
    fn from(replica: &Replica) -> Self {
        Self(HostKind::Replica(replica.0.0.clone()))
    }
}

impl Deref for GatewayHost {
    type Target = Client;

    fn deref(&self) -> &Client {
        match &self.0 {
            HostKind::Member(operator) => operator,
            HostKind::Replica(shared) => &shared.client,
        }
    }
}

impl std::fmt::Debug for GatewayHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("GatewayHost").field(&self.member()).finish()
    }
}
