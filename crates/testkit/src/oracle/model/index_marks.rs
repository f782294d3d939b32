//! The marks and flags of indexes in the model, by the table under "Indexes" in
//! `docs/state_machine.md`. The model notes nothing while a command runs. Afterwards it compares
//! each change of the command with each index.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::indexes::{IndexLayout, TRACKED_MAX, joined};
use quorate_kv_api::{
    Caller, Command, DeleteRangeRequest, KvError, OpRequest, TxnRequest, bookkeeping,
};

use super::follow_up::Writes;
use super::{Model, ModelChange};

/// The layouts of the tracked indexes, by the keys of their records.
pub(super) type TrackedIndexes = BTreeMap<Bytes, IndexLayout>;

/// What the changes of a command mean for one index.
#[derive(Default)]
struct IndexDamage {
    /// The names of the values whose marks are put or deleted.
    names: Vec<Bytes>,
    /// Whether one of them is there because of its entry.
    is_stripped: bool,
    is_untidy: bool,
    is_lost: bool,
}

impl Model {
    /// Rejects a caller that may not read and delete all keys of its new indexes, and too many
    /// indexes.
    pub(super) fn check_new_indexes(
        &self,
        caller: &Caller,
        request: &ExtendedRequest,
    ) -> Result<(), KvError> {
        for index in request.indexes() {
            let Some(layout) = &index.layout else { continue };
            let mut txn = TxnRequest::default();
            for prefix in [&layout.values, &layout.entries, &layout.marks, &index.record] {
                let delete = DeleteRangeRequest::prefix(prefix.clone());
                txn.success.push(DeleteRangeRequest { prev_kv: true, ..delete }.into());
            }
            self.check_caller(caller, &txn.into())?;
        }
        let mut offered = BTreeSet::new();
        for index in request.indexes().iter().filter(|index| index.layout.is_some()) {
            let is_full = self.indexes.len() + offered.len() >= TRACKED_MAX;
            if is_full && !self.indexes.contains_key(&index.record) {
                return Err(KvError::TooManyPrefixes { limit: TRACKED_MAX });
            }
            offered.insert(&index.record);
        }
        Ok(())
    }

    /// Returns whether the marks of the running command count for the limits of prefixes.
    pub(super) fn are_marks_limited(&self, command: &Command) -> bool {
        use Command::{Extended, GuardedRestore, Put, Restore, Txn};
        let is_unaware_put = |change: &ModelChange| {
            self.indexes.iter().any(|(record, layout)| {
                change.now.is_some()
                    && change.key.starts_with(&layout.values)
                    && !knows_index(command, record, &change.key)
            })
        };
        self.cluster().version >= LIMITED_SINCE
            && matches!(command, Put(_) | Txn(_) | Extended(_) | Restore(_) | GuardedRestore(_))
            && self.own_changes().iter().any(is_unaware_put)
    }

    /// Returns the marks and flags that follow from the changes of the running command.
    pub(super) fn writes_for_indexes(&self, command: &Command) -> Writes {
        let is_expiry =
            matches!(command, Command::Tick(_) | Command::LeaseExpire(_) | Command::LeaseRevoke(_));
        let still_tracked = self.indexes_after(command, self.own_changes());
        let mut writes = Writes::new();
        for (record, damage) in self.damage_of_indexes(command) {
            let is_already_lost = self.current(&joined(record, "lost")).is_some();
            if is_already_lost || !still_tracked.contains_key(record) {
                continue;
            }
            let mut flags = Vec::new();
            if damage.is_untidy && !is_expiry {
                flags.push("untidy");
            }
            if damage.is_lost {
                flags.push("lost");
            }
            let layout = &self.indexes[record];
            for name in damage.names.iter().filter(|_| !damage.is_lost) {
                let mark = joined(&layout.marks, name);
                if self.current(&joined(&layout.values, name)).is_some() {
                    writes.insert(mark, Some(bookkeeping::marked("")));
                    flags.push("marked");
                } else if self.current(&mark).is_some() {
                    writes.insert(mark, None);
                    flags.push("untidy");
                }
            }
            let lacks_entries = flags.contains(&"marked") || flags.contains(&"lost");
            if damage.is_stripped && lacks_entries && self.cluster().version >= LIMITED_SINCE {
                writes.insert(joined(record, "stripped"), Some(bookkeeping::marked("")));
            }
            let flags = flags.into_iter().map(|flag| joined(record, flag));
            for flag in flags.filter(|flag| self.current(flag).is_none()) {
                writes.insert(flag, Some(bookkeeping::marked("")));
            }
        }
        writes
    }

