//! Replicated state about the members: membership, sessions, alarms, and the hash comparison that
//! may raise an alarm.

pub(crate) mod alarm;
pub(crate) mod comparison;
pub(crate) mod membership;
pub(crate) mod sessions;
