//! The time and the user of each revision, as records of the table `meta`.
//!
//! One record stands for a stretch of revisions, and has the last of them in its key. So the first
//! record at or after a revision describes it. Users are noted only when they change, and several
//! such changes share a record.

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::{KvError, TimeMark, prefix_end};
use quorate_storage::{Direction, KeyRange, View, WriteBatch};

use crate::tables::meta::Head;
use crate::{META, RequestError, StoreError};

/// The key of the [`TimelineHead`].
pub(crate) const TIMELINE_KEY: &[u8] = b"timeline";

/// The start of the keys of all stretches, and of timers. These records may be too many for memory,
/// and sort before all others of the table.
pub(crate) const STRETCH_PREFIX: &[u8] = b"@";
const TIMES: &[u8] = b"@time/";
const USERS: &[u8] = b"@user/";

/// The newest part of the timeline.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct TimelineHead {
    #[prost(message, required, tag = "1")]
    pub(crate) last_mark: TimeMark,
    /// The user of all revisions after the last turn; empty for none.
    #[prost(string, tag = "2")]
    user: String,
    /// Only in an export: the last revision of `user`. Another store may add further ones.
    #[prost(int64, tag = "3")]
    exported_at: i64,
    /// The turns that have no record yet.
    #[prost(message, required, tag = "4")]
    recent: AuthorRuns,
    /// The bytes of all restores that were counted against a quota.
    #[prost(uint64, tag = "5")]
    pub(crate) restored_size: u64,
}

/// The record of the users of a stretch, in order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct AuthorRuns {
    #[prost(message, repeated, tag = "1")]
    turns: Vec<AuthorRun>,
}

/// Successive revisions of one user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct AuthorRun {
    #[prost(int64, tag = "1")]
    last: i64,
    /// Empty for none.
    #[prost(string, tag = "2")]
    user: String,
}

impl TimelineHead {
    pub(crate) fn load(record: Option<Bytes>) -> Result<Self, StoreError> {
        Self::decode(record.unwrap_or_default()).map_err(|_| malformed(TIMELINE_KEY))
    }

    /// Returns the record for an export of a store at `revision`.
    pub(crate) fn export(self, revision: i64) -> Bytes {
        Self { exported_at: revision, ..self }.encode_to_vec().into()
    }

    /// Appends the record that an exported head stands for. The turn of its user has ended.
    pub(crate) fn import(mut self, batch: &mut WriteBatch) {
        let last = std::mem::take(&mut self.exported_at);
        if !self.user.is_empty() {
            self.recent.turns.push(AuthorRun { last, user: std::mem::take(&mut self.user) });
        }
        batch.put(META, TIMELINE_KEY, self.encode_to_vec());
    }
}

/// The writer's timeline, and its records since the last write.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    head: TimelineHead,
    has_changed: bool,
    unwritten: Vec<(RowKey, Vec<u8>)>,
}

impl Timeline {
    pub(crate) fn load(view: &dyn View) -> Result<Self, StoreError> {
        let head = TimelineHead::load(view.get(META, TIMELINE_KEY)?)?;
        Ok(Self { head, ..Self::default() })
    }

    /// Records the user of a new revision.
    pub(crate) fn note_user(&mut self, revision: i64, user: &str) {
        if self.head.user == user {
            return;
        }
        self.has_changed = true;
        let last = revision - 1;
        let user = std::mem::replace(&mut self.head.user, user.to_owned());
        let is_long = user.len() > SHARED_NAME_SIZE_MAX;
        let recent = &mut self.head.recent;
        recent.turns.push(AuthorRun { last, user });
        if is_long || recent.turns.len() >= TURNS_MAX {
            self.unwritten.push((row_key(USERS, last), recent.encode_to_vec()));
            recent.turns.clear();
        }
    }

    /// Returns the user of a revision that is not compacted; empty for none. `view` has the records
    /// that were written.
    pub(crate) fn user(&self, view: &dyn View, revision: i64) -> Result<String, StoreError> {
        let first = row_key(USERS, revision);
        let unwritten =
            self.unwritten.iter().find(|(key, _)| key.starts_with(USERS) && *key >= first);
        let runs = match (first_row(view, USERS, revision)?, unwritten) {
            (Some((last, record)), _) => decode_turns(last, record)?,
            (None, Some((_, record))) => decode_turns(revision, record.clone().into())?,
            (None, None) => self.head.recent.clone(),
        };
        let run = runs.turns.into_iter().find(|run| run.last >= revision);
        Ok(run.map_or_else(|| self.head.user.clone(), |run| run.user))
    }

