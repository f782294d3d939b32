//! The steps that complete an index. Any process may take them, because the store has all progress.

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::indexes::{LOST, MARKED, STRIPPED, UNTIDY, joined};
use quorate_kv_api::{KeyValue, bookkeeping, prefix_end};

use super::OpenIndex;
use super::coverage::{BATCH_COUNT, TermedValue};
use super::filling::{IndexBatch, flagging};
use super::state::{BuildCursor, CURSOR, IndexRecord, IndexState, KNOWN, SHARED};
use super::view::{PinnedView, rest_of};
use crate::client::base::error::Error;
use crate::client::keys::request::{TxnOp, delete, mod_revision, put};
use crate::client::keys::txn::Txn;
use crate::client::typed::DuplicateTerm;

/// What a visit of all marks or shared entries has found.
#[derive(Clone, Default)]
pub(super) struct VisitCounts {
    pub(super) settled: u64,
    /// Those that need a person.
    pub(super) left: u64,
    /// The name of one of those values.
    pub(super) example: Option<Bytes>,
}

impl OpenIndex {
    /// Records the index if that is still needed, and takes the first step of its build.
    pub(super) async fn begin(&self) -> Result<IndexState, Error> {
        let (view, state) = self.state(0).await?;
        if !state.needs_begin() {
            return Ok(state);
        }
        let is_served = self.is_served(&view, &state).await?;
        let values = self.keys.layout.values.clone();
        let key = self.keys.record.clone();
        let record =
            IndexRecord { is_tracked: true, is_served, built: 0, values, key, ..state.record };
        let mut txn = self
            .client
            .txn()
            .comparing(mod_revision(self.keys.record.clone()).equals(state.changed));
        txn = txn.comparing(mod_revision(self.keys.flag(LOST)).less(view.revision + 1));
        txn = txn
            .then(self.put_record(record))
            .then(self.put_cursor(&BuildCursor::default()))
            .then(delete(self.keys.flag(LOST)));
        if self.keys.shape.is_empty() {
            txn = txn.then(self.put_known());
        }
        if self.has_entries(&view).await? {
            txn = txn.then(flagging(self.keys.flag(UNTIDY)));
        }
        if self.commit(txn).await?.succeeded {
            let (view, state) = self.state(0).await?;
            self.advance(&view, &state).await?;
        }
        Ok(self.state(0).await?.1)
    }

    /// Visits all values and entries again, without pauses.
    pub(in crate::client::typed) async fn rebuild(&self) -> Result<(), Error> {
        let (view, state) = self.state(0).await?;
        if self.differs(&view, &state).await? {
            // Queries must wait for the new entries, as for those of a first build.
            self.client.txn().then(flagging(self.keys.flag(LOST))).commit().await?;
        }
        loop {
            let state = self.begin().await?;
            // The put of the record also renews the tracking, which a copy through etcd lacks.
            let txn = self
                .client
                .txn()
                .comparing(mod_revision(self.keys.record.clone()).equals(state.changed));
            let txn = txn
                .then(self.put_record(state.record.clone()))
                .then(self.put_cursor(&BuildCursor::default()));
            if self.commit(txn.then(flagging(self.keys.flag(UNTIDY)))).await?.succeeded {
                break;
            }
        }
        let mut has_tidied = false;
        loop {
            let (view, state) = self.state(0).await?;
            if state.needs_begin() {
                self.begin().await?;
            } else if state.cursor.is_some() {
                self.advance(&view, &state).await?;
            } else if state.is_untidy && !has_tidied {
                has_tidied = self.advance(&view, &state).await?.is_some();
            } else {
                self.settle_marks().await?;
                return self.settle_shared().await.map(drop);
            }
        }
    }

