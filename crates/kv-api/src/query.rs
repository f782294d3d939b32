//! Queries, and the responses to all requests.

use std::time::SystemTime;

use bytes::Bytes;

use crate::delivery::DeliveryState;
use crate::{
    AuthInfo, AuthQuery, CommandResponse, DiffPage, DiffQuery, HistoryPage, HistoryQuery, KeySpan,
    LeaseLeasesResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, RangeResponse, Read,
    ResponseHeader, StoreHash, TxnRequest, Usage, V2Read, V2Update, V2Wait, WatchQuery,
    WatchUpdate, prefix_end,
};

/// A request that changes nothing in the cluster.
#[derive(Clone, Debug, PartialEq)]
pub enum Query {
    /// A read of a range of keys.
    Range(Read),
    /// A read-only transaction; it needs no quorum if all its reads are `serializable`.
    ReadTxn(TxnRequest),
    /// The hash of the history up to a revision.
    Hash(i64),
    /// The remaining time to live of a lease.
    LeaseTimeToLive(LeaseTimeToLiveRequest),
    /// All leases.
    Leases,
    /// All alarms.
    Alarms,
    /// The members of the cluster.
    Members,
    /// The next events of a watch. If there are none within the timeout, the response is empty and
    /// says up to which revision there are none.
    Watch(WatchQuery),
    /// The events of a watch that are available now, possibly none.
    WatchNow(WatchQuery),
    /// Waits until the member has removed the data that was compacted up to a revision.
    GarbageCollection(i64),
    /// A read of the v2 store, which has the same response as a command about it.
    V2(V2Read),
    /// The next event of the v2 store. If there is none within the timeout, the response has none.
    V2Wait(V2Wait),
    /// Users and roles, from the member's own state.
    Auth(AuthQuery),
    /// History, usage or the state of a delivery.
    View(ViewQuery),
    /// Makes the leader contact all members now. The status has its report a moment later.
    HealthReport,
    /// The member's time of day, or that of the other members if they contradict it.
    TimeOfDay,
    /// Another query, which the member's own state serves if there is no leader. The response is
    /// then [`Response::Unconfirmed`]. Questions about the cluster matter most without a quorum.
    Known(Box<Query>),
    /// An encoded call of the gateway at a replica without data. Only root may send it.
    Gateway(Bytes),
}

/// A read of a bounded page from one view of the member's own state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ViewQuery {
    /// A page of changes.
    History(HistoryQuery),
    /// A page of differences.
    Diff(DiffQuery),
    /// The revision of the last time mark up to a time, in microseconds since 1970.
    RevisionAt(u64),
    /// The usage of a prefix with limits.
    Usage {
        /// The prefix.
        prefix: Bytes,
        /// Whether longer prefixes that start with it are included.
        with_nested: bool,
    },
    /// The state of the delivery that has this key.
    Delivery(Bytes),
    /// The time to live of this key. Members below [`since::GUARDED_EXPIRIES`] do not know it.
    ///
    /// [`since::GUARDED_EXPIRIES`]: quorate_types::since::GUARDED_EXPIRIES
    Ttl(Bytes),
}

impl ViewQuery {
    /// Returns the name for the audit: `History`, `Diff`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::History(_) => "History",
            Self::Diff(_) => "Diff",
            Self::RevisionAt(_) => "RevisionAt",
            Self::Usage { .. } => "Usage",
            Self::Delivery(_) => "Delivery",
            Self::Ttl(_) => "Ttl",
        }
    }

    /// Returns the keys that the caller must be permitted to read, if any.
    pub fn span(&self) -> Option<KeySpan> {
        match self {
            Self::History(HistoryQuery { span, .. }) | Self::Diff(DiffQuery { span, .. }) => {
                Some(span.clone())
            }
            Self::RevisionAt(_) => None,
            Self::Delivery(key) | Self::Ttl(key) => Some(KeySpan::Key(key.clone())),
            Self::Usage { prefix, .. } if prefix.is_empty() => Some(KeySpan::From("\0".into())),
            Self::Usage { prefix, .. } => Some(KeySpan::new(prefix, &prefix_end(prefix))),
        }
    }
}

