//! The keys that a restore or an undo changes in the model.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kv_api::undo::{ConflictRule, UndoOptions};
use quorate_kv_api::{GuardedRestoreRequest, KeyValue, KvError, RestoreRequest};

use super::Model;
use super::native::check_readable;

/// A key at two revisions.
pub(super) type KeyVersions = (Bytes, Option<KeyValue>, Option<KeyValue>);

/// The keys that may be changed, and the number of all that differ.
type Candidates = (Vec<KeyVersions>, usize);

impl Model {
    pub(super) fn keys_to_restore(&self, request: &RestoreRequest) -> Result<Candidates, KvError> {
        let RestoreRequest { key, range_end, revision, unchanged_since } = request;
        let now = self.revision;
        check_readable(*revision, now, self.compact_revision())?;
        if let Some(revision) = *unchanged_since {
            check_readable(revision, now, self.compact_revision())?;
            let at = |revision| self.versions.span(key, range_end, revision);
            if at(revision).ne(at(now)) {
                return Err(KvError::ChangedSince { revision });
            }
        }
        let wanted = self.differences(key, range_end, now, *revision);
        let count = wanted.len();
        Ok((wanted, count))
    }

    pub(super) fn keys_to_undo(
        &self,
        request: &GuardedRestoreRequest,
        undo: &UndoOptions,
    ) -> Result<Candidates, KvError> {
        let RestoreRequest { key, range_end, .. } = &request.restore;
        // The versions of each key before and after each range that changes it.
        let mut chains: BTreeMap<Bytes, Vec<Option<KeyValue>>> = BTreeMap::new();
        for range in &undo.ranges {
            check_readable(range.last, self.revision, self.compact_revision())?;
            check_readable(range.after, self.revision, self.compact_revision())?;
            for (key, before, after) in self.differences(key, range_end, range.after, range.last) {
                chains.entry(key).or_default().extend([before, after]);
            }
        }
        let mut wanted = Vec::new();
        let mut conflicts = Vec::new();
        let mut count = 0;
        for (key, mut chain) in chains {
            let now = self.versions.get(&key, self.revision).cloned();
            if !self.differs(&now, &chain[0]) {
                continue;
            }
            count += 1;
            chain.push(now.clone());
            let was_marked = self.is_bookkeeping(&key, [&chain[0], &chain[1]], self.moments().last);
            let versions = (key, now, chain[0].clone());
            if was_marked || !self.restores(request, &versions) {
                continue;
            }
            let is_unbroken = chain[1..].chunks(2).all(|pair| !self.differs(&pair[0], &pair[1]));
            let is_named = undo.overwritten.contains(&versions.0);
            match is_unbroken || is_named || undo.conflicts() == ConflictRule::Overwrite {
                true => wanted.push(versions),
                false => conflicts.push(versions.0),
            }
        }
        match conflicts.first().filter(|_| undo.conflicts() == ConflictRule::Refuse) {
            Some(key) => {
                Err(KvError::UndoConflict { key: key.to_vec(), count: conflicts.len() as u64 })
            }
            None => Ok((wanted, count)),
        }
    }

    pub(super) fn restores(&self, request: &GuardedRestoreRequest, versions: &KeyVersions) -> bool {
        let (key, now, old) = versions;
        let moment = self.moments().last;
        let is_leased = [now, old].into_iter().flatten().any(|kv| kv.lease != 0);
        let is_protected =
            (is_leased && !request.includes_leased) || self.is_bookkeeping(key, [now, old], moment);
        old.as_ref().is_none_or(|old| self.can_exist(old, moment))
            && !(self.is_guarded() && is_protected)
    }
}
