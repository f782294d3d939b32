//! The way out of a full store or prefix in the model, as `docs/state_machine.md` states it.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kv_api::jobs::steps::marks_first_step;
use quorate_kv_api::room::KeyPurpose::{self, Claim, Data, Record};
use quorate_kv_api::{Command, KeyValue, KvError, LimitKind, Proposal};

use super::{Model, takes_space};

/// What commands have taken from the reserves.
#[derive(Clone, Debug, Default)]
pub(super) struct ModelReserve {
    current: i64,
    /// The history of commands without data, and of those with data.
    history: [TakenHistory; 2],
    of_prefixes: BTreeMap<Bytes, i64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct TakenHistory {
    size: i64,
    first: i64,
    last: i64,
}

/// The versions that a command has written (+1) and ended (-1), with their purposes and bytes.
struct ChangedVersions {
    all: Vec<(i64, KeyPurpose, i64)>,
    has_first_step: bool,
}

impl ChangedVersions {
    fn size(&self, sign: i64, purposes: &[KeyPurpose]) -> i64 {
        let chosen = self.all.iter().filter(|it| it.0 == sign && purposes.contains(&it.1));
        chosen.map(|(_, _, bytes)| bytes + KEY_SIZE).sum()
    }

    fn growth(&self, purposes: &[KeyPurpose]) -> i64 {
        self.size(1, purposes) - self.size(-1, purposes)
    }

    fn added_count(&self, purpose: KeyPurpose) -> i64 {
        self.all.iter().filter(|it| it.1 == purpose).map(|it| it.0).sum()
    }

    /// Returns how many quarters of a reserve the command may use; `None` if it needs no reserve.
    fn quarters(&self, command: &Command) -> Result<Option<i64>, KvError> {
        let has_key = matches!(command, Command::Extended(request) if request.receipt.is_some());
        let is_trade = self.growth(&[Data]) > 0 || (has_key && self.growth(&[Data]) == 0);
        if self.size(1, ALL) == 0 || (self.growth(ALL) < 0 && !is_trade) {
            return Ok(None);
        }
        if self.growth(ALL) < 0 {
            return Ok(Some(1));
        }
        if self.size(1, &[Data]) > 0 && self.growth(&[Data]) >= 0 {
            return Err(KvError::NoSpace);
        }
        if has_key && self.size(-1, ALL) == 0 && self.size(1, &[Claim]) == 0 {
            return Err(KvError::NoSpace);
        }
        if has_key || self.has_first_step {
            return Ok(Some(1));
        }
        Ok(Some(if self.added_count(Record) > 0 { 2 } else { 4 }))
    }
}

impl ModelReserve {
    /// Counts what the rules of jobs and indexes have freed.
    pub(super) fn repay(&mut self, size: i64) {
        self.current = (self.current - size.max(0)).max(0);
    }
}

impl Model {
    /// Returns the bytes that the running command has added so far.
    pub(super) fn growth(&self) -> i64 {
        self.versions_below(b"").growth(ALL)
    }

    pub(super) fn has_reserve(&self) -> bool {
        self.cluster().version >= RESERVE_SINCE
    }

    /// Returns the size of the reserve if the store is full for a command.
    fn reserve_size(&self, proposal: &Proposal) -> Option<i64> {
        let mark = proposal.full.filter(|_| self.has_reserve());
        let is_full = self.is_full() || mark.is_some_and(|mark| !mark.follows_alarm);
        let size = mark.map_or(64 << 10, |mark| mark.reserve_size.min(2 << 20));
        is_full.then_some(size as i64)
    }

    /// Rejects what a full store takes under no circumstances, and takes the lease of a session.
    pub(super) fn enter_room(
        &mut self,
        proposal: &Proposal,
        command: &Command,
    ) -> Result<(), KvError> {
        let Some(size) = self.reserve_size(proposal).filter(|_| takes_space(command)) else {
            return Ok(());
        };
        match command {
            Command::Put(_) | Command::Txn(_) | Command::Extended(_) if self.has_reserve() => {
                Ok(())
            }
            Command::SessionGrant(grant) => {
                let quarters = if grant.ttl <= 300 { self.quarters_for(proposal) } else { 2 };
                if self.reserve.current + KEY_SIZE > size * quarters / 4 {
                    return Err(KvError::NoSpace);
                }
                self.reserve.current += KEY_SIZE;
                Ok(())
            }
            _ => Err(KvError::NoSpace),
        }
    }

    fn quarters_for(&self, proposal: &Proposal) -> i64 {
        if self.is_restricted(&proposal.caller) { 3 } else { 4 }
    }

