//! Carries out a shipment: it copies the log of a member into segments.

use std::error::Error;
use std::time::{Duration, SystemTime};

use quorate_archive::{OpenArchive, SegmentHead};
use quorate_kv_api::generation::LogPoint;
use quorate_runtime::threads;
use quorate_storage::{LogEntry, StorageError};
use quorate_supervisor::internal::{SEGMENT_SIZE, Shipment, ShipmentResult};
use quorate_types::{LogIndex, LogPosition};

use super::job::GoOn;
use crate::member::Member;
use crate::tools::archive::entries;

type Failure = Box<dyn Error>;

/// Ships the entries up to the present state, unless the chain turns out to have gone further.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M505))]
pub(super) fn ship(
    shipment: &Shipment,
    member: &Member,
    archive: &OpenArchive,
    go_on: GoOn<'_>,
) -> Result<ShipmentResult, Failure> {
    let is_confirmed =
        shipment.renews && matches!(member.driver.read(member.election_timeout).wait(), Ok(Ok(())));
    let point = member.reader()?.log_point()?;
    let begun = seconds_since_1970();
    let end = point.lineage.end();
    await_entry(member, end)?;
    let mut last = shipment.last.clone();
    let mut is_done = false;
    while !is_done && shipment.may_follow(last.as_ref(), &point) {
        go_on()?;
        let (mut head, body) = next_segment(shipment, last.as_ref(), member, &point)?;
        head.is_behind = head.last() < end.index.get() || head.time > begun;
        let found = archive.append(head.clone(), &body)?;
        // A repeated put finds its own segment.
        let SegmentHead { is_encrypted, key_id, .. } = found;
        let is_own = found == SegmentHead { is_encrypted, key_id, ..head };
        is_done = is_own && found.last() == end.index.get();
        last = Some(found);
    }
    let last = last.ok_or("the generation has ended")?;
    // The put may have succeeded only because the seal of a successor was deleted.
    if !archive.has_last_claim(shipment.cluster, shipment.generation)? {
        return Err("the archive has a later claim than that of this cluster, or none".into());
    }
    Ok(ShipmentResult { last, is_current: is_done && is_confirmed })
}

/// Returns the segment that continues the chain, or its inheritance. If the log no longer has the
/// next entry, the segment begins after a new backup, or else at `point`.
fn next_segment(
    shipment: &Shipment,
    previous: Option<&SegmentHead>,
    member: &Member,
    point: &LogPoint,
) -> Result<(SegmentHead, Vec<u8>), Failure> {
    let end = point.lineage.end();
    let inheritance = shipment.inheritance.as_ref().filter(|_| previous.is_none());
    let shipped = previous.map(SegmentHead::last).or(inheritance.map(|way| way.end().index));
    let backed_up = shipment.backup.map(|backup| backup.index).filter(|it| Some(*it) > shipped);
    let mut after = end.index.get();
    let mut entries = Vec::new();
    for start in shipped.into_iter().chain(backed_up).filter(|start| *start < end.index.get()) {
        match read_log(member, LogIndex::new(start + 1), end.index)? {
            Ok(found) => (after, entries) = (start, found),
            Err(StorageError::NoSuchEntry { .. }) => continue,
            Err(error) => return Err(error.into()),
        }
        break;
    }
    let last = entries.last().map_or(end, |entry| entry.position);
    let head = shipment.next_head(previous, (after, last), point, seconds_since_1970());
    let succession =
        inheritance.filter(|_| !head.earlier.is_empty()).map(|way| way.succession.clone());
    Ok((head, entries::encode(succession.unwrap_or_default(), entries)))
}

fn seconds_since_1970() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

/// Waits until the log has the applied entry at `position`, and so all committed ones before it. A
/// member may apply what the others have persisted before its own disk has.
fn await_entry(member: &Member, position: LogPosition) -> Result<(), Failure> {
    for _ in 0..LOG_LOOKS_MAX {
        match read_log(member, position.index, position.index)? {
            Ok(found) if found.first().is_some_and(|it| it.position == position) => return Ok(()),
            Err(StorageError::NoSuchEntry { start, .. }) if start.index >= position.index => {
                return Ok(());
            }
            Ok(_) | Err(StorageError::NoSuchEntry { .. }) => threads::sleep(LOG_LOOK_INTERVAL),
            Err(error) => return Err(error.into()),
        }
    }
    Err("the member's own log is not written in time".into())
}

/// Reads as many entries as a segment takes. Fails itself if the member is closed.
fn read_log(
    member: &Member,
    first: LogIndex,
    last: LogIndex,
) -> Result<Result<Vec<LogEntry>, StorageError>, Failure> {
    let link = member.archive.as_ref().expect("a replica has opened the member");
    let read = link.log.step(|log| log.entries(first, last.next(), SEGMENT_SIZE.bytes()));
    Ok(read.ok_or_else(|| member.stopped())?)
}

const LOG_LOOK_INTERVAL: Duration = Duration::from_millis(5);
const LOG_LOOKS_MAX: u32 = 1_000;
