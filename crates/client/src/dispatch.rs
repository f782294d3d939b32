//! The decisions of a remote client, without I/O: which members it talks to, and what becomes of
//! each request. A thread or the simulator carries them out. Applications must not use this module.

mod addresses;
mod backend;
mod gathering;
mod link;
mod replies;
mod requests;
mod router;
mod session;

use std::sync::atomic::AtomicU32;
use std::sync::{Arc, OnceLock, Weak};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::{Caller, Constraint, Limits};
use quorate_types::lineage::Era;
use quorate_types::{ClusterId, Instant};

use self::backend::{Handle, RemoteBackend};
pub(crate) use self::replies::shows_lost_log_history;
use self::session::Session;
pub(crate) use self::session::in_own_time;
use crate::client::Client;
use crate::client::base::backend::Runtime;
use crate::client::base::error::Error;
use crate::client::base::observer;
use crate::client::base::pending::Pending;

/// The settings of a [`Dispatcher`].
#[derive(Clone)]
pub struct DispatchOptions {
    /// The addresses at which it looks for members, in addition to those that members report.
    pub addresses: Vec<String>,
    /// The zone whose members it prefers for local reads and watches.
    pub zone: Option<String>,
    /// A user and its password.
    pub login: Option<(String, String)>,
    /// The request timeout, which also limits the wait for the first connection.
    pub timeout: Duration,
    /// The id of the client, which must be random, and the source of its other random numbers.
    pub seed: u128,
    /// The time over which clients spread their reconnections; `None` for the default.
    pub reconnection_spread: Option<Duration>,
    /// The bytes of writes in flight, unless the member allows fewer.
    pub writes_size_max: u64,
}

impl DispatchOptions {
    /// Creates the default settings.
    pub fn new(addresses: Vec<String>, seed: u128) -> Self {
        let timeout = Duration::from_secs(7);
        Self {
            addresses,
            zone: None,
            login: None,
            timeout,
            seed,
            reconnection_spread: None,
            writes_size_max: u64::MAX,
        }
    }
}

impl std::fmt::Debug for DispatchOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DispatchOptions")
            .field("addresses", &self.addresses)
            .finish_non_exhaustive()
    }
}

/// The number of a connection. It is never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct LinkId(pub u64);

/// What the driver has to do.
#[derive(Clone, PartialEq, Eq, Debug)]
#[doc(hidden)]
pub enum LinkAction {
    /// Connect, then call [`Dispatcher::opened`] or [`Dispatcher::closed`].
    Open {
        /// The new connection.
        link: LinkId,
        /// One address, or several separated by commas.
        address: String,
    },
    /// Write bytes, and report them to [`Dispatcher::written`].
    Send {
        /// The connection.
        link: LinkId,
        /// The bytes.
        bytes: Bytes,
    },
    /// Close a connection, or stop opening it.
    Close {
        /// The connection.
        link: LinkId,
    },
}

/// Why a connection has ended or could not be opened.
#[derive(Clone, PartialEq, Eq, Debug)]
#[doc(hidden)]
pub enum LinkFailure {
    /// Another attempt may succeed.
    Broken(String),
    /// The two sides do not accept each other.
    Refused(String),
}

/// The state of one remote client, which its handles and its driver share.
pub struct Dispatcher {
    runtime: Arc<dyn Runtime>,
    notify: Waker,
    timeout: Duration,
    session: Mutex<Session>,
    /// What all handles of the application share.
    handle: Mutex<Weak<Handle>>,
    /// The limits of the first member that has welcomed the client.
    limits: OnceLock<Limits>,
    watches: AtomicU32,
}

impl std::fmt::Debug for Dispatcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dispatcher").finish_non_exhaustive()
    }
}

impl Dispatcher {
    /// Creates a client that is not connected yet. It wakes `notify` when [`Self::advance`] has new
    /// work.
    pub fn new(options: DispatchOptions, runtime: Arc<dyn Runtime>, notify: Waker) -> Arc<Self> {
        Arc::new(Self {
            runtime,
            notify,
            timeout: options.timeout,
            session: Mutex::new(Session::new(options)),
            handle: Mutex::default(),
            limits: OnceLock::new(),
            watches: AtomicU32::new(0),
        })
    }

