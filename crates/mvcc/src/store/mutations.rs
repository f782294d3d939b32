//! Behaviour of seeded bugs that needs private parts of the parent module.

use super::*;

/// Returns the head alone: a mutant writes it separately from the data.
pub(super) fn head_alone(head: &Head) -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put(META, HEAD_KEY, head.encode());
    batch
}

/// Returns the head with the newest revision of the records: a mutant does not store it.
pub(super) fn at_newest(head: Head, view: &dyn View) -> Result<Head, StoreError> {
    use crate::{HISTORY, keys::record::Revision};
    let newest = view.scan(HISTORY, &KeyRange::all(), Direction::Backward).next().transpose()?;
    let Some((key, _)) = newest else { return Ok(head) };
    let revision = Revision::from_key(&key);
    let revision = revision.map_err(|detail| StoreError::corrupt(HISTORY, &key, detail))?;
    Ok(Head { revision: revision.main, ..head })
}
