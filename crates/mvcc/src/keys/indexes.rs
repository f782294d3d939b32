//! The layouts of the tracked indexes, as records of the table `meta`.

mod tracker;

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::indexes::{IndexLayout, joined};
use quorate_kv_api::prefix_end;
use quorate_storage::{Direction, KeyRange, View, WriteBatch};

use self::tracker::IndexTracker;
use crate::{META, StoreError};

/// The start of the keys of these records.
pub(crate) const INDEX_PREFIX: &[u8] = b"index/";

#[derive(Debug, Default)]
pub(crate) struct IndexTable {
    pub(crate) tracker: IndexTracker,
    unwritten: BTreeMap<Bytes, Option<IndexLayout>>,
}

impl IndexTable {
    pub(crate) fn load(view: &dyn View) -> Result<Self, StoreError> {
        let mut table = Self::default();
        let range = KeyRange::new(INDEX_PREFIX, prefix_end(INDEX_PREFIX));
        for row in view.scan(META, &range, Direction::Forward) {
            let (key, record) = row?;
            table.tracker.track(&key[INDEX_PREFIX.len()..], &decode_layout(&key, record)?);
        }
        Ok(table)
    }

    pub(crate) fn end_command(&mut self, is_applied: bool) {
        self.unwritten.extend(self.tracker.end_command(is_applied));
    }

    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) {
        for (record, layout) in std::mem::take(&mut self.unwritten) {
            let key = joined(INDEX_PREFIX, record);
            match layout {
                Some(layout) => batch.put(META, key, layout.encode_to_vec()),
                None => batch.delete(META, key),
            };
        }
    }
}

pub(crate) fn decode_layout(key: &[u8], record: Bytes) -> Result<IndexLayout, StoreError> {
    IndexLayout::decode(record).map_err(|_| StoreError::corrupt(META, key, "record is malformed"))
}
