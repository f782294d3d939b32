//! Records of the table `meta` that come from another store.

use bytes::Bytes;

use crate::auth::rows::{AUTH_PREFIX, AuthRows};
use crate::history::holds::{HOLD_PREFIX, Hold};
use crate::history::timeline::{STRETCH_PREFIX, TIMELINE_KEY, TimelineHead, check_stretch};
use crate::keys::bump::{self, BUMP_KEY};
use crate::members::alarm::{ALARMS_KEY, Alarms};
use crate::members::comparison::{COMPARISON_KEY, Comparison};
use crate::members::membership::{MEMBERS_KEY, Members};
use crate::tables::meta::{FORMAT_KEY, Head, MEMBERSHIP_KEY, SWEPT_KEY, check_format, read_swept};
use crate::usage::accounts::{LIMIT_PREFIX, without_usage};
use crate::v2::{TREE_KEY, TreeHead};
use crate::{META, StoreError};

/// Checks any record of the table except the head, which is needed to check some of them.
pub(crate) fn check_record(
    key: &[u8],
    record: Bytes,
    head: Option<&Head>,
) -> Result<(), StoreError> {
    match (key, head) {
        (FORMAT_KEY, _) => check_format(Some(record)).map(|_| ()),
        (ALARMS_KEY, _) => Alarms::load(Some(record)).map(|_| ()),
        (BUMP_KEY, _) => bump::decode(&record).map(|_| ()),
        (COMPARISON_KEY, _) => Comparison::load(Some(record)).map(|_| ()),
        (SWEPT_KEY, Some(head)) => read_swept(Some(record), head).map(|_| ()),
        (MEMBERS_KEY, _) => Members::load(Some(record)).map(|_| ()),
        (MEMBERSHIP_KEY, _) => Ok(()),
        (TREE_KEY, _) => TreeHead::load(Some(record)).map(|_| ()),
        (TIMELINE_KEY, _) => TimelineHead::load(Some(record)).map(|_| ()),
        _ if key.starts_with(STRETCH_PREFIX) => check_stretch(key, record),
        _ if key.starts_with(HOLD_PREFIX) => Hold::decode(key, &record).map(|_| ()),
        _ if key.starts_with(LIMIT_PREFIX) => without_usage(key, &record).map(|_| ()),
        _ if key.starts_with(AUTH_PREFIX) => AuthRows::default().add(key, &record),
        _ => Err(StoreError::corrupt(META, key, "unexpected record")),
    }
}

/// Returns whether a record belongs to the timeline, a hold or the limits of a prefix. These stay
/// with the keys when the keys move to another cluster.
pub(crate) fn is_native_record(key: &[u8]) -> bool {
    let prefixes = [STRETCH_PREFIX, HOLD_PREFIX, LIMIT_PREFIX];
    key == TIMELINE_KEY || prefixes.iter().any(|prefix| key.starts_with(prefix))
}
