//! An index within a transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use quorate_kv_api::indexes::{LOST, MARKED, STRIPPED, joined};
use quorate_kv_api::{KeyValue, prefix_end};

use super::building::name_in;
use super::coverage::IndexCoverage;
use super::state::{IndexState, SHARED, unless_denied};
use super::view::PinnedView;
use super::{OpenIndex, ValueTerms};
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::{Range, create_revision, mod_revision};
use crate::client::transactions::transact::AsyncTransaction;
use crate::client::typed::query::TermSpan;
use crate::client::typed::storing::PutExpiry;

/// What one attempt has read of indexes. The commit compares only what [`OpenIndex::guard`] adds.
#[derive(Default)]
struct IndexViews {
    /// By collection.
    states: BTreeMap<Bytes, Option<Vec<KeyValue>>>,
    /// By record.
    coverage: BTreeMap<Bytes, Option<Arc<IndexCoverage>>>,
    written: BTreeSet<Bytes>,
}

impl IndexViews {
    fn of(tx: &AsyncTransaction) -> MutexGuard<'_, Self> {
        tx.parts.get::<Mutex<Self>>().lock()
    }
}

/// The change of one value's terms.
pub(in crate::client::typed) struct TermChange<'a> {
    pub(in crate::client::typed) name: &'a [u8],
    pub(in crate::client::typed) old: &'a ValueTerms,
    pub(in crate::client::typed) new: &'a ValueTerms,
    /// With a new time to live, all entries are put again.
    pub(in crate::client::typed) expiry: PutExpiry,
}

/// The entries that such a change writes.
#[derive(Default)]
pub(in crate::client::typed) struct EntryWrites {
    pub(in crate::client::typed) deleted: Vec<Bytes>,
    pub(in crate::client::typed) put: Vec<Bytes>,
    /// Those that exist already. They may still have the expiry of the former value.
    pub(in crate::client::typed) existing: Vec<Bytes>,
    /// Whether the keeper has to do the rest, for example because the value stays a duplicate.
    pub(in crate::client::typed) is_partial: bool,
}

impl OpenIndex {
    /// Returns the entries that differ, and refuses a unique term that another value has.
    pub(in crate::client::typed) async fn entry_writes(
        &self,
        tx: &AsyncTransaction,
        change: TermChange<'_>,
    ) -> Result<EntryWrites, Error> {
        let gains_term = change.new.keys().any(|term| !change.old.contains_key(term));
        if !self.differs_for(tx, &change, gains_term).await? {
            return self.own_entry_writes(tx, change).await;
        }
        if self.keys.is_unique && gains_term {
            return Err(self.difference());
        }
        // Entries of this function would damage the index for the processes that can use it. They
        // find the value by its mark.
        Ok(EntryWrites { is_partial: true, ..EntryWrites::default() })
    }

    /// Returns whether the index is that of another function. It compares only the entries that
    /// the change reads anyway.
    async fn differs_for(
        &self,
        tx: &AsyncTransaction,
        change: &TermChange<'_>,
        gains_term: bool,
    ) -> Result<bool, Error> {
        let mut lacks_entry = false;
        for term in change.old.keys() {
            if change.new.contains_key(term) || self.keys.is_unique {
                let owner = tx.read_uncounted(self.keys.entry(term, change.name)).await?;
                lacks_entry |= owner.as_deref() != Some(change.name);
            }
        }
        if !lacks_entry && !gains_term && self.is_known_to_match() {
            return Ok(false);
        }
        let (view, state) = self.state_in(tx).await?;
        let mut differs = self.differs(&view, &state).await;
        if lacks_entry && matches!(differs, Ok(false)) {
            let name = Bytes::copy_from_slice(change.name);
            differs = Box::pin(self.differs_at(&view, &state, name)).await;
        }
        differs.inspect_err(|error| tx.note_failed_read(error))
    }

