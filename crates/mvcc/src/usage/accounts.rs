//! The usage of each limited prefix, as records of the table `meta`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::{KvError, LimitKind, Limits, PrefixLimits, Usage, prefix_end};
use quorate_storage::{Direction, Engine, KeyRange, Scan, View, WriteBatch};

use super::LimitedPrefixes;
use super::turnover::{KEY_SIZE, RoomNeed};
use crate::keys::record::decode_live;
use crate::keys::source::Source;
use crate::{LIVE, META, RequestError, StoreError};

/// The start of the keys of these records.
pub(crate) const LIMIT_PREFIX: &[u8] = b"limit/";

/// The record of one prefix.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct PrefixRecord {
    #[prost(message, required, tag = "1")]
    limits: PrefixLimits,
    /// `None` after an import, until the store is opened.
    #[prost(message, optional, tag = "2")]
    used: Option<UsedAmount>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct UsedAmount {
    #[prost(uint64, tag = "1")]
    keys: u64,
    #[prost(uint64, tag = "2")]
    bytes: u64,
    /// The space of the versions that have ended in the revisions `old_first..=old_last`.
    #[prost(uint64, tag = "3")]
    old_bytes: u64,
    #[prost(int64, tag = "4")]
    old_first: i64,
    #[prost(int64, tag = "5")]
    old_last: i64,
    /// What claims and records have taken beyond the limits, less what has ended since.
    #[prost(uint64, tag = "6")]
    reserved: u64,
}

impl UsedAmount {
    /// Returns the size of the current keys, as a reserve counts it.
    fn size(&self) -> u64 {
        self.bytes.saturating_add(self.keys.saturating_mul(KEY_SIZE))
    }

    fn add_old(&mut self, size: u64, revision: i64) {
        if self.old_bytes == 0 {
            self.old_first = revision;
        }
        self.old_last = revision;
        self.old_bytes = self.old_bytes.saturating_add(size + OLD_VERSION_OVERHEAD);
    }

    /// Forgets the old versions up to a revision, as if they were spread evenly.
    fn compact(&mut self, revision: i64) {
        let all = u128::from(self.old_last.abs_diff(self.old_first)) + 1;
        let left = u128::try_from(self.old_last.saturating_sub(revision)).unwrap_or(0).min(all);
        self.old_bytes = (u128::from(self.old_bytes) * left / all) as u64;
        self.old_first = revision + 1;
    }
}

/// The space of an old version besides its key and value, as the quota counts it for a put.
const OLD_VERSION_OVERHEAD: u64 = 256;

/// The reserve of each prefix. It holds about a hundred claims.
const RESERVE_SIZE: u64 = 16 << 10;

#[derive(Clone, Copy, Debug, Default)]
struct PrefixAccount {
    used: UsedAmount,
    /// The usage before the running command, if that has changed it.
    before: Option<UsedAmount>,
    is_unwritten: bool,
}

/// The writer's limits and usage.
#[derive(Debug, Default)]
pub(crate) struct PrefixAccounts {
    pub(crate) prefixes: Arc<LimitedPrefixes>,
    /// In the order of `prefixes`.
    accounts: Vec<PrefixAccount>,
    /// The indexes of the accounts that the running command has changed.
    changing: Vec<usize>,
    /// The indexes of the accounts that have changed since the last write.
    unwritten: Vec<usize>,
    /// Records that precede a change of the prefixes, which moves the indexes. `None` removes one.
    staged: BTreeMap<Bytes, Option<PrefixRecord>>,
}

