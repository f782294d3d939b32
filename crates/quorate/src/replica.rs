//! Identical replicas of a service, which form and keep a cluster without an operator.

mod archived;
pub(crate) mod gateway_host;
#[cfg(feature = "axum")]
pub(crate) mod http;
pub(crate) mod monitoring;
mod process;
#[cfg(feature = "axum")]
mod router;
pub(crate) mod settings;
pub(crate) mod simulated;
pub(crate) mod source;
#[cfg(feature = "serde")]
pub(crate) mod written;

use std::sync::Arc;

use quorate_kv_api::room::VOTERS_KEY;
use quorate_raft_node::driver::Duty;
use quorate_runtime::threads::is_simulated;
use quorate_streams::Socket;
use quorate_supervisor::Readiness;
use quorate_transport::TransportError;

use self::process::{Shared, StopMode};
use self::settings::Replicas;
use crate::client::Client;
use crate::client::base::backend::ResponsePromise;
use crate::client::base::pending::Pending;
use crate::config::first_start::MEMBERS_MAX;
use crate::config::{Config, within};
use crate::error::{ConfigError, Error, OpenError, StopCause};
use crate::member::operator::Operator;

/// One of the identical replicas of a service. It finds the others, creates or joins their cluster,
/// and takes the role that the cluster needs. Clones are handles to the same replica.
///
/// Await [`Self::shutdown`] before the process ends. Dropping the last handle blocks as dropping a
/// [`Node`](crate::Node) does. It hands over the vote and the data only
/// [without volumes](Replicas::without_volumes), for up to 10 s.
///
/// ```
/// use quorate::{Config, MemoryData, Replica, Replicas, hub::Hub};
///
/// let hub = Hub::new();
/// let start = |name| {
///     let config = Config::in_memory(&MemoryData::new()).named(name).in_process(&hub);
///     Replica::start(config, Replicas::list(["a", "b", "c"]))
/// };
/// let replicas = [start("a")?, start("b")?, start("c")?];
/// replicas[0].on_ready().wait()?;
/// replicas[0].client().put("from", "any replica").wait()?;
/// replicas[0].shutdown().wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Replica(Arc<ReplicaOwner>);

struct ReplicaOwner(Arc<Shared>);

impl Replica {
    /// Starts a replica, and returns without waiting for the others. It needs no runtime.
    ///
    /// `config` needs a network. It names no cluster and nothing to join. Its name and address are
    /// optional. Unless it compacts, the history of the last hour is kept, up to 128 MiB.
    ///
    /// # Errors
    ///
    /// [`OpenError::Config`] if a setting is invalid, [`OpenError::Storage`] if the folder cannot
    /// be created or is in use, and [`OpenError::Start`] if a thread cannot be started. The replica
    /// waits for all else, and says so in [`Self::readiness`].
    pub fn start(config: Config, replicas: Replicas) -> Result<Self, OpenError> {
        Ok(Self(Arc::new(ReplicaOwner(process::start(config, replicas)?))))
    }

    /// Starts a replica with the [settings in the environment](crate::ReplicaSettings). Needs the
    /// feature `serde`.
    ///
    /// ```no_run
    /// // QUORATE_ALONE=memory cargo run
    /// let replica = quorate::Replica::from_env()?;
    /// # Ok::<(), quorate::OpenError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`OpenError::Variable`] if one is missing or invalid, and those of [`Self::start`].
    #[cfg(feature = "serde")]
    pub fn from_env() -> Result<Self, OpenError> {
        crate::ReplicaSettings::from_env()?.start()
    }

    /// Returns a handle that stays valid whatever becomes of the replica's role or folder. While
    /// the replica knows no cluster, requests wait until their timeout.
    pub fn client(&self) -> Client {
        self.shared().client.clone()
    }

    /// Returns whether the replica serves requests, and else what it waits for. It does not block.
    /// It is not ready for the first time until the [caches](Client::cache) of its client are
    /// loaded.
    ///
    /// ```
    /// # fn probe(replica: &quorate::Replica) -> (u16, String) {
    /// let readiness = replica.readiness();
    /// (if readiness.is_ready() { 200 } else { 503 }, readiness.to_string())
    /// # }
    /// ```
    pub fn readiness(&self) -> Readiness {
        self.shared().shown_readiness()
    }