    async fn own_entry_writes(
        &self,
        tx: &AsyncTransaction,
        change: TermChange<'_>,
    ) -> Result<EntryWrites, Error> {
        let TermChange { name, old, new, expiry } = change;
        let expires = matches!(expiry, PutExpiry::Ttl(_));
        let is_unique = self.keys.is_unique;
        let mut writes = EntryWrites::default();
        for term in old.keys() {
            let key = self.keys.entry(term, name);
            if !new.contains_key(term)
                && (!is_unique || tx.read_uncounted(key.clone()).await?.as_deref() == Some(name))
            {
                writes.deleted.push(key);
            }
        }
        // A writer without the index may have stored terms that fit into no request.
        if writes.deleted.iter().map(Bytes::len).sum::<usize>()
            > self.client.backend.limits().request_bytes_max as usize / 2
        {
            writes = EntryWrites { is_partial: true, ..EntryWrites::default() };
        }
        for (term, shown) in new {
            let key = self.keys.entry(term, name);
            let is_old = old.contains_key(term);
            let owner =
                if is_old || is_unique { tx.read_uncounted(key.clone()).await? } else { None };
            let mut others = BTreeSet::from_iter(owner.clone().filter(|_| is_unique));
            if is_unique && !is_old {
                others.extend(self.without_entries(tx, &TermSpan::of(term)).await?);
                self.guard_free_terms(tx).await?;
            }
            others.remove(name);
            match self.first_with(tx, others, term).await? {
                Some(_) if is_old => writes.is_partial = true,
                Some(owner) => {
                    let index = self.keys.name.clone();
                    return Err(RecipeError::NotUnique { index, term: shown.clone(), owner }.into());
                }
                None if is_old && !expires && owner.as_deref() == Some(name) => {
                    writes.existing.push(key);
                }
                None => writes.put.push(key),
            }
        }
        if !writes.put.is_empty() || writes.is_partial {
            self.ensure_record(tx).await?;
        }
        Ok(writes)
    }

    /// Makes it a conflict if a value loses an entry. Another writer may take a term after this one
    /// has found it free, and the commit sees that only by the entry.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M517))]
    async fn guard_free_terms(&self, tx: &AsyncTransaction) -> Result<(), Error> {
        let (view, state) = self.state_in(tx).await?;
        if !state.is_hidden {
            let flag = self.keys.flag(STRIPPED);
            let no_put = mod_revision(flag.clone()).less(view.revision + 1);
            tx.with_draft(|draft| draft.guards.insert((flag, Bytes::new()), no_put));
        }
        Ok(())
    }

    async fn first_with(
        &self,
        tx: &AsyncTransaction,
        names: BTreeSet<Bytes>,
        term: &[u8],
    ) -> Result<Option<String>, Error> {
        for name in names {
            if self.may_have(tx.read_uncounted(self.keys.value(&name)).await?.as_ref(), term) {
                return Ok(Some(String::from_utf8_lossy(&name).into_owned()));
            }
        }
        Ok(None)
    }

    /// Entries without a record would pass for a complete index of release 0.1.2.
    async fn ensure_record(&self, tx: &AsyncTransaction) -> Result<(), Error> {
        let record = &self.keys.record;
        if tx.with_draft(|draft| draft.is_cleared(record)) {
            tx.with_draft(|draft| draft.write(self.put_known()));
        }
        if IndexViews::of(tx).written.contains(record) {
            return Ok(());
        }
        let (view, mut state) = self.state_in(tx).await?;
        if state.created == 0 && !state.is_hidden {
            match Box::pin(self.begin_or_disown(&view, state.clone())).await {
                Ok(begun) => state = begun,
                Err(Error::OutcomeUnknown | Error::ResponseLost) => return Err(Error::TimedOut),
                Err(error) => return Err(error),
            }
        }
        self.tend(&state);
        IndexViews::of(tx).written.insert(record.clone());
        if state.created > 0 {
            let exists = create_revision(record.clone()).greater(0);
            tx.with_draft(|draft| {
                _ = draft.guards.entry((record.clone(), Bytes::new())).or_insert(exists)
            });
        }
        Ok(())
    }

    /// If the record is refused, the put may still pass. The keeper reports the refusal.
    async fn begin_or_disown(
        &self,
        view: &PinnedView,
        state: IndexState,
    ) -> Result<IndexState, Error> {
        match self.begin().await {
            Err(Error::Refused(cause)) if !cause.is_retryable() => {}
            result => return result,
        }
        if !state.is_known && unless_denied(self.is_served(view, &state).await)? == Some(false) {
            unless_denied(self.client.txn().then(self.put_known()).commit().await)?;
        }
        Ok(state)
    }

    /// Returns the names of the values that may have some terms although they lack those entries.
    /// Any further one is a conflict.
    pub(in crate::client::typed) async fn unlisted_candidates(
        &self,
        tx: &AsyncTransaction,
        span: &TermSpan,
    ) -> Result<BTreeSet<Bytes>, Error> {
        let layout = &self.keys.layout;
        let (view, state) = self.state_in(tx).await?;
        if self.differs(&view, &state).await.inspect_err(|error| tx.note_failed_read(error))? {
            return Err(self.difference());
        }
        self.tend(&state);
        let Some(coverage) = self.coverage_in(tx).await? else { return self.run_again(tx).await };
        self.guard(tx, (&view, &state), coverage.is_all);
        let mut names = self.without_entries(tx, span).await?;
        names.extend(
            coverage.values.iter().filter(|it| it.terms.is_err()).map(|it| it.name.clone()),
        );
        tx.with_draft(|draft| {
            let written = draft.writes.range(layout.values.clone()..prefix_end(&layout.values));
            let is_kept =
                |key| draft.kept.get(key).is_some_and(|it| it.contains(&self.keys.record));
            names.extend(
                written
                    .filter(|(key, _)| !is_kept(*key))
                    .map(|(key, _)| key.slice(layout.values.len()..)),
            );
        });
        Ok(names)
    }

