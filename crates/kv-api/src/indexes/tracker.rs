//! Marks the values that a command changes without their entries, and those whose entries it takes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::{IndexLayout, LOST, MARKED, TRACKED_MAX, UNTIDY, joined};
use crate::extended::ExtendedRequest;
use crate::follow_up::{FollowUp, LiveKeys};
use crate::protocol::Command;
use crate::{KvError, OpRequest, bookkeeping};

/// The tracked indexes, and what the running command means for them.
#[derive(Debug, Default)]
pub struct IndexTracker {
    /// By the keys of their records.
    layouts: BTreeMap<Bytes, IndexLayout>,
    /// Those keys, sorted, so that the ones in a range are counted without visiting them.
    sorted: Vec<Bytes>,
    /// Those keys, by the prefixes of values and of entries.
    records: BTreeMap<Bytes, Vec<Bytes>>,
    running: Option<Box<CommandNotes>>,
    /// The records that the running command knows, each with one of its keys or `None` for all.
    /// Sorted.
    kept: Vec<(Bytes, Option<Bytes>)>,
}

/// All by the keys of records.
#[derive(Debug, Default)]
struct CommandNotes {
    offered: BTreeMap<Bytes, IndexLayout>,
    layouts: BTreeMap<Bytes, Option<IndexLayout>>,
    indexes: BTreeMap<Bytes, IndexNotes>,
    /// Whether the command has put a value without its entries.
    has_unkept_put: bool,
    /// The memory of all marks.
    size: usize,
}

#[derive(Debug, Default)]
struct IndexNotes {
    /// The values whose marks are put, or deleted with them.
    names: BTreeSet<Bytes>,
    is_untidy: bool,
    is_lost: bool,
}

impl IndexTracker {
    /// Returns whether no change concerns it.
    pub fn is_idle(&self) -> bool {
        self.layouts.is_empty() && self.running.is_none()
    }

    /// Returns the keys of the records of all tracked indexes, sorted.
    pub fn tracked(&self) -> &[Bytes] {
        &self.sorted
    }

