//! The results of the writes for which remote clients still wait; see
//! [`quorate_kv_api::receipts`] for the rules.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use quorate_kv_api::receipts::{RECEIPTS_PER_CLIENT_MAX, ReceiptFault, WriteTag};
use quorate_kv_api::{CommandResponse, KvError, kept, prefix_end};
use quorate_storage::{Direction, KeyRange, View, WriteBatch};
use quorate_types::codec;

use crate::keys::response::STORED_SIZE_MAX;
use crate::tables::codec::{Decoder, Malformed, put_varint};
use crate::{META, StoreError};

/// The key of the last forgotten index, and the start of each client's key.
pub(crate) const RECEIPTS_PREFIX: &[u8] = b"receipts/";

const RECEIPTS_ROW_VERSION: u8 = 1;

type CommandResult = Result<CommandResponse, KvError>;

/// The receipts of all clients, and the clients that have changed since the last write.
#[derive(Debug, Default)]
pub(crate) struct ReceiptTable {
    clients: BTreeMap<u128, ClientReceipts>,
    /// The clients by the index of their last write.
    by_age: BTreeSet<(u64, u128)>,
    /// No receipt from after this index was removed while its client waited for it.
    forgotten: u64,
    has_forgotten: bool,
    /// The sum of [`ClientReceipts::size`].
    size: usize,
    touched: BTreeSet<u128>,
    /// The memory of short results that have ended, for the next ones.
    spare: Vec<Vec<u8>>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct ClientReceipts {
    floor: u64,
    last_index: u64,
    /// [`ReceiptTable::forgotten`] when this record was created.
    forgotten: u64,
    /// The encoded results in the order of their sequences; empty for one that was too large.
    results: VecDeque<(u64, Vec<u8>)>,
    results_size: usize,
}

impl ReceiptTable {
    pub(crate) fn load(view: &dyn View) -> Result<Self, StoreError> {
        let rows =
            KeyRange { start: RECEIPTS_PREFIX.into(), end: Some(prefix_end(RECEIPTS_PREFIX)) };
        let mut table = Self::default();
        for row in view.scan(META, &rows, Direction::Forward) {
            let (key, value) = row?;
            table.add_row(&key, &value)?;
        }
        Ok(table)
    }

    /// Adds a row whose key starts with [`RECEIPTS_PREFIX`].
    pub(crate) fn add_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let corrupt = |detail| StoreError::corrupt(META, key, detail);
        let id = &key[RECEIPTS_PREFIX.len()..];
        let record = ClientReceipts::decode(value).map_err(corrupt)?;
        if id.is_empty() {
            self.forgotten = record.forgotten;
            return Ok(());
        }
        let id = id.try_into().map(u128::from_be_bytes).map_err(|_| corrupt("not a client id"))?;
        self.size += record.size();
        self.by_age.insert((record.last_index, id));
        self.clients.insert(id, record);
        Ok(())
    }

    /// Returns the result of a tagged command that must not be executed.
    pub(crate) fn settled(&self, tag: &WriteTag) -> Option<CommandResult> {
        let client = self.clients.get(&tag.client());
        if let Some(encoded) = client.and_then(|client| client.result(tag.sequence)) {
            let kept = codec::decode(Bytes::copy_from_slice(encoded));
            return Some(kept.unwrap_or(Err(KvError::Receipt(ReceiptFault::NotKept))));
        }
        let floor = client.map_or(0, |client| client.floor).max(tag.floor);
        let is_open = tag.sequence >= floor && tag.sequence - floor < RECEIPTS_PER_CLIENT_MAX;
        let forgotten = client.map_or(self.forgotten, |client| client.forgotten);
        let is_new = is_open && tag.after_index >= forgotten;
        (!is_new).then_some(Err(KvError::Receipt(ReceiptFault::Forgotten)))
    }

    /// Keeps the result of a tagged command that was executed at `index`.
    pub(crate) fn record(
        &mut self,
        tag: &WriteTag,
        index: u64,
        result: &CommandResult,
        cluster_version: u32,
    ) {
        let id = tag.client();
        let client = self.clients.entry(id).or_insert_with(|| {
            self.size += CLIENT_SIZE;
            ClientReceipts { forgotten: self.forgotten, ..ClientReceipts::default() }
        });
        self.size -= client.size();
        client.raise_floor(tag.floor, &mut self.spare);
        let mut encoded = self.spare.pop().unwrap_or_else(|| Vec::with_capacity(SPARE_SIZE));
        encoded.clear();
        kept::append(result, cluster_version, &mut encoded);
        if encoded.len() > RECEIPT_SIZE && client.results_size + encoded.len() > RESULTS_SIZE_MAX {
            encoded = Vec::new();
        }
        let is_new = client.add(tag.sequence, encoded);
        assert!(is_new, "{tag:?} is executed once");
        self.size += client.size();
        if client.last_index != index {
            self.by_age.remove(&(client.last_index, id));
            self.by_age.insert((index, id));
            client.last_index = index;
            self.touched.insert(id);
        }
        while self.size > TABLE_SIZE_MAX {
            self.forget_oldest();
        }
    }

