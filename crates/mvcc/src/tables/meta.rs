//! The table `meta`: format, revisions, applied position, membership, progress of garbage
//! collection.

use bytes::Bytes;
use quorate_storage::{Engine, StorageError, Table, WriteBatch};
use quorate_types::{LogIndex, LogPosition, Term, since};

use crate::tables::codec::{Decoder, Malformed};
use crate::tables::gaps::RevisionGaps;
use crate::{META, StoreError};

/// The newest table format that this version supports.
///
/// | format | introduced |
/// |---|---|
/// | 2 | leases, in separate tables |
/// | 3 | [`UNFINISHED_KEY`] |
/// | 4 | the membership, once it is recorded |
/// | 5 | the v2 store, once all members support it |
/// | 6 | users and roles, once all members support them |
/// | 7 | values that are stored once, as soon as all members support that |
/// | 8 | the timeline, holds and limits by prefix, once all members support them |
/// | 9 | the state of deliveries in their holds; the old versions of a prefix; receipts |
/// | 10 | receipts and the results of idempotency keys in protobuf; eras |
/// | 11 | the use of the reserves; gaps between revisions; the rules of cluster version 8 |
/// | 12 | times of day in the expiry clock; the rules of cluster version 9 |
///
/// Each cluster version needs a format of its own. An earlier release then refuses a snapshot or a
/// backup at its head, and does not take the unknown version in its rows for damage.
pub(crate) const FORMAT: u32 = 12;

/// The format while some members do not count the time in which no member ran.
const SEGMENTS_FORMAT: u32 = 11;

/// The format while some members take a key with another expiry for unchanged.
const ERAS_FORMAT: u32 = 10;

/// The format while some members keep results in the encoding of release 0.1.2.
const GUARDED_FORMAT: u32 = 9;

/// The format while some members keep the positions of deliveries in keys.
const NATIVE_FORMAT: u32 = 8;

/// The format while some members do not support native commands.
const SINGLE_COPY_FORMAT: u32 = 7;

/// The format while some members cannot read values that are stored once.
const AUTH_FORMAT: u32 = 6;

/// The format while some members do not support users and roles.
const V2_FORMAT: u32 = 5;

/// The format while some members do not support the v2 store.
const MEMBERS_FORMAT: u32 = 4;

/// The format of a fresh store, to which older ones are upgraded when opened. Later formats depend
/// on the cluster version, so that an earlier version of Quorate can open the store as long as it
/// supports the cluster's commands.
const FORMAT_AT_LEAST: u32 = 3;

/// The key of the format number.
pub(crate) const FORMAT_KEY: &[u8] = b"format";
/// The key of the [`Head`].
pub(crate) const HEAD_KEY: &[u8] = b"head";
/// The key of the opaque membership.
pub(crate) const MEMBERSHIP_KEY: &[u8] = b"membership";
/// The key that exists while a run is written in parts. If it is found after a crash, all records
/// of `history` after the head's revision must be rolled back.
pub(crate) const UNFINISHED_KEY: &[u8] = b"unfinished";
/// The value of that key: a version.
pub(crate) const UNFINISHED: &[u8] = &[1];
/// The key of the revision up to which garbage was removed.
pub(crate) const COLLECTED_KEY: &[u8] = b"swept";

/// Higher than any store gets, with room for further increases.
pub(crate) const REVISION_MAX: i64 = 1 << 62;

const HEAD_VERSION: u8 = 1;
/// The version of a head that has gaps.
const GAPS_VERSION: u8 = 2;
const COLLECTED_VERSION: u8 = 1;

/// The position of the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Head {
    /// The newest revision. A fresh store starts at 1.
    pub(crate) revision: i64,
    /// The oldest readable revision; -1 if the store was never compacted.
    pub(crate) compact_revision: i64,
    /// The last applied log entry.
    pub(crate) applied: LogPosition,
    /// The revisions that were skipped after losses.
    pub(crate) gaps: RevisionGaps,
}

impl Head {
    /// The head of a fresh store, as in etcd.
    pub(crate) const FRESH: Self = Self {
        revision: 1,
        compact_revision: -1,
        applied: LogPosition::new(Term::new(0), LogIndex::new(0)),
        gaps: RevisionGaps::NONE,
    };

    /// Panics if no run of commands can lead from `before` to this head.
    pub(crate) fn check_after(&self, before: &Self) {
        let Self { revision, compact_revision, .. } = self;
        assert!(*revision >= before.revision, "revision {revision} after {}", before.revision);
        assert!(
            (before.compact_revision..=*revision).contains(compact_revision),
            "compacted at {compact_revision} of {revision}, before at {}",
            before.compact_revision
        );
    }

