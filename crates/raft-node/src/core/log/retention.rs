//! How much of the log is kept after the state contains it.

use std::collections::BTreeMap;

use quorate_types::{LogIndex, MemberId};

use crate::core::Tuning;
use crate::core::log::sizes::LogSizes;

/// Followers for which more of the log than usual is kept.
///
/// A snapshot is old when it arrives: its receiver needs every entry after it. Under constant load
/// those entries would be purged in the meantime, and the receiver would need one snapshot after
/// another.
#[derive(Default)]
pub(crate) struct Retention {
    /// The last index that each of these followers has, or will have once it has installed its
    /// latest snapshot.
    held: BTreeMap<MemberId, LogIndex>,
    /// The end of a purge that waits for a responding follower, at most until the next flush.
    pub(super) postponed: Option<LogIndex>,
}

impl Retention {
    /// Keeps the entries after `index` for `peer`, which is being sent a snapshot at that index.
    pub(crate) fn hold(&mut self, peer: MemberId, index: LogIndex) {
        self.held.insert(peer, index);
    }

    /// Stops keeping entries for `peer`, because its snapshot did not arrive.
    pub(crate) fn release(&mut self, peer: MemberId) {
        self.held.remove(&peer);
    }

    pub(crate) fn release_all(&mut self) {
        self.held.clear();
        self.postponed = None;
    }

    /// Returns the last entry up to `flushed` that no follower needs. For each peer, `standing`
    /// returns its matched index and whether a snapshot is being sent to it.
    pub(crate) fn purgeable(
        &mut self,
        flushed: LogIndex,
        kept: &LogSizes,
        tuning: &Tuning,
        standing: impl Fn(MemberId) -> (LogIndex, bool),
    ) -> LogIndex {
        let by_count = flushed.get().saturating_sub(tuning.log_keep_entries);
        let by_size = kept.cut(tuning.log_keep_size.bytes());
        let usual = LogIndex::new(by_count.max(by_size)).min(flushed);
        self.held.retain(|peer, has| {
            let (matched, gets_snapshot) = standing(*peer);
            *has = matched.max(*has);
            let follows = matched >= usual && !gets_snapshot;
            !follows && kept.after(has.get()) <= tuning.log_hold_size.bytes()
        });
        self.held.values().copied().fold(usual, LogIndex::min)
    }
}
