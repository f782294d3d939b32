//! Deduplication of commands: the record of applied commands for each member.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_storage::{StorageError, WriteBatch};
use quorate_types::{CommandId, LogIndex, MemberId};

use super::membership::Members;
use crate::tables::codec::{Decoder, Malformed, put_varint};
use crate::{SESSIONS, StoreError};

const SESSION_VERSION: u8 = 1;

/// The sessions of all members, and those changed since the last write.
#[derive(Debug, Default)]
pub(crate) struct SessionTable {
    sessions: BTreeMap<MemberId, MemberSession>,
    touched: BTreeSet<MemberId>,
}

impl SessionTable {
    /// Loads the sessions from a scan of the table `sessions`.
    pub(crate) fn load(
        rows: impl Iterator<Item = Result<(Bytes, Bytes), StorageError>>,
    ) -> Result<Self, StoreError> {
        let mut loaded = Self::default();
        for row in rows {
            let (key, value) = row?;
            let corrupt = |detail| StoreError::corrupt(SESSIONS, &key, detail);
            let member = key[..].try_into().map(u64::from_be_bytes).ok();
            let member = member.and_then(MemberId::from_u64);
            let member = member.ok_or(corrupt("key is not a member id"))?;
            loaded.sessions.insert(member, MemberSession::decode(&value).map_err(corrupt)?);
        }
        Ok(loaded)
    }

    /// Checks a row of the table `sessions`.
    pub(crate) fn check(key: &[u8], value: &[u8]) -> Result<(), Malformed> {
        let row = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        match Self::load(std::iter::once(Ok(row))) {
            Ok(_) => Ok(()),
            Err(_) => Err("malformed session"),
        }
    }

    /// Returns whether to apply a command now: it has not been applied yet, and its member still
    /// waits for it. Records the command as applied and all sequences below `floor` as finished.
    ///
    /// An id that no member can have issued is refused without any effect, so that it cannot
    /// exhaust a member's ids.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M51, M73))]
    pub(crate) fn admit(&mut self, id: CommandId, floor: u64) -> bool {
        let known = self.sessions.get(&id.origin);
        let has_room = known.is_some() || self.sessions.len() < SESSIONS_MAX;
        let (incarnation, finished) =
            known.map_or((0, 0), |known| (known.incarnation, known.floor));
        if !has_room || !id.is_possible(floor) || !id.can_follow(incarnation, finished) {
            return false;
        }
        let session = self.sessions.entry(id.origin).or_default();
        if id.incarnation < session.incarnation {
            return false;
        }
        if id.incarnation > session.incarnation {
            *session = MemberSession { incarnation: id.incarnation, ..MemberSession::default() };
        }
        self.touched.insert(id.origin);
        assert_eq!(session.incarnation, id.incarnation, "the session is that of {id:?}");
        let fresh = session.add(id.sequence);
        assert!(!fresh || session.has(id.sequence), "{id:?} is recorded as applied");
        session.raise_floor(floor);
        fresh
    }

    /// Returns whether the command was applied or will never be applied.
    pub(crate) fn is_over(&self, id: CommandId) -> bool {
        let Some(session) = self.sessions.get(&id.origin) else { return false };
        match id.incarnation.cmp(&session.incarnation) {
            Ordering::Less => true,
            Ordering::Equal => session.has(id.sequence),
            Ordering::Greater => false,
        }
    }

    /// Returns the latest incarnation of a member from which a command was applied; 0 if there is
    /// none.
    pub(crate) fn incarnation(&self, member: MemberId) -> u64 {
        self.sessions.get(&member).map_or(0, |session| session.incarnation)
    }

    /// Forgets the sessions of the members that a change at `index` has forgotten.
    pub(crate) fn prune(&mut self, members: &Members, index: LogIndex) {
        let is_changed = members.changed() == index.get();
        let Some(known) = is_changed.then(|| members.remembered()).flatten() else { return };
        let others = self.sessions.extract_if(.., |member, _| !known.contains(&member.get()));
        self.touched.extend(others.map(|(member, _)| member));
    }

