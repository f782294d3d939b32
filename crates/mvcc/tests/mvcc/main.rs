//! Tests of the state machine against a model, etcd's documented behaviour, crashes and snapshots.

mod alarms;
mod compactions;
mod concurrency;
mod facts;
mod failures;
mod garbage_collection;
mod generate;
mod harness;
mod leases;
mod members;
mod model;
mod native;
mod parts;
mod pinned_reads;
mod properties;
mod responses;
mod snapshots;
mod steps;
mod timers;
mod transfer;
mod v2;
mod values;
mod watch_limits;
mod watch_races;
mod watch_threads;
mod watches;
