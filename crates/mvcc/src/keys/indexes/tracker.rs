//! Marks the values that a command changes without their entries, and the values whose entries it
//! takes; see "Indexes" in `docs/state_machine.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::indexes::{IndexLayout, LOST, MARKED, STRIPPED, TRACKED_MAX, UNTIDY, joined};
use quorate_kv_api::{Command, KvError, OpRequest, TxnRequest, bookkeeping};

use crate::StoreError;
use crate::keys::FollowUp;
use crate::keys::source::Source;

/// The tracked indexes, and what the running command means for them.
#[derive(Debug, Default)]
pub(crate) struct IndexTracker {
    /// By the keys of their records.
    layouts: BTreeMap<Bytes, IndexLayout>,
    /// The keys of the records, sorted, so that those in a range are counted without a visit.
    sorted: Vec<Bytes>,
    /// The keys of the records, by the prefixes of values and of entries.
    records: BTreeMap<Bytes, Vec<Bytes>>,
    running: Option<Box<CommandNotes>>,
    /// The records that the running command knows, each with a key that the command writes, or with
    /// `None` for all such keys. Sorted.
    kept: Vec<(Bytes, Option<Bytes>)>,
}

/// What the running command has done. The maps are by the keys of records.
#[derive(Debug, Default)]
struct CommandNotes {
    /// The layouts that are tracked if the command puts their records.
    offered: BTreeMap<Bytes, IndexLayout>,
    /// The layouts of the changed records; `None` ends the tracking.
    layouts: BTreeMap<Bytes, Option<IndexLayout>>,
    indexes: BTreeMap<Bytes, IndexNotes>,
    /// Whether the command has put a value without its entries.
    has_unkept_put: bool,
    /// The memory of all marks.
    size: usize,
}

#[derive(Debug, Default)]
struct IndexNotes {
    /// The names of the values whose marks are put or deleted.
    names: BTreeSet<Bytes>,
    /// Whether one of them has lost an entry.
    is_stripped: bool,
    is_untidy: bool,
    is_lost: bool,
}

impl IndexTracker {
    /// Returns whether no change of a key concerns the tracker.
    pub(crate) fn is_idle(&self) -> bool {
        self.layouts.is_empty() && self.running.is_none()
    }

    /// Returns the keys of the records of all tracked indexes, sorted.
    pub(crate) fn tracked(&self) -> &[Bytes] {
        &self.sorted
    }

    /// Returns whether the marks of the running command count for the limits of prefixes.
    ///
    /// The marks count if a caller has put values, which a caller can do without end. A deletion or
    /// an expiry must pass in a prefix that is full, and so must the steps of jobs and deliveries.
    pub(crate) fn are_marks_limited(&self, command: Option<&Command>) -> bool {
        let is_limited = matches!(
            command,
            Some(
                Command::Put(_)
                    | Command::Txn(_)
                    | Command::Extended(_)
                    | Command::Restore(_)
                    | Command::GuardedRestore(_)
            )
        );
        is_limited && self.running.as_ref().is_some_and(|running| running.has_unkept_put)
    }

    /// Begins the tracking of an index, or replaces its layout.
    pub(super) fn track(&mut self, record: &[u8], layout: &IndexLayout) {
        self.untrack(record);
        // Copied, so that the keys do not keep a log entry in memory.
        let record = Bytes::copy_from_slice(record);
        let layout = IndexLayout {
            values: Bytes::copy_from_slice(&layout.values),
            entries: Bytes::copy_from_slice(&layout.entries),
            marks: Bytes::copy_from_slice(&layout.marks),
        };
        for prefix in [&layout.values, &layout.entries] {
            let records = self.records.entry(prefix.clone()).or_default();
            records.insert(records.partition_point(|other| *other < record), record.clone());
        }
        self.sorted.insert(self.sorted.partition_point(|other| *other < record), record.clone());
        self.layouts.insert(record, layout);
    }

    fn untrack(&mut self, record: &[u8]) {
        if let Ok(position) = self.sorted.binary_search_by(|key| key[..].cmp(record)) {
            self.sorted.remove(position);
        }
        let Some(layout) = self.layouts.remove(record) else { return };
        for prefix in [layout.values, layout.entries] {
            let mut others = self.records.remove(&prefix).unwrap_or_default();
            others.retain(|other| other != record);
            if !others.is_empty() {
                self.records.insert(prefix, others);
            }
        }
    }

