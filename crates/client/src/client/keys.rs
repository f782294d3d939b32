//! Keys as bytes: reads, writes, single transactions, watches, leases, history and namespaces.

mod bad_values;
// The page of `Client` lists its methods in the order of these modules.
pub(crate) mod calls;

pub(crate) mod computed;

pub(crate) mod scan;
pub(crate) mod span;

pub(crate) mod range_parts;

pub(crate) mod txn;

pub(crate) mod watch;

pub(crate) mod history;

pub(crate) mod cached;

pub(crate) mod lease;

pub mod v2;

pub(crate) mod namespace;

pub(crate) mod prefix_limits;

pub(crate) mod compaction;

mod confirmation;
pub(crate) mod mirror;
pub(crate) mod origin;
pub(crate) mod prefix;
pub mod request;
pub(crate) mod staleness;
