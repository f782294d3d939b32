//! Part of Quorate: the decisions of replicas, without I/O. Applications use the crate `quorate`.
//!
//! The decisions of Quorate's replicas: which of them hold the data and vote, when one is ready,
//! when it may stop, and what becomes of its folder and its archive.
//!
//! Applications use these through the crate `quorate`. Only the types that it exports are promised.
//!
//! No code here does I/O, reads a clock or starts a thread. The process of a replica calls
//! `Supervisor::step` with the time, and carries out what the supervisor asks of its `ReplicaHost`.
//! `docs/without_volumes.md` follows an update and a last stop through the rules.
//!
//! | module | decides or holds |
//! |---|---|
//! | `deadlines` | all times that follow from the grace period |
//! | `timing` | how often replicas report, and how long a report counts |
//! | `roles` | the leader's rules: the next change of a role, who is ready, who may stop |
//! | `archive` | the rules of generations: segments, backups, claims, seals, the lease, the start |
//! | `report`, `mailbox`, `directory` | what replicas say to each other, and what one has heard |
//! | `note`, `listing`, `host` | what a replica gets from its folder, its source and its process |
//! | `supervisor` | one replica: it gathers the facts, asks the rules, and acts |
//! | `readiness` | what the platform and the operator are shown |

mod archive;
mod deadlines;
mod directory;
mod host;
mod listing;
mod mailbox;
#[cfg(feature = "mutants")]
mod mutations;
mod note;
mod outlook;
mod readiness;
mod report;
mod roles;
mod supervisor;
mod timing;

pub use listing::Listing;
pub use readiness::{Readiness, ReplicaRole, WaitCause};

/// For the crate `quorate`; applications must not use it.
pub mod internal {
    pub use crate::archive::inheritance::Inheritance;
    pub use crate::archive::lease::Renewal;
    pub use crate::archive::shipping::{NewBackup, SEGMENT_SIZE, Shipment, ShipmentResult};
    pub use crate::archive::start::Continuation;
    pub use crate::deadlines::StopDeadlines;
    pub use crate::host::{
        ArchiveFault, ArchiveOutcome, ArchiveTask, AsideKind, BackupKind, ConsensusView, Damage,
        DataFault, HealthView, MemberView, MovedMembers, NewMember, RecordedMember, RemotePath,
        ReplicaHost, StoredMember,
    };
    pub use crate::mailbox::{Arrivals, AskFailure, Mailbox, Publication};
    pub use crate::note::{NotedAddress, ReplicaNote};
    pub use crate::outlook::{ReplicaOutlook, RolePlan};
    pub use crate::report::KnownMember;
    pub use crate::report::admission::{JoinContact, JoinResponse};
    pub use crate::roles::seat::Seat;
    pub use crate::roles::{RoleChange, Wish, next_fixed_change};
    pub use crate::supervisor::{
        ArchiveSettings, RouteChoice, StepOutput, Supervisor, SupervisorSettings,
    };
    pub use crate::timing::STEP_INTERVAL;
}
