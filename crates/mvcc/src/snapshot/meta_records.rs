//! Records of the table `meta` that come from another store.

use bytes::Bytes;

use crate::auth::rows::{AUTH_PREFIX, AuthRows};
use crate::expiry::{self, EXPIRY_PREFIX};
use crate::history::holds::{HOLD_PREFIX, Hold};
use crate::history::timeline::{STRETCH_PREFIX, TIMELINE_KEY, TimelineHead, check_stretch};
use crate::keys::bump::{self, BUMP_KEY};
use crate::keys::indexes::{INDEX_PREFIX, decode_layout};
use crate::keys::turns::{TURNS_KEY, TxnTurnQueue};
use crate::members::alarm::{ALARMS_KEY, AlarmSet};
use crate::members::comparison::{COMPARISON_KEY, HashComparison};
use crate::members::membership::{MEMBERS_KEY, Members};
use crate::members::receipts::{RECEIPTS_PREFIX, ReceiptTable};
use crate::tables::meta::{
    COLLECTED_KEY, FORMAT_KEY, Head, MEMBERSHIP_KEY, check_format, read_collected,
};
use crate::usage::accounts::{LIMIT_PREFIX, without_usage};
use crate::usage::reserve::{RESERVE_KEY, ReserveTable};
use crate::v2::{V2_KEY, V2Head};
use crate::{META, StoreError};

/// Checks any record of the table except the head, which is needed to check some of them.
pub(crate) fn check_record(
    key: &[u8],
    record: Bytes,
    head: Option<&Head>,
) -> Result<(), StoreError> {
    match (key, head) {
        (FORMAT_KEY, _) => check_format(Some(record)).map(|_| ()),
        (ALARMS_KEY, _) => AlarmSet::load(Some(record)).map(|_| ()),
        (BUMP_KEY, _) => bump::decode(&record).map(|_| ()),
        (COMPARISON_KEY, _) => HashComparison::load(Some(record)).map(|_| ()),
        (COLLECTED_KEY, Some(head)) => read_collected(Some(record), head).map(|_| ()),
        (MEMBERS_KEY, _) => Members::load(Some(record)).map(|_| ()),
        (MEMBERSHIP_KEY, _) => Ok(()),
        (V2_KEY, _) => V2Head::load(Some(record)).map(|_| ()),
        (TIMELINE_KEY, _) => TimelineHead::load(Some(record)).map(|_| ()),
        (RESERVE_KEY, _) => ReserveTable::load(Some(record)).map(|_| ()),
        (TURNS_KEY, _) => TxnTurnQueue::load(Some(record)).map(|_| ()),
        _ if key.starts_with(EXPIRY_PREFIX) => expiry::check_record(key, &record),
        _ if key.starts_with(STRETCH_PREFIX) => check_stretch(key, record),
        _ if key.starts_with(HOLD_PREFIX) => Hold::decode(key, &record).map(|_| ()),
        _ if key.starts_with(INDEX_PREFIX) => decode_layout(key, record).map(|_| ()),
        _ if key.starts_with(LIMIT_PREFIX) => without_usage(key, &record).map(|_| ()),
        _ if key.starts_with(RECEIPTS_PREFIX) => ReceiptTable::default().add_row(key, &record),
        _ if key.starts_with(AUTH_PREFIX) => AuthRows::default().add(key, &record),
        _ => Err(StoreError::corrupt(META, key, "unexpected record")),
    }
}

/// Returns whether a record belongs to the timeline, a timer, a hold, an index or a limit.
/// These stay with the keys when the keys move to another cluster.
pub(crate) fn is_native_record(key: &[u8]) -> bool {
    key == TIMELINE_KEY || NATIVE_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// The prefixes of those records. The first one also has the timers.
pub(crate) const NATIVE_PREFIXES: [&[u8]; 4] =
    [STRETCH_PREFIX, HOLD_PREFIX, INDEX_PREFIX, LIMIT_PREFIX];