impl PrefixAccounts {
    pub(crate) fn load(view: &dyn View) -> Result<Self, StoreError> {
        let mut entries = Vec::new();
        let mut accounts = Vec::new();
        for row in view.scan(META, &keys_of(LIMIT_PREFIX), Direction::Forward) {
            let (key, record) = row?;
            let PrefixRecord { limits, used } = decode(&key, &record)?;
            entries.push((Bytes::copy_from_slice(&key[LIMIT_PREFIX.len()..]), limits));
            accounts
                .push(PrefixAccount { used: used.unwrap_or_default(), ..PrefixAccount::default() });
        }
        Ok(Self { prefixes: Arc::new(LimitedPrefixes::new(entries)), accounts, ..Self::default() })
    }

    /// Counts the change of a key, given the size of its value before and after it. With the
    /// revision `ended_at`, the version before counts as an old one.
    pub(crate) fn count(
        &mut self,
        key: &[u8],
        before: Option<u32>,
        after: Option<u32>,
        ended_at: Option<i64>,
    ) {
        if self.accounts.is_empty() {
            return;
        }
        let size = |value: Option<u32>| value.map_or(0, |it| key.len() as u64 + u64::from(it));
        for index in self.prefixes.covering(key) {
            let PrefixAccount { used, before: earlier, .. } = &mut self.accounts[index];
            if earlier.is_none() {
                *earlier = Some(*used);
                self.changing.push(index);
            }
            let keys = used.keys.saturating_add(after.is_some().into());
            used.keys = keys.saturating_sub(before.is_some().into());
            used.bytes = used.bytes.saturating_add(size(after)).saturating_sub(size(before));
            if let Some(revision) = ended_at.filter(|_| before.is_some()) {
                used.add_old(size(before), revision);
            }
        }
    }

    /// Counts a compaction.
    pub(crate) fn compact(&mut self, revision: i64) {
        for (index, account) in self.accounts.iter_mut().enumerate() {
            if account.used.old_bytes > 0 && account.used.old_first <= revision {
                account.before = Some(account.used);
                account.used.compact(revision);
                self.changing.push(index);
            }
        }
    }

    /// Refuses the running command if it has exceeded a limit, and names the first such prefix.
    pub(crate) fn check(&mut self) -> Result<(), KvError> {
        match self.exceeded().into_iter().next() {
            Some((_, refusal)) => Err(refusal),
            None => Ok(()),
        }
    }

    /// Returns the indexes of the prefixes that the running command has grown beyond a limit, each
    /// with its refusal. A prefix that is over its limit may keep its usage or shrink.
    pub(crate) fn exceeded(&mut self) -> Vec<(usize, KvError)> {
        self.changing.sort_unstable();
        let mut exceeded = Vec::new();
        for index in &self.changing {
            let (prefix, limits) = &self.prefixes.entries[*index];
            let PrefixAccount { used, before, .. } = self.accounts[*index];
            let before = before.unwrap_or(used);
            for (kind, max, before, now) in [
                (LimitKind::Keys, limits.keys_max, before.keys, used.keys),
                (LimitKind::Bytes, limits.bytes_max, before.bytes, used.bytes),
            ] {
                if let Some(limit) = max.filter(|max| now > *max && now > before) {
                    let prefix = prefix.to_vec();
                    exceeded.push((*index, KvError::LimitExceeded { prefix, kind, limit }));
                    break;
                }
            }
        }
        exceeded
    }

    /// Counts the growth of a prefix by the running command for its reserve. Returns whether that
    /// has room.
    pub(crate) fn draw_on_reserve(&mut self, index: usize, need: RoomNeed) -> bool {
        let PrefixAccount { used, before, .. } = &mut self.accounts[index];
        let growth = used.size().saturating_sub(before.unwrap_or(*used).size());
        used.reserved = used.reserved.saturating_add(growth);
        // A command that frees keys elsewhere may add records here.
        let need = if need == RoomNeed::Nothing { RoomNeed::Record } else { need };
        need.permits(used.reserved, RESERVE_SIZE)
    }