    /// Returns a handle. Its requests wait for a connection.
    pub fn client(self: &Arc<Self>) -> Client {
        let user = self.session.lock().user.clone();
        let application = Caller::application();
        let caller = user.map(|user| application.narrowed(Constraint::User(user)));
        let backend = RemoteBackend::new(self.handle(), caller);
        let backend = observer::wrap(Arc::new(backend), self.runtime.clone());
        let dispatcher = Arc::downgrade(self);
        Client::over(backend, self.runtime.clone(), self.timeout).measured_by(move |set| {
            let Some(dispatcher) = dispatcher.upgrade() else { return };
            dispatcher.session.lock().requests.counts.add_to(set);
            set.add_role(dispatcher.check_path().is_ok().then_some("worker"), &["worker"]);
        })
    }

    /// Returns a handle once a member has welcomed the client.
    ///
    /// # Errors
    ///
    /// [`Error::Remote`] if all addresses refuse, or after the timeout.
    pub fn connected(self: &Arc<Self>) -> Pending<Client> {
        let handle = self.handle();
        let (promise, pending) = self.runtime.promise();
        let deadline = self.runtime.now() + self.timeout;
        self.session.lock().connecting.push((deadline, promise));
        self.notify.wake_by_ref();
        pending.then(move |_| Ok(handle.dispatcher().client()))
    }

    /// Appends what the driver has to do, and returns the latest time of the next call. Returns
    /// `None` when all handles are dropped and all requests have ended.
    pub fn advance(&self, actions: &mut Vec<LinkAction>) -> Option<Instant> {
        self.with_session(|session, now| session.advance(now, actions))
    }

    /// Returns whether a write is in flight.
    pub fn has_writes(&self) -> bool {
        self.session.lock().requests.has_writes()
    }

    /// Lets it call only this cluster, and end unless that has the history up to `tip`.
    pub fn bind_to(&self, cluster: ClusterId, tip: Option<Era>) {
        let mut session = self.session.lock();
        session.expected_cluster = Some(cluster.get());
        session.tip = tip;
    }

    /// Returns the end of the history that its replies have shown.
    pub fn tip(&self) -> Option<Era> {
        self.session.lock().tip
    }

    /// Checks that a request would reach a member with a leader now.
    ///
    /// # Errors
    ///
    /// [`Error::Remote`] with the cause.
    pub fn check_path(&self) -> Result<(), Error> {
        self.with_session(|session, now| session.check_path(now))
    }

    /// Replaces the addresses at which it looks for members.
    pub fn set_addresses(&self, addresses: Vec<String>) {
        self.session.lock().router.addresses.set_given(addresses);
        self.notify.wake_by_ref();
    }

    /// Notes that it gets no further addresses. Its queries then end while no member serves, so
    /// that a switch repeats them on its next route. A watch would else wait forever.
    pub fn retire(&self) {
        self.session.lock().is_retired = true;
        self.notify.wake_by_ref();
    }

    /// Reports that a connection is open and secured.
    pub fn opened(&self, link: LinkId) {
        self.with_session(|session, now| session.opened(link, now));
    }

    /// Passes bytes that have arrived.
    pub fn received(&self, link: LinkId, bytes: &[u8]) {
        self.with_session(|session, now| {
            session.received(link, bytes, now);
            if let Some(limits) = session.limits {
                self.limits.get_or_init(|| limits);
            }
        });
    }

    /// Reports that bytes have left the driver's buffer.
    pub fn written(&self, link: LinkId, size: usize) {
        self.session.lock().router.written(link, size);
    }

    /// Reports that a connection has ended or could not be opened.
    pub fn closed(&self, link: LinkId, failure: LinkFailure) {
        self.with_session(|session, now| session.router.fail(link, failure, now));
    }

    /// Calls `work`, and then completes requests. Their wakers may send further ones.
    fn with_session<T>(&self, work: impl FnOnce(&mut Session, Instant) -> T) -> T {
        let now = self.runtime.now();
        let mut session = self.session.lock();
        let result = work(&mut session, now);
        let ended = std::mem::take(&mut session.requests.ended);
        drop(session);
        for (promise, result) in ended {
            promise(result);
        }
        result
    }

    fn handle(self: &Arc<Self>) -> Arc<Handle> {
        let mut known = self.handle.lock();
        known.upgrade().unwrap_or_else(|| {
            let handle = Arc::new(Handle::new(self.clone()));
            *known = Arc::downgrade(&handle);
            handle
        })
    }
}