    /// Judges the changes of a command. Returns the reserves as they are if it is applied.
    pub(super) fn judge_room(
        &self,
        proposal: &Proposal,
        command: &Command,
        ended_leases: i64,
    ) -> Result<ModelReserve, KvError> {
        let mut reserve = self.reserve.clone();
        self.judge_prefixes(command, &mut reserve)?;
        let versions = self.versions_below(b"");
        if !takes_space(command) {
            let growth = versions.growth(ALL) - ended_leases * KEY_SIZE;
            reserve.current = (reserve.current + growth.min(0)).max(0);
            return Ok(reserve);
        }
        let Some(size) = self.reserve_size(proposal) else {
            return Ok(ModelReserve {
                of_prefixes: reserve.of_prefixes,
                ..ModelReserve::default()
            });
        };
        if matches!(command, Command::Txn(_)) && self.changes == 0 && !command.names_way_out() {
            return Err(KvError::NoSpace);
        }
        reserve.current = (reserve.current + versions.growth(ALL)).max(0);
        if let Some(quarters) = versions.quarters(command)?
            && reserve.current > size * quarters.min(self.quarters_for(proposal)) / 4
        {
            return Err(KvError::NoSpace);
        }
        let written = versions.size(1, ALL);
        if versions.size(-1, ALL) < 2 * written {
            let history = &mut reserve.history[usize::from(versions.size(1, &[Data]) > 0)];
            if history.size >= size {
                return Err(KvError::NoSpace);
            }
            let last = self.revision + 1;
            let first = if history.size == 0 { last } else { history.first };
            *history = TakenHistory { size: history.size + written, first, last };
        }
        Ok(reserve)
    }

    /// Checks the limits of prefixes for the commands that do not check them ahead.
    fn judge_prefixes(&self, command: &Command, reserve: &mut ModelReserve) -> Result<(), KvError> {
        match command {
            Command::Job(_) if self.has_reserve() && !takes_space(command) => return Ok(()),
            Command::Put(_) | Command::Txn(_) | Command::Extended(_) if self.has_reserve() => {}
            Command::Put(_) | Command::Txn(_) | Command::Extended(_) | Command::Job(_) => {
                return self.check_changes();
            }
            _ => return Ok(()),
        }
        self.judge_trades()?;
        for (prefix, refusal) in self.exceeded_limits(&self.written_sizes()) {
            let Ok(quarters) = self.versions_below(b"").quarters(command) else {
                return Err(refusal);
            };
            let own = self.versions_below(&prefix);
            let added_keys = own.added_count(Data);
            let taken = reserve.of_prefixes.entry(prefix).or_default();
            *taken += own.growth(ALL).max(0);
            let has_more_data = added_keys > 0 || own.growth(&[Data]) > added_keys * KEY_SIZE;
            if has_more_data || *taken > quarters.unwrap_or(2) * (4 << 10) {
                return Err(refusal);
            }
        }
        Ok(())
    }

    /// Rejects the trade of a claim for data in a prefix that is beyond its limits, and has used a
    /// quarter of its reserve.
    fn judge_trades(&self) -> Result<(), KvError> {
        for (prefix, _) in self.reserve.of_prefixes.iter().filter(|(_, taken)| **taken > 4 << 10) {
            let own = self.versions_below(prefix);
            if own.growth(&[Claim]) >= 0 || own.growth(&[Data]) <= 0 {
                continue;
            }
            let limits = self.native.limits.last()[prefix];
            let [keys, bytes] = self.usage(prefix, self.revision, &self.written_sizes());
            for (kind, max, used) in [
                (LimitKind::Keys, limits.keys_max, keys),
                (LimitKind::Bytes, limits.bytes_max, bytes),
            ] {
                if let Some(limit) = max.filter(|max| used > *max) {
                    return Err(KvError::LimitExceeded { prefix: prefix.to_vec(), kind, limit });
                }
            }
        }
        Ok(())
    }

    /// Lets the changes of the present revision repay the reserves of their prefixes.
    pub(super) fn repay_prefixes(&mut self) {
        for (prefix, taken) in std::mem::take(&mut self.reserve.of_prefixes) {
            let left = taken + self.versions_below(&prefix).growth(ALL).min(0);
            if left > 0 && self.native.limits.last().contains_key(&prefix) {
                self.reserve.of_prefixes.insert(prefix, left);
            }
        }
    }

    /// Lets a compaction repay the history, as if that were spread evenly.
    pub(super) fn repay_history(&mut self, revision: i64) {
        for history in self.reserve.history.iter_mut().filter(|it| it.first <= revision) {
            let left = (history.last - revision).max(0);
            history.size = history.size * left / (history.last - history.first + 1).max(1);
            history.first = revision + 1;
        }
    }

    fn versions_below(&self, prefix: &[u8]) -> ChangedVersions {
        let mut latest: BTreeMap<&Bytes, &Option<KeyValue>> = BTreeMap::new();
        let mut versions = Vec::new();
        let mut has_first_step = false;
        for change in self.own_changes().iter().filter(|change| change.key.starts_with(prefix)) {
            let before = latest.insert(&change.key, &change.now).unwrap_or(&change.before);
            for (sign, version) in [(1, &change.now), (-1, before)] {
                let Some(KeyValue { key, value, lease, .. }) = version else { continue };
                let bytes = (key.len() + value.len()) as i64;
                versions.push((sign, KeyPurpose::of(key, value, *lease), bytes));
                has_first_step |= sign == 1 && marks_first_step(key, value);
            }
        }
        ChangedVersions { all: versions, has_first_step }
    }
}

const ALL: &[KeyPurpose] = &[Claim, Record, Data];
const KEY_SIZE: i64 = 128;
pub(super) const RESERVE_SINCE: u32 = 8;
