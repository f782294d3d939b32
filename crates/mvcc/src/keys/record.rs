//! Records of the tables `live`, `history` and `versions`; see `docs/disk_format.md`.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_kv_api::KeyValue;
use quorate_storage::Repetition;

use crate::keys::rows::RowContent;
use crate::keys::single_copy::{DIGEST_LEN, ValueDigest};
use crate::tables::codec::{
    Decoder, Malformed, VARINT_LEN_MAX, escaped_len, put_escaped, put_varint, unescape, varint_len,
};
use crate::{HISTORY, LIVE, StoreError};

/// The version byte of the records in this file.
pub(crate) const RECORD_VERSION: u8 = 1;

/// The first byte of a record of `live` whose value is not in `history`.
const SINGLE_COPY: u8 = 2;

/// The revision of one change: `main` counts the requests that changed something, `sub` the changes
/// of one request, from 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Revision {
    pub(crate) main: i64,
    pub(crate) sub: i64,
}

/// The size of a revision in a key, in bytes.
pub(crate) const REVISION_LEN: usize = 16;

impl Revision {
    pub(crate) fn new(main: i64, sub: i64) -> Self {
        Self { main, sub }
    }

    /// Encodes the key in `history`: byte order is revision order.
    pub(crate) fn to_key(self) -> [u8; REVISION_LEN] {
        let mut key = [0; REVISION_LEN];
        key[..8].copy_from_slice(&self.main.to_be_bytes());
        key[8..].copy_from_slice(&self.sub.to_be_bytes());
        key
    }

    pub(crate) fn from_key(key: &[u8]) -> Result<Self, Malformed> {
        let mut decoder = Decoder::new(key);
        let revision = Self::new(decoder.i64()?, decoder.i64()?);
        decoder.end()?;
        revision.checked()
    }

    fn checked(self) -> Result<Self, Malformed> {
        if self.main < 0 || self.sub < 0 { Err("negative revision") } else { Ok(self) }
    }

    /// Encodes the end of a key in `versions`: byte order is descending revision order.
    pub(crate) fn to_inverted(self) -> [u8; REVISION_LEN] {
        self.to_key().map(|byte| !byte)
    }

    fn from_inverted(bytes: &[u8]) -> Result<Self, Malformed> {
        let bytes: [u8; REVISION_LEN] = bytes.try_into().map_err(|_| "data is truncated")?;
        Self::from_key(&bytes.map(|byte| !byte))
    }
}

/// The attributes of a version besides its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Attributes {
    pub(crate) create_revision: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
}

impl Attributes {
    /// Returns the attributes in the order of the record's fields.
    fn to_numbers(self) -> [u64; 3] {
        [self.create_revision, self.version, self.lease].map(|number| number as u64)
    }
}

/// A record of `live` without its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LiveHeader {
    pub(crate) revision: Revision,
    pub(crate) attributes: Attributes,
    /// Whether `history` has only a digest of the value.
    pub(crate) is_single_copy: bool,
    value_start: u8,
    pub(crate) value_size: u32,
}

impl LiveHeader {
    pub(crate) fn new(revision: Revision, attributes: Attributes) -> Self {
        let mut header =
            Self { revision, attributes, is_single_copy: false, value_start: 0, value_size: 0 };
        header.value_start = 1 + numbers_len(&header.numbers()) as u8;
        header
    }

    /// Returns the numbers in the order of the record's fields.
    fn numbers(&self) -> [u64; 5] {
        let [created, version, lease] = self.attributes.to_numbers();
        [self.revision.main as u64, self.revision.sub as u64, created, version, lease]
    }

    pub(crate) fn decode(record: &[u8]) -> Result<Self, Malformed> {
        let mut decoder = Decoder::new(record);
        let is_single_copy = record.first() == Some(&SINGLE_COPY);
        decoder.version(if is_single_copy { SINGLE_COPY } else { RECORD_VERSION })?;
        let revision = Revision::new(decoder.natural()?, decoder.natural()?);
        let attributes = decode_attributes(&mut decoder)?;
        // Five numbers take at most 50 bytes.
        let value_start = decoder.position() as u8;
        let value_size = (record.len() - decoder.position()) as u32;
        Ok(Self { revision, attributes, is_single_copy, value_start, value_size })
    }

    /// Returns the value in `record`, from which this header was decoded.
    pub(crate) fn value(&self, record: &Bytes) -> Bytes {
        record.slice(self.value_start as usize..)
    }