    /// Records a mark. One that adds no revision, such as that of a former leader, is ignored.
    pub(crate) fn mark(&mut self, mark: &TimeMark, head: &Head) {
        let last = self.head.last_mark;
        let first = (last.revision + 1).max(head.compact_revision);
        if (first..=head.revision).contains(&mark.revision) {
            self.has_changed = true;
            let size = last.size.saturating_add(mark.size);
            self.head.last_mark = TimeMark { after: mark.after.max(last.revision), size, ..*mark };
            let record = self.head.last_mark.encode_to_vec();
            self.unwritten.push((row_key(TIMES, mark.revision), record));
        }
    }

    pub(crate) fn restored_size(&self) -> u64 {
        self.head.restored_size
    }

    pub(crate) fn note_restore(&mut self, size: u64) {
        self.has_changed |= size > 0;
        self.head.restored_size = self.head.restored_size.saturating_add(size);
    }

    /// Appends the new records to `batch`.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) {
        if !std::mem::take(&mut self.has_changed) {
            return;
        }
        for (key, record) in self.unwritten.drain(..) {
            batch.put(META, key, record);
        }
        batch.put(META, TIMELINE_KEY, self.head.encode_to_vec());
    }
}

/// Looks up times and users in one view. It remembers the last stretches.
pub(crate) struct TimelineReader<'a> {
    view: &'a dyn View,
    /// The revisions for which the response holds, and the response.
    mark: Option<(AuthorStretch, Option<TimeMark>)>,
    users: Option<(AuthorStretch, TimelineHead)>,
}

type AuthorStretch = std::ops::RangeInclusive<i64>;

impl<'a> TimelineReader<'a> {
    pub(crate) fn new(view: &'a dyn View) -> Self {
        Self { view, mark: None, users: None }
    }

    /// Returns the mark that gives the time of a revision.
    pub(crate) fn mark(&mut self, revision: i64) -> Result<Option<TimeMark>, StoreError> {
        if let Some((_, mark)) = self.mark.as_ref().filter(|(it, _)| it.contains(&revision)) {
            return Ok(*mark);
        }
        let known = match first_mark(self.view, revision)? {
            Some(mark) if mark.after < revision => (mark.after + 1..=mark.revision, Some(mark)),
            Some(mark) => (revision..=mark.after.min(mark.revision), None),
            None => (revision..=i64::MAX, None),
        };
        Ok(self.mark.insert(known).1)
    }

    /// Returns the user of a revision.
    pub(crate) fn user(&mut self, revision: i64) -> Result<Option<String>, StoreError> {
        let known = self.users.take().filter(|(stretch, _)| stretch.contains(&revision));
        let known = known.map_or_else(|| self.read_users(revision), Ok)?;
        let (_, users) = self.users.insert(known);
        let turn = users.recent.turns.iter().find(|turn| turn.last >= revision);
        let user = turn.map_or(&users.user, |turn| &turn.user);
        Ok((!user.is_empty()).then(|| user.clone()))
    }

    /// Reads the record with the user of a revision, in the form of a head.
    fn read_users(&self, revision: i64) -> Result<(AuthorStretch, TimelineHead), StoreError> {
        let (last, users) = match first_row(self.view, USERS, revision)? {
            Some((last, record)) => {
                (last, TimelineHead { recent: decode_turns(last, record)?, ..Default::default() })
            }
            None => (i64::MAX, TimelineHead::load(self.view.get(META, TIMELINE_KEY)?)?),
        };
        let first = users.recent.turns.first().map_or(revision, |turn| turn.last.min(revision));
        Ok((first..=last, users))
    }
}

/// Returns the revision of the last mark that is not later than `time_us`.
pub(crate) fn revision_at(view: &dyn View, head: &Head, time_us: u64) -> Result<i64, RequestError> {
    if let Some(mark) = last_mark_with(view, head, |mark| mark.time_us <= time_us)? {
        return Ok(mark.revision);
    }
    let compact_revision = head.compact_revision;
    if compact_revision > 1 {
        let requested = compact_revision - 1;
        return Err(KvError::Compacted { requested, compact_revision }.into());
    }
    Err(KvError::UnknownTime { oldest: first_mark(view, 0)?.map(|mark| mark.time()) }.into())
}

