//! The history of keys: their changes, the differences between revisions, and the time and the user
//! of each revision.

pub(crate) mod changes;
pub(crate) mod differences;
pub(crate) mod holds;
pub(crate) mod timeline;

use quorate_kv_api::KvError;

use crate::tables::meta::Head;

/// Refuses a revision whose keys cannot be read.
pub(crate) fn check_readable(head: &Head, requested: i64) -> Result<(), KvError> {
    let oldest = head.compact_revision.max(1);
    if requested < oldest {
        return Err(KvError::Compacted { requested, compact_revision: oldest });
    }
    if requested > head.revision {
        return Err(KvError::FutureRevision { requested, current: head.revision });
    }
    head.gaps.check(requested)
}

/// The approximate size of the keys and values in one page of changes or differences.
const PAGE_SIZE: usize = 2 << 20;
