//! The time of day as recipes store it.

use std::time::SystemTime;

/// Returns the milliseconds since 1970.
pub(crate) fn millis_of(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}
