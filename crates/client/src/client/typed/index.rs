//! One index, whatever the type of its values; see "Indexes" in `docs/state_machine.md`.

pub(super) mod building;
mod comparison;
mod complete;
pub(super) mod coverage;
pub(super) mod filling;
mod keeper;
pub(super) mod state;
mod twin;
pub(super) mod view;
pub(super) mod writing;

use std::any::TypeId;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_kv_api::indexes::{IndexLayout, MARKS, SHARED_ENTRIES, STATES, joined};

use super::Malformed;
use crate::client::Client;

/// The terms of one value as they stand in keys, each with its form for messages.
pub(super) type ValueTerms = BTreeMap<Vec<u8>, String>;

/// The declaration of an index. Applications must not use it.
#[doc(hidden)]
pub struct Index<T> {
    pub(super) keys: Arc<IndexKeys>,
    pub(super) terms: Arc<dyn Fn(&T) -> ValueTerms + Send + Sync>,
    /// The type of the application's function. A process compares each function with the entries.
    pub(super) function: TypeId,
}

/// Where an index is stored.
#[derive(Debug)]
pub(super) struct IndexKeys {
    pub(super) name: String,
    pub(super) is_unique: bool,
    /// The types of its terms; empty unless it is sorted.
    pub(super) shape: String,
    pub(super) layout: IndexLayout,
    /// The prefix of the records of all indexes of the collection.
    pub(super) states: Bytes,
    /// Its record, and the prefix of its flags.
    pub(super) record: Bytes,
    /// The prefix of the entries of a unique index whose terms belong to other values.
    pub(super) shared: Bytes,
}

/// An index with what it takes to read and to build it.
#[derive(Clone)]
pub(super) struct OpenIndex {
    pub(super) client: Client,
    pub(super) keys: Arc<IndexKeys>,
    pub(super) terms: Arc<TermDecoder>,
    pub(super) function: TypeId,
}

type TermDecoder = dyn Fn(&[u8]) -> Result<ValueTerms, Malformed> + Send + Sync;

impl IndexKeys {
    /// Creates the keys, given the prefixes of the values and of the indexes.
    pub(super) fn new(
        [values, prefix]: [&str; 2],
        name: &str,
        is_unique: bool,
        shape: &str,
    ) -> Self {
        let folder = escaped(name);
        let kind = if is_unique { "unique" } else { "index" };
        // They share one block, because a handle may be made for each call.
        let size = values.len() + 5 * (prefix.len() + folder.len() + shape.len() + 24);
        let mut block = BytesMut::with_capacity(size);
        let mut key = |parts: &[&str]| {
            parts.iter().for_each(|part| block.extend_from_slice(part.as_bytes()));
            block.split().freeze()
        };
        // No escaped name has "%i" or "%%".
        let own = |part| key(&[prefix, part, &folder, "/", kind, "-", shape, "/"]);
        let [marks, record, shared] = [MARKS, STATES, SHARED_ENTRIES].map(own);
        let entries = key(&[prefix, &folder, if shape.is_empty() { "" } else { "%%" }, shape, "/"]);
        Self {
            name: name.to_owned(),
            is_unique,
            shape: shape.to_owned(),
            layout: IndexLayout { values: key(&[values]), entries, marks },
            states: key(&[prefix, STATES]),
            record,
            shared,
        }
    }

    pub(super) fn states(prefix: &str) -> Bytes {
        joined(prefix.as_bytes(), STATES)
    }

    /// Returns the index to which a record or a flag belongs.
    pub(super) fn of_state(prefixes: [&str; 2], key: &[u8]) -> Option<Self> {
        let rest = str::from_utf8(key.strip_prefix(&Self::states(prefixes[1])[..])?).ok()?;
        let mut parts = rest.split('/');
        let name = parts.next()?.replace("%2F", "/").replace("%25", "%");
        let (kind, shape) = parts.next()?.split_once('-')?;
        Some(Self::new(prefixes, &name, kind == "unique", shape))
    }

    /// Returns the key of an entry. Its value is the name.
    pub(super) fn entry(&self, term: &[u8], name: &[u8]) -> Bytes {
        [&self.layout.entries[..], term, if self.is_unique { b"" } else { name }].concat().into()
    }

    pub(super) fn value(&self, name: &[u8]) -> Bytes {
        joined(&self.layout.values, name)
    }

    pub(super) fn flag(&self, flag: &str) -> Bytes {
        joined(&self.record, flag)
    }
}

/// Returns the terms of a value in an index that is not sorted.
pub(super) fn plain_terms(text: Option<String>) -> ValueTerms {
    let mut terms = ValueTerms::new();
    terms.extend(text.map(|text| (plain_term(&text), text)));
    terms
}

/// Returns the terms of a value in a sorted index. A generic caller would compile the map again.
pub(super) fn sorted_terms(terms: Vec<(Vec<u8>, String)>) -> ValueTerms {
    ValueTerms::from_iter(terms)
}

impl OpenIndex {
    /// Returns whether a value has a term. One that cannot be decoded may, for another version.
    pub(super) fn may_have(&self, value: Option<&Bytes>, term: &[u8]) -> bool {
        value.is_some_and(|it| (self.terms)(it).map_or(true, |terms| terms.contains_key(term)))
    }
}

/// Returns a term of an index that is not sorted.
pub(super) fn plain_term(text: &str) -> Vec<u8> {
    [escaped(text).as_bytes(), b"/"].concat()
}

/// Returns a text without slashes, so that no term is the start of another one's keys.
fn escaped(text: &str) -> Cow<'_, str> {
    match text.contains(['%', '/']) {
        true => text.replace('%', "%25").replace('/', "%2F").into(),
        false => text.into(),
    }
}

impl<T> Clone for Index<T> {
    fn clone(&self) -> Self {
        Self { keys: self.keys.clone(), terms: self.terms.clone(), function: self.function }
    }
}

impl<T> std::fmt::Debug for Index<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Index").field(&self.keys.layout.entries).finish()
    }
}
