//! The segments of the log; see `docs/disk_format.md`.

use std::fmt;
use std::io::{ErrorKind, Read};

use prost::Message as _;
use quorate_types::lineage::LineageRecord;

use crate::catalog::BackupName;
use crate::error::ArchiveError;

/// The name of a segment. Those of one generation are its *chain*, and count from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SegmentName {
    /// Its generation.
    pub generation: u64,
    /// Its position in the chain.
    pub number: u64,
}

/// What a segment says of itself and of its chain so far. It is never encrypted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SegmentHead {
    /// Its generation.
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// Its position in the chain.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The cluster whose log it has.
    #[prost(fixed64, tag = "3")]
    pub cluster: u64,
    /// Whether it ends the chain.
    #[prost(enumeration = "SegmentKind", tag = "4")]
    pub kind: i32,
    /// The index of the entry before its first one.
    #[prost(uint64, tag = "5")]
    pub after: u64,
    /// The last eras of the log, up to its last entry.
    #[prost(message, required, tag = "6")]
    pub lineage: LineageRecord,
    /// A revision that the log has reached by then.
    #[prost(int64, tag = "7")]
    pub revision: i64,
    /// The seconds since 1970 at the cluster's last put.
    #[prost(uint64, tag = "8")]
    pub time: u64,
    /// The chain has all entries after this index.
    #[prost(uint64, tag = "9")]
    pub unbroken_after: u64,
    /// The name of the *base*: the backup with which a restore begins. Empty for none.
    #[prost(string, tag = "10")]
    pub base: String,
    /// The last segment before the base was begun. A restore needs no earlier one. With 0, the base
    /// is that of an earlier generation.
    #[prost(uint64, tag = "11")]
    pub base_segment: u64,
    /// The last entry that such a restore reaches.
    #[prost(uint64, tag = "12")]
    pub saved_index: u64,
    /// A revision that it reaches.
    #[prost(int64, tag = "13")]
    pub saved_revision: i64,
    /// Unless a later segment exists, the cluster acknowledges nothing from so long after the start
    /// of this put on; 0 for no such promise. In a seal: the time that a successor has to wait.
    #[prost(uint32, tag = "14")]
    pub lease_seconds: u32,
    /// Whether the entries are in the format of age.
    #[prost(bool, tag = "15")]
    pub is_encrypted: bool,
    /// A checksum of the public key that they are encrypted for.
    #[prost(fixed32, tag = "16")]
    pub key_id: u32,
    /// The way from a backup of an earlier generation to the start of this chain; empty if there is
    /// none.
    #[prost(message, repeated, tag = "17")]
    pub earlier: Vec<ChainPart>,
    /// The generation that had the newest saved data when this chain began.
    #[prost(uint64, tag = "18")]
    pub saved_generation: u64,
    /// Whether the cluster may have had later entries at `time`, as during a backlog.
    #[prost(bool, tag = "19")]
    pub is_behind: bool,
}

/// The segments of one chain that a restore replays.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ChainPart {
    /// The generation of the chain.
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// The segment before its first one.
    #[prost(uint64, tag = "2")]
    pub after_segment: u64,
    /// Its last segment.
    #[prost(uint64, tag = "3")]
    pub last_segment: u64,
    /// The entry with which it ends.
    #[prost(uint64, tag = "4")]
    pub index: u64,
    /// The revision of the state then.
    #[prost(int64, tag = "5")]
    pub revision: i64,
}

/// What a segment means for its chain.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum SegmentKind {
    /// Further segments may follow.
    Log = 0,
    /// The cluster is frozen, and the chain has all its writes.
    Final = 1,
    /// A successor has given up the writes that the chain lacks.
    Seal = 2,
}

impl SegmentName {
    /// Returns `None` for the name of any other object.
    pub fn parse(name: &str) -> Option<Self> {
        let (generation, number) = name.strip_suffix(".segment")?.split_once('-')?;
        let generation: u32 = generation.parse().ok()?;
        let parsed = Self { generation: generation.into(), number: number.parse().ok()? };
        (parsed.number < NUMBERS_END && parsed.to_string() == name).then_some(parsed)
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:010}-{:012}.segment", self.generation, self.number)
    }
}

impl SegmentHead {
    /// Returns the name of its segment.
    pub fn name(&self) -> SegmentName {
        SegmentName { generation: self.generation, number: self.number }
    }

    /// Returns the index of the last entry.
    pub fn last(&self) -> u64 {
        self.lineage.last()
    }

    /// Returns the base.
    pub fn base(&self) -> Option<BackupName> {
        BackupName::parse(&self.base)
    }