/// Searches the marks that are not compacted, in logarithmic time. `holds` should be true for the
/// older marks only. If it is not, because a clock was set back, the result is a mark for which it
/// is true.
pub(crate) fn last_mark_with(
    view: &dyn View,
    head: &Head,
    holds: impl Fn(&TimeMark) -> bool,
) -> Result<Option<TimeMark>, StoreError> {
    let mut first = head.compact_revision.max(0);
    let mut last = head.revision;
    let mut found = None;
    while first <= last {
        let middle = first.midpoint(last);
        match first_mark(view, middle)?.filter(|mark| mark.revision <= last && holds(mark)) {
            Some(mark) => {
                first = mark.revision + 1;
                found = Some(mark);
            }
            None => last = middle - 1,
        }
    }
    Ok(found)
}

/// The progress of removing compacted stretches: the next revision of the times and of the users.
#[derive(Debug, Default)]
pub(crate) struct TrimProgress([i64; 2]);

impl TrimProgress {
    /// Appends the removal of some stretches that end before `compact_revision`. Returns the
    /// progress after `batch` is written.
    pub(crate) fn step(
        &self,
        view: &dyn View,
        compact_revision: i64,
        batch: &mut WriteBatch,
    ) -> Result<Self, StoreError> {
        let mut progress = Self(self.0);
        for (kind, next) in [TIMES, USERS].into_iter().zip(&mut progress.0) {
            let key = |revision| Bytes::copy_from_slice(&row_key(kind, revision));
            let range = KeyRange::new(key(*next), key(compact_revision.max(*next)));
            for row in view.scan(META, &range, Direction::Forward).take(TRIMMED_MAX) {
                let (key, _) = row?;
                *next = revision_of(&key)? + 1;
                batch.delete(META, key);
            }
        }
        Ok(progress)
    }
}

/// Checks the record of a stretch.
pub(crate) fn check_stretch(key: &[u8], record: Bytes) -> Result<(), StoreError> {
    let revision = revision_of(key)?;
    if key == row_key(USERS, revision) {
        return decode_turns(revision, record).map(|_| ());
    }
    decode_mark(revision, record)?;
    if key == row_key(TIMES, revision) { Ok(()) } else { Err(malformed(key)) }
}

pub(crate) fn first_mark(view: &dyn View, revision: i64) -> Result<Option<TimeMark>, StoreError> {
    let row = first_row(view, TIMES, revision)?;
    row.map(|(revision, record)| decode_mark(revision, record)).transpose()
}

fn decode_turns(revision: i64, record: Bytes) -> Result<AuthorRuns, StoreError> {
    AuthorRuns::decode(record).map_err(|_| malformed(&row_key(USERS, revision)))
}

fn decode_mark(revision: i64, record: Bytes) -> Result<TimeMark, StoreError> {
    let mark = TimeMark::decode(record).ok().filter(|mark| mark.revision == revision);
    mark.ok_or_else(|| malformed(&row_key(TIMES, revision)))
}

/// Returns the first record of a kind at or after a revision, with its own revision.
fn first_row(
    view: &dyn View,
    kind: &[u8],
    revision: i64,
) -> Result<Option<(i64, Bytes)>, StoreError> {
    let range = KeyRange::new(row_key(kind, revision).to_vec(), prefix_end(kind));
    let row = view.scan(META, &range, Direction::Forward).next().transpose()?;
    row.map(|(key, record)| Ok((revision_of(&key)?, record))).transpose()
}

type RowKey = [u8; TIMES.len() + 8];

fn row_key(kind: &[u8], revision: i64) -> RowKey {
    let mut key = RowKey::default();
    key[..TIMES.len()].copy_from_slice(kind);
    key[TIMES.len()..].copy_from_slice(&revision.to_be_bytes());
    key
}

fn revision_of(key: &[u8]) -> Result<i64, StoreError> {
    let revision = key.last_chunk().map(|bytes| i64::from_be_bytes(*bytes));
    revision.filter(|revision| (0..i64::MAX).contains(revision)).ok_or_else(|| malformed(key))
}

fn malformed(key: &[u8]) -> StoreError {
    StoreError::corrupt(META, key, "record of the timeline is malformed")
}

/// The number of turns in a record. The head is written with fewer in each run that adds one.
const TURNS_MAX: usize = 32;

/// A longer name ends its record, which keeps the head small.
const SHARED_NAME_SIZE_MAX: usize = 128;

/// The number of records of each kind that one step of garbage collection removes.
const TRIMMED_MAX: usize = 200;

const _: () = assert!(TIMES.len() == USERS.len(), "both kinds share the type of their keys");
