//! What members observe of each other, and the reports of the leader about it.

pub(super) mod observations;
pub(super) mod report;
pub(super) mod resources;
pub(super) mod round_trips;