    /// Returns the indexes that are tracked after these changes of a command.
    pub(super) fn indexes_after(
        &self,
        command: &Command,
        changes: &[ModelChange],
    ) -> TrackedIndexes {
        let mut indexes = self.indexes.clone();
        for change in changes {
            indexes.remove(&change.key);
            let Command::Extended(request) = command else { continue };
            for index in request.indexes().iter().filter(|index| index.record == change.key) {
                if let (Some(layout), Some(_)) = (&index.layout, &change.now) {
                    indexes.insert(index.record.clone(), layout.clone());
                }
            }
        }
        indexes
    }

    /// Plays the changes of the running command again, one after the other.
    fn damage_of_indexes(&self, command: &Command) -> BTreeMap<&Bytes, IndexDamage> {
        let mut all: BTreeMap<&Bytes, IndexDamage> = BTreeMap::new();
        let mut played = Writes::new();
        let mut marks_size = 0;
        for change in self.own_changes() {
            let value_of = |key: &Bytes| match played.get(key) {
                Some(value) => value.clone(),
                None => self.versions.get(key, self.revision).map(|kv| kv.value.clone()),
            };
            for (record, layout) in &self.indexes {
                let damage = all.entry(record).or_default();
                if damage.is_lost {
                    continue;
                }
                let is_aware = knows_index(command, record, &change.key);
                let (name, is_untidy) = judge_change(layout, change, is_aware, value_of);
                damage.is_untidy |= is_untidy;
                if let Some(name) = name {
                    marks_size += layout.marks.len() + name.len() + MARK_OVERHEAD;
                    damage.is_lost = marks_size > MARKS_SIZE_MAX;
                    damage.is_stripped |= !change.key.starts_with(&layout.values);
                    damage.names.push(name);
                }
            }
            played.insert(change.key.clone(), change.now.as_ref().map(|kv| kv.value.clone()));
        }
        all
    }
}

/// Returns the name of the value whose mark a change concerns, and whether the change may leave an
/// outdated entry. `value_of` reads the keys just before that change.
fn judge_change(
    layout: &IndexLayout,
    change: &ModelChange,
    is_aware: bool,
    value_of: impl Fn(&Bytes) -> Option<Bytes>,
) -> (Option<Bytes>, bool) {
    let exists = |prefix: &Bytes, name: &Bytes| value_of(&joined(prefix, name)).is_some();
    if change.key.starts_with(&layout.values) {
        let name = change.key.slice(layout.values.len()..);
        let is_untidy = !is_aware && exists(&layout.values, &name);
        let concerns_mark = match change.now {
            Some(_) => !is_aware,
            None => exists(&layout.marks, &name),
        };
        return (concerns_mark.then_some(name), is_untidy);
    }
    if !change.key.starts_with(&layout.entries) || is_aware {
        return (None, false);
    }
    let old = value_of(&change.key);
    let new = change.now.as_ref().map(|kv| kv.value.clone());
    if old == new {
        return (None, false);
    }
    (old.filter(|name| exists(&layout.values, name)), new.is_some())
}

/// Returns whether a command says that its write of a key knows an index.
fn knows_index(command: &Command, record: &Bytes, key: &Bytes) -> bool {
    let Command::Extended(request) = command else { return false };
    let writes_key = |position: &u32| {
        let op = request.txn.success.get(*position as usize).and_then(|op| op.request.as_ref());
        match op {
            Some(OpRequest::Put(put)) => put.key == key,
            Some(OpRequest::DeleteRange(delete)) => delete.key == key,
            _ => false,
        }
    };
    let mut named = request.indexes().iter().filter(|index| index.record == record);
    named.any(|index| index.ops.is_empty() || index.ops.iter().any(writes_key))
}

/// The cluster version from which the marks of a put count for the limits of prefixes, and a lost
/// entry has a flag.
const LIMITED_SINCE: u32 = 8;

/// The most bytes of the marks of one command, and what each mark counts besides its key.
const MARKS_SIZE_MAX: usize = 8 << 20;
const MARK_OVERHEAD: usize = 160;