/// The response to a command or a [`Query`], of the corresponding kind.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    /// The response to a command, or to a read-only transaction or a list of alarms.
    Command(CommandResponse),
    /// The response to a range.
    Range(RangeResponse),
    /// The response to a hash.
    Hash(StoreHash),
    /// The remaining time to live of a lease.
    LeaseTimeToLive(LeaseTimeToLiveResponse),
    /// All leases.
    Leases(LeaseLeasesResponse),
    /// The response to a watch.
    Watch(WatchUpdate),
    /// The response to a wait for an event of the v2 store.
    V2Update(Box<V2Update>),
    /// Users and roles.
    Auth(AuthInfo),
    /// A page of changes.
    History(HistoryPage),
    /// A page of differences.
    Diff(DiffPage),
    /// The revision of a time.
    RevisionAt(i64),
    /// The usage of prefixes, in order.
    Usage(Vec<Usage>),
    /// The state of a delivery; `None` if it does not exist.
    Delivery(Option<DeliveryState>),
    /// The whole time to live of a key in milliseconds; 0 if it has no timer.
    Ttl(u64),
    /// A response to [`Query::Known`] that no quorum has confirmed.
    Unconfirmed(Box<Response>),
    /// A time of day.
    TimeOfDay(SystemTime),
    /// The encoded result of a [`Query::Gateway`].
    Gateway(Bytes),
    /// The awaited condition holds.
    Done,
}

impl Response {
    /// Returns the header, if the response has one.
    pub fn header(&self) -> Option<&ResponseHeader> {
        match self {
            Self::Command(response) => Some(response.header()),
            Self::Range(range) => Some(&range.header),
            Self::LeaseTimeToLive(found) => Some(&found.header),
            Self::Leases(leases) => Some(&leases.header),
            Self::Watch(reply) => Some(&reply.header),
            Self::Unconfirmed(response) => response.header(),
            Self::Hash(_)
            | Self::V2Update(_)
            | Self::Auth(_)
            | Self::History(_)
            | Self::Diff(_)
            | Self::RevisionAt(_)
            | Self::Usage(_)
            | Self::Delivery(_)
            | Self::Ttl(_)
            | Self::TimeOfDay(_)
            | Self::Gateway(_)
            | Self::Done => None,
        }
    }

    /// Returns the header to be completed.
    pub fn header_mut(&mut self) -> Option<&mut ResponseHeader> {
        match self {
            Self::Command(response) => Some(response.header_mut()),
            Self::Range(range) => Some(&mut range.header),
            Self::LeaseTimeToLive(found) => Some(&mut found.header),
            Self::Leases(leases) => Some(&mut leases.header),
            Self::Watch(reply) => Some(&mut reply.header),
            Self::Unconfirmed(response) => response.header_mut(),
            Self::Hash(_)
            | Self::V2Update(_)
            | Self::Auth(_)
            | Self::History(_)
            | Self::Diff(_)
            | Self::RevisionAt(_)
            | Self::Usage(_)
            | Self::Delivery(_)
            | Self::Ttl(_)
            | Self::TimeOfDay(_)
            | Self::Gateway(_)
            | Self::Done => None,
        }
    }

    /// Returns the response to the query in a [`Query::Known`], and whether it is confirmed.
    pub fn into_known(self) -> (Self, bool) {
        match self {
            Self::Unconfirmed(response) => (*response, false),
            confirmed => (confirmed, true),
        }
    }

    /// Returns the response to a command, if it is of this kind.
    pub fn into_command<T: TryFrom<CommandResponse>>(self) -> Option<T> {
        match self {
            Self::Command(response) => T::try_from(response).ok(),
            _ => None,
        }
    }
}

impl<T: Into<CommandResponse>> From<T> for Response {
    fn from(response: T) -> Self {
        Self::Command(response.into())
    }
}
