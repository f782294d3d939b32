//! The administration handle of a member.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::Member as MemberRecord;
use quorate_mvcc::RemovedMember;
use quorate_streams::Socket;
use quorate_transport::TransportError;
use quorate_types::{ClusterId, MemberId};

use crate::client::Client;
use crate::client::base::pending::Pending;
use crate::error::Error;

use crate::member::monitoring::change_stream::{self, ChangeStream, Leader};
use crate::member::monitoring::metrics::Metrics;
use crate::member::monitoring::problems::Problem;
use crate::member::{Member, leadership};

/// A handle for administration: a [`Client`] with the additional methods of a
/// [`Node`](crate::Node). It is cheap to clone and can be used from any thread. It does not keep
/// the member open.
///
/// ```
/// let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let operator = node.operator();
/// let page = std::thread::spawn(move || operator.metrics().render_prometheus());
/// assert!(page.join().unwrap().contains("etcd_server_has_leader"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Operator {
    pub(crate) member: Arc<Member>,
    pub(crate) client: Client,
}

pub(crate) type PeerPages = fn(&str, &[MemberRecord]) -> Option<String>;

impl Operator {
    /// Returns the id of the member.
    pub fn member_id(&self) -> MemberId {
        self.member.member_id
    }

    /// Returns the id of the member's cluster.
    pub fn cluster_id(&self) -> ClusterId {
        self.member.cluster_id
    }

    /// Returns whether `member` was removed from the cluster, as far as this member knows; `false`
    /// once it is closed.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert!(!node.operator().was_removed(node.member_id()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn was_removed(&self, member: MemberId) -> bool {
        let is_meant = |removed: &RemovedMember| removed.id == member.get();
        self.member.reader().is_ok_and(|it| it.members().removed().iter().any(is_meant))
    }

    /// Passes the member a connection that the application has accepted, from another member or a
    /// remote client. The caller authenticates as on the member's own port. The call does not
    /// block. See [`Config::without_listener`](crate::Config::without_listener).
    ///
    /// ```no_run
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let operator = node.operator();
    /// for stream in std::net::TcpListener::bind("0.0.0.0:8080")?.incoming() {
    ///     operator.accept(stream?)?;
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The connection is closed after an error: [`TransportError::Stopped`] if the member has
    /// stopped, and [`TransportError::InvalidConfig`] if it does not run
    /// [over TCP](crate::Config::over_tcp).
    pub fn accept(&self, socket: impl Into<Socket>) -> Result<(), TransportError> {
        let Some(tcp) = &self.member.tcp else {
            let found = "another one".to_owned();
            return Err(TransportError::InvalidConfig { field: "network", found, expected: "TCP" });
        };
        tcp.accept(socket.into())
    }

    /// Returns the member's election timeout; see [`Config`](crate::Config::election_timeout).
    pub fn election_timeout(&self) -> Duration {
        self.member.election_timeout
    }

    /// Returns the problems of the member; see [`Node::problems`](crate::Node::problems).
    pub fn problems(&self) -> Vec<Problem> {
        self.member.problems()
    }

    /// Returns whether the member has known a leader since it was opened.
    pub fn has_been_led(&self) -> bool {
        self.member.driver.has_been_led()
    }

    /// Returns the time since the member last knew a leader, or since its opening if it never did;
    /// `None` while it knows one.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let operator = node.operator();
    /// node.put("k", "v").wait()?;
    /// assert!(operator.has_been_led() && operator.leaderless_for().is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn leaderless_for(&self) -> Option<Duration> {
        self.member.driver.leaderless_for()
    }

    /// Returns whether a replica has opened the member, so that it is ready without a vote, too.
    #[doc(hidden)]
    pub fn is_of_replica(&self) -> bool {
        self.member.is_of_replica
    }

    /// Responds to HTTP `GET` requests at the TCP port for members, with the JSON text that `pages`
    /// returns for their path and the members.
    #[doc(hidden)]
    pub fn serve_peer_pages(&self, pages: PeerPages) {
        let Some(tcp) = &self.member.tcp else { return };
        let member = Arc::downgrade(&self.member);
        tcp.serve_pages(move |path| {
            let members = member.upgrade()?.reader().ok()?.members();
            pages(path, &members.list().cloned().collect::<Vec<_>>())
        });
    }

    /// Returns the position key of each delivery, and its prefix if that is known.
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`], [`Error::Store`].
    #[doc(hidden)]
    pub fn held_prefixes(&self) -> Result<Vec<(Bytes, Option<Bytes>)>, Error> {
        self.member.reader()?.held_prefixes().map_err(|it| self.member.read_error(it.into()))
    }

    /// Returns the metrics of the member; see [`Node::metrics`](crate::Node::metrics).
    pub fn metrics(&self) -> Metrics {
        self.member.metrics()
    }

    /// Watches the leader; see [`Node::leader_changes`](crate::Node::leader_changes).
    pub fn leader_changes(&self) -> ChangeStream<Leader> {
        change_stream::leader_changes(&self.member)
    }

    /// Transfers leadership to another member; see
    /// [`Node::transfer_leader`](crate::Node::transfer_leader).
    ///
    /// # Errors
    ///
    /// As [`Node::transfer_leader`](crate::Node::transfer_leader).
    pub fn transfer_leader(&self, to: MemberId) -> Pending<MemberId> {
        leadership::transfer(&self.member, &self.client, to)
    }
}

impl Deref for Operator {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl std::fmt::Debug for Operator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Operator({:?}, {})", self.member.name, self.member_id())
    }
}
