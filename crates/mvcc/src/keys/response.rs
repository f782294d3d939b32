//! Common parts of all reads: scanning records and building the response.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use bytes::Bytes;
use quorate_kv_api::{
    KeySpan, KeyValue, KvError, Limits, RangeRequest, RangeResponse, ResponseHeader, SortOrder,
    SortTarget, key_after,
};
use quorate_storage::{Direction, KeyRange, reserve_in_own_heap};
use quorate_types::since;

use crate::keys::record::{Attributes, HistoryRecord, KeyChange, Revision, decode_live, key_value};
use crate::keys::single_copy::value_is_missing;
use crate::keys::source::Source;
use crate::{HISTORY, StoreError};

/// No larger response is stored for a repetition of its request.
pub(crate) const STORED_SIZE_MAX: usize = 2 << 20;
const _: () = assert!(quorate_kv_api::extended::RESULT_SIZE_MAX <= STORED_SIZE_MAX);

/// The space left in a response, and whether a caller needs its content.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResponseRoom {
    bytes_left: u64,
    /// If false, keys and values are counted and omitted.
    is_wanted: bool,
    /// Whether no caller waits here, and it is only stored if it is small.
    is_only_stored: bool,
    /// Whether a sorted or filtered range takes the space of all its keys.
    counts_dropped_keys: bool,
}

impl ResponseRoom {
    /// Creates the space of a complete response.
    pub(crate) fn new(is_wanted: bool) -> Self {
        let bytes_left = Limits::RESPONSE_BYTES_MAX;
        Self { bytes_left, is_wanted, is_only_stored: false, counts_dropped_keys: false }
    }

    /// Returns the space of a command, which must be refused at all members or at none.
    pub(crate) fn at_cluster_version(self, version: u32) -> Self {
        Self { counts_dropped_keys: version < since::DROPPED_KEYS, ..self }
    }

    /// Returns the space of a response that every member stores.
    pub(crate) fn for_storing(self) -> Self {
        let is_only_stored = self.is_only_stored || !self.is_wanted;
        Self { is_only_stored, counts_dropped_keys: self.counts_dropped_keys, ..Self::new(true) }
    }

    /// Returns whether a list with so many bytes of keys and values needs no further ones, because
    /// the response will be dropped anyway.
    pub(crate) fn is_futile(&self, listed_size: usize) -> bool {
        self.is_only_stored && listed_size > STORED_SIZE_MAX
    }

    pub(crate) fn used(&self) -> u64 {
        Limits::RESPONSE_BYTES_MAX - self.bytes_left
    }

    pub(crate) fn is_wanted(&self) -> bool {
        self.is_wanted
    }

    /// Reserves `bytes` bytes.
    ///
    /// # Errors
    ///
    /// [`KvError::ResponseTooLarge`].
    pub(crate) fn take(&mut self, bytes: u64) -> Result<(), KvError> {
        let limit = Limits::RESPONSE_BYTES_MAX;
        let left = self.bytes_left.checked_sub(bytes);
        self.bytes_left = left.ok_or(KvError::ResponseTooLarge { limit })?;
        Ok(())
    }
}

/// Returns the size of a key and its value in a response.
pub(crate) fn response_size(key: &[u8], value_len: usize) -> u64 {
    (size_of::<KeyValue>() + key.len() + value_len) as u64
}

/// The keys found so far. All visited keys are counted; only the requested ones are kept.
pub(crate) struct FoundKeys {
    kvs: Vec<KeyValue>,
    count: i64,
    /// The number of keys that have passed the filter, kept or not.
    taken: usize,
    taken_max: usize,
    /// The order in which the keys must be added.
    direction: Direction,
    filter: RevisionFilter,
    /// Whether to stop once enough keys are found.
    stops_when_full: bool,
    /// Whether the response contains values or is sorted by them.
    with_values: bool,
    room: ResponseRoom,
    /// The error if the response has exceeded its size limit.
    refused: Option<KvError>,
    /// The bytes of the keys and values, if all of them will be in the response.
    listed_size: Option<usize>,
    selection: Option<Box<KeySelection>>,
}

/// The bounds of the revisions of the wanted keys; 0 for no bound.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
struct RevisionFilter {
    mod_min: i64,
    mod_max: i64,
    create_min: i64,
    create_max: i64,
}

