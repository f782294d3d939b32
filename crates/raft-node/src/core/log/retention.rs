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
    /// The last entry that the archive of the cluster has.
    pub(super) archived: Option<LogIndex>,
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
        // Beyond these bounds the archive gets a new backup instead.
        let first_kept = by_size.max(flushed.get().saturating_sub(UNARCHIVED_ENTRIES_MAX));
        let archived = self.archived.filter(|last| last.get() >= first_kept);
        self.held.values().copied().chain(archived).fold(usual, LogIndex::min)
    }
}

/// The log store has an index of its entries in memory, which takes some MiB for so many.
const UNARCHIVED_ENTRIES_MAX: u64 = 100_000;

#[cfg(test)]
mod tests {
    use quorate_types::ByteSize;

    use super::*;

    #[test]
    fn the_log_waits_for_the_archive_within_its_bounds() {
        let tuning =
            Tuning { log_keep_entries: 10, log_keep_size: ByteSize::mib(100), ..Tuning::default() };
        for (last, entry_size, archived, expected) in [
            (200, 1 << 20, None, 190),
            (200, 1 << 20, Some(150), 150),
            (200, 1 << 20, Some(195), 190),
            (200, 1 << 20, Some(50), 190),
            (100_050, 1, Some(50), 50),
            (100_051, 1, Some(50), 100_041),
        ] {
            let mut kept = LogSizes::new(0);
            (1..=last).for_each(|index| kept.add(index, entry_size));
            let archived = archived.map(LogIndex::new);
            let mut retention = Retention { archived, ..Retention::default() };
            let found =
                retention.purgeable(LogIndex::new(last), &kept, &tuning, |_| unreachable!());
            assert_eq!(found.get(), expected, "{last}, {archived:?}");
        }
    }
}
