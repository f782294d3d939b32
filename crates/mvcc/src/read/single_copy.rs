//! The cost of changing values that are stored once.

use quorate_kv_api::{Command, KeySpan, KeyWrite};

use crate::keys::record::decode_live;
use crate::keys::response::visit_current;
use crate::keys::single_copy::VALUE_SIZE_MAX;
use crate::{Reader, StoreError};

impl Reader {
    /// Returns whether a command would copy more than `size_max` bytes of values that are stored
    /// once. All branches of a transaction count. Not for applications.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn copies_more_than(&self, command: &Command, size_max: u64) -> Result<bool, StoreError> {
        let mut spans = Vec::new();
        command.visit_writes(&mut |write| match write {
            KeyWrite::Put(key) | KeyWrite::Result(key) => spans.push(KeySpan::Key(key.clone())),
            KeyWrite::Delete(delete) => spans.push(delete.span()),
        });
        let are_keys = spans.iter().all(|span| matches!(span, KeySpan::Key(_)));
        if are_keys && (spans.len() * VALUE_SIZE_MAX) as u64 <= size_max {
            return Ok(false);
        }
        let (source, _) = self.consistent_view()?;
        let mut size = 0;
        for span in &spans {
            visit_current(&source, span, |key, record| {
                let header = decode_live(&key, &record)?;
                size += if header.is_single_copy { u64::from(header.value_size) } else { 0 };
                Ok(size <= size_max)
            })?;
        }
        Ok(size > size_max)
    }
}