    /// Returns the index of the last write of the client that has been idle for longest.
    pub(crate) fn oldest_index(&self) -> Option<u64> {
        self.by_age.first().map(|(index, _)| *index)
    }

    /// Removes the clients whose last write is not after `last_index`.
    pub(crate) fn forget(&mut self, last_index: u64) {
        while self.oldest_index().is_some_and(|oldest| oldest <= last_index) {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        let (index, id) = self.by_age.pop_first().expect("only clients have a size or an age");
        self.size -= self.clients.remove(&id).expect("both have the same clients").size();
        self.touched.insert(id);
        self.forgotten = self.forgotten.max(index);
        self.has_forgotten = true;
    }

    /// Appends the rows that have changed since the last call to `batch`.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) {
        while let Some(id) = self.touched.pop_first() {
            let key = [RECEIPTS_PREFIX, &id.to_be_bytes()].concat();
            match self.clients.get(&id) {
                Some(client) => batch.put(META, key, client.encode()),
                None => batch.delete(META, key),
            };
        }
        if std::mem::take(&mut self.has_forgotten) {
            let row = ClientReceipts { forgotten: self.forgotten, ..ClientReceipts::default() };
            batch.put(META, RECEIPTS_PREFIX, row.encode());
        }
    }
}

impl ClientReceipts {
    /// Returns the approximate memory of the record.
    fn size(&self) -> usize {
        CLIENT_SIZE + self.results.len() * RECEIPT_SIZE + self.results_size
    }

    /// Returns where a sequence is or belongs. Most follow all others.
    fn position(&self, sequence: u64) -> Result<usize, usize> {
        if self.results.back().is_none_or(|last| last.0 < sequence) {
            return Err(self.results.len());
        }
        self.results.binary_search_by_key(&sequence, |(sequence, _)| *sequence)
    }

    fn result(&self, sequence: u64) -> Option<&[u8]> {
        self.position(sequence).ok().map(|position| &self.results[position].1[..])
    }

    /// Adds a result, or returns false if its sequence has one.
    fn add(&mut self, sequence: u64, result: Vec<u8>) -> bool {
        let Err(position) = self.position(sequence) else { return false };
        self.results_size += result.len();
        self.results.insert(position, (sequence, result));
        true
    }

    fn raise_floor(&mut self, floor: u64, spare: &mut Vec<Vec<u8>>) {
        self.floor = self.floor.max(floor);
        while let Some((_, result)) = self.results.pop_front_if(|first| first.0 < floor) {
            self.results_size -= result.len();
            if result.capacity() == SPARE_SIZE && spare.len() < SPARE_COUNT_MAX {
                spare.push(result);
            }
        }
        if self.results.capacity() > 4 * self.results.len().max(4) {
            self.results.shrink_to(2 * self.results.len());
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(32 + 4 * self.results.len() + self.results_size);
        out.push(RECEIPTS_ROW_VERSION);
        for number in [self.forgotten, self.last_index, self.floor, self.results.len() as u64] {
            put_varint(&mut out, number);
        }
        for (sequence, result) in &self.results {
            put_varint(&mut out, sequence - self.floor);
            put_varint(&mut out, result.len() as u64);
            out.extend_from_slice(result);
        }
        out
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut decoder = Decoder::new(bytes);
        decoder.version(RECEIPTS_ROW_VERSION)?;
        let mut record = Self {
            forgotten: decoder.varint()?,
            last_index: decoder.varint()?,
            floor: decoder.varint()?,
            ..Self::default()
        };
        for _ in 0..decoder.varint()? {
            let sequence = record.floor.checked_add(decoder.varint()?);
            let size = usize::try_from(decoder.varint()?).map_err(|_| "result is too long")?;
            let result = decoder.take(size)?.to_vec();
            if !record.add(sequence.ok_or("sequence is too large")?, result) {
                return Err("sequence is repeated");
            }
        }
        decoder.end()?;
        Ok(record)
    }
}

/// The memory of a client's record and of a receipt, without the results.
const CLIENT_SIZE: usize = 1024;
const RECEIPT_SIZE: usize = 64;

/// Room for the result of a put, and for all results of a large batch.
const SPARE_SIZE: usize = RECEIPT_SIZE / 2;
const SPARE_COUNT_MAX: usize = 1_024;

/// The results of one client, except those no larger than a receipt itself. Its row is written
/// again with each of its writes.
const RESULTS_SIZE_MAX: usize = STORED_SIZE_MAX;

/// Beyond this, the clients that have been idle for longest are forgotten early.
const TABLE_SIZE_MAX: usize = 64 << 20;

#[cfg(test)]
mod tests {
    use quorate_kv_api::{KeyValue, PutResponse, ResponseHeader};