impl RevisionFilter {
    fn of(request: &RangeRequest) -> Self {
        Self {
            mod_min: request.min_mod_revision,
            mod_max: request.max_mod_revision,
            create_min: request.min_create_revision,
            create_max: request.max_create_revision,
        }
    }

    fn is_set(&self) -> bool {
        *self != Self::default()
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M38c))]
    fn passes(&self, kv: &KeyValue) -> bool {
        let is_within = |min: i64, max: i64, revision: i64| {
            (min == 0 || revision >= min) && (max == 0 || revision <= max)
        };
        is_within(self.mod_min, self.mod_max, kv.mod_revision)
            && is_within(self.create_min, self.create_max, kv.create_revision)
    }
}

/// Drops the keys beyond the limit of a range that is not read in the order of its response.
struct KeySelection {
    request: RangeRequest,
    /// The limit, and one more to determine `more`.
    count_max: usize,
    held_size: u64,
    /// The size at which it selects again.
    due_size: u64,
    /// The sizes of the `count_max` largest keys so far, and their sum. The response takes that
    /// space, so that a member without a caller needs no values to know whether it is too large.
    largest: BinaryHeap<Reverse<u64>>,
    reserved_size: u64,
}

impl KeySelection {
    fn new(request: &RangeRequest, count_max: usize) -> Self {
        Self {
            request: request.clone(),
            count_max,
            held_size: 0,
            due_size: 0,
            largest: BinaryHeap::new(),
            reserved_size: 0,
        }
    }

    /// Returns the further space that the response needs for a key of this size.
    fn reserve(&mut self, size: u64) -> u64 {
        self.largest.push(Reverse(size));
        let mut growth = size;
        if self.largest.len() > self.count_max {
            let Reverse(smallest) = self.largest.pop().expect("one was just added");
            growth -= smallest;
        }
        self.reserved_size += growth;
        growth
    }

    /// Notes that a key of this size was added to `kvs`.
    fn thin(&mut self, kvs: &mut Vec<KeyValue>, size: u64) {
        self.held_size += size;
        if self.held_size < self.due_size {
            return;
        }
        sort(&self.request, kvs);
        kvs.truncate(self.count_max);
        self.held_size = kvs.iter().map(|kv| response_size(&kv.key, kv.value.len())).sum();
        self.due_size = 2 * self.held_size;
    }
}