    /// Returns a head with the same content at a later revision. Requests for the skipped revisions
    /// are refused as compacted.
    pub(crate) fn bumped(self, by: u64) -> Result<Self, StoreError> {
        if by == 0 {
            return Ok(self);
        }
        let revision = i64::try_from(by).ok().and_then(|by| self.revision.checked_add(by));
        let revision = revision.filter(|revision| *revision < REVISION_MAX);
        let revision =
            revision.ok_or(StoreError::RevisionTooLarge { revision: self.revision, by })?;
        Ok(Self { revision, compact_revision: revision, gaps: RevisionGaps::NONE, ..self })
    }

    /// Returns a head as [`Self::bumped`] does, but keeps the history before the skipped revisions.
    pub(crate) fn after_gap(mut self, by: u64) -> Result<Self, StoreError> {
        let revision = self.bumped(by)?.revision;
        if revision > self.revision {
            if let Some(forgotten) = self.gaps.add(self.revision, revision) {
                self.compact_revision = self.compact_revision.max(forgotten);
            }
            self.revision = revision;
        }
        Ok(self)
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(33);
        out.push(if self.gaps == RevisionGaps::NONE { HEAD_VERSION } else { GAPS_VERSION });
        out.extend_from_slice(&self.revision.to_be_bytes());
        out.extend_from_slice(&self.compact_revision.to_be_bytes());
        out.extend_from_slice(&self.applied.term.get().to_be_bytes());
        out.extend_from_slice(&self.applied.index.get().to_be_bytes());
        self.gaps.encode_into(&mut out);
        out.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut decoder = Decoder::new(bytes);
        let has_gaps = bytes.first() == Some(&GAPS_VERSION);
        decoder.version(if has_gaps { GAPS_VERSION } else { HEAD_VERSION })?;
        let mut head = Self {
            revision: decoder.i64()?,
            compact_revision: decoder.i64()?,
            applied: LogPosition::new(Term::new(decoder.u64()?), LogIndex::new(decoder.u64()?)),
            gaps: RevisionGaps::NONE,
        };
        if has_gaps {
            head.gaps = RevisionGaps::decode(&mut decoder, head.revision)?;
        }
        decoder.end()?;
        let compacted = -1..=head.revision;
        if !(1..REVISION_MAX).contains(&head.revision)
            || !compacted.contains(&head.compact_revision)
        {
            return Err("revisions are out of range");
        }
        Ok(head)
    }

    /// Reads the head with `get`, which looks up a key in the table `meta`.
    pub(crate) fn read(
        get: impl Fn(&[u8]) -> Result<Option<Bytes>, StorageError>,
    ) -> Result<Self, StoreError> {
        let record = get(HEAD_KEY)?;
        let record =
            record.ok_or_else(|| StoreError::corrupt(META, HEAD_KEY, "record is missing"))?;
        Self::decode(&record).map_err(|detail| StoreError::corrupt(META, HEAD_KEY, detail))
    }
}

/// Encodes the revision up to which all garbage is removed.
pub(crate) fn encode_collected(revision: i64) -> Bytes {
    let mut out = vec![COLLECTED_VERSION];
    out.extend_from_slice(&revision.to_be_bytes());
    out.into()
}

/// Decodes the revision up to which all garbage is removed; -1 without a record.
pub(crate) fn read_collected(record: Option<Bytes>, head: &Head) -> Result<i64, StoreError> {
    let Some(record) = record else { return Ok(-1) };
    let decode = || {
        let mut decoder = Decoder::new(&record);
        decoder.version(COLLECTED_VERSION)?;
        let collected = decoder.i64()?;
        decoder.end()?;
        let is_possible = 0 <= collected && collected <= head.compact_revision;
        if is_possible { Ok(collected) } else { Err("revision is out of range") }
    };
    decode().map_err(|detail| StoreError::corrupt(META, COLLECTED_KEY, detail))
}

/// Appends the initial records of a fresh store to `batch`.
pub(crate) fn initialise(batch: &mut WriteBatch) {
    batch.put(META, FORMAT_KEY, FORMAT_AT_LEAST.to_be_bytes());
    batch.put(META, HEAD_KEY, Head::FRESH.encode());
}

/// Upgrades the tables of an earlier version. Each earlier format is a subset of the current one,
/// so only the format number changes.
pub(crate) fn upgrade(engine: &dyn Engine) -> Result<(), StoreError> {
    if check_format(engine.get(META, FORMAT_KEY)?)? < FORMAT_AT_LEAST {
        let mut batch = WriteBatch::new();
        batch.put(META, FORMAT_KEY, FORMAT_AT_LEAST.to_be_bytes());
        engine.write(&batch)?;
    }
    Ok(())
}

