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
}

/// What the leader knows of the archive.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ArchiveHealth {
    /// The seconds since the newest backup.
    #[prost(uint64, optional, tag = "1")]
    pub(crate) age_seconds: Option<u64>,
    /// What is wrong, for people.
    #[prost(string, optional, tag = "2")]
    pub(crate) fault: Option<String>,
    /// Whether the leader can read the archive and its backups, whatever else fails.
    #[prost(bool, tag = "3")]
    pub(crate) is_readable: bool,
}

impl Verdict {
    /// Returns the time until the next report.
    pub(crate) fn pause(&self) -> Duration {
        Duration::from_millis(self.pause_ms.into())
    }
}
