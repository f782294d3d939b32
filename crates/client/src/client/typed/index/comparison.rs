//! Notices that an index was built with another function than the one of this process.
//!
//! Each value of a built index has its entries or a mark. So a value with neither shows that its
//! writer has derived other terms, and that queries of this process would miss such values.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::indexes::joined;
use quorate_kv_api::{SortOrder, SortTarget};

use super::OpenIndex;
use super::building::name_in;
use super::complete::{IndexId, REMEMBERED_MAX};
use super::state::{IndexState, unless_denied};
use super::view::PinnedView;
use crate::client::base::backend::TaskKind;
use crate::client::base::background::before;
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::wait_line::WaitLine;
use crate::client::base::work_report::{ReportAudience, WorkEntry, WorkFault};
use crate::client::keys::request::Range;

#[derive(Default)]
struct TermVerdicts(Mutex<BTreeMap<IndexId, TermVerdict>>);

/// What this process has found. It holds until the index is built again, which changes its record.
#[derive(Clone)]
struct TermVerdict {
    /// The mod revision of the record.
    changed: i64,
    /// Present after a difference. The problem is reported as long as this exists.
    problem: Option<Arc<WorkEntry>>,
}

/// The callers that need a sample. The first one reads it for all.
#[derive(Default)]
struct SampleLine(WaitLine);

impl OpenIndex {
    pub(in crate::client::typed) fn is_known_to_differ(&self) -> bool {
        self.verdict().is_some_and(|verdict| verdict.problem.is_some())
    }

    pub(super) fn is_known_to_match(&self) -> bool {
        self.verdict().is_some_and(|verdict| verdict.problem.is_none())
    }

    /// Returns the error of a query or a unique check after a difference.
    pub(in crate::client::typed) fn difference(&self) -> Error {
        RecipeError::IndexDiffers { index: self.keys.name.clone() }.into()
    }

    /// Returns whether the entries are those of another function. `state` must be a recent one.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M527))]
    pub(in crate::client::typed) async fn differs(
        &self,
        view: &PinnedView,
        state: &IndexState,
    ) -> Result<bool, Error> {
        if let Some(differs) = self.known_difference(state) {
            return Ok(differs);
        }
        // In a box, because only the first calls get here.
        Box::pin(async {
            let line = self.client.local.shared::<SampleLine>(self.id().0);
            let ticket = line.0.join();
            before(&self.client, self.client.now() + SAMPLE_WAIT_MAX, ticket.first()).await?;
            if let Some(differs) = self.known_difference(state) {
                return Ok(differs);
            }
            let example = self.sample(view, state).await?;
            self.remember(state, example.as_ref());
            Ok(example.is_some())
        })
        .await
    }

    /// Does the same for an old revision, which says nothing about the present.
    pub(in crate::client::typed) async fn differed(
        &self,
        view: &PinnedView,
        state: &IndexState,
    ) -> Result<bool, Error> {
        match self.verdict() {
            _ if !state.is_built() => Ok(false),
            Some(verdict) if verdict.changed == state.changed => Ok(verdict.problem.is_some()),
            _ => Ok(Box::pin(self.sample(view, state)).await?.is_some()),
        }
    }

    /// Returns whether a value shows a difference, for which a put has missed an entry.
    pub(super) async fn differs_at(
        &self,
        view: &PinnedView,
        state: &IndexState,
        name: Bytes,
    ) -> Result<bool, Error> {
        if !state.is_built() || state.is_visiting_values() {
            return Ok(false);
        }
        let example = unless_denied(self.first_lacking(view, state, vec![name]).await)?.flatten();
        if example.is_some() {
            self.remember(state, example.as_ref());
        }
        Ok(example.is_some())
    }

    /// Returns the result of [`Self::differs`] if that needs no read.
    fn known_difference(&self, state: &IndexState) -> Option<bool> {
        let verdict = self.verdict();
        match verdict {
            // Such a caller has to trust the entries.
            None if state.is_hidden => self.remember(state, None),
            // Queries do not trust these entries yet, and any process may help with the build.
            _ if !state.is_built() => {}
            _ if state.is_visiting_values() => return Some(self.is_known_to_differ()),
            Some(verdict) if verdict.changed >= state.changed => {
                return Some(verdict.problem.is_some());
            }
            _ => return None,
        }
        Some(false)
    }

