//! Native commands in the model: restores, time marks and limits by prefix. Usage is never
//! kept, but counted from the keys.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::{
    Caller, Command, CommandResponse, GuardedRestoreRequest, HoldRequest, KeyValue, KvError,
    LimitKind, PrefixLimits, PutRequest, Restored, SetLimitsRequest, TimeMark,
};

use super::deliveries::ModelHold;
use super::idempotency::OWNED_SINCE;
use super::restored_keys::KeyVersions;
use super::standing::ValueHistory;
use super::{Model, Moment, header};

#[derive(Debug)]
pub(super) struct Native {
    /// The users of revisions.
    pub(super) users: BTreeMap<i64, String>,
    /// The accepted marks, each with the first moment that has it.
    pub(super) marks: Vec<(Moment, TimeMark)>,
    pub(super) limits: ValueHistory<BTreeMap<Bytes, PrefixLimits>>,
    /// The bytes of the restores that were checked against a quota.
    restored_size: u64,
    pub(super) holds: ValueHistory<BTreeMap<Bytes, ModelHold>>,
}

impl Native {
    pub(super) fn new() -> Self {
        let limits = ValueHistory::new(BTreeMap::new());
        Self {
            users: BTreeMap::new(),
            marks: Vec::new(),
            restored_size: 0,
            limits,
            holds: ValueHistory::new(BTreeMap::new()),
        }
    }
}

/// The keys that a command changes, with the sizes of their new values; `None` for a deletion.
pub(super) type WrittenSizes = BTreeMap<Bytes, Option<usize>>;

impl Model {
    /// Rejects commands that some members do not support yet.
    pub(super) fn check_known(&self, command: &Command) -> Result<(), KvError> {
        let since = match command {
            Command::V2(_) => 2,
            Command::Auth(_) => 3,
            Command::Restore(_)
            | Command::MarkTime(_)
            | Command::SetLimits(_)
            | Command::HoldHistory(_) => SINCE,
            Command::Group(group) if group.requests().any(guards_expiry) => DOWNTIME_SINCE,
            Command::Extended(request) if guards_expiry(request) => DOWNTIME_SINCE,
            Command::Tick(tick) if tick.time_of_day_ms + tick.downtime_ms > 0 => DOWNTIME_SINCE,
            Command::Group(group)
                if group
                    .requests()
                    .flat_map(|request| &request.options)
                    .any(|put| put.unless_equal) =>
            {
                EXPIRY_SINCE
            }
            Command::Extended(it) if it.queue_rank_size().or(it.queue_name_size()).is_some() => {
                TAKES_SINCE
            }
            Command::SessionGrant(_) => super::room::RESERVE_SINCE,
            Command::Group(_) | Command::Renew(_) => OWNED_SINCE,
            Command::Extended(request) if request.options.iter().any(|put| put.unless_equal) => {
                EXPIRY_SINCE
            }
            Command::Extended(request)
                if request.options.iter().any(|put| put.is_label || put.ends_with_compared)
                    || request.indexes().iter().any(|index| index.layout.is_some())
                    || request.details.iter().any(|details| !details.key_counts.is_empty()) =>
            {
                OWNED_SINCE
            }
            Command::Extended(request) if request.receipt.iter().any(|key| key.value.is_some()) => {
                OWNED_SINCE
            }
            Command::Extended(_)
            | Command::Tick(_)
            | Command::Job(_)
            | Command::GuardedRestore(_)
            | Command::Delivery(_)
            | Command::ReleaseHistory(_) => GUARDED_SINCE,
            _ => 0,
        };
        if self.cluster().version < since { Err(KvError::NotKnownToAll) } else { Ok(()) }
    }

    pub(super) fn set_limits(&mut self, request: &SetLimitsRequest) {
        let mut all = self.native.limits.last().clone();
        all.remove(&request.prefix);
        all.extend(request.limits.map(|limits| (request.prefix.clone(), limits)));
        self.native.limits.set(self.next_moment(), all);
    }

    pub(super) fn hold_history(
        &mut self,
        request: &HoldRequest,
    ) -> Result<CommandResponse, KvError> {
        self.check_space()?;
        self.hold(&request.key, request.revisions_max)?;
        Ok(header(self.present()).into())
    }

