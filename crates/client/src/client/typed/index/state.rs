//! The state of an index in the store: its record, its cursor and its flags.

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::indexes::{INDEXES_VERSION, LOST, MARKED, UNTIDY};
use quorate_kv_api::{KeyValue, bookkeeping};

use super::view::PinnedView;
use super::{IndexKeys, OpenIndex};
use crate::client::Client;
use crate::client::error::Error;
use crate::client::recipes::RecipeError;
use crate::client::request::Range;

/// The key of the cursor, after that of the record.
pub(super) const CURSOR: &str = "cursor";
/// A flag: the entries are not those of release 0.1.2. A restore brings it back with them.
pub(super) const KNOWN: &str = "known";
/// A flag: the index may have shared entries.
pub(in crate::client::typed) const SHARED: &str = "shared";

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
    /// Whether it has been built before, so that writers rely on its constraint.
    #[prost(bool, tag = "4")]
    pub(super) is_established: bool,
    /// The prefix of the values, in the namespace of its builder.
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) values: Bytes,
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
        keys: &IndexKeys,
        stored: Option<&[KeyValue]>,
    ) -> Result<Self, Error> {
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
                Some(LOST) => state.is_lost = true,
                _ => {}
            }
        }
        let [own, other] = [&keys.layout.values, &state.record.values];
        if !own.ends_with(other) && !other.ends_with(own) {
            let reason = format!(
                "its index {:?} belongs to the values below \"{}\"",
                keys.name,
                other.escape_ascii()
            );
            return Err(RecipeError::invalid("prefix of indexes", reason));
        }
        Ok(state)
    }

    /// Returns whether the index must be built from the start.
    pub(in crate::client::typed) fn needs_begin(&self, client: &Client) -> bool {
        let is_going = match self.record.built {
            0 => self.created > 0 && self.cursor.is_some(),
            built => built == self.created,
        };
        let lacks_marks =
            !self.record.is_tracked && client.backend.cluster_version() >= INDEXES_VERSION;
        !self.is_hidden && (!is_going || self.is_lost || lacks_marks)
    }

    /// Returns whether each value has its entries or a mark.
    pub(in crate::client::typed) fn is_built(&self, client: &Client) -> bool {
        self.record.built > 0 && !self.needs_begin(client)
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
        Ok((
            PinnedView { client: self.client.clone(), revision },
            IndexState::of(&self.keys, stored.as_deref())?,
        ))
    }
}

pub(super) fn unless_denied<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    result
        .map(Some)
        .or_else(|error| if error.is_permission_denied() { Ok(None) } else { Err(error) })
}
