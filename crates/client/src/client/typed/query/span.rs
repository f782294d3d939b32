//! The terms that a query selects, and positions in its result.

use std::ops::Bound;

use bytes::Bytes;
use quorate_kv_api::prefix_end;

use crate::client::base::error::Error;
use crate::client::base::http_status::CURSOR_SETTING;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::span::KeyOrder;
use crate::client::typed::index::{IndexKeys, ValueTerms, plain_term};
use crate::client::typed::term::{IndexTerm as _, TermRange, bytes_of, describe};

/// The terms from `start` (included) to `end` (excluded).
pub(in crate::client::typed) struct TermSpan {
    pub(in crate::client::typed) start: Bytes,
    pub(in crate::client::typed) end: Bytes,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ResultPosition {
    pub(super) term: Bytes,
    pub(super) name: Bytes,
}

/// What a cursor has to say.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ResultOrder {
    Names,
    Terms,
}

impl TermSpan {
    pub(in crate::client::typed) fn of(term: &[u8]) -> Self {
        Self { start: Bytes::copy_from_slice(term), end: prefix_end(term) }
    }

    pub(super) fn of_text(index: &IndexKeys, term: &str) -> Result<Self, Error> {
        match &index.shape {
            shape if shape.is_empty() => Ok(Self::of(&plain_term(term))),
            shape if *shape == str::shape() => Ok(Self::of(&bytes_of(&term))),
            shape => {
                Err(invalid(index, &format!("has terms of {}; use `find_range`", describe(shape))))
            }
        }
    }

    pub(super) fn of_range(index: &IndexKeys, terms: &impl TermRange) -> Result<Self, Error> {
        let (shape, [start, end]) = terms.term_bounds();
        if index.shape.is_empty() {
            return Err(invalid(index, "is not sorted; declare it with `sorted_index`"));
        }
        if !index.shape.starts_with(&shape) {
            return Err(invalid(
                index,
                &format!("has terms of {}, not of {}", describe(&index.shape), describe(&shape)),
            ));
        }
        let start = match start {
            Bound::Included(term) => term.into(),
            Bound::Excluded(term) => prefix_end(&term),
            Bound::Unbounded => Bytes::new(),
        };
        let end = match end {
            Bound::Included(term) => prefix_end(&term),
            Bound::Excluded(term) => term.into(),
            Bound::Unbounded => Bytes::from_static(ABOVE_ALL_TERMS),
        };
        Ok(Self { start, end })
    }

    /// Returns whether a value has one of these terms.
    pub(in crate::client::typed) fn has_any(&self, terms: &ValueTerms) -> bool {
        self.first_of(terms, KeyOrder::Ascending).is_some()
    }

    /// Returns the term of a value that a read meets first.
    pub(super) fn first_of(&self, terms: &ValueTerms, order: KeyOrder) -> Option<Bytes> {
        let mut wanted = terms.keys().filter(|term| self.start <= **term && **term < self.end);
        let first = match order {
            KeyOrder::Ascending => wanted.next(),
            KeyOrder::Descending => wanted.next_back(),
        };
        first.map(|term| term.clone().into())
    }
}

impl ResultOrder {
    pub(super) fn cursor(self, position: &ResultPosition) -> Bytes {
        let hex =
            |bytes: &[u8]| Vec::from_iter(bytes.iter().map(|it| format!("{it:02x}"))).concat();
        match self {
            Self::Names => position.name.clone(),
            Self::Terms => format!("{}-{}", hex(&position.term), hex(&position.name)).into(),
        }
    }

    pub(super) fn position(self, span: &TermSpan, cursor: &Bytes) -> Result<ResultPosition, Error> {
        let bytes = |hex: &str| -> Option<Bytes> {
            (0..hex.len())
                .step_by(2)
                .map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok())
                .collect()
        };
        let parts = match self {
            Self::Names => Some((span.start.clone(), cursor.clone())),
            Self::Terms => {
                let parts = str::from_utf8(cursor).ok().and_then(|text| text.split_once('-'));
                parts.and_then(|(term, name)| bytes(term).zip(bytes(name)))
            }
        };
        let (term, name) = parts
            .ok_or_else(|| RecipeError::invalid(CURSOR_SETTING, "it is not from `Page::cursor`"))?;
        Ok(ResultPosition { term, name })
    }
}

fn invalid(index: &IndexKeys, reason: &str) -> Error {
    RecipeError::invalid("query", format!("the index {:?} {reason}", index.name))
}

/// The greatest term is the reversed empty text, `ff fe`.
const ABOVE_ALL_TERMS: &[u8] = b"\xff\xff";