    /// Returns whether restores skip keys, and deliveries keep their state in their holds.
    pub(super) fn is_guarded(&self) -> bool {
        self.cluster().version >= GUARDED_SINCE
    }

    /// Rejects what an alarm forbids for a put.
    pub(super) fn check_space(&self) -> Result<(), KvError> {
        self.check_intact()?;
        if self.is_full() { Err(KvError::NoSpace) } else { Ok(()) }
    }

    /// Rejects what an alarm forbids for a deletion.
    pub(super) fn check_intact(&self) -> Result<(), KvError> {
        self.check_corruption(&Command::DeleteRange(Default::default()))
    }

    /// Records the caller of the command that has made the current revision.
    pub(super) fn note_caller(&mut self, caller: &Caller) {
        if let Some(user) = caller.user().filter(|_| self.cluster().version >= SINCE) {
            self.native.users.insert(self.revision, user.to_owned());
        }
    }

    pub(super) fn user_of(&self, revision: i64) -> Option<&str> {
        self.native.users.get(&revision).map(String::as_str)
    }

    pub(super) fn mark_time(&mut self, mark: &TimeMark) {
        let is_new = self.native.marks.iter().all(|(_, known)| known.revision < mark.revision);
        if is_new && (self.compact_revision().max(1)..=self.revision).contains(&mark.revision) {
            self.native.marks.push((self.next_moment(), *mark));
        }
    }

    pub(super) fn restore(
        &mut self,
        caller: &Caller,
        request: &GuardedRestoreRequest,
    ) -> Result<Restored, KvError> {
        if self.is_guarded() { self.check_intact() } else { self.check_space() }?;
        let (mut wanted, count) = match &request.undo {
            Some(undo) => self.keys_to_undo(request, undo)?,
            None => self.keys_to_restore(&request.restore)?,
        };
        let mut restored = Restored::default();
        wanted.retain(|key| self.restores(request, key));
        let limit = request.room.map(|room| room + request.restored_size);
        let room = limit.map(|limit| limit.saturating_sub(self.native.restored_size));
        let room = if self.check_space().is_err() { Some(0) } else { room };
        let space = |kv: &KeyValue| (256 + kv.key.len() + 2 * kv.value.len()) as u64;
        let spare = if self.has_reserve() { 2 << 20 } else { 0 };
        let mut cost = 0;
        for old in wanted.iter().filter_map(|(_, _, old)| old.as_ref()) {
            let put = PutRequest::new(old.key.clone(), "").lease(old.lease);
            self.check_caller(caller, &Command::Put(put))?;
            cost += space(old);
            if room.is_some_and(|room| cost > room.max(spare)) {
                return Err(KvError::NoSpace);
            }
        }
        let freed: u64 = wanted.iter().filter_map(|(_, now, _)| now.as_ref()).map(space).sum();
        if room.is_some_and(|room| cost > room) && freed < 2 * cost {
            return Err(KvError::NoSpace);
        }
        if room.is_some() {
            self.native.restored_size += cost;
        }
        restored.skipped = (count - wanted.len()) as i64;
        let size = |old: &Option<KeyValue>| old.as_ref().map(|old| old.value.len());
        self.check_limits(&wanted.iter().map(|(key, _, old)| (key.clone(), size(old))).collect())?;
        for (key, now, old) in wanted {
            self.note_restored_job(old.as_ref().or(now.as_ref()), old.is_some());
            if let Some(old) = old {
                self.put(&PutRequest::new(key.clone(), old.value.clone()).lease(old.lease));
                if let Some(timer) = self.timer_of(&old) {
                    self.start_timer(&key, timer.ttl_ms, timer.is_job);
                }
                restored.put += 1;
            } else {
                self.record(&key, None);
                restored.deleted += 1;
            }
        }
        self.note_restored_job_groups();
        restored.revision = self.present();
        Ok(restored)
    }

