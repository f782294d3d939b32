//! Replicated state about the members: membership, sessions, alarms, and the hash comparison that
//! may raise an alarm. Receipts do for remote clients what sessions do for members.

pub(crate) mod alarm;
pub(crate) mod comparison;
pub(crate) mod id_series;
pub(crate) mod jumps;
pub(crate) mod membership;
pub(crate) mod receipts;
pub(crate) mod sessions;
