//! Limits on the work done from one view of the store.

use quorate_types::ByteSize;

/// Limits on what a [`Reader`](crate::Reader) reads in one step. They never omit data from a watch
/// or a snapshot: the rest follows in the next step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadLimits {
    /// The number of history records that a watch reads from one view, approximately, so that no
    /// view is held for long. Default 10,000; 0 counts as 1.
    pub watch_records_max: usize,
    /// The largest number of revisions in one batch of events, which keeps batches of tiny events
    /// short, and of recent revisions searched for it in memory. Default 1,000, as in etcd; 0
    /// counts as 1.
    pub watch_revisions_max: usize,
    /// The encoded size of events after which a batch takes no further revision. Default 2 MiB; any
    /// value is allowed, and 0 makes each revision a batch of its own.
    pub watch_batch_size: ByteSize,
    /// The size after which a snapshot block is closed; it is exceeded by at most one row. Default
    /// 256 KiB; from 0 (one row per block) to 1 MiB, which leaves room for a large row within the
    /// transport's message limit.
    pub snapshot_block_size: ByteSize,
    /// The approximate number of keys in one cached count. A range read stores its counts in
    /// stretches of this length for later reads. Default 4,096; 0 counts as 1.
    pub counted_keys: usize,
}

impl Default for ReadLimits {
    fn default() -> Self {
        Self {
            watch_records_max: 10_000,
            watch_revisions_max: 1_000,
            watch_batch_size: ByteSize::mib(2),
            snapshot_block_size: ByteSize::kib(256),
            counted_keys: 4_096,
        }
    }
}

/// The remaining work of one step, in records. A record counts one more for each full KiB of its
/// size, so that large records do not make a step long.
pub(crate) struct Budget(usize);

impl Budget {
    /// Creates the budget for a step of about `records_max` records. A minimum of [`RECORDS_MIN`]
    /// ensures that each step makes progress.
    pub(crate) fn new(records_max: usize) -> Self {
        Self(records_max.max(RECORDS_MIN))
    }

    /// Creates a budget without that minimum, for a caller that resumes exactly where it stopped
    /// and therefore makes progress with a single record.
    pub(crate) fn exactly(records_max: usize) -> Self {
        Self(records_max.max(1))
    }

    /// Creates a budget for a caller that reads to the end.
    pub(crate) fn unlimited() -> Self {
        Self(usize::MAX)
    }

    /// Subtracts a record with `record_len` bytes.
    pub(crate) fn spend(&mut self, record_len: usize) {
        self.0 = self.0.saturating_sub(1 + record_len / 1024);
    }

    /// Subtracts `count` keys that are counted without reading their records.
    pub(crate) fn spend_keys(&mut self, count: usize) {
        self.0 = self.0.saturating_sub(count);
    }

    /// Lets `work` spend `part`, and subtracts what it has spent. Returns that as well.
    pub(crate) fn lend<T>(
        &mut self,
        mut part: Self,
        work: impl FnOnce(&mut Self) -> T,
    ) -> (T, usize) {
        let before = part.0;
        let result = work(&mut part);
        self.spend_keys(before - part.0);
        (result, before - part.0)
    }

    /// Returns how many more records may be read.
    pub(crate) fn left(&self) -> usize {
        self.0
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.0 == 0
    }
}

/// More rows than a walk over old versions reads for one key.
const RECORDS_MIN: usize = 100;