    /// Takes one step with the cursor, or without one the first step through the entries. Returns
    /// its revision; `None` if another process was faster.
    pub(super) async fn advance(
        &self,
        view: &PinnedView,
        state: &IndexState,
    ) -> Result<Option<i64>, Error> {
        let Some(mut cursor) = state.cursor.clone() else {
            let mut batch = IndexBatch::default();
            let cursor = BuildCursor { is_tidying: true, ..BuildCursor::default() };
            batch.progress = vec![self.put_cursor(&cursor), delete(self.keys.flag(UNTIDY)).into()];
            return self.send(state, &mut batch).await;
        };
        let mut batch = if cursor.is_tidying {
            let prefix = &self.keys.layout.entries;
            let last = cursor.last.map(|it| joined(prefix, it));
            let entries = view.list(rest_of(prefix, last.as_ref()), BATCH_COUNT).await?;
            cursor.last = entries.get(BATCH_COUNT - 1).map(|it| it.key.slice(prefix.len()..));
            self.tidy(view, state, &entries).await?
        } else {
            let values = self.next_values(view, cursor.last.as_ref()).await?;
            cursor.last = values.get(BATCH_COUNT - 1).map(|it| it.name.clone());
            self.fill(view, state, &values, false).await?
        };
        cursor.count += BATCH_COUNT as u64;
        if cursor.last.is_some() {
            batch.progress.push(self.put_cursor(&cursor));
        } else {
            batch.progress.push(delete(self.keys.flag(CURSOR)).into());
            if !cursor.is_tidying && state.record.built == 0 {
                batch.progress.push(self.put_record(IndexRecord {
                    is_served: true,
                    is_established: true,
                    built: state.created,
                    ..state.record.clone()
                }));
            }
        }
        let sent = self.send(state, &mut batch).await?;
        let is_first = cursor.count == BATCH_COUNT as u64;
        if sent.is_some() && !cursor.is_tidying && is_first == cursor.last.is_some() {
            let values = String::from_utf8_lossy(&self.keys.layout.values);
            let event = if is_first { "begun" } else { "ended" };
            tracing::info!(index = self.keys.name, %values, "the build of an index has {event}");
        }
        Ok(sent)
    }

    /// Deletes the outdated ones among `entries`. Another version may differ in being unique.
    ///
    /// An entry stays if a writer has changed its value since `view`. The returned batch then asks
    /// for another pass, because that writer does not know of the entry.
    async fn tidy(
        &self,
        view: &PinnedView,
        state: &IndexState,
        entries: &[KeyValue],
    ) -> Result<IndexBatch, Error> {
        let mut removals = IndexBatch::default();
        for (entry, value) in entries.iter().zip(self.owners(view, entries).await?) {
            let rest = &entry.key[self.keys.layout.entries.len()..];
            let forms = [rest, rest.strip_suffix(&value.name[..]).unwrap_or(rest)];
            if value
                .terms
                .as_ref()
                .is_ok_and(|terms| !forms.iter().any(|it| terms.contains_key(*it)))
            {
                removals.ops.push((value.name.clone(), self.removal(entry, &value).into()));
            }
        }
        self.send(state, &mut removals).await?;
        let mut next = IndexBatch::default();
        if removals.has_skipped {
            next.flags.insert(UNTIDY);
        }
        Ok(next)
    }

    /// Gives the marked values their entries.
    pub(super) async fn settle_marks(&self) -> Result<VisitCounts, Error> {
        let prefix = &self.keys.layout.marks;
        let mut counts = VisitCounts::default();
        let mut last = None;
        loop {
            let (view, state) = self.state(0).await?;
            if !state.is_marked || state.needs_begin() {
                return Ok(counts);
            }
            let marks = view.list(rest_of(prefix, last.as_ref()), BATCH_COUNT).await?;
            let values = self.marked_values(&view, &marks).await?;
            if let Some(malformed) = values.iter().find(|value| value.terms.is_err()) {
                counts.example = Some(malformed.name.clone());
            }
            let mut batch = self.fill(&view, &state, &values, true).await?;
            let count = batch.ops.len() as u64;
            self.send(&state, &mut batch).await?;
            counts.settled += count - batch.unsent;
            counts.left += marks.len() as u64 - count + batch.unsent;
            last = marks.get(BATCH_COUNT - 1).map(|it| it.key.clone());
            if last.is_none() {
                return self.lower_flags(&[MARKED, STRIPPED], prefix, counts).await;
            }
        }
    }