    /// Returns the prefixes of the running command that are beyond a limit, and have no reserve
    /// left for what lasts. Each has its refusal.
    pub(crate) fn without_spare_reserve(&self) -> Vec<(usize, KvError)> {
        let mut found = Vec::new();
        for index in &self.changing {
            let (prefix, limits) = &self.prefixes.entries[*index];
            let used = self.accounts[*index].used;
            if RoomNeed::Rest.permits(used.reserved, RESERVE_SIZE) {
                continue;
            }
            let keys =
                limits.keys_max.filter(|max| used.keys > *max).map(|it| (LimitKind::Keys, it));
            let bytes =
                limits.bytes_max.filter(|max| used.bytes > *max).map(|it| (LimitKind::Bytes, it));
            if let Some((kind, limit)) = keys.or(bytes) {
                found.push((
                    *index,
                    KvError::LimitExceeded { prefix: prefix.to_vec(), kind, limit },
                ));
            }
        }
        found.sort_unstable_by_key(|(index, _)| *index);
        found
    }

    /// Ends the running command: keeps its counts if it was applied, and undoes them otherwise.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M218))]
    pub(crate) fn end_command(&mut self, is_applied: bool) {
        while let Some(index) = self.changing.pop() {
            let account = &mut self.accounts[index];
            let before = account.before.take();
            let before = before.unwrap_or(account.used);
            if !is_applied {
                account.used = before;
                continue;
            }
            let repaid = before.size().saturating_sub(account.used.size());
            account.used.reserved = account.used.reserved.saturating_sub(repaid);
            if !std::mem::replace(&mut account.is_unwritten, true) {
                self.unwritten.push(index);
            }
        }
    }

    /// Sets or removes the limits of a prefix. The keys of a new one are counted in `source`.
    pub(crate) fn set(
        &mut self,
        source: &dyn Source,
        prefix: &[u8],
        limits: Option<PrefixLimits>,
    ) -> Result<(), RequestError> {
        assert!(self.changing.is_empty(), "a command that sets limits changes no key");
        while let Some((index, record)) = self.next_unwritten() {
            self.staged.insert(self.prefixes.at(index).0.clone(), Some(record));
        }
        // Copied, so that the prefix does not keep its log entry in memory.
        let prefix = Bytes::copy_from_slice(prefix);
        let mut entries = self.prefixes.entries.clone();
        let record = match (self.prefixes.index_of(&prefix), limits) {
            (Err(_), None) => return Ok(()),
            (Ok(index), None) => {
                entries.remove(index);
                self.accounts.remove(index);
                None
            }
            (Ok(index), Some(limits)) => {
                entries[index].1 = limits;
                Some(PrefixRecord { limits, used: Some(self.accounts[index].used) })
            }
            (Err(_), Some(_)) if entries.len() >= Limits::LIMITED_PREFIXES_MAX => {
                return Err(KvError::TooManyPrefixes { limit: Limits::LIMITED_PREFIXES_MAX }.into());
            }
            (Err(index), Some(limits)) => {
                let used = count_all(source.live_scan(&keys_of(&prefix))?)?;
                entries.insert(index, (prefix.clone(), limits));
                self.accounts.insert(index, PrefixAccount { used, ..PrefixAccount::default() });
                Some(PrefixRecord { limits, used: Some(used) })
            }
        };
        self.staged.insert(prefix, record);
        self.prefixes = Arc::new(LimitedPrefixes::new(entries));
        Ok(())
    }

    fn next_unwritten(&mut self) -> Option<(usize, PrefixRecord)> {
        let index = self.unwritten.pop()?;
        let (_, limits) = *self.prefixes.at(index);
        self.accounts[index].is_unwritten = false;
        Some((index, PrefixRecord { limits, used: Some(self.accounts[index].used) }))
    }

