//! Keeps the items of a queue in order, and takes the first one, so that takers need not race.

use bytes::Bytes;
use quorate_kv_api::queues::{COMPARED_ITEMS_MAX, stamp, stamped_item, taken_span};
use quorate_kv_api::{KeySpan, KvError, OpRequest, TxnRequest};

use crate::apply::execute::Execution;
use crate::keys::record::decode_live;
use crate::keys::response::{live_range, visit_current};
use crate::keys::source::Source;
use crate::{Operation, RequestError};

impl Execution<'_, '_> {
    /// Gives the item that a transaction adds the stamp of the present revision.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M158))]
    pub(super) fn stamp_item(
        &self,
        txn: &mut TxnRequest,
        name_size: u32,
    ) -> Result<(), RequestError> {
        let put = stamped_item(txn, name_size, self.head.revision);
        let put = put.expect("the options were checked");
        // The command was authorized with another key.
        self.authorize(&self.caller, Operation::Apply(&put.clone().into()))?;
        txn.success[0] = put.into();
        Ok(())
    }
}

/// Lets the first operation delete the first item of its queue. If there is none, removes all
/// operations.
pub(super) fn aim_at_first_item(
    source: &dyn Source,
    txn: &mut TxnRequest,
    rank_size: u32,
) -> Result<(), RequestError> {
    let span = taken_span(txn).expect("the options were checked");
    let Some(key) = first_item(source, &span, rank_size as usize)? else {
        txn.success.clear();
        return Ok(());
    };
    if let Some(OpRequest::DeleteRange(delete)) = &mut txn.success[0].request {
        delete.key = key;
        delete.range_end = Bytes::new();
    }
    Ok(())
}

/// The oldest item of the first rank so far.
struct OldestItem {
    key: Bytes,
    create_revision: i64,
    /// No key from this one on can be an older item of that rank.
    end: Vec<u8>,
}

/// Returns the key of the first item; `None` if there is none.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M158))]
fn first_item(
    source: &dyn Source,
    span: &KeySpan,
    rank_size: usize,
) -> Result<Option<Bytes>, RequestError> {
    let rank_end = live_range(span).start.len().saturating_add(rank_size);
    let mut oldest: Option<OldestItem> = None;
    let mut count = 0;
    visit_current(source, span, |key, record| {
        if oldest.as_ref().is_some_and(|oldest| key[..] >= oldest.end[..]) {
            return Ok(false);
        }
        count += 1;
        let create_revision = decode_live(&key, &record)?.attributes.create_revision;
        if oldest.as_ref().is_none_or(|oldest| create_revision < oldest.create_revision) {
            let rank = &key[..rank_end.min(key.len())];
            let end = [rank, stamp(create_revision).as_bytes()].concat();
            oldest = Some(OldestItem { key, create_revision, end });
        }
        Ok(count <= COMPARED_ITEMS_MAX)
    })?;
    if count > COMPARED_ITEMS_MAX {
        let limit = COMPARED_ITEMS_MAX;
        return Err(KvError::TooManyOperations { count: count.into(), limit }.into());
    }
    Ok(oldest.map(|oldest| oldest.key))
}
