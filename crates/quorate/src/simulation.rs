//! The parts of a member that a simulator runs without threads. Applications do not need them.

pub use quorate_mvcc::LessorTiming;

pub use crate::config::maintenance::KeptHistory;
pub use crate::data::given_addresses::GivenAddresses;
pub use crate::member::admission::{PrefixAdmission, Rates};
#[doc(hidden)]
pub use crate::member::machine::StoreMachine;
#[doc(hidden)]
pub use crate::member::maintenance::MaintenanceOutput;
pub use crate::member::maintenance::history::{HistoryMaintenance, HistoryWork};
pub use crate::member::maintenance::membership::MemberFacts;
#[doc(hidden)]
pub use crate::member::maintenance::space::{QuotaSource, SpaceFacts, SpaceMaintenance, SpaceWork};
pub use crate::member::maintenance::{Maintenance, MaintenanceConfig};
pub use crate::member::memory::pool::UnsentResponses;
pub use crate::member::memory::requests::RequestAccount;
pub use crate::member::memory::watches::noting_deferral;
#[doc(hidden)]
pub use crate::member::remote;
#[doc(hidden)]
pub use crate::member::renewals::RENEWAL_CODEC;
#[doc(hidden)]
pub use crate::member::room::{DiskSpace, RoomReports};
pub use crate::member::space_quota::SpaceQuota;

/// The machines on which a simulation runs whole replicas. Applications must not use them.
#[doc(hidden)]
pub mod machine {
    pub use quorate_archive::{
        ArchiveStore, BackupName, ObjectContent, SegmentHead, SegmentKind, SegmentName,
    };
    pub use quorate_client::client::base::observer::{
        ClientObserver, RecipeIncident, set_observer,
    };
    pub use quorate_client::remote::simulated::{OwnedRuntime, set_driver};
    pub use quorate_client::remote::switch::{Route, Switch};

    pub use crate::member::client_server::{Phase, ServerControl};
    pub use crate::member::memory::capacity::ContainerUse;
    pub use crate::member::simulated::MemberDevices;
    pub use crate::replica::simulated::{ReplicaControl, ReplicaMachine, open_member, set_machine};
    pub use quorate_supervisor::internal::ReplicaNote;
}
