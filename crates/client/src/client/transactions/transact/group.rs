//! What a transaction sees of the earlier ones of its group.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::extended::PutOptions;
use quorate_kv_api::{CommandRequest as _, KeySpan, KeyWrite, Limits, prefix_end};

use crate::client::transactions::transact::draft::{KeyRead, TxnDraft, first_key, within};
use crate::client::transactions::transact::request::PreparedTxn;

/// One revision of the store, with the writes of a group above it.
#[derive(Clone, Debug, Default)]
pub(super) struct TxnGroupView {
    /// The revision of all reads, once one has pinned it.
    pub(super) revision: Option<i64>,
    /// The keys that were fetched or written.
    pub(super) keys: BTreeMap<Bytes, KeyRead>,
    /// The keys of writes whose effect is known only in the log.
    computed: Vec<KeySpan>,
    /// The number of transactions, and their encoded size.
    count: u32,
    size: usize,
}

impl TxnGroupView {
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns whether the view can serve every read.
    pub(super) fn is_complete(&self) -> bool {
        self.computed.is_empty()
    }

    /// Returns whether only the log knows what the group does to some keys of a span.
    pub(super) fn lacks(&self, span: &KeySpan) -> bool {
        self.computed.iter().any(|it| it.contains(first_key(span)) || span.contains(first_key(it)))
    }

    /// Returns the keys of a span that the group writes.
    pub(super) fn written(&self, span: &KeySpan) -> impl Iterator<Item = (&Bytes, &KeyRead)> {
        within(&self.keys, span).filter(|(_, it)| it.source.is_some())
    }

    /// Returns whether a group with this transaction is valid. Half of a request is left for the
    /// prefixes of a namespace.
    pub(super) fn has_room_for(&self, txn: &PreparedTxn, limits: &Limits) -> bool {
        self.size + txn.grouped.encoded_len() <= limits.request_bytes_max as usize / 2
            && txn.grouped.request.check(limits).is_ok()
    }

    /// Adds the reads and writes of the next transaction.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M453))]
    pub(super) fn add(&mut self, draft: &TxnDraft, txn: &PreparedTxn) {
        self.revision = draft.revision;
        let only_read = draft.reads.iter().filter(|(key, _)| !draft.writes.contains_key(*key));
        self.keys.extend(only_read.map(|(key, read)| (key.clone(), read.clone())));
        for key in draft.writes.keys() {
            let value = draft.value(key).flatten();
            self.keys.insert(key.clone(), KeyRead { revision: 0, value, source: Some(self.count) });
        }
        if draft.has_unknown_writes() {
            self.add_computed(draft, txn);
        }
        self.count += 1;
        self.size += txn.grouped.encoded_len();
    }

    fn add_computed(&mut self, draft: &TxnDraft, txn: &PreparedTxn) {
        let request = &txn.grouped.request;
        let mut options = request.options.iter();
        request.visit_writes(&mut |write| {
            let span = match write {
                KeyWrite::Put(key) => span_of_put(key, options.next()),
                KeyWrite::Delete(delete) => delete.span(),
                KeyWrite::Result(_) => return,
            };
            let is_known = matches!(&span, KeySpan::Key(key) if draft.knows_value_after(key));
            if !is_known && !self.computed.contains(&span) {
                self.computed.push(span);
            }
        });
    }
}

fn span_of_put(key: &Bytes, options: Option<&PutOptions>) -> KeySpan {
    match options.and_then(|options| options.written_prefix(key)) {
        Some(prefix) => KeySpan::new(&key.slice_ref(prefix), &prefix_end(prefix)),
        None => KeySpan::Key(key.clone()),
    }
}