    /// Returns a future that completes when the replica is ready.
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`] or that of [`Self::on_stop`] if the replica stops before that, and the
    /// failure of a cache that cannot be loaded.
    pub fn on_ready(&self) -> Pending<()> {
        let mut state = self.shared().state.lock();
        let is_ready = self.shared().readiness_of_store(&state).is_ready();
        let served = match &state.outcome {
            Some(outcome) => {
                Pending::ready(outcome.clone().and(Err(Error::Stopped(StopCause::Closed))))
            }
            None if is_ready => Pending::ready(Ok(())),
            None => self.awaiting(&mut state.awaiting_ready),
        };
        let client = self.client();
        Pending::steps(client.runtime(), async move {
            served.await?;
            client.caches_loaded().await
        })
    }

    /// Returns a future that completes when the replica has stopped and released its folder.
    ///
    /// # Errors
    ///
    /// - [`RemoteError::HistoryLost`](crate::error::RemoteError::HistoryLost) if the cluster was
    ///   restored or continued from other data while the client was in use. Revisions, locks and
    ///   watches have lost their meaning then. End the process, so that the platform restarts it.
    ///   A replica without a volume first hands its data over, and one that
    ///   [may lose data](Replicas::may_lose_data_after) goes on instead.
    /// - [`StopCause::NotHandedOver`] if a replica without a volume, or with an archive, has had to
    ///   stop while its data were needed.
    /// - [`StopCause::Folder`] if its folder has failed, and still does.
    /// - Those of [`Node::close`](crate::Node::close).
    pub fn on_stop(&self) -> Pending<()> {
        let mut state = self.shared().state.lock();
        match &state.outcome {
            Some(outcome) => Pending::ready(outcome.clone()),
            None => self.awaiting(&mut state.awaiting_end),
        }
    }

    /// Shuts the replica down. It hands over the leadership, and its vote if a stand-by is ready.
    /// If the quorum depends on it, or [without volumes](Replicas::without_volumes), it waits for a
    /// successor within the [grace period](Replicas::grace_period). The last replicas bring their
    /// last writes to the [archive](Replicas::archive). The client works until then. The shutdown
    /// continues even if the returned handle is dropped.
    ///
    /// [Runners](crate::recipes::Runner) and deliveries on its client claim no more, and its shards
    /// move. It waits for running handlers until 5 s before the end of the grace period, or for
    /// half of a period below 10 s, and then gives their work back.
    ///
    /// ```
    /// # use quorate::{Error, Replica};
    /// # async fn run(replica: Replica, sigterm: impl Future) -> Result<(), Error> {
    /// sigterm.await;
    /// replica.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::on_stop`].
    pub fn shutdown(&self) -> Pending<()> {
        self.shared().order(StopMode::HandOver);
        self.on_stop()
    }

    /// Stops the replica as a crash would, for tests. It blocks until the folder is released.
    pub fn kill(&self) {
        self.0.stop(StopMode::Kill);
    }

    /// Sets the number of voters of the whole cluster, in place of [`Replicas::voters`]. The
    /// request completes when the number is stored, in the key `/quorate/voters`; the roles follow.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] unless `voters` is 1 to 7. The request has the errors of [`Client::put`].
    pub fn set_voters(&self, voters: usize) -> Result<Pending<()>, ConfigError> {
        within("voters", voters, 1, MEMBERS_MAX)?;
        let client = &self.shared().client;
        let stored = client.put(VOTERS_KEY, voters.to_string());
        Ok(Pending::steps(client.runtime(), async move { stored.await.map(drop) }))
    }

    /// Returns the administration handle of the replica's present member; `None` while it has none.
    /// That member stops when the replica gives up its data.
    pub fn operator(&self) -> Option<Operator> {
        self.shared().state.lock().operator.clone()
    }

    /// Takes a connection that the application has accepted, as [`Operator::accept`] does.
    ///
    /// # Errors
    ///
    /// [`TransportError::Stopped`] while the replica starts or opens its member, after it has
    /// stopped, and if it does not run over TCP. The connection is closed then.
    pub fn accept(&self, socket: impl Into<Socket>) -> Result<(), TransportError> {
        let tcp = self.shared().state.lock().tcp.clone();
        tcp.ok_or(TransportError::Stopped)?.accept(socket.into())
    }

    fn shared(&self) -> &Shared {
        &self.0.0
    }

    fn awaiting(&self, promises: &mut Vec<ResponsePromise>) -> Pending<()> {
        let runtime = self.shared().client.runtime();
        let (promise, pending) = runtime.promise();
        promises.push(promise);
        Pending::steps(runtime, async move { pending.await.map(drop) })
    }
}

impl ReplicaOwner {
    fn stop(&self, mode: StopMode) {
        self.0.order(mode);
        // The shutdown waits for the threads of the member, and a simulated task cannot block.
        let may_wait = Duty::of_this_thread() == Duty::None && !is_simulated();
        let mut state = self.0.state.lock();
        while may_wait && state.outcome.is_none() {
            self.0.changed.wait(&mut state);
        }
    }
}

impl Drop for ReplicaOwner {
    fn drop(&mut self) {
        self.stop(self.0.mode_of_drop());
    }
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Replica({})", self.readiness())
    }
}