impl FoundKeys {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M38g))]
    pub(crate) fn new(request: &RangeRequest, room: ResponseRoom) -> Self {
        let is_sorted_by_value = request.sort_target() == SortTarget::Value;
        let filter = RevisionFilter::of(request);
        let mut taken_max = if request.count_only { 0 } else { usize::MAX };
        let mut direction = Direction::Forward;
        let mut selection = None;
        if request.limit > 0 && !request.count_only {
            // One more than the limit, to determine `more`.
            let count_max = usize::try_from(request.limit).unwrap_or(usize::MAX).saturating_add(1);
            match direction_to_limit(request, room) {
                Some(found) => {
                    taken_max = count_max;
                    direction = found;
                }
                None => selection = Some(Box::new(KeySelection::new(request, count_max))),
            }
        }
        let is_whole = request.limit <= 0 && !filter.is_set();
        Self {
            kvs: Vec::new(),
            count: 0,
            taken: 0,
            taken_max,
            direction,
            filter,
            stops_when_full: false,
            with_values: !request.keys_only || is_sorted_by_value,
            room,
            refused: None,
            listed_size: (is_whole && !(request.keys_only && is_sorted_by_value)).then_some(0),
            selection,
        }
    }

    /// Returns the order in which keys must be added, until they only need to be counted.
    pub(crate) fn direction(&self) -> Direction {
        self.direction
    }

    /// Stops at the limit instead of counting the keys beyond it.
    pub(crate) fn stopping_when_full(self) -> Self {
        Self { stops_when_full: true, ..self }
    }

    /// Returns whether to visit further keys.
    pub(crate) fn goes_on(&self) -> bool {
        self.refused.is_none() && (!self.stops_when_full || self.taken < self.taken_max)
    }

    /// Returns whether further keys only need to be counted.
    pub(crate) fn only_counts(&self) -> bool {
        self.goes_on() && self.taken >= self.taken_max
    }

    /// Adds the number of keys that were counted without being read.
    pub(crate) fn add_unread(&mut self, count: usize) {
        self.count += count as i64;
    }

    /// Adds a number of keys, which may be negative, that the rest of the count will lack.
    pub(crate) fn correct_count(&mut self, count: i64) {
        self.count += count;
    }

    /// Returns the number of keys so far.
    pub(crate) fn count(&self) -> i64 {
        self.count
    }

    /// Returns the space left for the rest of the response.
    ///
    /// # Errors
    ///
    /// [`KvError::ResponseTooLarge`].
    pub(crate) fn room(&self) -> Result<ResponseRoom, KvError> {
        self.refused.clone().map_or(Ok(self.room), Err)
    }

    /// Returns the memory of the response so far.
    pub(crate) fn memory(&self) -> u64 {
        let used = self.room().map_or(0, |room| room.used());
        match &self.selection {
            Some(selection) => used.saturating_sub(selection.reserved_size) + selection.held_size,
            None => used,
        }
    }

    /// Adds a record of `live`.
    pub(crate) fn add_live(&mut self, key: Bytes, record: Bytes) -> Result<(), StoreError> {
        self.count += 1;
        if self.taken < self.taken_max {
            let header = decode_live(&key, &record)?;
            self.take(header.with_record(key, record));
        }
        Ok(())
    }

    /// Adds a version stored in `history`.
    pub(crate) fn add_old(
        &mut self,
        source: &dyn Source,
        key: Bytes,
        revision: Revision,
    ) -> Result<(), StoreError> {
        self.count += 1;
        if self.taken < self.taken_max {
            let (attributes, value) = put_at(source, revision)?;
            self.take(key_value(key, revision.main, attributes, value));
        }
        Ok(())
    }

    fn take(&mut self, mut kv: KeyValue) {
        if !self.with_values {
            kv.value = Bytes::new();
        }
        let size = response_size(&kv.key, kv.value.len());
        let passes = self.filter.passes(&kv);
        self.taken += usize::from(passes);
        let needed = match &mut self.selection {
            _ if self.room.counts_dropped_keys => size,
            _ if !passes => 0,
            Some(selection) => selection.reserve(size),
            None => size,
        };
        if let Err(refused) = self.room.take(needed) {
            self.kvs = Vec::new();
            self.refused = Some(refused);
            return;
        }
        if !passes || !self.room.is_wanted || self.room.is_futile(self.listed_size.unwrap_or(0)) {
            return;
        }
        if let Some(listed_size) = &mut self.listed_size {
            *listed_size += kv.key.len() + kv.value.len();
        }
        reserve_in_own_heap(&mut self.kvs, 1);
        self.kvs.push(kv);
        if let Some(selection) = &mut self.selection {
            selection.thin(&mut self.kvs, size);
        }
    }
}

/// Returns the put at a revision, which must have been superseded.
pub(crate) fn put_at(
    source: &dyn Source,
    revision: Revision,
) -> Result<(Attributes, Bytes), StoreError> {
    let (_, attributes, value) = put_record_at(source, revision)?;
    Ok((attributes, value))
}

/// Does the same, and also returns its record.
pub(crate) fn put_record_at(
    source: &dyn Source,
    revision: Revision,
) -> Result<(HistoryRecord, Attributes, Bytes), StoreError> {
    let corrupt = |detail| StoreError::corrupt(HISTORY, &revision.to_key(), detail);
    let record = source.history(revision)?.ok_or(corrupt("record is missing"))?;
    let record = HistoryRecord::decode(record).map_err(corrupt)?;
    let KeyChange::Put(attributes) = record.change else {
        return Err(corrupt("expected a put, found a deletion"));
    };
    let value = record.value().map_err(|_| value_is_missing(revision))?;
    Ok((record, attributes, value))
}

/// Returns the direction of a scan that may stop at the limit of a request; `None` if all keys
/// must be read.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M38a, M513))]
fn direction_to_limit(request: &RangeRequest, room: ResponseRoom) -> Option<Direction> {
    let is_filtered = RevisionFilter::of(request).is_set();
    match (request.sort_target(), request.sort_order()) {
        // With another target than the key, etcd sorts only these first keys, too.
        (_, SortOrder::None) if !is_filtered => Some(Direction::Forward),
        _ if room.counts_dropped_keys => None,
        (SortTarget::Key, SortOrder::Descend) => Some(Direction::Backward),
        (SortTarget::Key, _) => Some(Direction::Forward),
        _ => None,
    }
}

