//! Coordination primitives: sessions, locks, elections, barriers, queues, jobs, schedules, shards,
//! rate limits, registries, heartbeats, deliveries.
//!
//! They keep their state in ordinary keys, through a [`Client`](crate::Client). So they run on
//! every member, in workers and in the simulator. A [restore](crate::Client::restore) changes the
//! items of queues, jobs and the counters of rate limits, and leaves the other keys of recipes
//! alone.
//!
//! Calls that take several requests return a [`LazyRequest`](crate::LazyRequest): nothing is sent
//! until the handle is awaited or waited for, and dropping it halfway undoes what was written so
//! far, provided that the cluster can be reached. Calls that take a single request return a
//! [`Pending`](crate::Pending); their request was sent already.
//!
//! A lock, permit or leadership is held through keys attached to the lease of a [`Session`]. A
//! process that is suspended or disconnected cannot know that its lease has ended. Therefore, pass
//! the [fencing token](Guard::token) along with every action outside of the store, and
//! [fence](crate::Txn::fenced) every transaction that needs the lock.
//!
//! | type | keys |
//! |---|---|
//! | [`Mutex`], [`Election`] | `NAME/LEASE`, as in etcd's clients, which can compete for them |
//! | [`RwLock`] | `NAME/read/UNIQUE`, `NAME/write/UNIQUE` |
//! | [`Semaphore`] | `NAME/PERMITS/UNIQUE` |
//! | [`Barrier`] | `NAME`, as in etcd's clients |
//! | [`DoubleBarrier`] | `NAME/in/COUNT/UNIQUE`, `NAME/round`, `NAME/left` |
//! | [`Queue`] | `NAME/item/REVISION-UNIQUE`, `NAME/taken`, `NAME/void/UNIQUE` |
//! | [`PriorityQueue`] | `NAME/item/PRIORITY/REVISION-UNIQUE`, and the other keys of [`Queue`] |
//! | [`ServiceRegistry`] | `PREFIX/SERVICE/INSTANCE` |
//! | [`Heartbeats`] | `NAME/AGENT` |
//! | [`Delivery`] | `NAME/position`, `NAME/failed/REVISION-NUMBER` |
//! | [`Jobs`] | `NAME/job/ID`, and `NAME/STATE/ID` with `ready`, `taken`, `later` or `dead` |
//! | [`JobOptions`] | also below `NAME/label/`, `NAME/group/`, `NAME/blocked/`, `NAME/unique/` |
//! | [`Schedule`] | `NAME/last`, `NAME/claim`, `NAME/runs` |
//! | [`Assignment`] | `NAME/replicas/LEASE`, `NAME/owners/SHARD` |
//! | [`RateLimit`] | `NAME/WINDOW/SUBJECT` |
//! | [`LiveConfig`] | the given key |
//!
//! Except for the first row, every object needs a name of its own. A name may continue another one,
//! as `planner/eu` does `planner`, except with a word of this table, such as `item`. etcd's clients
//! and the gateway count the keys of both as those of `planner`.

#[cfg(feature = "serde")]
pub use super::work::jobs::JobResult;
pub use crate::client::base::recipe_error::RecipeError;
pub use crate::client::base::work_report::{WorkFault, WorkProblem, WorkReport};
pub use crate::client::locks::barrier::{Barrier, BarrierVerdict};
pub use crate::client::locks::double_barrier::{DoubleBarrier, Participation};
pub use crate::client::locks::election::{Election, Leadership, Observer};
pub use crate::client::locks::guard::Guard;
pub use crate::client::locks::live_config::{LiveConfig, LiveState};
pub use crate::client::locks::mutex::Mutex;
pub use crate::client::locks::queue::{PriorityQueue, Queue};
#[doc(hidden)]
pub use crate::client::locks::queue_key::QueueKey;
#[doc(hidden)]
pub use crate::client::locks::queue_scope::QueueScope;
pub use crate::client::locks::registry::{
    Heartbeats, Instance, InstanceChange, Instances, Registration, ServiceRegistry,
};
pub use crate::client::locks::rw_lock::RwLock;
pub use crate::client::locks::semaphore::Semaphore;
pub use crate::client::locks::session::Session;
#[cfg(feature = "axum")]
pub use crate::client::transactions::rate_limit::layer::{
    RateLimitLayer, RateLimited, RateSubject, WithoutQuorum,
};
pub use crate::client::transactions::rate_limit::{RateLimit, RateVerdict};
pub use crate::client::transactions::transact::{AsyncTransaction, Transacted};
pub use crate::client::work::assignment::{Assignment, Shard, ShardRoute, ShardRunner, Shards};
pub use crate::client::work::delivery::{Delivery, DeliveryRunner, FailedChange, Lag};
pub use crate::client::work::jobs::{
    DeadJob, EnqueuedJob, Job, JobCounts, JobOptions, JobState, JobStatus, JobTicket, Jobs,
    ListedJob,
};
pub use crate::client::work::runner::Runner;
pub use crate::client::work::schedule::{MissedTicks, Schedule, Tick};
