//! Sessions, and the recipes that wait in keys: locks, elections, barriers, queues and registries.

pub(crate) mod agreement;
pub(crate) mod attempt;
pub(crate) mod barrier;
pub(crate) mod changes;
mod collisions;
pub(crate) mod double_barrier;
pub(crate) mod election;
pub(crate) mod guard;
pub(crate) mod items;
pub(crate) mod limit;
pub(crate) mod live_config;
pub(crate) mod making;
pub(crate) mod mutex;
pub(crate) mod mutex_line;
pub(crate) mod ownership;
pub(crate) mod queue;
pub(crate) mod queue_entry;
pub(crate) mod queue_key;
pub(crate) mod queue_scope;
pub(crate) mod registry;
pub(crate) mod rw_lock;
pub(crate) mod semaphore;
pub(crate) mod session;
mod taking;
