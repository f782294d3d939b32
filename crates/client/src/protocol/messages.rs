//! The messages between a remote client and a member.

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{Caller, KeySpan, Limits, Query, Response};
use quorate_types::lineage::Era;

use crate::client::base::error::Error;
use crate::client::base::status::Status;

/// The version of the protocol. Release 0.1.3 has introduced it.
pub const PROTOCOL_VERSION: u32 = 2;

/// What a client sends.
#[derive(Clone, PartialEq, Debug)]
#[doc(hidden)]
pub enum ClientMessage {
    /// The first message. Its form is the same in all versions.
    Hello(Hello),
    /// Asks for a [`Heartbeat`].
    Ping,
    /// Proposes a command.
    Write(RequestHead, WriteBody),
    /// Starts a query, once the member has reached a revision.
    Query(RequestHead, i64, Query),
    /// Asks for the status of the member.
    Status(u64),
    /// Ends a query or a reservation without a reply.
    Cancel(u64),
    /// Counts a watch of these keys for the member's limits, from the reply until it is cancelled.
    Reserve(u64, KeySpan),
    /// The newest tip that the client had got before its hello. It follows the welcome.
    Seen(Era),
    /// What only a later release knows, with its request id or 0. No client sends this.
    Unrecognized(u64),
}

/// What a member sends.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub enum MemberMessage {
    /// The last message of a connection. Its form is the same in all versions.
    Refusal(Refusal),
    /// The first message of a connection that is served.
    Welcome(Box<Welcome>),
    /// Shows that the member is alive.
    Heartbeat(Heartbeat),
    /// Ends a request.
    Reply(u64, Result<Response, Error>),
    /// Ends a request for the status, which has times of a clock that now shows these nanoseconds.
    Status(u64, u64, Box<Status>),
    /// The replies so far are of the history that ends with this tip.
    Tip(Era),
    /// A quorum follows a history without the client's tip. The connection ends.
    HistoryLost,
    /// What only a later release knows, with its request id or 0. No member sends this.
    Unrecognized(u64),
}

/// How a client introduces itself.
#[derive(Clone, PartialEq, Eq)]
pub struct Hello {
    /// The newest version that it speaks.
    pub version: u32,
    /// The halves of its random id.
    pub client: (u64, u64),
    /// A user and its password.
    pub login: Option<(String, String)>,
}

impl Hello {
    /// Returns the id of a replica's client for a random one. The fields of a hello cannot grow,
    /// so the first 32 bits of its id are the mark.
    pub(crate) fn id_of_replica(random: u128) -> u128 {
        (u128::from(REPLICA_MARK) << 96) | (random & (u128::MAX >> 32))
    }

    /// Returns whether the client says that it is a replica without credentials.
    pub fn is_of_replica(&self) -> bool {
        self.client.0 >> 32 == u64::from(REPLICA_MARK)
    }
}

const REPLICA_MARK: u32 = u32::from_be_bytes(*b"repl");

impl std::fmt::Debug for Hello {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hello").field("version", &self.version).finish_non_exhaustive()
    }
}

/// What writes and queries have in common.
#[derive(Clone, PartialEq, Debug)]
pub struct RequestHead {
    /// The number that the reply repeats.
    pub id: u64,
    /// The time that is left.
    pub timeout: Duration,
    /// Constraints in addition to those of the connection.
    pub caller: Option<Caller>,
}

/// A command and its tag.
#[derive(Clone, PartialEq, Debug)]
pub struct WriteBody {
    /// The sequence, the floor and the index of the tag. A renewal has none.
    pub tag: Option<(u64, u64, u64)>,
    /// The command, encoded as in the log.
    pub payload: Bytes,
}

/// Why a member closes a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// Whether the same attempt would fail again.
    pub is_final: bool,
    /// The cause, for people.
    pub reason: String,
}

/// What a client learns about a member that serves it.
#[derive(Clone, PartialEq, Debug)]
pub struct Welcome {
    /// The version of this connection.
    pub version: u32,
    /// The id of the cluster.
    pub cluster: u64,
    /// The id of the member.
    pub member: u64,
    /// The zone of the member.
    pub zone: Option<String>,
    /// The user as which the client acts.
    pub user: Option<String>,
    /// The limits of single requests. The number of watches is that for this client.
    pub limits: Limits,
    /// The number of requests that the client may have in flight.
    pub requests_max: u32,
    /// Their total size.
    pub requests_size_max: u64,
    /// The revision, if a quorum has confirmed it after the hello arrived.
    pub confirmed_revision: Option<i64>,
    /// The present state, with the members.
    pub heartbeat: Heartbeat,
}

/// The state of a member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Heartbeat {
    /// The leader, if the member has one.
    pub leader: Option<u64>,
    /// A log index that the member has applied.
    pub applied: u64,
    /// The version of the cluster.
    pub cluster_version: u32,
    /// Whether the client should use another member, for example because this one shuts down.
    pub is_leaving: bool,
    /// All members, if they have changed since the last heartbeat.
    pub members: Option<Vec<MemberContact>>,
}

/// A member, as clients know it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberContact {
    /// Its id.
    pub id: u64,
    /// The id of its data folder, or 0. It never changes within one history of the cluster.
    pub data_id: u64,
    /// Its addresses, separated by commas.
    pub address: String,
}
