//! Reads that may be stale by a stated time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_kv_api::Read;
use quorate_types::Instant;

use crate::client::Client;
use crate::client::base::pending::Pending;

/// The start of the last read that a quorum has confirmed, shared by the handles of one member. The
/// member's state has every write that was acknowledged before that time.
#[derive(Debug, Default)]
pub(crate) struct LastQuorumRead {
    /// Nanoseconds plus one; 0 before the first confirmation.
    at: AtomicU64,
}

impl LastQuorumRead {
    fn age(&self, now: Instant) -> Option<Duration> {
        let at = self.at.load(Ordering::Acquire).checked_sub(1)?;
        Some(Duration::from_nanos(now.as_nanos().saturating_sub(at)))
    }

    fn note(&self, asked: Instant) {
        self.at.fetch_max(asked.as_nanos().saturating_add(1), Ordering::Release);
    }
}

impl Client {
    /// Sends a read to the member's own state if that was confirmed within `staleness_max`, and to
    /// a quorum otherwise.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M221))]
    pub(crate) fn read_within<T: 'static>(
        &self,
        staleness_max: Duration,
        mut read: Read,
        send: impl FnOnce(Read) -> Pending<T>,
    ) -> Pending<T> {
        let asked = self.now();
        if self.confirmed.age(asked).is_some_and(|age| age < staleness_max) {
            read.range.serializable = true;
            return send(read);
        }
        let confirmed = self.confirmed.clone();
        send(read).then(move |response| {
            confirmed.note(asked);
            Ok(response)
        })
    }
}