    /// Appends the sessions changed since the last call to `batch`.
    pub(crate) fn write_touched(&mut self, batch: &mut WriteBatch) {
        while let Some(member) = self.touched.pop_first() {
            let key = member.get().to_be_bytes();
            match self.sessions.get(&member) {
                Some(session) => batch.put(SESSIONS, key, session.encode()),
                None => batch.delete(SESSIONS, key),
            }
        }
    }
}

/// The applied commands of one incarnation of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
struct MemberSession {
    incarnation: u64,
    /// Every sequence below this is finished: applied or never to be applied.
    floor: u64,
    /// The applied sequences above the floor, as ranges from the first to the one after the last.
    /// Ranges touch neither each other nor the floor. There are at most as many as the member has
    /// pending commands, because its floor follows them, and at most [`RANGES_MAX`].
    applied: BTreeMap<u64, u64>,
}

impl Default for MemberSession {
    /// Creates a session without applied commands; sequences start at 1.
    fn default() -> Self {
        Self { incarnation: 0, floor: 1, applied: BTreeMap::new() }
    }
}

impl MemberSession {
    /// Adds a sequence; returns false if it was already added or is below the floor.
    fn add(&mut self, sequence: u64) -> bool {
        if self.has(sequence) || sequence == u64::MAX {
            return false;
        }
        if sequence == self.floor {
            // The usual case: sequences arrive in order.
            self.floor += 1;
            self.settle();
            return true;
        }
        let mut start = sequence;
        let mut end = sequence + 1;
        if let Some((&before, &before_end)) = self.applied.range(..=sequence).next_back()
            && before_end == sequence
        {
            start = before;
        }
        if let Some(after_end) = self.applied.remove(&end) {
            end = after_end;
        }
        self.applied.insert(start, end);
        if self.applied.len() > RANGES_MAX
            && let Some((&first, _)) = self.applied.first_key_value()
        {
            self.floor = first;
        }
        self.settle();
        true
    }

    /// Returns whether a sequence was added or is below the floor.
    fn has(&self, sequence: u64) -> bool {
        if sequence <= self.floor {
            return sequence < self.floor;
        }
        let before = self.applied.range(..=sequence).next_back();
        before.is_some_and(|(_, end)| sequence < *end)
    }

    fn raise_floor(&mut self, floor: u64) {
        if floor <= self.floor {
            return;
        }
        self.floor = floor;
        while let Some(first) = self.applied.first_entry() {
            if *first.key() >= floor {
                break;
            }
            let end = first.remove();
            if end > floor {
                self.applied.insert(floor, end);
            }
        }
        self.settle();
    }

    /// Advances the floor over the sequences that follow it without a gap.
    fn settle(&mut self) {
        if let Some(end) = self.applied.remove(&self.floor) {
            self.floor = end;
        }
        let first = self.applied.first_key_value().map(|(first, _)| *first);
        assert!(first.is_none_or(|first| first > self.floor), "{first:?} below {}", self.floor);
    }

    fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(32 + 4 * self.applied.len());
        out.push(SESSION_VERSION);
        put_varint(&mut out, self.incarnation);
        put_varint(&mut out, self.floor);
        put_varint(&mut out, self.applied.len() as u64);
        let mut last = self.floor;
        for (&start, &end) in &self.applied {
            put_varint(&mut out, start - last);
            put_varint(&mut out, end - start);
            last = end;
        }
        out.into()
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut decoder = Decoder::new(bytes);
        decoder.version(SESSION_VERSION)?;
        let incarnation = decoder.varint()?;
        let floor = decoder.varint()?;
        let mut applied = BTreeMap::new();
        let mut last = floor;
        for _ in 0..decoder.varint()? {
            let gap = decoder.varint()?;
            let count = decoder.varint()?;
            if gap == 0 || count == 0 {
                return Err("range is empty or adjacent to another");
            }
            let start = last.checked_add(gap).ok_or("start of a range is too large")?;
            last = start.checked_add(count).ok_or("end of a range is too large")?;
            applied.insert(start, last);
        }
        decoder.end()?;
        Ok(Self { incarnation, floor, applied })
    }
}

