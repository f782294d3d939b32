//! What the leader adds to its response to a report; see `docs/wire_format.md`.

use std::time::Duration;

use quorate_types::lineage::{Era, LineageRecord, Relation};

use super::admission::JoinResponse;

/// What the leader wants of one replica.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Verdict {
    /// The nonce of the replica.
    #[prost(fixed64, tag = "1")]
    pub(crate) nonce: u64,
    /// The member that the replica has to open with empty data.
    #[prost(message, optional, tag = "2")]
    pub(crate) admission: Option<JoinResponse>,
    /// Whether its member was removed.
    #[prost(bool, tag = "3")]
    pub(crate) is_removed: bool,
    /// Whether its member will be removed once no request goes through it.
    #[prost(bool, tag = "4")]
    pub(crate) must_detach: bool,
    /// Whether the replica may complete its stop.
    #[prost(bool, tag = "5")]
    pub(crate) may_stop: bool,
    /// Whether the cluster lacks a member, so that the replica may soon be admitted.
    #[prost(bool, tag = "6")]
    pub(crate) is_needed: bool,
    /// The time until the next report, in milliseconds.
    #[prost(uint32, tag = "7")]
    pub(crate) pause_ms: u32,
    /// The name of a replica of a second cluster; empty for none.
    #[prost(string, tag = "8")]
    pub(crate) rival: String,
    /// The name of a replica whose data have diverged; empty for none.
    #[prost(string, tag = "9")]
    pub(crate) diverged: String,
    /// Whether the replica's disk is full or stuck, and other members can serve its requests.
    #[prost(bool, tag = "10")]
    pub(crate) is_bypassed: bool,
    /// The file by which the operator asks to continue from the diverged replica.
    #[prost(string, tag = "11")]
    pub(crate) diverged_order: String,
    /// The tip that the replica has reported.
    #[prost(message, optional, tag = "12")]
    pub(crate) tip: Option<Era>,
    /// What that tip is to the leader's lineage.
    #[prost(enumeration = "Relation", tag = "13")]
    pub(crate) relation: i32,
    /// The leader's last eras, unless they agree with that tip.
    #[prost(message, optional, tag = "14")]
    pub(crate) lineage: Option<LineageRecord>,
    /// Whether the replica must not get ready yet.
    #[prost(bool, tag = "15")]
    pub(crate) is_held: bool,
    #[prost(message, optional, tag = "16")]
    pub(crate) archive: Option<ArchiveHealth>,
    /// Whether the cluster is about to freeze, so that a stopping replica gives its jobs back.
    #[prost(bool, tag = "17")]
    pub(crate) ends_work: bool,
    /// The mailbox adds it to each response.
    #[prost(message, optional, tag = "18")]
    pub(crate) renewal: Option<RenewalNotice>,
}

/// The last renewal of the lease that the leader knows.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct RenewalNotice {
    #[prost(uint64, tag = "1")]
    pub(crate) generation: u64,
    /// The milliseconds from the start of its put to a moment after the arrival of the request.
    #[prost(uint64, tag = "2")]
    pub(crate) age_ms: u64,
}

/// What the leader knows of the archive.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ArchiveHealth {
    /// The seconds since the archive was last brought up to date.
    #[prost(uint64, optional, tag = "1")]
    pub(crate) age_seconds: Option<u64>,
    /// What is wrong, for people.
    #[prost(string, optional, tag = "2")]
    pub(crate) fault: Option<String>,
    /// Whether the leader can read the archive and its backups, whatever else fails.
    #[prost(bool, tag = "3")]
    pub(crate) is_readable: bool,
    /// Whether it can also write and delete objects. Release 0.1.3 does not say.
    #[prost(bool, optional, tag = "4")]
    pub(crate) is_writable: Option<bool>,
    /// Whether the data must not be written in the clear.
    #[prost(bool, tag = "5")]
    pub(crate) is_encrypted: bool,
    /// A restore would reach this revision; 0 if that is unknown.
    #[prost(int64, tag = "6")]
    pub(crate) saved_revision: i64,
    /// The last entry in the chain of the present generation.
    #[prost(uint64, optional, tag = "7")]
    pub(crate) shipped_index: Option<u64>,
    /// Whether the leader refuses requests because its lease is not renewed.
    #[prost(bool, tag = "8")]
    pub(crate) lacks_lease: bool,
    /// Why old objects were not deleted after the last backup, for people.
    #[prost(string, optional, tag = "9")]
    pub(crate) rotation_fault: Option<String>,
}

impl ArchiveHealth {
    /// Returns whether the leader can do all that a probe does.
    pub(crate) fn is_usable(&self) -> bool {
        self.is_readable && self.is_writable.unwrap_or(self.fault.is_none())
    }
}

impl Verdict {
    /// Returns the time until the next report.
    pub(crate) fn pause(&self) -> Duration {
        Duration::from_millis(self.pause_ms.into())
    }
}
