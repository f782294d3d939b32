//! The changes that a call is about: by keys, revisions or times, user and kind.

use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use quorate::error::KvError;
use quorate::history::{At, Change, ChangeKind, History};
use quorate::{Client, Error, Streamed};
use serde::Deserialize;
use serde_json::{Value, json};

use super::failure::Failure;
use super::spans::{Span, requested_spans};
use super::visitor::Visitor;
use super::wire::{self, Binary};

/// One key, or all keys with a prefix.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Subject {
    key: Binary,
    is_prefix: bool,
}

impl Subject {
    /// Returns the keys that the visitor may read, in at least one span.
    pub(super) fn spans(&self, visitor: &Visitor) -> Vec<Span> {
        match self.is_prefix {
            true => requested_spans(visitor, &self.key.0),
            false => vec![Span::key(&self.key.0)],
        }
    }
}

/// A revision, or a time in milliseconds since 1970.
#[derive(Clone, Copy, Deserialize)]
#[serde(untagged)]
pub(super) enum Point {
    Revision(i64),
    Time { time: u64 },
}

impl Point {
    /// Returns the revision. A time that the history does not reach is refused, because an undo
    /// from its start could cover too little, or imported changes of any age.
    pub(super) async fn revision(self, client: &Client) -> Result<i64, Failure> {
        let oldest = match client.revision_at(self).await {
            Err(Error::Refused(KvError::Compacted { compact_revision, .. })) => compact_revision,
            Err(Error::Refused(KvError::UnknownTime { .. })) => 1,
            other => return Ok(other?),
        };
        Err(Failure::invalid(format!(
            "the history does not reach back to that time; its oldest point is revision {oldest}"
        )))
    }
}

impl From<Point> for At {
    fn from(point: Point) -> Self {
        match point {
            Point::Revision(revision) => Self::Revision(revision),
            Point::Time { time } => {
                UNIX_EPOCH.checked_add(Duration::from_millis(time)).map_or(Self::Now, Self::Time)
            }
        }
    }
}

/// The revisions that have changed a subject, or some of them.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Selection {
    #[serde(flatten)]
    pub(super) subject: Subject,
    pub(super) after: Option<Point>,
    pub(super) until: Option<Point>,
    /// Only the revisions of this user.
    user: Option<String>,
    /// Only revisions that have deleted a key.
    #[serde(default)]
    has_deletions: bool,
}

impl Selection {
    pub(super) async fn read(&self, visitor: &Visitor) -> Result<ChangeReader, Failure> {
        let is_reversed = match self.after.zip(self.until) {
            Some((Point::Revision(after), Point::Revision(until))) => until < after,
            Some((Point::Time { time: after }, Point::Time { time: until })) => until < after,
            _ => false,
        };
        if is_reversed {
            return Err(Failure::invalid("the selection ends before it begins"));
        }
        ChangeReader::open(visitor, &self.subject, self.after, self.until).await
    }

    pub(super) fn includes(&self, revision: &RevisionSummary) -> bool {
        (self.user.is_none() || self.user == revision.change.user)
            && (!self.has_deletions || revision.tally.deleted > 0)
    }
}

/// Reads the changes of several spans, the newest first.
pub(super) struct ChangeReader {
    /// The histories that have not ended, each with its next change.
    histories: Vec<(Change, Streamed<History>)>,
}

/// All changes of a subject in one revision.
pub(super) struct RevisionSummary {
    /// One of them.
    pub(super) change: Change,
    pub(super) tally: Tally,
}

impl ChangeReader {
    pub(super) async fn open(
        visitor: &Visitor,
        subject: &Subject,
        after: Option<Point>,
        until: Option<Point>,
    ) -> Result<Self, Failure> {
        let until = match until {
            Some(until) => until.into(),
            None => At::Revision(visitor.client.revision_at(At::Now).await?),
        };
        let mut histories = Vec::new();
        for span in subject.spans(visitor) {
            let history = visitor.client.history(span.keys()).until(until).newest_first();
            let mut changes = after.into_iter().fold(history, History::after).stream();
            histories.extend(changes.try_next().await?.map(|first| (first, changes)));
        }
        Ok(Self { histories })
    }

    /// Returns the revision of the next change.
    pub(super) fn revision(&self) -> Option<i64> {
        self.histories.iter().map(|(change, _)| change.revision).max()
    }

    pub(super) async fn next_change(&mut self) -> Result<Option<Change>, Failure> {
        let indexes = 0..self.histories.len();
        let Some(index) = indexes.max_by_key(|index| self.histories[*index].0.revision) else {
            return Ok(None);
        };
        let (change, rest) = &mut self.histories[index];
        Ok(Some(match rest.try_next().await? {
            Some(next) => std::mem::replace(change, next),
            None => self.histories.remove(index).0,
        }))
    }

    pub(super) async fn next_revision(&mut self) -> Result<Option<RevisionSummary>, Failure> {
        let Some(change) = self.next_change().await? else { return Ok(None) };
        let mut tally = Tally::of(&change);
        while self.revision() == Some(change.revision)
            && let Some(next) = self.next_change().await?
        {
            tally.add(Tally::of(&next));
        }
        Ok(Some(RevisionSummary { change, tally }))
    }
}

/// The counts of some changes.
#[derive(Default)]
pub(super) struct Tally {
    created: u64,
    updated: u64,
    deleted: u64,
    /// The bytes of the keys and values that were written.
    size: u64,
    /// The lowest and the highest key.
    pub(super) keys: Option<(Bytes, Bytes)>,
}

impl Tally {
    pub(super) fn one(kind: ChangeKind, key: &Bytes, value_size: Option<usize>) -> Self {
        Self {
            created: (kind == ChangeKind::Created).into(),
            updated: (kind == ChangeKind::Updated).into(),
            deleted: (kind == ChangeKind::Deleted).into(),
            size: value_size.map_or(0, |size| (key.len() + size) as u64),
            keys: Some((key.clone(), key.clone())),
        }
    }

    fn of(change: &Change) -> Self {
        Self::one(change.kind(), &change.key, change.after.as_ref().map(|kv| kv.value.len()))
    }

    pub(super) fn add(&mut self, other: Self) {
        self.created += other.created;
        self.updated += other.updated;
        self.deleted += other.deleted;
        self.size += other.size;
        let both = self.keys.take().into_iter().chain(other.keys);
        self.keys = both.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)));
    }

    pub(super) fn count(&self) -> u64 {
        self.created + self.updated + self.deleted
    }

    pub(super) fn describe(&self) -> Value {
        let (lowest, highest) = self.keys.clone().unwrap_or_default();
        let common = lowest.iter().zip(&highest).take_while(|(one, other)| one == other).count();
        json!({
            "created": self.created,
            "updated": self.updated,
            "deleted": self.deleted,
            "size": self.size,
            "prefix": wire::binary(&lowest[..common]),
        })
    }
}
