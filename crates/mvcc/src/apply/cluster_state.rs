//! Replicated state about the cluster itself: members, alarms, and the hash comparison that may
//! raise an alarm.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_storage::{View, WriteBatch};
use quorate_types::lineage::Era;
use quorate_types::{CommittedEntry, LogIndex, LogPosition};

use crate::auth::rows::AuthRows;
use crate::expiry::ExpiryTable;
use crate::history::holds::HoldSet;
use crate::history::timeline::Timeline;
use crate::keys::indexes::IndexTable;
use crate::keys::turns::{TURNS_KEY, TxnTurnQueue};
use crate::members::alarm::{ALARMS_KEY, AlarmSet};
use crate::members::comparison::{COMPARISON_KEY, HashComparison};
use crate::members::membership::{MEMBERS_KEY, Members};
use crate::members::receipts::ReceiptTable;
use crate::read::shared::SharedState;
use crate::tables::meta::{self, FORMAT_KEY, Head};
use crate::usage::accounts::PrefixAccounts;
use crate::usage::reserve::{RESERVE_KEY, ReserveTable};
use crate::{META, StoreError};

/// The state of the table `meta` that commands change.
#[derive(Debug, Default)]
pub(crate) struct ClusterState {
    pub(crate) alarms: AlarmSet,
    pub(crate) comparison: HashComparison,
    pub(crate) auth: AuthRows,
    pub(crate) timeline: Timeline,
    pub(crate) holds: HoldSet,
    pub(crate) accounts: PrefixAccounts,
    pub(crate) reserve: ReserveTable,
    pub(crate) receipts: ReceiptTable,
    pub(crate) expiry: ExpiryTable,
    pub(crate) turns: TxnTurnQueue,
    pub(crate) indexes: IndexTable,
    /// See [`Reader::last_write`](crate::Reader::last_write). It is not stored.
    pub(crate) last_write: LogIndex,
    /// See [`Reader::last_mark`](crate::Reader::last_mark). It is not stored.
    pub(crate) last_mark: LogIndex,
    /// The revision at which a replay of the log takes no more writes. It is not stored.
    pub(crate) replay_end: Option<i64>,
    members: Arc<Members>,
    /// Whether the members may have changed since the last write.
    members_touched: bool,
}

impl ClusterState {
    /// Loads the state from the tables.
    pub(crate) fn load(view: &dyn View) -> Result<Self, StoreError> {
        Ok(Self {
            alarms: AlarmSet::load(view.get(META, ALARMS_KEY)?)?,
            comparison: HashComparison::load(view.get(META, COMPARISON_KEY)?)?,
            members: Arc::new(Members::load(view.get(META, MEMBERS_KEY)?)?),
            members_touched: false,
            last_write: Head::read(|key| view.get(META, key))?.applied.index,
            last_mark: LogIndex::new(0),
            replay_end: None,
            auth: AuthRows::load(view)?,
            timeline: Timeline::load(view)?,
            holds: HoldSet::load(view)?,
            accounts: PrefixAccounts::load(view)?,
            reserve: ReserveTable::load(view.get(META, RESERVE_KEY)?)?,
            receipts: ReceiptTable::load(view)?,
            expiry: ExpiryTable::load(view)?,
            indexes: IndexTable::load(view)?,
            turns: TxnTurnQueue::load(view.get(META, TURNS_KEY)?)?,
        })
    }

    pub(crate) fn members(&self) -> &Arc<Members> {
        &self.members
    }

    /// Returns the members for modification.
    pub(crate) fn members_mut(&mut self) -> &mut Members {
        self.members_touched = true;
        Arc::make_mut(&mut self.members)
    }

    /// Records the era that has ended `before` an entry, and the one that the entry begins.
    pub(crate) fn note_eras(&mut self, before: LogPosition, entry: &CommittedEntry) {
        let is_open = || self.members.lineage.tip().is_some_and(|it| it.term == before.term.get());
        if entry.position.term != before.term && is_open() {
            self.members_mut().lineage.extend(before);
        }
        if let [command] = &entry.commands[..]
            && let Some(era) = Era::begun_by(entry.position, command.id, &command.payload)
        {
            self.members_mut().lineage.begin(era);
        }
    }

    /// Publishes the members, the alarms, the comparison and the limits to readers.
    pub(crate) fn publish(&self, shared: &SharedState) {
        self.publish_for_maintenance(shared);
        *shared.comparison.lock() = self.comparison.clone();
        *shared.limited_prefixes.write() = self.accounts.prefixes.clone();
        shared.has_limits.store(self.accounts.prefixes.count() > 0, Ordering::Release);
        shared.is_frozen.store(!self.members.generation.is_open(), Ordering::Release);
        shared.lease_seconds.store(self.members.generation.lease_seconds.into(), Ordering::Release);
        shared.has_space_alarm.store(self.alarms.is_full(), Ordering::Relaxed);
        let members = self.members().clone();
        let alarms = self.alarms.list();
        let members_before = std::mem::replace(&mut *shared.members.lock(), members.clone());
        let alarms_before = std::mem::replace(&mut *shared.alarms.lock(), alarms.clone());
        if alarms_before != alarms || !Arc::ptr_eq(&members_before, &members) {
            shared.announcer().cluster_changed();
        }
    }

    /// Publishes what a run has changed; `has_changed` is the result of [`Self::write_changed`].
    pub(crate) fn publish_run(&self, shared: &SharedState, has_changed: bool) {
        if has_changed { self.publish(shared) } else { self.publish_for_maintenance(shared) }
    }

    fn publish_for_maintenance(&self, shared: &SharedState) {
        shared.reserve_history_size.store(self.reserve.used.history_size(), Ordering::Relaxed);
        shared.last_write.store(self.last_write.get(), Ordering::Release);
        shared.last_mark.store(self.last_mark.get(), Ordering::Release);
        *shared.expiry_clock.lock() = self.expiry.clock();
        shared.oldest_receipt.store(self.receipts.oldest_index().unwrap_or(0), Ordering::Relaxed);
    }

    /// Appends the changed records to `batch`, except users; returns whether any of them must be
    /// published to readers.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) -> bool {
        let alarms = self.alarms.write_changed(batch);
        let comparison = self.comparison.write_changed(batch);
        let members = std::mem::take(&mut self.members_touched) && self.members.are_kept();
        if members {
            self.members.write(batch);
            let format = meta::members_format(self.members.version());
            batch.put(META, FORMAT_KEY, format);
        }
        self.timeline.write_changed(batch);
        self.holds.write_changed(batch);
        self.receipts.write_changed(batch);
        self.expiry.write_changed(batch);
        self.turns.write_changed(batch);
        self.reserve.write_changed(batch);
        self.indexes.write_changed(batch);
        let limits = self.accounts.write_changed(batch);
        alarms || comparison || members || limits
    }
}
