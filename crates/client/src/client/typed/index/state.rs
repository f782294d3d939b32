//! The state of an index in the store: its record, its cursor and its flags.

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::indexes::{LOST, MARKED, UNTIDY};
use quorate_kv_api::{KeyValue, bookkeeping};

use super::view::PinnedView;
use super::{IndexKeys, OpenIndex};
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::Range;

/// The key of the cursor, after that of the record.
pub(super) const CURSOR: &str = "cursor";
/// A flag: the entries are not those of release 0.1.2. A restore brings it back with them.
pub(super) const KNOWN: &str = "known";
/// A flag: the index may have shared entries.
pub(in crate::client::typed) const SHARED: &str = "shared";
/// A flag: another form of the index was dropped in favour of this one.
pub(in crate::client::typed) const SUCCESSOR: &str = "successor";

#[derive(Clone, Default)]
pub(in crate::client::typed) struct IndexState {
    pub(super) record: IndexRecord,
    /// The create revision and the mod revision of the record; 0 without one.
    pub(super) created: i64,
    pub(super) changed: i64,
    pub(in crate::client::typed) cursor: Option<BuildCursor>,
    pub(super) cursor_changed: i64,
    pub(in crate::client::typed) is_marked: bool,
    pub(in crate::client::typed) is_shared: bool,
    pub(super) is_untidy: bool,
    pub(super) is_lost: bool,
    pub(super) is_known: bool,
    pub(in crate::client::typed) is_successor: bool,
    /// Whether the caller may not read all this.
    pub(in crate::client::typed) is_hidden: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct IndexRecord {
    /// Whether the state machine puts marks.
    #[prost(bool, tag = "1")]
    pub(super) is_tracked: bool,
    /// Whether queries use the entries: after the build, and during it if release 0.1.2 did.
    #[prost(bool, tag = "2")]
    pub(super) is_served: bool,
    /// The create revision of the record once all values were visited. A copy has another one.
    #[prost(int64, tag = "3")]
    pub(super) built: i64,
    /// Whether it has been built before. Writers of release 0.1.4 wait for a build only then.
    #[prost(bool, tag = "4")]
    pub(super) is_established: bool,
    /// The prefix of the values, in the namespace of its builder.
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) values: Bytes,
    /// The key of the record itself, in the same namespace. Release 0.1.3 leaves it empty.
    #[prost(bytes = "bytes", tag = "6")]
    pub(super) key: Bytes,
}

impl IndexRecord {
    /// Returns whether the index was built for the values of `keys`. Its builder may have had
    /// another namespace, and so have seen a longer or a shorter start of both keys.
    fn is_for(&self, keys: &IndexKeys, namespace: &[u8]) -> bool {
        let values = &keys.layout.values;
        if !self.key.is_empty() {
            return after_common_start(&self.values, &self.key)
                == after_common_start(values, &keys.record);
        }
        if self.values.is_empty() || self.values == values {
            return true;
        }
        // What precedes the recorded prefix was the builder's namespace, so it has the record too.
        let whole_values = [namespace, values].concat();
        let whole_record = [namespace, &keys.record].concat();
        whole_values.strip_suffix(&self.values[..]).is_some_and(|it| whole_record.starts_with(it))
    }
}

fn after_common_start<'a>(one: &'a [u8], other: &'a [u8]) -> (&'a [u8], &'a [u8]) {
    let common = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    (&one[common..], &other[common..])
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::client::typed) struct BuildCursor {
    /// Whether it visits the entries instead of the values.
    #[prost(bool, tag = "1")]
    pub(in crate::client::typed) is_tidying: bool,
    /// The last key that was visited, without its prefix.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub(super) last: Option<Bytes>,
    #[prost(uint64, tag = "3")]
    pub(in crate::client::typed) count: u64,
}

impl IndexState {
    /// Picks the state of an index from some keys, which are `None` without the permission.
    pub(in crate::client::typed) fn of(
        index: &OpenIndex,
        stored: Option<&[KeyValue]>,
    ) -> Result<Self, Error> {
        let keys = &index.keys;
        let mut state = Self { is_hidden: stored.is_none(), ..Self::default() };
        for kv in stored.unwrap_or_default() {
            let value = || kv.value.slice_ref(bookkeeping::unmarked(&kv.value));
            match kv.key.strip_prefix(&keys.record[..]).and_then(|it| str::from_utf8(it).ok()) {
                Some("") => {
                    state.record = IndexRecord::decode(value()).unwrap_or_default();
                    state.created = kv.create_revision;
                    state.changed = kv.mod_revision;
                }
                Some(CURSOR) => {
                    state.cursor = Some(BuildCursor::decode(value()).unwrap_or_default());
                    state.cursor_changed = kv.mod_revision;
                }
                Some(MARKED) => state.is_marked = true,
                Some(SHARED) => state.is_shared = true,
                Some(UNTIDY) => state.is_untidy = true,
                Some(KNOWN) => state.is_known = true,
                Some(SUCCESSOR) => state.is_successor = true,
                Some(LOST) => state.is_lost = true,
                _ => {}
            }
        }
        if !state.record.is_for(keys, index.client.namespace.as_deref().unwrap_or_default()) {
            let reason = format!(
                "its index {:?} belongs to the values below \"{}\"",
                keys.name,
                state.record.values.escape_ascii()
            );
            return Err(RecipeError::invalid("prefix of indexes", reason));
        }
        Ok(state)
    }

    /// Returns whether the index must be built from the start.
    pub(in crate::client::typed) fn needs_begin(&self) -> bool {
        let is_going = match self.record.built {
            0 => self.created > 0 && self.cursor.is_some(),
            built => built == self.created,
        };
        !self.is_hidden && (!is_going || self.is_lost || !self.record.is_tracked)
    }

    /// Returns whether each value has its entries or a mark.
    pub(in crate::client::typed) fn is_built(&self) -> bool {
        self.record.built > 0 && !self.needs_begin()
    }

    /// Returns whether a build or a rebuild has values left to visit.
    pub(super) fn is_visiting_values(&self) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| !cursor.is_tidying)
    }

    pub(super) fn has_work(&self) -> bool {
        self.cursor.is_some() || self.is_marked || self.is_shared || self.is_untidy
    }
}

impl OpenIndex {
    /// Reads the state at a revision; 0 means the newest one.
    pub(in crate::client::typed) async fn state(
        &self,
        revision: i64,
    ) -> Result<(PinnedView, IndexState), Error> {
        let found = self.client.range(Range::prefix(self.keys.record.clone()).revision(revision));
        let (newest, stored) = match unless_denied(found.await)? {
            Some(found) => (found.header.revision, Some(found.kvs)),
            None => (self.client.confirm_revision().await?, None),
        };
        let revision = if revision > 0 { revision } else { newest };
        let state = IndexState::of(self, stored.as_deref())?;
        Ok((PinnedView { client: self.client.clone(), revision }, state))
    }
}

pub(super) fn unless_denied<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    result
        .map(Some)
        .or_else(|error| if error.is_permission_denied() { Ok(None) } else { Err(error) })
}
