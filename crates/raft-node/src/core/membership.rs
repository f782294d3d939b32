//! The members of the cluster: how they find and recognize each other, and how they change.

pub(super) mod bootstrap;
pub(super) mod contact_requests;
pub(super) mod copies;
pub(super) mod known_change;
pub(super) mod lost_majority;
pub(super) mod peers;
pub(super) mod quorum_check;
pub(super) mod reconfiguration;
pub(super) mod rivals;