    /// Returns the keys that differ, with their versions at both revisions.
    pub(super) fn differences(
        &self,
        key: &[u8],
        end: &[u8],
        from: i64,
        to: i64,
    ) -> Vec<KeyVersions> {
        let both = self.versions.span(key, end, from).chain(self.versions.span(key, end, to));
        let keys: BTreeSet<&Bytes> = both.map(|kv| &kv.key).collect();
        let at = |key: &Bytes, revision| self.versions.get(key, revision).cloned();
        let all = keys.into_iter().map(|key| (key.clone(), at(key, from), at(key, to)));
        all.filter(|(_, before, after)| self.differs(before, after)).collect()
    }

    /// Returns whether two versions differ in their value, their lease or their time to live.
    pub(super) fn differs(&self, one: &Option<KeyValue>, other: &Option<KeyValue>) -> bool {
        let content = |kv: &KeyValue| {
            let ttl_ms = self.timer_of(kv).map_or(0, |timer| timer.ttl_ms);
            let compared = match self.cluster().version {
                ..EXPIRY_SINCE => 0,
                EXPIRY_SINCE => ttl_ms.min(1),
                _ => ttl_ms,
            };
            (kv.value.clone(), kv.lease, compared)
        };
        one.as_ref().map(content) != other.as_ref().map(content)
    }

    pub(super) fn check_put_limits(&self, put: &PutRequest) -> Result<(), KvError> {
        self.check_limits(&WrittenSizes::from([(put.key.clone(), Some(put.value.len()))]))
    }

    pub(super) fn check_limits(&self, writes: &WrittenSizes) -> Result<(), KvError> {
        match self.exceeded_limits(writes).into_iter().next() {
            Some((_, refusal)) => Err(refusal),
            None => Ok(()),
        }
    }

    /// Returns the prefixes that `writes` grow beyond a limit, each with its refusal.
    pub(super) fn exceeded_limits(&self, writes: &WrittenSizes) -> Vec<(Bytes, KvError)> {
        let mut exceeded = Vec::new();
        for (prefix, limits) in self.native.limits.last() {
            let before = self.usage(prefix, self.revision, &WrittenSizes::new());
            let after = self.usage(prefix, self.revision, writes);
            let kinds = [(LimitKind::Keys, limits.keys_max), (LimitKind::Bytes, limits.bytes_max)];
            for (position, (kind, max)) in kinds.into_iter().enumerate() {
                if let Some(limit) = max.filter(|max| after[position] > before[position].max(*max))
                {
                    let refusal = KvError::LimitExceeded { prefix: prefix.to_vec(), kind, limit };
                    exceeded.push((prefix.clone(), refusal));
                    break;
                }
            }
        }
        exceeded
    }

    /// Returns the keys and the bytes of a prefix at a revision, after `writes`.
    pub(super) fn usage(&self, prefix: &[u8], revision: i64, writes: &WrittenSizes) -> [u64; 2] {
        let stored = self.versions.all(revision).filter(|kv| !writes.contains_key(&kv.key));
        let written = writes.iter().filter_map(|(key, size)| Some((key, (*size)?)));
        let all = stored.map(|kv| (&kv.key, kv.value.len())).chain(written);
        let sizes = all.filter(|(key, _)| key.starts_with(prefix));
        sizes.fold([0, 0], |[keys, bytes], (key, size)| {
            [keys + 1, bytes + (key.len() + size) as u64]
        })
    }
}

/// Rejects a revision whose keys cannot be read in a store at `head` with this compact revision.
pub(super) fn check_readable(requested: i64, head: i64, compacted: i64) -> Result<(), KvError> {
    match requested {
        _ if requested < compacted.max(1) => {
            Err(KvError::Compacted { requested, compact_revision: compacted.max(1) })
        }
        _ if requested > head => Err(KvError::FutureRevision { requested, current: head }),
        _ => Ok(()),
    }
}

/// The cluster version from which native commands are applied.
const SINCE: u32 = 5;

const GUARDED_SINCE: u32 = 6;

/// The cluster version from which a key with an equal value may differ in its expiry.
const EXPIRY_SINCE: u32 = 8;
/// Ticks have times of day, and a put can refuse to end an expiry.
const DOWNTIME_SINCE: u32 = 9;

/// The cluster version from which commands stamp the items of a queue, and find the first one.
const TAKES_SINCE: u32 = 8;

fn guards_expiry(request: &ExtendedRequest) -> bool {
    request.options.iter().any(|put| put.unless_expiring)
}