    /// Appends the changed records to `batch`; returns whether the prefixes may have changed.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) -> bool {
        let has_changed = !self.staged.is_empty();
        while let Some((prefix, record)) = self.staged.pop_first() {
            match record {
                Some(record) => batch.put(META, row_key(&prefix), record.encode_to_vec()),
                None => batch.delete(META, row_key(&prefix)),
            }
        }
        // A run may touch as many prefixes as it has puts, so all rows share one buffer.
        let mut row = Vec::new();
        while let Some((index, record)) = self.next_unwritten() {
            row.clear();
            row.extend_from_slice(LIMIT_PREFIX);
            row.extend_from_slice(&self.prefixes.at(index).0);
            let key_size = row.len();
            record.encode(&mut row).expect("a vector grows");
            batch.put(META, &row[..key_size], &row[key_size..]);
        }
        has_changed
    }
}

/// Returns the usage of exactly this prefix, if it has limits.
pub(crate) fn usage_of(view: &dyn View, prefix: &[u8]) -> Result<Option<Usage>, StoreError> {
    let key = Bytes::from(row_key(prefix));
    view.get(META, &key)?.map(|record| decode_usage(&key, &record)).transpose()
}

/// Returns the usage of the limited prefixes that start with `prefix`, in order.
pub(crate) fn read_usage(view: &dyn View, prefix: &[u8]) -> Result<Vec<Usage>, StoreError> {
    let rows = view.scan(META, &keys_of(&row_key(prefix)), Direction::Forward);
    rows.map(|row| row.map_err(StoreError::from).and_then(|(key, it)| decode_usage(&key, &it)))
        .collect()
}

/// Returns a record without its usage, which another store may have outdated. This checks it, too.
pub(crate) fn without_usage(key: &[u8], record: &[u8]) -> Result<Vec<u8>, StoreError> {
    Ok(PrefixRecord { used: None, ..decode(key, record)? }.encode_to_vec())
}

/// Counts the keys of the prefixes that were imported.
pub(crate) fn count_imported(engine: &dyn Engine) -> Result<(), StoreError> {
    let view = engine.view()?;
    let mut batch = WriteBatch::new();
    for row in view.scan(META, &keys_of(LIMIT_PREFIX), Direction::Forward) {
        let (key, record) = row?;
        if let PrefixRecord { limits, used: None } = decode(&key, &record)? {
            let used = count_all(view.bulk_scan(LIVE, &keys_of(&key[LIMIT_PREFIX.len()..])))?;
            batch.put(META, key, PrefixRecord { limits, used: Some(used) }.encode_to_vec());
        }
    }
    drop(view);
    if !batch.is_empty() {
        engine.write(&batch)?;
    }
    Ok(())
}

fn count_all(rows: Scan<'_>) -> Result<UsedAmount, StoreError> {
    let mut used = UsedAmount::default();
    for row in rows {
        let (key, record) = row?;
        used.keys += 1;
        used.bytes += key.len() as u64 + u64::from(decode_live(&key, &record)?.value_size);
    }
    Ok(used)
}

fn decode_usage(key: &Bytes, record: &[u8]) -> Result<Usage, StoreError> {
    let PrefixRecord { limits, used } = decode(key, record)?;
    let mut usage = Usage::default();
    usage.prefix = Bytes::copy_from_slice(&key[LIMIT_PREFIX.len()..]);
    usage.limits = limits;
    UsedAmount { keys: usage.keys, bytes: usage.bytes, old_bytes: usage.old_bytes, .. } =
        used.unwrap_or_default();
    Ok(usage)
}

fn decode(key: &[u8], record: &[u8]) -> Result<PrefixRecord, StoreError> {
    PrefixRecord::decode(record).map_err(|_| StoreError::corrupt(META, key, "limits are malformed"))
}

fn row_key(prefix: &[u8]) -> Vec<u8> {
    [LIMIT_PREFIX, prefix].concat()
}

fn keys_of(prefix: &[u8]) -> KeyRange {
    let end = Some(prefix_end(prefix)).filter(|end| end[..] != [0]);
    KeyRange { start: Bytes::copy_from_slice(prefix), end }
}