    /// Notes which indexes the writer of a transaction knows. Refuses too many new indexes.
    pub(crate) fn note_known_indexes(&mut self, request: &ExtendedRequest) -> Result<(), KvError> {
        for index in request.indexes() {
            if index.ops.is_empty() {
                self.kept.push((index.record.clone(), None));
            }
            for position in &index.ops {
                if let Some(key) = written_key(&request.txn, *position) {
                    self.kept.push((index.record.clone(), Some(key.clone())));
                }
            }
            let Some(layout) = &index.layout else { continue };
            let running = self.running.get_or_insert_default();
            if self.layouts.len() + running.offered.len() >= TRACKED_MAX
                && !self.layouts.contains_key(&index.record)
            {
                return Err(KvError::TooManyPrefixes { limit: TRACKED_MAX });
            }
            running.offered.insert(index.record.clone(), layout.clone());
        }
        self.kept.sort_unstable();
        Ok(())
    }

    /// Notes the new value of any key, or its deletion, before `keys` has that change.
    pub(crate) fn note_change(
        &mut self,
        keys: &impl Source,
        key: &Bytes,
        new: Option<&Bytes>,
    ) -> Result<(), StoreError> {
        let offered = self.running.as_ref().and_then(|running| running.offered.get(key)).cloned();
        if offered.is_some() || self.layouts.contains_key(key) {
            let layout = if new.is_some() { offered } else { None };
            self.running.get_or_insert_default().layouts.insert(key.clone(), layout);
        }
        for record in covering_records(&self.records, key) {
            let is_kept = self.is_kept(record, Some(key)) || self.is_kept(record, None);
            if is_kept && new.is_some() {
                continue;
            }
            let running = self.running.get_or_insert_default();
            let layout = &self.layouts[record];
            running.has_unkept_put |= new.is_some() && key.starts_with(&layout.values);
            let notes = running.indexes.entry(record.clone()).or_default();
            if notes.is_lost {
                continue;
            }
            let name = match key.strip_prefix(&layout.values[..]) {
                Some(name) => notes.note_value(keys, layout, (key, name), new, is_kept)?,
                None if is_kept => None,
                None => notes.note_entry(keys, layout, key, new)?,
            };
            let Some(name) = name else { continue };
            running.size += layout.marks.len() + name.len() + MARK_OVERHEAD;
            notes.is_lost = running.size > MARKS_SIZE_MAX;
            notes.names.insert(name);
        }
        Ok(())
    }

    fn is_kept(&self, record: &Bytes, key: Option<&Bytes>) -> bool {
        let wanted = (record, key);
        self.kept.binary_search_by_key(&wanted, |(record, key)| (record, key.as_ref())).is_ok()
    }

    /// Returns the marks and flags that follow from the noted changes of `command`.
    pub(crate) fn marks_and_flags(
        &self,
        keys: &impl Source,
        command: Option<&Command>,
        has_guards: bool,
    ) -> Result<FollowUp, StoreError> {
        let mut writes = FollowUp::new();
        let Some(running) = &self.running else { return Ok(writes) };
        // Entries end with their values, unless those values are marked.
        let is_expiry = matches!(
            command,
            Some(Command::Tick(_) | Command::LeaseExpire(_) | Command::LeaseRevoke(_))
        );
        for (record, notes) in &running.indexes {
            let is_unaffected = notes.names.is_empty() && !notes.is_untidy;
            let ends_tracking = running.layouts.get(record) == Some(&None);
            if is_unaffected || ends_tracking || keys.is_live(&joined(record, LOST))? {
                continue;
            }
            let mut flags = match notes.is_lost {
                true => BTreeSet::from([LOST]),
                false => notes.write_marks(keys, &self.layouts[record], &mut writes)?,
            };
            let lacks_entries = notes.is_lost || flags.contains(MARKED);
            if has_guards && notes.is_stripped && lacks_entries {
                writes.insert(joined(record, STRIPPED), Some(bookkeeping::marked("")));
            }
            if notes.is_untidy && !is_expiry {
                flags.insert(UNTIDY);
            }
            for flag in flags.into_iter().map(|flag| joined(record, flag)) {
                if !keys.is_live(&flag)? {
                    writes.insert(flag, Some(bookkeeping::marked("")));
                }
            }
        }
        Ok(writes)
    }