/// Returns the format of tables with recorded membership, which depends on the cluster version.
pub(crate) fn members_format(version: u32) -> Bytes {
    let format = match version {
        ..since::V2_STORE => MEMBERS_FORMAT,
        since::V2_STORE => V2_FORMAT,
        since::USERS => AUTH_FORMAT,
        since::SINGLE_COPY_VALUES => SINGLE_COPY_FORMAT,
        since::HISTORY_COMMANDS => NATIVE_FORMAT,
        since::GUARDED_RESTORES => GUARDED_FORMAT,
        since::ERAS => ERAS_FORMAT,
        since::SEGMENTS => SEGMENTS_FORMAT,
        _ => FORMAT,
    };
    Bytes::copy_from_slice(&format.to_be_bytes())
}

/// Checks the format number, if this row of a state has it. Not for applications.
///
/// # Errors
///
/// [`StoreError::NewerFormat`]; [`StoreError::Corrupt`].
pub fn check_format_in_row(table: Table, key: &[u8], value: &Bytes) -> Result<(), StoreError> {
    if table == META && key == FORMAT_KEY {
        check_format(Some(value.clone()))?;
    }
    Ok(())
}

/// Checks and returns the format number, which may be missing.
pub(crate) fn check_format(record: Option<Bytes>) -> Result<u32, StoreError> {
    let corrupt = |detail| StoreError::corrupt(META, FORMAT_KEY, detail);
    let record = record.ok_or(corrupt("record is missing"))?;
    let found = record[..].try_into().map(u32::from_be_bytes);
    match found {
        Err(_) => Err(corrupt("format is not four bytes long")),
        Ok(found) if found > FORMAT => Err(StoreError::NewerFormat { found, supported: FORMAT }),
        Ok(0) => Err(corrupt("format is zero")),
        Ok(found) => Ok(found),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_head() {
        let head = Head {
            revision: 0x0102,
            compact_revision: -1,
            applied: LogPosition::new(Term::new(3), LogIndex::new(0x0405)),
            gaps: RevisionGaps::NONE,
        };
        let expected = b"\x01\0\0\0\0\0\0\x01\x02\xff\xff\xff\xff\xff\xff\xff\xff\
            \0\0\0\0\0\0\0\x03\0\0\0\0\0\0\x04\x05";
        assert_eq!(head.encode(), &expected[..]);
        assert_eq!(Head::decode(expected), Ok(head));
        assert!(Head::decode(&expected[..32]).is_err());
        assert!(Head::decode(&[1; 34]).is_err());
    }

    #[test]
    fn golden_head_with_a_gap() {
        let head = Head::FRESH.after_gap(0x0100).unwrap();
        let expected = b"\x02\0\0\0\0\0\0\x01\x01\xff\xff\xff\xff\xff\xff\xff\xff\
            \0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\x01\x01";
        assert_eq!(head.encode(), &expected[..]);
        assert_eq!(Head::decode(expected), Ok(head));
    }

    #[test]
    fn golden_collected() {
        let record = encode_collected(0x0102);
        assert_eq!(record, &b"\x01\0\0\0\0\0\0\x01\x02"[..]);
        let read = |compact_revision, record: &Bytes| {
            let head = Head { revision: 1000, compact_revision, ..Head::FRESH };
            read_collected(Some(record.clone()), &head).ok()
        };
        assert_eq!((read(0x0102, &record), read(0x0101, &record)), (Some(0x0102), None));
        assert_eq!(
            (read(1000, &record.slice(..8)), read(1000, &encode_collected(-1))),
            (None, None)
        );
        assert_eq!(read_collected(None, &Head::FRESH).ok(), Some(-1));
    }

    #[test]
    fn each_cluster_version_has_a_higher_format() {
        for version in 1..quorate_kv_api::COMMANDS_VERSION {
            assert!(members_format(version) < members_format(version + 1), "after {version}");
        }
    }

    #[test]
    fn only_known_formats_are_accepted() {
        for known in 1..=FORMAT {
            let record = Bytes::copy_from_slice(&known.to_be_bytes());
            assert_eq!(check_format(Some(record)).unwrap(), known);
        }
        let newer = check_format(Some(Bytes::from_static(&[0, 0, 0, 13])));
        assert!(matches!(newer, Err(StoreError::NewerFormat { found: 13, supported: 12 })));
        for bad in [None, Some(Bytes::new()), Some(Bytes::from_static(&[0; 4]))] {
            assert!(matches!(check_format(bad), Err(StoreError::Corrupt { .. })));
        }
    }
}