    /// Returns this version as shown by the API, with empty key and value.
    pub(crate) fn without_value(&self) -> KeyValue {
        key_value(Bytes::new(), self.revision.main, self.attributes, Bytes::new())
    }

    /// Returns `record`, from which this header was decoded, as shown by the API.
    pub(crate) fn key_value(&self, key: Bytes, record: &Bytes) -> KeyValue {
        self.with_record(key, record.clone())
    }

    /// Does the same without sharing the record, which would take an allocation.
    pub(crate) fn with_record(&self, key: Bytes, mut record: Bytes) -> KeyValue {
        record.advance(self.value_start as usize);
        key_value(key, self.revision.main, self.attributes, record)
    }
}

/// Returns the encoded size of numbers in a record.
fn numbers_len(numbers: &[u64]) -> usize {
    numbers.iter().map(|number| varint_len(*number)).sum()
}

/// A new record of `live`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LiveRecord {
    pub(crate) header: LiveHeader,
    pub(crate) value: Bytes,
}

impl LiveRecord {
    pub(crate) fn new(revision: Revision, attributes: Attributes, value: Bytes) -> Self {
        let value_size = value.len() as u32;
        Self { header: LiveHeader { value_size, ..LiveHeader::new(revision, attributes) }, value }
    }

    /// Returns the encoded size in bytes.
    pub(crate) fn len(&self) -> usize {
        self.header.value_start as usize + self.value.len()
    }
}

impl RowContent for LiveRecord {
    fn append_to(&self, out: &mut Vec<u8>) {
        out.reserve(self.len());
        out.push(if self.header.is_single_copy { SINGLE_COPY } else { RECORD_VERSION });
        for number in self.header.numbers() {
            put_varint(out, number);
        }
        out.extend_from_slice(&self.value);
    }
}

/// A record of `history`, encoded and with its decoded fields.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HistoryRecord {
    /// The encoded record. Everything after the key is the value of the put, or its digest.
    record: Bytes,
    key_start: usize,
    key_end: usize,
    /// The version of the key that this one superseded; zero if the key did not exist.
    pub(crate) superseded: Revision,
    pub(crate) change: KeyChange,
}

/// The change to the key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyChange {
    Put(Attributes),
    Delete,
}

/// The most bytes before the key in a record of `history`.
pub(crate) const HISTORY_HEAD_LEN_MAX: usize = 2 + 6 * VARINT_LEN_MAX;
const KIND_PUT: u8 = 0;
const KIND_DELETE: u8 = 1;
/// A put with the digest of its value.
const KIND_DIGEST: u8 = 2;
/// A put with its value, which is of [`KIND_DIGEST`] while it is current.
const KIND_FIRST: u8 = 3;

impl HistoryRecord {
    /// Encodes a put.
    pub(crate) fn put(
        key: &[u8],
        superseded: Revision,
        attributes: Attributes,
        value: &[u8],
    ) -> Self {
        Self::put_in(None, key, (superseded, attributes), value)
    }

    /// Does the same, in the memory of an empty block if one is given.
    pub(crate) fn put_in(
        block: Option<&mut BytesMut>,
        key: &[u8],
        version: (Revision, Attributes),
        value: &[u8],
    ) -> Self {
        Self::put_of_kind(block, KIND_PUT, key, version, value)
    }

    /// Encodes the first put of a key, whose value is stored only in `live` while it is current.
    pub(crate) fn first_put(key: &[u8], attributes: Attributes, value: &[u8]) -> Self {
        Self::put_of_kind(None, KIND_FIRST, key, (Revision::default(), attributes), value)
    }

    fn put_of_kind(
        block: Option<&mut BytesMut>,
        kind: u8,
        key: &[u8],
        (superseded, attributes): (Revision, Attributes),
        value: &[u8],
    ) -> Self {
        let Revision { main, sub } = superseded;
        let [created, version, lease] = attributes.to_numbers();
        let numbers = [main as u64, sub as u64, created, version, lease, key.len() as u64];
        Self::encode(block, (kind, &numbers), key, value, (superseded, KeyChange::Put(attributes)))
    }

    /// Encodes a deletion.
    pub(crate) fn delete(key: &[u8], superseded: Revision) -> Self {
        Self::delete_in(None, key, superseded)
    }

