//! The positions of an index that can be in one page.

use bytes::Bytes;
use quorate_kv_api::indexes::joined;

use super::span::{ResultOrder, ResultPosition, TermSpan};
use crate::client::base::error::Error;
use crate::client::keys::span::{KeyOrder, ReadSpan};
use crate::client::typed::PageQuery;
use crate::client::typed::index::{IndexKeys, ValueTerms};

/// The wanted terms and names that follow the cursor of a query.
pub(super) struct ResultWindow {
    pub(super) terms: TermSpan,
    pub(super) query: PageQuery,
    kind: ResultOrder,
    after: Option<ResultPosition>,
}

/// Keys that consist of a prefix, a term, and perhaps the name of its value.
#[derive(Clone)]
pub(super) struct EntryLayout {
    prefix: Bytes,
    has_names: bool,
}

impl EntryLayout {
    pub(super) fn of_entries(keys: &IndexKeys) -> Self {
        Self { prefix: keys.layout.entries.clone(), has_names: !keys.is_unique }
    }

    pub(super) fn of_shared(keys: &IndexKeys) -> Self {
        Self { prefix: keys.shared.clone(), has_names: true }
    }

    /// Returns the position of an entry; `None` if its key does not end with its name.
    pub(super) fn position(&self, key: &Bytes, name: Bytes) -> Option<ResultPosition> {
        let rest = &key[self.prefix.len()..];
        let term = if self.has_names { rest.strip_suffix(&name[..])? } else { rest };
        Some(ResultPosition { term: key.slice_ref(term), name })
    }
}

impl ResultWindow {
    pub(super) fn new(terms: TermSpan, kind: ResultOrder, query: PageQuery) -> Result<Self, Error> {
        query.check()?;
        let after = query.after.as_ref().map(|cursor| kind.position(&terms, cursor)).transpose()?;
        Ok(Self { terms, query, kind, after })
    }

    pub(super) fn order(&self) -> KeyOrder {
        self.query.order
    }

    /// Returns the most values of the page.
    pub(super) fn limit(&self) -> usize {
        if self.query.limit == 0 { usize::MAX } else { self.query.limit as usize }
    }

    pub(super) fn is_first_page(&self) -> bool {
        self.after.is_none()
    }

    /// Returns whether the name of a position is wanted, and whether it follows the cursor.
    pub(super) fn admits(&self, position: &ResultPosition) -> bool {
        let follows = |after| self.order().compare(position, after).is_gt();
        self.query.names.contains(&position.name) && self.after.as_ref().is_none_or(follows)
    }

    /// Returns where a value stands; `None` if it is in no page from this one on.
    pub(super) fn position(&self, name: &Bytes, terms: &ValueTerms) -> Option<ResultPosition> {
        let term = self.terms.first_of(terms, self.order())?;
        Some(ResultPosition { term, name: name.clone() }).filter(|position| self.admits(position))
    }

    /// Returns the keys of the entries that can be in this page or a later one.
    pub(super) fn keys(&self, layout: &EntryLayout) -> ReadSpan {
        let TermSpan { start, end } = &self.terms;
        let mut keys = ReadSpan { start: start.clone(), end: Some(end.clone()) };
        // The entries of one term are sorted by their names.
        if layout.has_names && self.kind == ResultOrder::Names {
            keys = keys.within(&self.query.names.below(start));
        }
        if let Some(ResultPosition { term, name }) = &self.after {
            keys = if layout.has_names {
                keys.beyond(&joined(term, name), self.order())
            } else {
                // The one entry of that term may have a name that follows the cursor.
                keys.starting_with(term, self.order())
            };
        }
        keys.below(&layout.prefix)
    }

    /// Returns the query of the page that follows a position.
    pub(super) fn after(&self, last: &ResultPosition) -> PageQuery {
        self.query.clone().after_name(&self.kind.cursor(last))
    }
}