    /// Waits for the index, and ends the attempt.
    async fn run_again<T>(&self, tx: &AsyncTransaction) -> Result<T, Error> {
        Box::pin(self.covered(self.client.timeout)).await?;
        tx.outdate();
        Err(self.not_ready("the transaction runs again".to_owned()))
    }

    /// Makes it a conflict if a value gets a mark or a shared entry. One that gets an entry instead
    /// is a conflict if that is among those that were read.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M485))]
    fn guard(
        &self,
        tx: &AsyncTransaction,
        (view, state): (&PinnedView, &IndexState),
        is_all: bool,
    ) {
        let keys = &self.keys;
        let no_put = |key: Bytes| mod_revision(key).less(view.revision + 1);
        let below = |prefix: &Bytes| mod_revision(prefix.clone()).up_to(prefix_end(prefix));
        let no_put_below = |prefix| below(prefix).less(view.revision + 1);
        let guards = match state.is_hidden {
            true => Vec::new(),
            // This fails at once, and so queues for a turn among the writers of all values.
            false if tx.keeps_losing(&[&keys.layout.marks, &keys.flag(MARKED)]) => {
                vec![below(&keys.layout.values).less(0)]
            }
            false if is_all => vec![no_put_below(&keys.layout.values)],
            false => vec![
                mod_revision(keys.record.clone()).equals(state.changed),
                no_put(keys.flag(LOST)),
                if state.is_marked {
                    no_put_below(&keys.layout.marks)
                } else {
                    no_put(keys.flag(MARKED))
                },
                no_put(keys.flag(SHARED)),
            ],
        };
        let guards = guards.into_iter().map(|it| ((it.key.clone(), it.range_end.clone()), it));
        tx.with_draft(|draft| draft.guards.extend(guards));
    }

    /// Returns the values that have some terms without their entries. If those are not known yet,
    /// it waits for the build, and ends the attempt.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M528))]
    async fn without_entries(
        &self,
        tx: &AsyncTransaction,
        span: &TermSpan,
    ) -> Result<BTreeSet<Bytes>, Error> {
        let mut names = BTreeSet::new();
        let (view, state) = self.state_in(tx).await?;
        if state.is_built() && !state.has_work() {
            return Ok(names);
        }
        if let Some(coverage) = self.coverage_in(tx).await? {
            let found = coverage
                .values
                .iter()
                .filter(|it| it.terms.as_ref().is_ok_and(|terms| span.has_any(terms)));
            names.extend(found.map(|it| it.name.clone()));
        } else {
            let _waiting = self.waiting_writers();
            return self.run_again(tx).await;
        }
        if state.is_shared {
            let range = Range::between(
                joined(&self.keys.shared, &span.start),
                joined(&self.keys.shared, &span.end),
            );
            let shared = view.list(range, 0).await.inspect_err(|it| tx.note_failed_read(it))?;
            names.extend(shared.iter().map(name_in));
        }
        Ok(names)
    }

    pub(super) async fn state_in(
        &self,
        tx: &AsyncTransaction,
    ) -> Result<(PinnedView, IndexState), Error> {
        let view = PinnedView { client: self.client.clone(), revision: tx.revision().await? };
        let prefix = &self.keys.states;
        if !IndexViews::of(tx).states.contains_key(prefix) {
            let stored = view.list(Range::prefix(prefix.clone()), 0).await;
            let stored = unless_denied(stored.inspect_err(|it| tx.note_failed_read(it)))?;
            IndexViews::of(tx).states.insert(prefix.clone(), stored);
        }
        Ok((view, IndexState::of(self, IndexViews::of(tx).states[prefix].as_deref())?))
    }

    async fn coverage_in(
        &self,
        tx: &AsyncTransaction,
    ) -> Result<Option<Arc<IndexCoverage>>, Error> {
        if let Some(known) = IndexViews::of(tx).coverage.get(&self.keys.record) {
            return Ok(known.clone());
        }
        let (view, state) = self.state_in(tx).await?;
        let coverage = Box::pin(self.coverage(&view, &state))
            .await
            .inspect_err(|it| tx.note_failed_read(it))?
            .map(Arc::new);
        IndexViews::of(tx).coverage.insert(self.keys.record.clone(), coverage.clone());
        Ok(coverage)
    }
}