    /// Does the same at the end of a block, if one is given.
    pub(crate) fn delete_in(
        block: Option<&mut BytesMut>,
        key: &[u8],
        superseded: Revision,
    ) -> Self {
        let numbers = [superseded.main as u64, superseded.sub as u64, key.len() as u64];
        Self::encode(block, (KIND_DELETE, &numbers), key, &[], (superseded, KeyChange::Delete))
    }

    /// Encodes a record with exactly the required capacity.
    fn encode(
        block: Option<&mut BytesMut>,
        (kind, numbers): (u8, &[u64]),
        key: &[u8],
        value: &[u8],
        (superseded, change): (Revision, KeyChange),
    ) -> Self {
        let mut head = [0; HISTORY_HEAD_LEN_MAX];
        let mut rest = &mut head[..];
        rest.put_slice(&[RECORD_VERSION, kind]);
        numbers.iter().for_each(|number| prost::encoding::encode_varint(*number, &mut rest));
        let key_start = HISTORY_HEAD_LEN_MAX - rest.len();
        let parts = [&head[..key_start], key, value];
        let record = match block {
            Some(block) => {
                parts.iter().for_each(|part| block.extend_from_slice(part));
                block.split().freeze()
            }
            None => parts.concat().into(),
        };
        Self { record, key_start, key_end: key_start + key.len(), superseded, change }
    }

    pub(crate) fn decode(record: Bytes) -> Result<Self, Malformed> {
        let (superseded, change, key) = decode_history_head(&record)?;
        Ok(Self { record, key_start: key.start, key_end: key.end, superseded, change })
    }

    /// Returns the encoded record.
    pub(crate) fn encoded(&self) -> &Bytes {
        &self.record
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.record[self.key_start..self.key_end]
    }

    /// Returns the key, which shares the record's memory.
    pub(crate) fn shared_key(&self) -> Bytes {
        self.record.slice(self.key_start..self.key_end)
    }

    /// Returns the value, which shares the record's memory, or its digest if it is only in `live`.
    /// The value of a deletion is empty.
    pub(crate) fn value(&self) -> Result<Bytes, ValueDigest> {
        match self.record.last_chunk() {
            Some(digest) if self.record[1] == KIND_DIGEST => Err(ValueDigest::decode(*digest)),
            _ => Ok(self.record.slice(self.key_end..)),
        }
    }

    /// Returns whether the record is one of [`Self::first_put`].
    pub(crate) fn is_first_put(&self) -> bool {
        self.record[1] == KIND_FIRST
    }

    /// Encodes a complete put into `out` with a digest instead of its value.
    pub(crate) fn encode_with_digest(&self, out: &mut Vec<u8>) {
        let (head, value) = self.record.split_at(self.key_end);
        out.clear();
        out.extend_from_slice(head);
        out[1] = KIND_DIGEST;
        out.extend_from_slice(&ValueDigest::of(value).encode());
    }
}

/// Returns the superseded version and the change in a record of `history`, and where its key is.
#[inline]
fn decode_history_head(record: &[u8]) -> Result<(Revision, KeyChange, Range<usize>), Malformed> {
    let mut decoder = Decoder::new(record);
    decoder.version(RECORD_VERSION)?;
    let kind = decoder.byte()?;
    let superseded = Revision::new(decoder.natural()?, decoder.natural()?);
    let change = match kind {
        KIND_PUT | KIND_DIGEST | KIND_FIRST => KeyChange::Put(decode_attributes(&mut decoder)?),
        KIND_DELETE => KeyChange::Delete,
        _ => return Err("unknown kind"),
    };
    let key_len = decoder.sized()?.len();
    let key_end = decoder.position();
    if kind == KIND_DIGEST {
        decoder.take(DIGEST_LEN)?;
    }
    if matches!(kind, KIND_DELETE | KIND_DIGEST) {
        decoder.end()?;
    }
    Ok((superseded, change, key_end - key_len..key_end))
}

/// Returns the key of a record of `history`, and the size of the value that `live` may have, too.
pub(crate) fn find_repetition(record: &[u8]) -> Option<Repetition<'_>> {
    let (_, _, key) = decode_history_head(record).ok()?;
    Some(Repetition { size: record.len() - key.end, key: &record[key] })
}

/// A record of `versions`: a version that is no longer current.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct OldVersion {
    /// The revision of the put.
    pub(crate) revision: Revision,
    /// The first main revision at which the version was no longer current.
    pub(crate) ended: i64,
    /// What a restore of the version gives it again.
    pub(crate) ttl: Option<KeyTtl>,
}

