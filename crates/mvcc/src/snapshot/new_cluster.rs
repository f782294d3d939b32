//! Starting a new cluster with the data of another: restored from a backup, or continued by the
//! only surviving member.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::generation::{GAP_BEFORE_JUMP, Generation, LOST_REVISIONS_MAX};
use quorate_kv_api::{Member, prefix_end};
use quorate_storage::{Direction, Engine, KeyRange, Restore, Table, WriteBatch};
use quorate_types::{LogIndex, LogPosition, Term, since};

use crate::auth::rows::AUTH_PREFIX;
use crate::expiry::{CLOCK_KEY, without_times_of_day};
use crate::history::timeline::STRETCH_PREFIX;
use crate::keys::bump::BUMP_KEY;
use crate::lease::Lease;
use crate::lease::record::decode_owned_lease;
use crate::members::membership::{MEMBERS_KEY, Members};
use crate::members::receipts::RECEIPTS_PREFIX;
use crate::snapshot::meta_records::is_native_record;
use crate::tables::meta::{self, COLLECTED_KEY, FORMAT_KEY, HEAD_KEY, Head, MEMBERSHIP_KEY};
use crate::v2::{NodeTimer, V2_KEY, V2Head};
use crate::{LEASES, META, NODE_EVENTS, NODE_TTLS, SESSIONS, StoreError};

/// The configuration of a new cluster that continues with the data of another.
///
/// Keys, their history, leases, users and limits are kept. Sessions, alarms and the hash comparison
/// are discarded. All previous members are removed, and their ids are never reused.
#[derive(Clone, PartialEq, Debug)]
pub struct NewCluster {
    /// The members of the new cluster. All of them are voters.
    pub members: Vec<Member>,
    /// The same membership, encoded for consensus.
    pub membership: Bytes,
    /// The number of revisions that it [skips](Self::skipped_at). Below cluster version 8, all
    /// earlier ones then count as compacted.
    pub revision_bump: u64,
    /// Whether writes may have been lost. The bump then includes [`LOST_REVISIONS_MAX`].
    pub follows_loss: bool,
    /// The cluster version that it has at least.
    pub version_min: u32,
    /// Whether times to live go on from the moment of the data. Otherwise the time since then
    /// counts, as after a restart.
    pub ignores_downtime: bool,
}

impl NewCluster {
    /// Returns how many revisions a state of this cluster version skips at once.
    ///
    /// A jump by the time of day replaces most of the fixed gap. The whole gap would take it 72
    /// minutes ahead of the clock, and a recovery from older data in that time would begin lower.
    pub fn skipped_at(&self, version: u32) -> u64 {
        let replaced =
            if self.jumps_at(version) { LOST_REVISIONS_MAX - GAP_BEFORE_JUMP } else { 0 };
        self.revision_bump.saturating_sub(replaced)
    }

    fn jumps_at(&self, version: u32) -> bool {
        self.follows_loss && version.max(self.version_min) >= since::TIMED_JUMPS
    }

    /// Converts the tables of an engine into those of this cluster.
    pub(crate) fn convert(
        &self,
        engine: &dyn Engine,
        generation: Generation,
    ) -> Result<(), StoreError> {
        let view = engine.view()?;
        let after_timeline = KeyRange { start: prefix_end(STRETCH_PREFIX), end: None };
        let before = view.scan(META, &after_timeline, Direction::Forward);
        let before = before.collect::<Result<BTreeMap<_, _>, _>>()?;
        let mut batch = WriteBatch::new();
        batch.delete_range(SESSIONS, KeyRange::all());
        batch.delete_range(META, after_timeline);
        if self.revision_bump > 0 {
            batch.delete_range(NODE_EVENTS, KeyRange::all());
        }
        if self.ignores_downtime
            && let Some(clock) = view.get(META, CLOCK_KEY)?
        {
            batch.put(META, CLOCK_KEY, without_times_of_day(&clock)?);
        }
        for (key, value) in self.meta_rows(&before, generation)? {
            batch.put(META, key, value);
        }
        Ok(engine.write(&batch)?)
    }

    /// Returns the position at which the log of the new cluster starts, given the last applied
    /// position of its state. A member without data starts before the first entry, so the log must
    /// start later.
    pub fn start(applied: LogPosition) -> LogPosition {
        if applied.index.get() > 0 {
            return applied;
        }
        LogPosition::new(Term::new(1), LogIndex::new(1))
    }

