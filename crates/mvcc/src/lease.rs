//! Leases: attached keys are deleted together when the lease is no longer renewed.
//!
//! The set of leases and their keys is a function of the log: commands grant, renew, revoke and
//! expire them. Expiry times are not: each member measures them with its own clock ([`Lessor`]),
//! and the leader *proposes* the expiry. The proposal names the log entry of the last renewal, so a
//! renewal that precedes it in the log wins.

mod lessor;
pub(crate) mod owner;
pub(crate) mod record;
mod set;
mod timing;

pub use lessor::Lessor;
pub(crate) use record::{
    Lease, attached_key, attachment, attachments, decode_lease, lease_key, user_key,
};
pub(crate) use set::LeaseSet;
pub use timing::LessorTiming;
