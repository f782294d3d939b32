//! The first keys of ranges that a run of commands consumes from the front. Beginning a scan takes
//! longer than all else in the claim of a job, so the claims of a run share one.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_kv_api::key_after;
use quorate_storage::{Direction, KeyRange, StorageError, View};
use quorate_types::backports::pop_front_if;

use crate::LIVE;
use crate::keys::record::LiveRecord;
use crate::keys::rows::RowChanges;

/// Valid for one view and the changes above it. It never changes a result.
#[derive(Default)]
pub(crate) struct RangeFronts(VecDeque<RangeFront>);

struct RangeFront {
    range: KeyRange,
    /// No key of the range is before this one.
    first: Bytes,
    /// The next rows of the view, and where further ones begin.
    written: VecDeque<(Bytes, Bytes)>,
    unread: Option<Bytes>,
}

impl RangeFronts {
    /// Returns the first row of a range of `live`.
    pub(crate) fn first(
        &mut self,
        view: &dyn View,
        changes: &RowChanges<LiveRecord>,
        range: &KeyRange,
    ) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        let position = self.0.iter().position(|front| front.range == *range).unwrap_or_else(|| {
            self.0.truncate(FRONTS_MAX - 1);
            let first = range.start.clone();
            let unread = Some(first.clone());
            self.0.push_front(RangeFront {
                range: range.clone(),
                first,
                written: [].into(),
                unread,
            });
            0
        });
        let front = &mut self.0[position];
        let unchanged = front.first_unchanged(view, changes)?;
        let rest = KeyRange { start: front.first.clone(), end: range.end.clone() };
        let found =
            changes.above(Box::new(unchanged.into_iter().map(Ok)), &rest).next().transpose()?;
        if let Some(first) = found.as_ref().map(|(key, _)| key).or(range.end.as_ref()) {
            front.first = first.clone();
        }
        Ok(found)
    }

    /// Notes that a key has got a value.
    pub(crate) fn note_put(&mut self, key: &Bytes) {
        for front in self.0.iter_mut().filter(|it| (&it.range.start..&it.first).contains(&key)) {
            front.first = key.clone();
        }
    }
}

impl RangeFront {
    fn first_unchanged(
        &mut self,
        view: &dyn View,
        changes: &RowChanges<LiveRecord>,
    ) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        loop {
            while pop_front_if(&mut self.written, |(key, _)| changes.get(key).is_some()).is_some() {
            }
            let Some(start) = self.unread.take_if(|_| self.written.is_empty()) else {
                return Ok(self.written.front().cloned());
            };
            let rest = KeyRange { start, end: self.range.end.clone() };
            for row in view.scan(LIVE, &rest, Direction::Forward).take(ROWS_PER_SCAN) {
                self.written.push_back(row?);
            }
            self.unread = self.written.get(ROWS_PER_SCAN - 1).map(|(key, _)| key_after(key));
        }
    }
}

/// Each put is compared with all of them.
const FRONTS_MAX: usize = 16;

const ROWS_PER_SCAN: usize = 16;