/// Converts a span into a range of the table `live`; a single key becomes a range of one key.
pub(crate) fn live_range(span: &KeySpan) -> KeyRange {
    match span {
        KeySpan::Key(key) => KeyRange::new(key.clone(), key_after(key)),
        KeySpan::From(start) => KeyRange { start: start.clone(), end: None },
        KeySpan::Range { start, end } => KeyRange::new(start.clone(), end.clone()),
    }
}

/// Returns the rest of a span from `start` on. The span must not be a single key.
pub(crate) fn starting_at(span: &KeySpan, start: Bytes) -> KeySpan {
    match span {
        KeySpan::Range { end, .. } => KeySpan::Range { start, end: end.clone() },
        KeySpan::Key(_) | KeySpan::From(_) => KeySpan::From(start),
    }
}

/// Returns the rest of a span for a scan that has passed `key`. The span must not be a single key.
pub(crate) fn beyond(span: &KeySpan, key: &Bytes, direction: Direction) -> KeySpan {
    match direction {
        Direction::Forward => starting_at(span, key_after(key)),
        Direction::Backward => KeySpan::Range { start: live_range(span).start, end: key.clone() },
    }
}

/// Returns whether a scan meets `one` before `other`.
pub(crate) fn precedes(one: &[u8], other: &[u8], direction: Direction) -> bool {
    match direction {
        Direction::Forward => one < other,
        Direction::Backward => one > other,
    }
}

/// Calls `visit` with the current records of a span in key order until it returns false.
pub(crate) fn visit_current(
    source: &dyn Source,
    span: &KeySpan,
    visit: impl FnMut(Bytes, Bytes) -> Result<bool, StoreError>,
) -> Result<(), StoreError> {
    visit_current_in(source, span, Direction::Forward, visit)
}

/// Does the same in either direction.
pub(crate) fn visit_current_in(
    source: &dyn Source,
    span: &KeySpan,
    direction: Direction,
    mut visit: impl FnMut(Bytes, Bytes) -> Result<bool, StoreError>,
) -> Result<(), StoreError> {
    match span {
        KeySpan::Key(key) => {
            if let Some(record) = source.live(key)? {
                visit(key.clone(), record)?;
            }
        }
        _ if span.is_empty() => {}
        _ => {
            for row in source.live_scan_in(&live_range(span), direction)? {
                let (key, record) = row?;
                if !visit(key, record)? {
                    break;
                }
            }
        }
    }
    Ok(())
}

/// Sorts and truncates the found keys, in the same sequence as etcd.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M38e, M38g, M38b))]
pub(crate) fn respond(request: &RangeRequest, revision: i64, found: FoundKeys) -> RangeResponse {
    let mut kvs = found.kvs;
    sort(request, &mut kvs);
    let mut more = false;
    if let Ok(limit @ 1..) = usize::try_from(request.limit)
        && kvs.len() > limit
    {
        kvs.truncate(limit);
        more = true;
    }
    if request.keys_only {
        for kv in &mut kvs {
            kv.value = Bytes::new();
        }
    }
    let count = found.count;
    RangeResponse { header: ResponseHeader::at(revision), kvs, more, count }
}

/// Sorts as requested. Without a sort order, a sort target other than the key sorts in ascending
/// order. Ties keep their order, so it can be repeated after more keys were added.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M38d))]
fn sort(request: &RangeRequest, kvs: &mut [KeyValue]) {
    let compare: fn(&KeyValue, &KeyValue) -> Ordering = match request.sort_target() {
        SortTarget::Key => |a, b| a.key.cmp(&b.key),
        SortTarget::Version => |a, b| a.version.cmp(&b.version),
        SortTarget::Create => |a, b| a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => |a, b| a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => |a, b| a.value.cmp(&b.value),
    };
    match (request.sort_order(), request.sort_target()) {
        (SortOrder::None | SortOrder::Ascend, SortTarget::Key) => {}
        (SortOrder::None | SortOrder::Ascend, _) => kvs.sort_by(compare),
        (SortOrder::Descend, _) => {
            kvs.sort_by(|a, b| compare(b, a));
        }
    }
}