/// The time to live of a version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct KeyTtl {
    pub(crate) ttl_ms: u64,
    /// Whether the key is the state of a job, which becomes ready when it expires.
    pub(crate) is_job: bool,
}

impl OldVersion {
    pub(crate) fn decode(key: &[u8], value: &[u8]) -> Result<Self, Malformed> {
        let start = key.len().checked_sub(REVISION_LEN).ok_or("key is truncated")?;
        let revision = Revision::from_inverted(&key[start..])?;
        let mut decoder = Decoder::new(value);
        decoder.version(RECORD_VERSION)?;
        let ended = decoder.natural()?;
        let ttl = match decoder.is_at_end() {
            true => None,
            false => Some(KeyTtl { ttl_ms: decoder.varint()?, is_job: decoder.byte()? != 0 }),
        };
        decoder.end()?;
        Ok(Self { revision, ended, ttl })
    }

    /// Returns whether the version was the key's current one at the main revision `at`.
    pub(crate) fn was_current_at(&self, at: i64) -> bool {
        self.revision.main <= at && at < self.ended
    }
}

/// Returns the user key within a key of `versions`.
pub(crate) fn user_key(version_key: &Bytes) -> Result<Bytes, Malformed> {
    let end = version_key.len().checked_sub(REVISION_LEN).ok_or("key is truncated")?;
    unescape(&version_key.slice(..end))
}

/// Encodes the key in `versions`.
pub(crate) fn encode_version_key(key: &[u8], revision: Revision) -> Bytes {
    let mut out = Vec::with_capacity(escaped_len(key) + REVISION_LEN);
    put_version_key(&mut out, key, revision);
    out.into()
}

/// Appends the key in `versions`.
pub(crate) fn put_version_key(out: &mut impl BufMut, key: &[u8], revision: Revision) {
    put_escaped(out, key);
    out.put_slice(&revision.to_inverted());
}

/// Appends the value in `versions`.
pub(crate) fn put_version_value(out: &mut Vec<u8>, ended: i64, ttl: Option<KeyTtl>) {
    out.push(RECORD_VERSION);
    put_varint(out, ended as u64);
    if let Some(KeyTtl { ttl_ms, is_job }) = ttl {
        put_varint(out, ttl_ms);
        out.push(is_job.into());
    }
}

/// Returns a version as shown by the API.
pub(crate) fn key_value(key: Bytes, main: i64, attributes: Attributes, value: Bytes) -> KeyValue {
    KeyValue {
        key,
        create_revision: attributes.create_revision,
        mod_revision: main,
        version: attributes.version,
        value,
        lease: attributes.lease,
    }
}

fn decode_attributes(decoder: &mut Decoder<'_>) -> Result<Attributes, Malformed> {
    Ok(Attributes {
        create_revision: decoder.natural()?,
        version: decoder.natural()?,
        lease: decoder.varint()? as i64,
    })
}

/// Decodes the part of a record of `live` before its value.
pub(crate) fn decode_live(key: &[u8], record: &[u8]) -> Result<LiveHeader, StoreError> {
    LiveHeader::decode(record).map_err(|detail| StoreError::corrupt(LIVE, key, detail))
}