    /// Returns the name of a value that lacks an entry, among those at both ends of the collection
    /// and of the index. A changed case, sign or white space moves terms to an end.
    async fn sample(&self, view: &PinnedView, state: &IndexState) -> Result<Option<Bytes>, Error> {
        let layout = &self.keys.layout;
        let compared = async {
            let mut names = BTreeSet::new();
            for order in [SortOrder::Ascend, SortOrder::Descend] {
                let end =
                    |prefix: &Bytes| Range::prefix(prefix.clone()).sort(SortTarget::Key, order);
                let values = view.list(end(&layout.values).keys_only(), SAMPLED_VALUES).await?;
                names.extend(values.iter().map(|kv| kv.key.slice(layout.values.len()..)));
                names.extend(
                    view.list(end(&layout.entries), SAMPLED_ENTRIES).await?.iter().map(name_in),
                );
            }
            self.first_lacking(view, state, names.into_iter().collect()).await
        };
        Ok(unless_denied(compared.await)?.flatten())
    }

    /// Returns the first of some values that lacks an entry, and is neither marked nor a duplicate.
    async fn first_lacking(
        &self,
        view: &PinnedView,
        state: &IndexState,
        names: Vec<Bytes>,
    ) -> Result<Option<Bytes>, Error> {
        let values = self.named_values(view, names).await?;
        let mut expected = Vec::new();
        for value in &values {
            let terms = value.terms.iter().flatten().map(|(term, _)| term);
            let terms = terms.filter(|term| term.len() <= TERM_SIZE_MAX).take(TERMS_MAX);
            expected.extend(terms.map(|term| (term, &value.name)));
        }
        let entries = expected.iter().map(|(term, name)| self.keys.entry(term, name)).collect();
        let owners = view.map(entries, |entry| entry.value).await?;
        for ((term, name), owner) in expected.into_iter().zip(owners) {
            if owner.as_ref() == Some(name) {
                continue;
            }
            let mut excuses = vec![joined(&self.keys.layout.marks, name)];
            if state.is_shared {
                excuses.push([&self.keys.shared[..], term, name].concat().into());
            }
            if view.map(excuses, drop).await?.iter().all(Option::is_none) {
                return Ok(Some(name.clone()));
            }
        }
        Ok(None)
    }

    fn verdict(&self) -> Option<TermVerdict> {
        self.client.local.part::<TermVerdicts>().0.lock().get(&self.id()).cloned()
    }

    /// Notes the result of a comparison, and reports a value that has shown a difference.
    fn remember(&self, state: &IndexState, example: Option<&Bytes>) {
        let problem = example.map(|name| {
            let namespace = self.client.namespace.as_deref().unwrap_or_default();
            let key = [namespace, &self.keys.value(name)].concat();
            let entries = String::from_utf8_lossy(&self.keys.layout.entries);
            let entry = self.client.work_entry("terms", &entries);
            let example = Some(String::from_utf8_lossy(&key).into_owned());
            entry.set_found_with_examples(vec![(WorkFault::OtherTerms, example)]);
            entry
        });
        let verdict = TermVerdict { changed: state.changed, problem };
        let mut verdicts = self.client.local.part::<TermVerdicts>().0.lock();
        if verdicts.len() >= REMEMBERED_MAX {
            verdicts.retain(|_, verdict| verdict.problem.is_some());
        }
        // A slow sample must not replace a later one, or a difference that a put has found.
        let rank = |verdict: &TermVerdict| (verdict.changed, verdict.problem.is_some());
        if verdicts.get(&self.id()).is_some_and(|known| rank(known) >= rank(&verdict)) {
            return;
        }
        verdicts.insert(self.id(), verdict);
        drop(verdicts);
        if example.is_some() {
            self.forget_completeness();
            let task = Box::pin(self.clone().end_problem_after(state.changed));
            self.client.runtime.spawn(TaskKind::Foreign, task).detach();
        }
    }

    /// Ends the problem when another process builds or drops the index. The task keeps its client
    /// open, so it ends if no report is read; the next use of the index then ends the problem.
    async fn end_problem_after(self, changed: i64) {
        let mut audience = ReportAudience::new(&self.client);
        let unread_until = self.client.now() + UNREAD_MAX;
        while self.client.after(LOOK_INTERVAL).await.is_ok()
            && (audience.is_present(&self.client) || self.client.now() < unread_until)
        {
            let Ok((_, state)) = self.state(0).await else { continue };
            if state.changed != changed && !(state.is_built() && state.is_visiting_values()) {
                let mut verdicts = self.client.local.part::<TermVerdicts>().0.lock();
                if verdicts.get(&self.id()).is_some_and(|verdict| verdict.changed == changed) {
                    verdicts.remove(&self.id());
                }
                return;
            }
        }
    }
}

/// The values at each end of the collection, and the entries at each end of the index.
const SAMPLED_VALUES: usize = 48;
const SAMPLED_ENTRIES: usize = 16;
/// The terms of one value that are compared. A longer term may fit into no key.
const TERMS_MAX: usize = 8;
const TERM_SIZE_MAX: usize = 1 << 10;

/// A caller that is no longer polled must not hold the others up.
const SAMPLE_WAIT_MAX: Duration = Duration::from_secs(1);
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
const UNREAD_MAX: Duration = Duration::from_secs(60);