/// More than the number of members that a cluster remembers. Consensus accepts commands only from
/// members.
const SESSIONS_MAX: usize = 1 << 16;

/// The largest number of pending commands of one member.
const RANGES_MAX: usize = 1_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn id(incarnation: u64, sequence: u64) -> CommandId {
        CommandId { origin: MemberId::new(1), incarnation, sequence }
    }

    #[test]
    fn every_sequence_is_applied_once() {
        let mut sessions = SessionTable::default();
        for sequence in [3, 1, 5, 2, 4, 9, 7] {
            assert!(!sessions.is_over(id(1, sequence)), "{sequence}");
            assert!(sessions.admit(id(1, sequence), 1), "{sequence}");
            assert!(!sessions.admit(id(1, sequence), 1), "{sequence}");
            assert!(sessions.is_over(id(1, sequence)), "{sequence}");
        }
        assert!(!sessions.is_over(id(1, 8)) && !sessions.is_over(id(2, 1)));
        let session = &sessions.sessions[&MemberId::new(1)];
        assert_eq!(session.floor, 6);
        assert_eq!(session.applied, BTreeMap::from([(7, 8), (9, 10)]));
    }

    #[test]
    fn sequences_below_the_floor_are_not_applied() {
        let mut sessions = SessionTable::default();
        assert!(sessions.admit(id(1, 10), 8));
        for below in [1, 7] {
            assert!(!sessions.admit(id(1, below), 1));
        }
        assert!(sessions.admit(id(1, 8), 1));
        assert!(sessions.admit(id(1, 9), 1));
        assert_eq!(sessions.sessions[&MemberId::new(1)].floor, 11);
        assert!(sessions.admit(id(1, 14), 1));
        assert!(sessions.admit(id(1, 20), 14));
        let session = &sessions.sessions[&MemberId::new(1)];
        assert_eq!((session.floor, session.applied.len()), (15, 1));
    }

    #[test]
    fn new_incarnation_replaces_the_previous_session() {
        let mut sessions = SessionTable::default();
        assert!(sessions.admit(id(1, 5), 5));
        assert!(sessions.admit(id(2, 1), 1));
        assert!(!sessions.admit(id(1, 6), 6) && sessions.is_over(id(1, 6)));
        assert!(sessions.admit(id(2, 2), 1));
        let other = CommandId { origin: MemberId::new(2), incarnation: 1, sequence: 1 };
        assert!(sessions.admit(other, 1));
    }

    #[test]
    fn impossible_ids_do_not_block_a_member() {
        let mut sessions = SessionTable::default();
        assert!(sessions.admit(id(1, 1), 1));
        let far = 1 << 60;
        let max = u64::MAX;
        for (forged, floor) in [
            (id(max, 1), 1),
            (id(max - 1, 1), 1),
            (id(far, 1), 1),
            (id(1, max - 1), max - 1),
            (id(1, far), 1),
            (id(1, 2), max),
            (id(1, 0), 0),
        ] {
            assert!(!sessions.admit(forged, floor), "{forged:?}");
        }
        assert!(sessions.admit(id(1, 2), 2));
        assert!(sessions.admit(id(2, 1), 1));
    }

    #[test]
    fn golden_session() {
        let applied = BTreeMap::from([(304, 306), (310, 311)]);
        let session = MemberSession { incarnation: 2, floor: 300, applied };
        let bytes = b"\x01\x02\xac\x02\x02\x04\x02\x04\x01";
        assert_eq!(session.encode(), &bytes[..]);
        assert_eq!(MemberSession::decode(bytes), Ok(session));
        for length in 0..bytes.len() {
            assert!(MemberSession::decode(&bytes[..length]).is_err());
        }
        assert!(MemberSession::decode(b"\x01\x02\x05\x01\x00\x01").is_err());
    }
}