/// Decodes the record of `history` at a revision.
pub(crate) fn decode_history(at: Revision, record: Bytes) -> Result<HistoryRecord, StoreError> {
    let corrupt = |detail| StoreError::corrupt(HISTORY, &at.to_key(), detail);
    HistoryRecord::decode(record).map_err(corrupt)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ATTRIBUTES: Attributes = Attributes { create_revision: 300, version: 2, lease: -1 };

    fn encode_live(value: &'static str) -> Bytes {
        let record = LiveRecord::new(Revision::new(301, 1), ATTRIBUTES, value.into());
        let encoded = record.encode();
        assert_eq!(encoded.len(), record.len());
        assert_eq!(LiveHeader::decode(&encoded), Ok(record.header));
        encoded
    }

    #[test]
    fn golden_live() {
        let record = encode_live("value");
        let expected = b"\x01\xad\x02\x01\xac\x02\x02\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01value";
        assert_eq!(record, &expected[..]);
        let header = LiveHeader::decode(&record).unwrap();
        assert_eq!(header.revision, Revision::new(301, 1));
        assert_eq!(header.attributes, ATTRIBUTES);
        assert_eq!(header.value(&record), "value");
    }

    #[test]
    fn golden_history() {
        let attributes = Attributes { lease: 0, ..ATTRIBUTES };
        let record = HistoryRecord::put(b"key", Revision::new(7, 0), attributes, b"value");
        assert_eq!(record.encoded(), &b"\x01\x00\x07\x00\xac\x02\x02\x00\x03keyvalue"[..]);
        assert_eq!(HistoryRecord::decode(record.encoded().clone()).as_ref(), Ok(&record));
        assert_eq!(
            (record.superseded, record.change),
            (Revision::new(7, 0), KeyChange::Put(attributes))
        );
        assert_eq!((record.key(), record.value()), (&b"key"[..], Ok("value".into())));

        let record = HistoryRecord::delete(b"key", Revision::new(7, 3));
        assert_eq!(record.encoded(), &b"\x01\x01\x07\x03\x03key"[..]);
        assert_eq!(HistoryRecord::decode(record.encoded().clone()).as_ref(), Ok(&record));
        assert_eq!((record.superseded, record.change), (Revision::new(7, 3), KeyChange::Delete));
        assert_eq!((record.shared_key(), record.value()), ("key".into(), Ok(Bytes::new())));
        let key = Revision::new(0x0102, 3).to_key();
        assert_eq!(&key, b"\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\0\x03");
    }

    #[test]
    fn golden_single_copy() {
        let attributes = Attributes { create_revision: 300, version: 1, lease: 0 };
        let mut live = LiveRecord::new(Revision::new(300, 0), attributes, "123456789".into());
        live.header.is_single_copy = true;
        assert_eq!(live.encode(), &b"\x02\xac\x02\x00\xac\x02\x01\x00123456789"[..]);
        assert_eq!(LiveHeader::decode(&live.encode()), Ok(live.header));

        let mut record = Vec::new();
        let put = HistoryRecord::first_put(b"key", attributes, &live.value);
        assert_eq!(put.encoded(), &b"\x01\x03\0\0\xac\x02\x01\0\x03key123456789"[..]);
        assert_eq!(HistoryRecord::decode(put.encoded().clone()).as_ref(), Ok(&put));
        put.encode_with_digest(&mut record);
        assert_eq!(record, b"\x01\x02\0\0\xac\x02\x01\0\x03key\0\0\0\x09\xe3\x06\x92\x83");
        let decode = |bytes: &[u8]| HistoryRecord::decode(Bytes::copy_from_slice(bytes));
        assert_eq!(decode(&record).unwrap().value(), Err(ValueDigest::of(&live.value)));
        assert!((0..record.len()).all(|length| decode(&record[..length]).is_err()));
        assert!(decode(&[&record[..], b"?"].concat()).is_err());
    }

    #[test]
    fn golden_versions() {
        let key = encode_version_key(b"a\0b", Revision::new(0x0102, 3));
        let expected = b"a\x00\xffb\x00\x01\
            \xff\xff\xff\xff\xff\xff\xfe\xfd\xff\xff\xff\xff\xff\xff\xff\xfc";
        assert_eq!(key, &expected[..]);
        let mut value = Vec::new();
        put_version_value(&mut value, 300, None);
        assert_eq!(value, &b"\x01\xac\x02"[..]);
        let expected = OldVersion { revision: Revision::new(0x0102, 3), ended: 300, ttl: None };
        assert_eq!(OldVersion::decode(&key, &value), Ok(expected));
        assert_eq!(user_key(&key), Ok(Bytes::from_static(b"a\0b")));
    }

    #[test]
    fn damaged_records_are_refused() {
        let record = encode_live("");
        for length in 0..record.len() {
            assert!(LiveHeader::decode(&record[..length]).is_err());
        }
        let record = HistoryRecord::delete(b"key", Revision::new(7, 3)).encoded().clone();
        for length in 0..record.len() {
            assert!(HistoryRecord::decode(record.slice(..length)).is_err());
        }
        assert!(HistoryRecord::decode(Bytes::from_static(b"\x01\x09\x07\x03\x03key")).is_err());
        assert!(HistoryRecord::decode(Bytes::from_static(b"\x02\x01\x07\x03\x03key")).is_err());
        assert!(OldVersion::decode(b"k", b"\x01\x01").is_err());
        assert!(Revision::from_key(&[0xff; REVISION_LEN]).is_err());
    }
}
