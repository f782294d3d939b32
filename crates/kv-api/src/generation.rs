//! The generations of a cluster with an archive; see `docs/without_volumes.md`. Applications must
//! not use this module.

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

impl CommandRequest for GenerationRequest {}

impl Generation {
    /// Returns whether it takes writes.
    pub fn is_open(&self) -> bool {
        self.phase == Phase::Open as i32
    }

    /// Returns the same generation in another phase.
    #[must_use]
    pub fn in_phase(self, phase: Phase) -> Self {
        Self { phase: phase.into(), ..self }
    }
}
