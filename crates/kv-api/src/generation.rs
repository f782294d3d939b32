//! The generations of a cluster with an archive; see `docs/without_volumes.md`. Applications must
//! not use this module.

use quorate_types::lineage::Lineage;

use crate::CommandRequest;

/// Where a cluster is in the history of its archive. Without one, all fields are 0.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct Generation {
    /// Its number, from 1.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// Whether it takes writes.
    #[prost(enumeration = "Phase", tag = "2")]
    pub phase: i32,
    /// The cluster that has made the first claim for these data; 0 before that.
    #[prost(fixed64, tag = "3")]
    pub origin: u64,
    /// The last generation whose latest writes were given up; 0 for none.
    #[prost(uint64, tag = "4")]
    pub given_up: u64,
    /// Members acknowledge only for so long after the start of a put to the archive; 0 for always.
    #[prost(uint32, tag = "5")]
    pub lease_seconds: u32,
    /// Whether the members still keep that lease, but no longer promise it to a successor.
    #[prost(bool, tag = "6")]
    pub is_lease_ending: bool,
    /// The number of the seal up to which a frozen cluster has restored; 0 for none.
    #[prost(uint64, tag = "7")]
    pub seal: u64,
}

/// The phases of a generation, in their order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Phase {
    /// It takes writes.
    Open = 0,
    /// Its data are final.
    Frozen = 1,
    /// Its data are final, and a claim of the next generation may be on its way.
    Claiming = 2,
    /// The archive has gone on without this cluster.
    Superseded = 3,
    /// A copy of this cluster has written another history into the archive.
    Forked = 4,
}

/// Changes the generation, unless another command has done so since.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct GenerationRequest {
    /// The value on which the decision rests.
    #[prost(message, required, tag = "1")]
    pub from: Generation,
    /// The new value.
    #[prost(message, required, tag = "2")]
    pub to: Generation,
}

/// Lets the revision jump, if the cluster has not done so since its loss.
///
/// The fixed gap of a restore is the same each time that one backup is restored. This one is not.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct JumpRequest {
    /// The leader's time of day, in microseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub time_us: u64,
}

/// The state of a member after one entry of its log.
#[derive(Clone, Debug)]
pub struct LogPoint {
    /// It ends with that entry.
    pub lineage: Lineage,
    /// The newest revision.
    pub revision: i64,
    /// The generation of the cluster.
    pub generation: Generation,
}

impl CommandRequest for GenerationRequest {}

impl CommandRequest for JumpRequest {}

impl Generation {
    /// Returns whether it takes writes.
    pub fn is_open(&self) -> bool {
        self.phase == Phase::Open as i32
    }

    /// Returns the seconds of the lease on which a successor may rely; 0 for none.
    pub fn promised_lease_seconds(&self) -> u32 {
        if self.is_lease_ending { 0 } else { self.lease_seconds }
    }

    /// Returns the same generation without a lease.
    #[must_use]
    pub fn without_lease(self) -> Self {
        Self { lease_seconds: 0, is_lease_ending: false, ..self }
    }

    /// Returns the same generation in another phase.
    #[must_use]
    pub fn in_phase(self, phase: Phase) -> Self {
        Self { phase: phase.into(), ..self }
    }
}

/// The revisions that a cluster skips after a loss: five days of 10,000 writes a second.
pub const LOST_REVISIONS_MAX: u64 = 1 << 32;

/// Those that it skips if a [jump](JumpRequest) follows. A clock passes them in a second.
pub const GAP_BEFORE_JUMP: u64 = 1 << 20;

/// Returns whether `revision` may be that of a lost write, although the later `known` one is not.
/// Only a member can tell then.
pub fn may_be_lost(revision: i64, known: i64) -> bool {
    revision > 0 && revision < known && known.abs_diff(revision) >= GAP_BEFORE_JUMP / 2
}
