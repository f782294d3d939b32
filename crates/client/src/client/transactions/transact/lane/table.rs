//! Which lane each contended key belongs to.
//!
//! Lanes whose keys are changed together would conflict with each other. So such keys move to the
//! oldest of their lanes, and their transactions follow.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_types::Instant;

use crate::client::Client;
use crate::client::base::backend::TaskKind;
use crate::client::base::local::ScopedKey;
use crate::client::transactions::transact::lane::{Lane, LaneSeat, LaneTask};

/// The lanes of a process. Lock it before a lane.
#[derive(Default)]
pub(super) struct LaneTable(pub(super) Mutex<ContendedKeys>);

#[derive(Default)]
pub(super) struct ContendedKeys {
    keys: BTreeMap<ScopedKey, ContendedKey>,
    /// The keys that were given to each lane, by its number. Some may have moved on.
    of_lanes: BTreeMap<u64, Vec<ScopedKey>>,
    number_last: u64,
}

struct ContendedKey {
    lane: Arc<Lane>,
    used: Instant,
    /// Whether the last transaction wrote it. Mere readers of a key need not queue.
    is_written: bool,
}

impl ContendedKeys {
    fn assign(&mut self, key: ScopedKey, lane: &Arc<Lane>, used: Instant, is_written: bool) {
        let entry = ContendedKey { lane: lane.clone(), used, is_written };
        if self.keys.insert(key.clone(), entry).is_none_or(|it| it.lane.number != lane.number) {
            self.of_lanes.entry(lane.number).or_default().push(key);
        }
    }

    /// Removes the keys of a lane that were last used before a time.
    pub(super) fn forget(&mut self, lane: &Lane, before: Instant) {
        let Some(mut keys) = self.of_lanes.remove(&lane.number) else { return };
        keys.retain(|key| match self.keys.get(key).filter(|it| it.lane.number == lane.number) {
            Some(entry) if entry.used < before => self.keys.remove(key).is_none(),
            entry => entry.is_some(),
        });
        self.of_lanes.extend((!keys.is_empty()).then_some((lane.number, keys)));
    }
}

impl LaneSeat {
    /// Enters the lane of a key that has conflicted.
    pub(in crate::client::transactions::transact) fn new(client: &Client, key: Bytes) -> Self {
        let key = ScopedKey::new(client, key);
        let mut table = client.local.part::<LaneTable>().0.lock();
        if let Some(entry) = table.keys.get(&key) {
            return Self::enter(client, &entry.lane);
        }
        table.number_last += 1;
        let lane = Arc::new(Lane { number: table.number_last, state: Mutex::default() });
        table.assign(key, &lane, client.now(), false);
        let seat = Self::enter(client, &lane);
        drop(table);
        let task = LaneTask { client: client.clone(), lane };
        client.runtime.spawn(TaskKind::Own, Box::pin(task.run())).detach();
        seat
    }

    /// Enters the lane of a key if transactions are queueing to change that key.
    pub(in crate::client::transactions::transact) fn if_contended(
        client: &Client,
        key: &Bytes,
    ) -> Option<Self> {
        let table = Some(client.local.part::<LaneTable>().0.lock())
            .filter(|table| !table.keys.is_empty())?;
        let entry = table.keys.get(&ScopedKey::new(client, key.clone()))?;
        entry.is_written.then(|| Self::enter(client, &entry.lane))
    }

    /// Adds a key on which the lane has conflicted, unless it has another lane.
    pub(in crate::client::transactions::transact) fn adopt(&self, key: Bytes) {
        let key = ScopedKey::new(&self.client, key);
        let mut table = self.client.local.part::<LaneTable>().0.lock();
        if !table.keys.contains_key(&key) {
            table.assign(key, &self.lane, self.client.now(), false);
        }
    }

    /// Brings the contended ones of the keys that a transaction changes into one lane. Returns a
    /// seat there if that is another lane.
    pub(in crate::client::transactions::transact) fn unite(
        &self,
        changed: &[Bytes],
    ) -> Option<Self> {
        let mut table = self.client.local.part::<LaneTable>().0.lock();
        let keys = changed.iter().map(|key| ScopedKey::new(&self.client, key.clone()));
        let keys: Vec<ScopedKey> = keys.filter(|key| table.keys.contains_key(key)).collect();
        let lanes = keys.iter().map(|key| &table.keys[key].lane).chain([&self.lane]);
        let oldest = lanes.min_by_key(|lane| lane.number)?.clone();
        keys.into_iter().for_each(|key| table.assign(key, &oldest, self.client.now(), true));
        (oldest.number != self.lane.number).then(|| Self::enter(&self.client, &oldest))
    }

    /// Leaves the lane, and keeps further readers of these keys from queueing.
    pub(in crate::client::transactions::transact) fn leave_without_writing(self, read: &[Bytes]) {
        let mut table = self.client.local.part::<LaneTable>().0.lock();
        for key in read {
            let entry = table.keys.get_mut(&ScopedKey::new(&self.client, key.clone()));
            entry.into_iter().for_each(|entry| entry.is_written = false);
        }
    }
}
