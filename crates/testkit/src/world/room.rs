//! Small disks: the writes that members refuse for lack of room, a disk that another program fills,
//! and the compaction of a full store. Runs with actors have none of these.

use std::sync::Arc;

use quorate::simulation::{DiskSpace, QuotaSource, RoomReports, SpaceFacts, SpaceMaintenance};
use quorate_kv_api::{Command, Limits};
use quorate_storage::Engine;
use quorate_types::ByteSize;

use super::World;
use super::maintenance::CHORE_TIMEOUT;
use crate::member::disk::{CAPACITY, SimulatedDisk};
use crate::oracle::history::Call;
use crate::oracle::model::takes_space;
use crate::plan::scarcity::Scarcity;
use crate::violation::Violation;

/// The room of one incarnation of a member.
pub(super) struct MemberRoom {
    disk: Arc<SimulatedDisk>,
    room: DiskSpace,
    maintenance: SpaceMaintenance,
}

impl World<'_> {
    pub(super) fn scarcity(&self) -> Option<Scarcity> {
        Scarcity::of(self.plan).filter(|_| self.players.is_none())
    }

    /// Creates the room for a new incarnation of a member.
    pub(super) fn member_room(&self) -> Option<MemberRoom> {
        let maintenance = SpaceMaintenance::new(self.scarcity()?.compacts_when_full, None);
        let disk = Arc::new(SimulatedDisk::default());
        Some(MemberRoom { room: DiskSpace::on(Some(disk.clone())), disk, maintenance })
    }

    /// Makes a member measure its disk. Returns the bytes that are left for its state.
    fn measure_room(&self, slot: usize) -> Option<u64> {
        let member = &self.members[slot];
        let running = member.running.as_ref().filter(|it| !it.machine.awaits_repair())?;
        let MemberRoom { disk, room, .. } = running.chores.room.as_ref()?;
        let Scarcity { small_disk, filled, .. } = self.scarcity()?;
        let reports = RoomReports {
            member: member.id,
            election_timeout: self.plan.limits.election_timeout,
            probe: running.core.probe(),
            resources: running.core.resources(),
        };
        let for_state = small_disk.filter(|it| it.0 == slot).map_or(CAPACITY / 2, |it| it.1);
        let is_filled = filled.is_some_and(|it| it.0 == slot && it.1.contains(&self.now))
            && self.recovery.is_none();
        let size = if is_filled { 0 } else { for_state + DiskSpace::kept_from_state(CAPACITY) };
        let used = member.engine.size_bytes() + reports.probe.log_size.bytes();
        disk.set_free(size.saturating_sub(used));
        let reader = running.machine.kv.store().reader();
        room.measure(&reader, &reports, member.local_time(self.now));
        Some(if is_filled { 0 } else { for_state.saturating_sub(reader.size_bytes()) })
    }

    /// Returns whether a member refuses a call because of the disks. This is compared with the
    /// model's own rule about commands that need space.
    pub(super) fn lacks_room(&self, slot: usize, call: &Call) -> Result<bool, Violation> {
        let Call::Write(payload) = call else { return Ok(false) };
        let room = self.members[slot].running.as_ref().and_then(|it| it.chores.room.as_ref());
        let (Some(room), Some(left)) = (room, self.measure_room(slot)) else { return Ok(false) };
        let Some(command) = Command::decode(payload) else { return Ok(false) };
        let refused = !room.room.admits(command.space_cost());
        let takes_space = takes_space(&command);
        Violation::unless(refused || !takes_space || left > 0, "disk-room", || {
            format!("member {} accepts a write although its disk is full", slot + 1)
        })?;
        Ok(refused)
    }

    /// Returns a member whose state nearly fills its quota or its disk.
    pub(super) fn full_member(&self) -> Option<usize> {
        let small_disk = self.scarcity()?.small_disk;
        self.present().into_iter().find(|slot| {
            let running = self.members[*slot].running.as_ref();
            let size = running.map_or(0, |it| it.machine.kv.store().reader().size_bytes());
            let disk = small_disk.filter(|it| it.0 == *slot).map_or(u64::MAX, |it| it.1);
            let limit = self.plan.limits.space_quota.min(disk);
            size + limit / 8 > limit
        })
    }

    /// Makes a member report its room, and do what is due in a store that fills.
    pub(super) fn attend_to_room(&mut self, slot: usize) -> Result<(), Violation> {
        if self.measure_room(slot).is_none() {
            return Ok(());
        }
        let quota = self.quota();
        let member = &mut self.members[slot];
        let now = member.local_time(self.now);
        let Some(running) = &mut member.running else { return Ok(()) };
        let Some(MemberRoom { room, maintenance, .. }) = &mut running.chores.room else {
            return Ok(());
        };
        let store = running.machine.kv.store();
        let reader = store.reader();
        running.core.set_resources(ByteSize::new(reader.size_bytes()), None);
        if let Some((own, for_log)) = room.report() {
            running.core.set_room(own, for_log);
        }
        let facts = SpaceFacts {
            member: member.id,
            leads: running.core.leads(),
            quota,
            source: QuotaSource::Setting,
            room,
            silent: &[],
        };
        let work = match maintenance.step(&facts, &reader, now) {
            Ok(work) => work,
            Err(error) => return self.storage_failed(slot, &error.to_string()),
        };
        if work.reclaims
            && let Err(error) = store.engine().flush()
        {
            return self.storage_failed(slot, &error.to_string());
        }
        for command in work.commands {
            self.call(slot, Call::write(command), Limits::default(), CHORE_TIMEOUT)?;
        }
        Ok(())
    }
}
