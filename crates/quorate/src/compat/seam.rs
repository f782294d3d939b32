//! The released interface between handles and a member. Applications do not need this module.

pub use quorate_client::backend::{TaskHandle, Unique, Wait, WatchPermit, is_local_txn};
pub use quorate_client::seam::{Promise, Request, Response, Seam};
pub use quorate_kv_api::{Read, WatchUpdate};
pub use quorate_types::Task;

// Version 0.1.0 exported these here.
#[doc(hidden)]
pub use {
    super::simulation::KvMachine, crate::member::maintenance::membership::MemberFacts,
    crate::member::space_quota::SpaceQuota, quorate_mvcc::LessorTiming,
};

use super::simulation::MaintenanceWork;
use crate::member::maintenance::{Maintenance, MaintenanceConfig};

/// The former name of [`Maintenance`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `simulation::Maintenance`")]
pub type Housekeeper = Maintenance;

/// The former name of [`MaintenanceConfig`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `simulation::MaintenanceConfig`")]
pub type HousekeeperConfig = MaintenanceConfig;

/// The former name of [`MaintenanceWork`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `simulation::MaintenanceWork`")]
pub type Chores = MaintenanceWork;

/// The former name of [`WatchUpdate`].
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use `WatchUpdate`")]
pub type WatchAnswer = WatchUpdate;

/// The former name of [`WatchPermit`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `WatchPermit`")]
pub type WatchPlace = WatchPermit;
