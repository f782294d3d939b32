//! Limits how often an inbox is notified that messages to a peer are being lost.

use std::collections::BTreeMap;
use std::time::Instant;

use parking_lot::Mutex;
use quorate_types::MemberId;

use crate::UNREACHABLE_INTERVAL;

/// When the loss of messages to each peer was last reported.
#[derive(Default)]
pub(crate) struct NoticeLimit {
    reported: Mutex<BTreeMap<MemberId, Instant>>,
}

impl NoticeLimit {
    /// Returns whether the loss of a message to `peer` should be reported now. If so, records it as
    /// reported.
    pub(crate) fn admits(&self, peer: MemberId, now: Instant) -> bool {
        let mut reported = self.reported.lock();
        let recent = reported.get(&peer).is_some_and(|last| now - *last < UNREACHABLE_INTERVAL);
        if !recent {
            reported.insert(peer, now);
        }
        !recent
    }

    /// Removes `peer`, so that this map does not grow with every member that ever existed.
    pub(crate) fn forget(&self, peer: MemberId) {
        self.reported.lock().remove(&peer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_each_peer_once_per_interval() {
        let limit = NoticeLimit::default();
        let now = Instant::now();
        let a = MemberId::new(1);
        let b = MemberId::new(2);
        assert!(limit.admits(a, now) && limit.admits(b, now));
        assert!(!limit.admits(a, now + UNREACHABLE_INTERVAL / 2));
        assert!(limit.admits(a, now + UNREACHABLE_INTERVAL));
        limit.forget(b);
        assert!(limit.admits(b, now));
    }
}
