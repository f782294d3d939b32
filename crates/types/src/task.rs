//! Work in the background, which is given the time.

use crate::Instant;

/// A background task. It is dropped when it has ended or panicked, when it is withdrawn, and when
/// the member stops.
pub trait Task: Send {
    /// Does what is due, without blocking. Returns when to call again, or `None` at the end.
    fn step(&mut self, now: Instant) -> Option<Instant>;
}