    use super::*;

    const FORGOTTEN: Option<CommandResult> = Some(Err(KvError::Receipt(ReceiptFault::Forgotten)));

    fn tag(client: u128, sequence: u64, floor: u64, after_index: u64) -> WriteTag {
        WriteTag { sequence, floor, after_index, ..WriteTag::default() }.of_client(client)
    }

    fn put(previous_size: usize) -> CommandResult {
        let previous = KeyValue { value: vec![0; previous_size].into(), ..KeyValue::default() };
        Ok(PutResponse { header: ResponseHeader::at(7), prev_kv: Some(previous) }.into())
    }

    #[test]
    fn a_result_is_kept_until_the_floor_passes_it() {
        let mut table = ReceiptTable::default();
        assert_eq!(table.settled(&tag(1, 2, 1, 0)), None);
        table.record(&tag(1, 2, 1, 0), 5, &put(3), 6);
        assert_eq!(table.settled(&tag(1, 2, 2, 0)), Some(put(3)));
        assert_eq!(
            (table.settled(&tag(1, 1, 1, 0)), table.settled(&tag(2, 2, 1, 0))),
            (None, None)
        );
        table.record(&tag(1, 3, 3, 0), 6, &Err(KvError::NoSpace), 7);
        assert_eq!(table.settled(&tag(1, 3, 3, 0)), Some(Err(KvError::NoSpace)));
        for abandoned in [1, 2, 3 + RECEIPTS_PER_CLIENT_MAX] {
            assert_eq!(table.settled(&tag(1, abandoned, 1, 0)), FORGOTTEN);
        }
    }

    #[test]
    fn a_late_copy_is_refused_after_its_client_was_forgotten() {
        let mut table = ReceiptTable::default();
        table.record(&tag(1, 1, 1, 4), 5, &put(3), 7);
        table.forget(4);
        assert_eq!(table.oldest_index(), Some(5));
        table.forget(9);
        assert_eq!((table.oldest_index(), table.size), (None, 0));
        assert_eq!(table.settled(&tag(1, 1, 1, 4)), FORGOTTEN);
        assert_eq!(table.settled(&tag(1, 2, 1, 5)), None);
        table.record(&tag(1, 2, 1, 5), 11, &put(3), 7);
        assert_eq!(table.settled(&tag(1, 1, 1, 4)), FORGOTTEN, "also beside a new record");
    }

    #[test]
    fn memory_is_bounded() {
        let mut table = ReceiptTable::default();
        for client in 1..100 {
            table.record(&tag(client.into(), 1, 1, client), client + 1, &put(1_500_000), 7);
            table.record(&tag(client.into(), 2, 1, client), client + 1, &put(1_500_000), 7);
            assert!(table.size <= TABLE_SIZE_MAX);
        }
        assert_eq!(table.settled(&tag(1, 1, 1, 1)), FORGOTTEN);
        assert_eq!(table.settled(&tag(99, 1, 1, 99)), Some(put(1_500_000)));
        let not_kept = Err(KvError::Receipt(ReceiptFault::NotKept));
        assert_eq!(table.settled(&tag(99, 2, 1, 99)), Some(not_kept));
    }

    #[test]
    fn golden_receipts() {
        let results = VecDeque::from([(301, vec![8, 9]), (303, Vec::new())]);
        let record =
            ClientReceipts { floor: 300, last_index: 7, forgotten: 5, results, results_size: 2 };
        let bytes = b"\x01\x05\x07\xac\x02\x02\x01\x02\x08\x09\x03\x00";
        assert_eq!(record.encode(), bytes);
        assert_eq!(ClientReceipts::decode(bytes), Ok(record));
        assert!((0..bytes.len()).all(|size| ClientReceipts::decode(&bytes[..size]).is_err()));
    }
}