    /// Returns whether the marks of the running command count for the limits of prefixes.
    ///
    /// They do if a caller has put values, which it can do without end. A deletion or an expiry
    /// must pass in a prefix that is full, and so must the steps of jobs and deliveries.
    pub fn are_marks_limited(&self, command: Option<&Command>) -> bool {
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

    /// Begins or ends the tracking of an index.
    pub fn set(&mut self, record: &[u8], layout: Option<&IndexLayout>) {
        if let Ok(position) = self.sorted.binary_search_by(|key| key[..].cmp(record)) {
            self.sorted.remove(position);
        }
        for prefix in self.layouts.remove(record).into_iter().flat_map(|it| [it.values, it.entries])
        {
            let mut others = self.records.remove(&prefix).unwrap_or_default();
            others.retain(|it| it != record);
            self.records.extend((!others.is_empty()).then_some((prefix, others)));
        }
        let Some(layout) = layout else { return };
        // Copied, so that they do not keep a log entry in memory.
        let [record, values, entries, marks] =
            [record, &layout.values, &layout.entries, &layout.marks].map(Bytes::copy_from_slice);
        for prefix in [&values, &entries] {
            let records = self.records.entry(prefix.clone()).or_default();
            records.insert(records.partition_point(|it| *it < record), record.clone());
        }
        self.sorted.insert(self.sorted.partition_point(|key| *key < record), record.clone());
        self.layouts.insert(record, IndexLayout { values, entries, marks });
    }

    /// Notes which indexes the writer of a transaction knows.
    ///
    /// # Errors
    ///
    /// [`KvError::TooManyPrefixes`].
    pub fn begin(&mut self, request: &ExtendedRequest) -> Result<(), KvError> {
        let key_at = |at: &u32| match request.txn.success.get(*at as usize)?.request.as_ref()? {
            OpRequest::Put(put) => Some(put.key.clone()),
            OpRequest::DeleteRange(delete) => Some(delete.key.clone()),
            OpRequest::Range(_) | OpRequest::Txn(_) => None,
        };
        for index in request.indexes() {
            let keys = index.ops.iter().filter_map(key_at).map(Some);
            let keys = keys.chain(index.ops.is_empty().then_some(None));
            self.kept.extend(keys.map(|key| (index.record.clone(), key)));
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

    /// Notes the new value of any key, or its deletion, before `keys` has it.
    ///
    /// # Errors
    ///
    /// Those of `keys`.
    pub fn note<K: LiveKeys>(
        &mut self,
        keys: &K,
        key: &Bytes,
        new: Option<&Bytes>,
    ) -> Result<(), K::Error> {
        let offered = self.running.as_ref().and_then(|it| it.offered.get(key)).cloned();
        if offered.is_some() || self.layouts.contains_key(key) {
            let layout = offered.filter(|_| new.is_some());
            self.running.get_or_insert_default().layouts.insert(key.clone(), layout);
        }
        for record in covering(&self.records, key) {
            let has = |key| {
                self.kept.binary_search_by_key(&(record, key), |it| (&it.0, it.1.as_ref())).is_ok()
            };
            let is_kept = has(Some(key)) || has(None);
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
            let Some(name) = notes.note(keys, layout, (key, new), is_kept)? else { continue };
            running.size += layout.marks.len() + name.len() + MARK_OVERHEAD;
            notes.is_lost = running.size > MARKS_SIZE_MAX;
            notes.names.insert(name);
        }
        Ok(())
    }

    /// Returns the marks and flags that follow from the noted changes of `command`.
    ///
    /// # Errors
    ///
    /// Those of `keys`.
    pub fn settle<K: LiveKeys>(
        &self,
        keys: &K,
        command: Option<&Command>,
    ) -> Result<FollowUp, K::Error> {
        let mut writes = FollowUp::new();
        let Some(running) = &self.running else { return Ok(writes) };
        // Entries end with their values, unless those are marked.
        let is_expiry = matches!(
            command,
            Some(Command::Tick(_) | Command::LeaseExpire(_) | Command::LeaseRevoke(_))
        );
        for (record, notes) in &running.indexes {
            if notes.names.is_empty() && !notes.is_untidy
                || running.layouts.get(record) == Some(&None)
                || keys.has(&joined(record, LOST))?
            {
                continue;
            }
            let layout = &self.layouts[record];
            let mut flags = BTreeSet::from_iter(notes.is_lost.then_some(LOST));
            flags.extend((notes.is_untidy && !is_expiry).then_some(UNTIDY));
            for name in notes.names.iter().filter(|_| !notes.is_lost) {
                let mark = joined(&layout.marks, name);
                if keys.has(&joined(&layout.values, name))? {
                    writes.insert(mark, Some(bookkeeping::marked("")));
                    flags.insert(MARKED);
                } else if keys.has(&mark)? {
                    writes.insert(mark, None);
                    flags.insert(UNTIDY);
                }
            }
            for flag in flags.into_iter().map(|flag| joined(record, flag)) {
                if !keys.has(&flag)? {
                    writes.insert(flag, Some(bookkeeping::marked("")));
                }
            }
        }
        Ok(writes)
    }

    /// Ends the running command. Returns the layouts that it has changed.
    pub fn end(&mut self, is_applied: bool) -> BTreeMap<Bytes, Option<IndexLayout>> {
        self.kept.clear();
        self.kept.shrink_to(KEPT_CAPACITY);
        let layouts =
            self.running.take().filter(|_| is_applied).map(|it| it.layouts).unwrap_or_default();
        layouts.iter().for_each(|(record, layout)| self.set(record, layout.as_ref()));
        layouts
    }
}

impl IndexNotes {
    /// Returns the name of the value whose mark may have to change.
    fn note<K: LiveKeys>(
        &mut self,
        keys: &K,
        layout: &IndexLayout,
        (key, new): (&[u8], Option<&Bytes>),
        is_kept: bool,
    ) -> Result<Option<Bytes>, K::Error> {
        if let Some(name) = key.strip_prefix(&layout.values[..]) {
            self.is_untidy |= !is_kept && keys.has(key)?;
            let changes_mark = match new {
                None => keys.has(&joined(&layout.marks, name))?,
                _ => !is_kept,
            };
            return Ok(changes_mark.then(|| Bytes::copy_from_slice(name)));
        }
        if is_kept {
            return Ok(None);
        }
        let old = keys.value(key)?;
        self.is_untidy |= new.is_some() && new != old.as_ref();
        let Some(name) = old.filter(|old| Some(old) != new) else { return Ok(None) };
        Ok(keys.has(&joined(&layout.values, &name))?.then(|| Bytes::copy_from_slice(&name)))
    }
}

/// Returns the records under all prefixes of a key.
fn covering<'a>(
    records: &'a BTreeMap<Bytes, Vec<Bytes>>,
    mut key: &[u8],
) -> impl Iterator<Item = &'a Bytes> {
    let next = move || {
        let up_to = (!key.is_empty()).then_some((Bound::Unbounded, Bound::Included(key)))?;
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
