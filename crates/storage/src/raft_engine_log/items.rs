//! The entries of a record, read and written without raft-engine, which opens no damaged log.
//!
//! `docs/disk_format.md` describes the items.

use super::meta::{LogMeta, META_KEY, META_REGION};
use super::record::{CHECKSUM_SIZE, HEADER_SIZE, KEY_VALUE, PUT, signature, take, take_number};

/// An entry as raft-engine stores it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct StoredEntry {
    pub(super) index: u64,
    pub(super) term: u64,
    /// The whole `eraftpb.Entry`.
    encoded: Vec<u8>,
}

/// Entries with consecutive indexes, which replace those of their region from `first` on.
pub(super) struct EntryRun {
    pub(super) region: u64,
    pub(super) first: u64,
    pub(super) entries: Vec<StoredEntry>,
}

impl StoredEntry {
    fn decode(index: u64, encoded: &[u8]) -> Option<Self> {
        // Fields are in the order of their numbers, and absent if they are zero.
        let mut fields = encoded;
        let mut tag = take_number(&mut fields)?;
        if tag == TAG_KIND {
            take_number(&mut fields)?;
            tag = take_number(&mut fields)?;
        }
        let term = if tag == TAG_TERM { take_number(&mut fields)? } else { 0 };
        Some(Self { index, term, encoded: encoded.to_vec() })
    }
}

/// Returns what a valid record writes, without the entries before `kept_first`. `items` is the
/// offset of its items.
pub(super) fn entries_in(record: &[u8], items: usize, kept_first: u64) -> Option<Vec<EntryRun>> {
    let (block, mut items) = record.split_at_checked(items)?;
    let mut block = block.get(HEADER_SIZE..)?;
    let items = &mut items;
    let take_sized = |items: &mut &[u8]| {
        let size = usize::try_from(take_number(items)?).ok()?;
        take(items, size).map(drop)
    };
    let mut all = Vec::new();
    let mut end = 0;
    for _ in 0..take_number(items)? {
        let region = take_number(items)?;
        match take(items, 1)?[0] {
            ENTRIES => {
                let count = take_number(items)?;
                let first = if count > 0 { take_number(items)? } else { continue };
                let mut entries = Vec::new();
                for index in first..first.checked_add(count)? {
                    let start = std::mem::replace(&mut end, take_number(items)?);
                    let encoded = take(&mut block, usize::try_from(end.checked_sub(start)?).ok()?)?;
                    if index >= kept_first {
                        entries.push(StoredEntry::decode(index, encoded)?);
                    }
                }
                all.push(EntryRun { region, first, entries });
            }
            COMMAND if take(items, 1)? == [COMPACT] => take_number(items).map(drop)?,
            COMMAND => {}
            KEY_VALUE => {
                let has_value = take(items, 1)? == [PUT];
                take_sized(items)?;
                if has_value {
                    take_sized(items)?;
                }
            }
            _ => return None,
        }
    }
    Some(all)
}

/// Encodes the record of an append, for the file with the number `file_number`.
pub(super) fn encode_record(meta: &LogMeta, entries: &[StoredEntry], file_number: u64) -> Vec<u8> {
    let encoded_meta = meta.encode();
    let mut items = Vec::new();
    put_numbers(&mut items, [1 + u64::from(!entries.is_empty()), META_REGION]);
    items.extend([KEY_VALUE, PUT]);
    for part in [META_KEY, &encoded_meta] {
        put_numbers(&mut items, [part.len() as u64]);
        items.extend(part);
    }
    let mut block = Vec::new();
    if let Some(first) = entries.first() {
        put_numbers(&mut items, [meta.region, ENTRIES.into(), entries.len() as u64, first.index]);
        for entry in entries {
            block.extend(&entry.encoded);
            put_numbers(&mut items, [block.len() as u64]);
        }
        block.extend(crc32fast::hash(&block).to_le_bytes());
    }
    let offset = (HEADER_SIZE + block.len()) as u64;
    let size = offset + (items.len() + CHECKSUM_SIZE) as u64;
    let checksum = (crc32fast::hash(&items) ^ signature(file_number)).to_le_bytes();
    [&(size << 8).to_be_bytes()[..], &offset.to_be_bytes(), &block, &items, &checksum].concat()
}

/// Appends numbers of variable length, see [`take_number`].
fn put_numbers<const COUNT: usize>(bytes: &mut Vec<u8>, numbers: [u64; COUNT]) {
    for mut number in numbers {
        while number >= 0x80 {
            bytes.push(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        bytes.push(number.to_le_bytes()[0]);
    }
}

const ENTRIES: u8 = 1;
const COMMAND: u8 = 2;
const COMPACT: u8 = 2;

/// The tags of the fields of `eraftpb.Entry`.
const TAG_KIND: u64 = 1 << 3;
const TAG_TERM: u64 = 2 << 3;