    /// Removes the shared entries that are no duplicates any more.
    pub(super) async fn settle_shared(&self) -> Result<VisitCounts, Error> {
        let mut counts = VisitCounts::default();
        let mut last = None;
        loop {
            let (view, state) = self.state(0).await?;
            if !state.is_shared || state.needs_begin() {
                return Ok(counts);
            }
            let entries = view.list(rest_of(&self.keys.shared, last.as_ref()), BATCH_COUNT).await?;
            let mut batch = IndexBatch::default();
            for (entry, value) in entries.iter().zip(self.owners(&view, &entries).await?) {
                if value.terms.is_err() || self.duplicate(&view, entry, &value).await?.is_some() {
                    counts.left += 1;
                    counts.example = Some(value.name.clone());
                } else if batch.ops.iter().all(|(name, _)| *name != value.name) {
                    // The mark gets it the term, if it still has that.
                    let mark = flagging(joined(&self.keys.layout.marks, &value.name));
                    batch
                        .ops
                        .push((value.name.clone(), self.removal(entry, &value).then(mark).into()));
                }
            }
            if !batch.ops.is_empty() {
                counts.settled += batch.ops.len() as u64;
                batch.flags.insert(MARKED);
                self.send(&state, &mut batch).await?;
            }
            last = entries.get(BATCH_COUNT - 1).map(|it| it.key.clone());
            if last.is_none() {
                return self.lower_flags(&[SHARED], &self.keys.shared, counts).await;
            }
        }
    }

    /// Returns the duplicate for which a shared entry stands, unless it is outdated.
    pub(in crate::client::typed) async fn duplicate(
        &self,
        view: &PinnedView,
        shared: &KeyValue,
        value: &TermedValue,
    ) -> Result<Option<DuplicateTerm>, Error> {
        let term =
            shared.key[self.keys.shared.len()..].strip_suffix(&value.name[..]).unwrap_or_default();
        let Some(shown) = value.terms.as_ref().ok().and_then(|terms| terms.get(term)) else {
            return Ok(None);
        };
        let entry = view.get(self.keys.entry(term, &value.name)).await?;
        let is_taken =
            self.guards_to_take_entry(view, (term, &value.name), entry.clone()).await?.is_none();
        let text = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
        Ok(entry.filter(|_| is_taken).map(|entry| DuplicateTerm {
            term: shown.clone(),
            name: text(&value.name),
            owner: text(&entry.value),
        }))
    }

    /// Reads the values that entries name.
    pub(in crate::client::typed) async fn owners(
        &self,
        view: &PinnedView,
        entries: &[KeyValue],
    ) -> Result<Vec<TermedValue>, Error> {
        self.named_values(view, entries.iter().map(name_in).collect()).await
    }

    pub(super) fn removal(&self, entry: &KeyValue, value: &TermedValue) -> Txn {
        let txn = self.client.txn().comparing(self.unchanged(value));
        txn.comparing(mod_revision(entry.key.clone()).equals(entry.mod_revision))
            .then(delete(entry.key.clone()))
    }

    async fn lower_flags(
        &self,
        flags: &[&str],
        prefix: &Bytes,
        counts: VisitCounts,
    ) -> Result<VisitCounts, Error> {
        if counts.left == 0 {
            let is_empty = mod_revision(prefix.clone()).up_to(prefix_end(prefix)).equals(0);
            let deletions = flags.iter().map(|flag| delete(self.keys.flag(flag)));
            deletions.fold(self.client.txn().comparing(is_empty), Txn::then).commit().await?;
        }
        Ok(counts)
    }

    pub(super) fn put_known(&self) -> TxnOp {
        put(self.keys.flag(KNOWN), "").into()
    }

    fn put_record(&self, record: IndexRecord) -> TxnOp {
        put(self.keys.record.clone(), bookkeeping::marked(record.encode_to_vec())).into()
    }

    fn put_cursor(&self, cursor: &BuildCursor) -> TxnOp {
        put(self.keys.flag(CURSOR), bookkeeping::marked(cursor.encode_to_vec())).into()
    }
}

/// Returns the name in an entry, which may be a shared one.
pub(in crate::client::typed) fn name_in(entry: &KeyValue) -> Bytes {
    entry.value.slice_ref(bookkeeping::unmarked(&entry.value))
}