    /// Returns the new rows of the table `meta`, derived from the previous ones.
    fn meta_rows(
        &self,
        before: &BTreeMap<Bytes, Bytes>,
        generation: Generation,
    ) -> Result<BTreeMap<Bytes, Bytes>, StoreError> {
        let head = Head::read(|key| Ok(before.get(key).cloned()))?;
        let members = Members::load(before.get(MEMBERS_KEY).cloned())?;
        let applied = Self::start(head.applied);
        let mut members =
            members.succeeded_by(&self.members, applied.index.get(), self.version_min);
        let skipped = self.skipped_at(members.version());
        let head = if members.version() >= since::SEGMENTS {
            head.after_gap(skipped)?
        } else {
            head.bumped(skipped)?
        };
        let head = Head { applied, ..head };
        members.awaits_jump |= self.jumps_at(members.version());
        if !generation.is_open() {
            members.freeze(generation);
        }
        let mut rows = before.clone();
        rows.retain(|key, _| {
            key == COLLECTED_KEY
                || key == BUMP_KEY
                || key.starts_with(AUTH_PREFIX)
                || key.starts_with(RECEIPTS_PREFIX)
                || is_native_record(key)
        });
        let mut put = |key, row| rows.insert(Bytes::from_static(key), row);
        if let Some(v2) = before.get(V2_KEY) {
            let v2 = V2Head::load(Some(v2.clone()))?.bumped(skipped);
            put(V2_KEY, v2.encode_to_vec().into());
        }
        put(FORMAT_KEY, meta::members_format(members.version()));
        put(HEAD_KEY, head.encode());
        put(MEMBERSHIP_KEY, self.membership.clone());
        put(MEMBERS_KEY, members.encode().into());
        Ok(rows)
    }
}

/// Converts the rows of a snapshot into those of a new cluster.
pub(crate) struct ClusterRewrite {
    cluster: NewCluster,
    /// The rows of the table `meta`, which comes last. It is small without the timeline.
    meta: BTreeMap<Bytes, Bytes>,
}

impl ClusterRewrite {
    pub(crate) fn new(cluster: NewCluster) -> Self {
        Self { cluster, meta: BTreeMap::new() }
    }

    pub(crate) fn put(
        &mut self,
        restore: &mut dyn Restore,
        table: Table,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), StoreError> {
        match table {
            SESSIONS => {}
            META if !key.starts_with(STRETCH_PREFIX) => {
                self.meta.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            }
            META if key == CLOCK_KEY && self.cluster.ignores_downtime => {
                restore.put(table, key, &without_times_of_day(value)?)?;
            }
            LEASES | NODE_TTLS => restore.put(table, key, &with_full_time(table, key, value)?)?,
            // Watchers of these events would see indexes decrease.
            NODE_EVENTS if self.cluster.revision_bump > 0 => {}
            _ => restore.put(table, key, value)?,
        }
        Ok(())
    }

    pub(crate) fn finish(self, restore: &mut dyn Restore) -> Result<(), StoreError> {
        for (key, value) in self.cluster.meta_rows(&self.meta, Generation::default())? {
            restore.put(META, &key, &value)?;
        }
        Ok(())
    }
}

/// Gives all leases and timers of nodes their full time again.
pub(crate) fn restart_timers(engine: &dyn Engine) -> Result<(), StoreError> {
    let view = engine.view()?;
    let mut batch = WriteBatch::new();
    for table in [LEASES, NODE_TTLS] {
        for row in view.scan(table, &KeyRange::all(), Direction::Forward) {
            let (key, value) = row?;
            let restarted = with_full_time(table, &key, &value)?;
            if restarted != value {
                batch.put(table, key, restarted);
            }
        }
    }
    drop(view);
    Ok(engine.write(&batch)?)
}

/// Returns the row of a lease, or of the timer of a node, without its checkpoint.
fn with_full_time(table: Table, key: &[u8], value: &[u8]) -> Result<Bytes, StoreError> {
    if table == LEASES {
        let (_, lease, owner) = decode_owned_lease(key, value)?;
        return Ok(Lease { remaining_ttl: None, ..lease }.encode_with(owner.as_ref()));
    }
    let (_, mut timer) = NodeTimer::decode_row(key, value)?;
    timer.lease.remaining_ttl = None;
    Ok(Bytes::copy_from_slice(&timer.encode()))
}
