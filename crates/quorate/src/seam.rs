//! The interface between handles and a member: submit a request, get its completion, read the time,
//! start a task.
//!
//! In production, it is implemented by the threads of a member. A simulator such as that of
//! `quorate-testkit` implements it with virtual time. A [`Client`](crate::Client) and everything
//! built on it run unchanged on both. Applications do not need this module.

pub use crate::client::seam::{
    Promise, Read, Request, Response, Seam, Task, TaskHandle, Unique, Wait, WatchAnswer,
    WatchPermit, is_local_txn,
};
// Version 0.1.0 exported these here.
#[doc(hidden)]
pub use crate::simulation::{KvMachine, LessorTiming, MemberFacts, SpaceQuota};
use crate::simulation::{Maintenance, MaintenanceConfig, MaintenanceWork};

/// The former name of [`Maintenance`].
#[deprecated(since = "0.1.1", note = "use `simulation::Maintenance`")]
pub type Housekeeper = Maintenance;

/// The former name of [`MaintenanceConfig`].
#[deprecated(since = "0.1.1", note = "use `simulation::MaintenanceConfig`")]
pub type HousekeeperConfig = MaintenanceConfig;

/// The former name of [`MaintenanceWork`].
#[deprecated(since = "0.1.1", note = "use `simulation::MaintenanceWork`")]
pub type Chores = MaintenanceWork;

/// The former name of [`WatchPermit`].
#[deprecated(since = "0.1.1", note = "use `WatchPermit`")]
pub type WatchPlace = WatchPermit;
