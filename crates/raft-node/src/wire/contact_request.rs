//! The content of contact requests and their responses.

use bytes::Bytes;
use prost::Message as _;

use super::{Contacts, RemovalNotice, Sender};

/// A request that a member sends to a peer that may not know it, or the response.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ContactMessage {
    /// The cluster id. Join requests have a string in this field, so the two kinds cannot be
    /// confused.
    #[prost(fixed64, tag = "1")]
    pub(crate) cluster: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) from: u64,
    /// The receiver's data folder, incarnation and boot id as recorded in the sender's state.
    #[prost(message, optional, tag = "3")]
    pub(crate) receiver: Option<Sender>,
    /// The current members; never sent to unknown peers.
    #[prost(message, optional, tag = "4")]
    pub(crate) contacts: Option<Contacts>,
    /// Set in requests, and in the response of another member than the one that was meant.
    #[prost(message, optional, tag = "5")]
    pub(crate) sender: Option<Sender>,
    /// The receiver must stop.
    #[prost(message, optional, tag = "6")]
    pub(crate) removal: Option<RemovalNotice>,
    /// In requests: the member that is meant, or 0.
    #[prost(fixed64, tag = "7")]
    pub(crate) to: u64,
    /// Set while the sender has a new address and does not take part yet.
    #[prost(message, optional, tag = "8")]
    pub(crate) arrival: Option<MoveClaim>,
    /// In responses to an arrival: for how many milliseconds the receiver has been silent.
    #[prost(uint64, optional, tag = "9")]
    pub(crate) silent: Option<u64>,
    /// In responses to an arrival: the address of a copy of the sender.
    #[prost(string, tag = "10")]
    pub(crate) copy_at: String,
    /// In responses: the sender's boot id, if it is the member that was meant, but has other data
    /// or another cluster than the request names.
    #[prost(fixed64, optional, tag = "11")]
    pub(crate) boot_id: Option<u64>,
    #[prost(message, optional, tag = "12")]
    pub(crate) seniority: Option<Seniority>,
}

/// What a member with a new address says about itself.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MoveClaim {
    /// The last index of its log.
    #[prost(uint64, tag = "1")]
    pub(crate) last: u64,
    #[prost(string, tag = "2")]
    pub(crate) address: String,
}

/// What decides which of two rivals stops.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Seniority {
    /// Milliseconds since the sender was opened, if it is a bootstrap member and was empty then.
    #[prost(uint64, optional, tag = "1")]
    pub(crate) age: Option<u64>,
    /// Whether its cluster has recorded its members.
    #[prost(bool, tag = "2")]
    pub(crate) is_formed: bool,
    /// Whether it leads, or has recently heard its leader.
    #[prost(bool, tag = "3")]
    pub(crate) has_leader: bool,
}

impl ContactMessage {
    /// Whether a request from an unknown peer is a [`ContactMessage`] rather than a join request.
    pub(crate) fn is_one(request: &Bytes) -> bool {
        Self::decode(request.clone()).is_ok_and(|message| message.cluster != 0)
    }
}