    /// Returns whether a restore reaches its last entry.
    pub fn is_whole(&self) -> bool {
        !self.base.is_empty() && self.saved_index == self.last()
    }

    /// Returns the way from the base to its last entry.
    pub fn parts(&self) -> Vec<ChainPart> {
        let mut parts = if self.base_segment == 0 { self.earlier.clone() } else { Vec::new() };
        parts.push(ChainPart {
            generation: self.generation,
            after_segment: self.base_segment,
            last_segment: self.number,
            index: self.last(),
            revision: self.revision,
        });
        parts
    }

    /// Returns whether the chain may lead on from a backup, which need not be its base.
    pub(crate) fn may_continue(&self, backup: &BackupName) -> bool {
        let is_before_end = |part: &ChainPart| {
            part.generation == backup.generation && backup.revision <= part.revision
        };
        backup.generation == self.generation || self.earlier.iter().any(is_before_end)
    }

    /// Returns whether its cluster may add a further segment.
    pub fn is_open(&self) -> bool {
        self.kind() == SegmentKind::Log
    }

    /// Returns the seal that follows it. The lease passes on, unless it is known to be over.
    #[must_use]
    pub fn sealed(&self, is_lease_over: bool) -> Self {
        Self {
            number: self.number + 1,
            kind: SegmentKind::Seal.into(),
            after: self.last(),
            lease_seconds: if is_lease_over { 0 } else { self.lease_seconds },
            ..self.clone()
        }
    }

    /// Returns the object with these entries.
    pub fn to_bytes(&self, body: &[u8]) -> Vec<u8> {
        let size = u32::try_from(self.encoded_len()).expect("a head has few eras");
        let mut bytes = vec![VERSION];
        bytes.extend_from_slice(&size.to_be_bytes());
        self.encode(&mut bytes).expect("a vector grows");
        let sum = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&sum.to_be_bytes());
        bytes.extend_from_slice(body);
        bytes.extend_from_slice(&crc32c::crc32c(body).to_be_bytes());
        bytes
    }

    /// Reads the head of the object `name`, and nothing after it.
    ///
    /// # Errors
    ///
    /// [`ArchiveError::Store`], [`ArchiveError::Damaged`], [`ArchiveError::NewerFormat`].
    pub fn read(name: SegmentName, reader: &mut dyn Read) -> Result<Self, ArchiveError> {
        let object = name.to_string();
        let mut fill = |buffer: &mut [u8]| {
            reader.read_exact(buffer).map_err(|error| match error.kind() {
                ErrorKind::UnexpectedEof => ArchiveError::damaged(&object, "it is truncated"),
                _ => ArchiveError::store("read", &object, error),
            })
        };
        let mut start = [0; 5];
        fill(&mut start)?;
        let [version, size @ ..] = start;
        let size = u32::from_be_bytes(size);
        if size > HEAD_SIZE_MAX {
            return Err(ArchiveError::damaged(&object, "its head is too long"));
        }
        let mut encoded = vec![0; size as usize];
        fill(&mut encoded)?;
        let mut sum = [0; 4];
        fill(&mut sum)?;
        if crc32c::crc32c_append(crc32c::crc32c(&start), &encoded).to_be_bytes() != sum {
            return Err(ArchiveError::damaged(&object, "the checksum of its head is wrong"));
        }
        if version > VERSION {
            return Err(ArchiveError::NewerFormat { object });
        }
        let head = Self::decode(&encoded[..]).ok().filter(|head| head.name() == name);
        head.ok_or_else(|| ArchiveError::damaged(&object, "it has the head of another segment"))
    }
}

impl ChainPart {
    /// Returns the names of its segments.
    pub(crate) fn segments(self) -> impl Iterator<Item = SegmentName> {
        let Self { generation, after_segment, last_segment, .. } = self;
        (after_segment..last_segment)
            .map(move |before| SegmentName { generation, number: before + 1 })
    }
}

/// Returns the entries in what follows a head; `None` if their checksum is wrong.
pub(crate) fn checked_body(rest: &[u8]) -> Option<&[u8]> {
    let (body, sum) = rest.split_last_chunk()?;
    (crc32c::crc32c(body).to_be_bytes() == *sum).then_some(body)
}

const VERSION: u8 = 1;
/// A head with its eras has about 2 kB.
const HEAD_SIZE_MAX: u32 = 1 << 20;
/// The names of a chain have twelve digits, so that they sort as their numbers do.
const NUMBERS_END: u64 = 1_000_000_000_000;