    /// Ends the running command. Returns the layouts that the command has changed.
    pub(super) fn end_command(&mut self, is_applied: bool) -> BTreeMap<Bytes, Option<IndexLayout>> {
        self.kept.clear();
        self.kept.shrink_to(KEPT_CAPACITY);
        let layouts = match self.running.take() {
            Some(running) if is_applied => running.layouts,
            _ => return BTreeMap::new(),
        };
        for (record, layout) in &layouts {
            match layout {
                Some(layout) => self.track(record, layout),
                None => self.untrack(record),
            }
        }
        layouts
    }
}

impl IndexNotes {
    /// Notes the change of a value. Returns its name if its mark may have to change.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M492))]
    fn note_value(
        &mut self,
        keys: &impl Source,
        layout: &IndexLayout,
        (key, name): (&[u8], &[u8]),
        new: Option<&Bytes>,
        is_kept: bool,
    ) -> Result<Option<Bytes>, StoreError> {
        self.is_untidy |= !is_kept && keys.is_live(key)?;
        let changes_mark = match new {
            None => keys.is_live(&joined(&layout.marks, name))?,
            Some(_) => !is_kept,
        };
        Ok(changes_mark.then(|| Bytes::copy_from_slice(name)))
    }

    /// Notes that a writer which lacks the index changes an entry. Returns the name of the value
    /// that loses the entry.
    fn note_entry(
        &mut self,
        keys: &impl Source,
        layout: &IndexLayout,
        key: &[u8],
        new: Option<&Bytes>,
    ) -> Result<Option<Bytes>, StoreError> {
        let old = keys.live_value(key)?;
        self.is_untidy |= new.is_some() && new != old.as_ref();
        let Some(name) = old.filter(|old| Some(old) != new) else { return Ok(None) };
        let has_value = keys.is_live(&joined(&layout.values, &name))?;
        self.is_stripped |= has_value;
        Ok(has_value.then(|| Bytes::copy_from_slice(&name)))
    }

    /// Adds the changes of marks to `writes`. Returns the flags that those changes need.
    fn write_marks(
        &self,
        keys: &impl Source,
        layout: &IndexLayout,
        writes: &mut FollowUp,
    ) -> Result<BTreeSet<&'static str>, StoreError> {
        let mut flags = BTreeSet::new();
        for name in &self.names {
            let mark = joined(&layout.marks, name);
            if keys.is_live(&joined(&layout.values, name))? {
                writes.insert(mark, Some(bookkeeping::marked("")));
                flags.insert(MARKED);
            } else if keys.is_live(&mark)? {
                writes.insert(mark, None);
                flags.insert(UNTIDY);
            }
        }
        Ok(flags)
    }
}

/// Returns the key of the put or the deletion at a position in the branch for success.
fn written_key(txn: &TxnRequest, position: u32) -> Option<&Bytes> {
    match txn.success.get(position as usize)?.request.as_ref()? {
        OpRequest::Put(put) => Some(&put.key),
        OpRequest::DeleteRange(delete) => Some(&delete.key),
        OpRequest::Range(_) | OpRequest::Txn(_) => None,
    }
}

/// Returns the records under all prefixes of a key, the longest prefix first.
fn covering_records<'a>(
    records: &'a BTreeMap<Bytes, Vec<Bytes>>,
    mut key: &[u8],
) -> impl Iterator<Item = &'a Bytes> {
    let next = move || {
        if key.is_empty() {
            return None;
        }
        let up_to = (Bound::Unbounded, Bound::Included(key));
        let (prefix, own) = records.range::<[u8], _>(up_to).next_back()?;
        let common = prefix.iter().zip(key).take_while(|(one, other)| one == other).count();
        let covers = common == prefix.len();
        key = &key[..common.saturating_sub(covers.into())];
        Some(if covers { &own[..] } else { &[] })
    };
    std::iter::from_fn(next).flatten()
}

/// A command that would need more memory for its marks, about 40,000, loses the index instead.
const MARKS_SIZE_MAX: usize = 8 << 20;
const MARK_OVERHEAD: usize = 160;

/// The memory for so many keys stays for the next command.
const KEPT_CAPACITY: usize = 256;
