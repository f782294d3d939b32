//! The quota of the store: the writes that members refuse because of it, and how the recovery frees
//! space.

use std::time::Duration;

use prost::Message;
use quorate::simulation::SpaceQuota;
use quorate_kv_api::{Command, CompactionRequest, DeleteRangeRequest, KvError, Limits};
use quorate_types::ByteSize;

use super::World;
use super::clients::refusal;
use crate::member::Ticket;
use crate::oracle::history::{Call, Ending};
use crate::oracle::model::takes_space;
use crate::violation::Violation;

impl World<'_> {
    /// Makes a call as a client of a member. The member refuses it if its quota has no room, and
    /// raises the alarm.
    pub(super) fn call_of_client(
        &mut self,
        place: usize,
        call: Call,
        limits: Limits,
        timeout: Duration,
    ) -> Result<Ticket, Violation> {
        if refusal(&call, &limits).is_some() || !self.has_no_room(place, &call)? {
            return self.call(place, call, limits, timeout);
        }
        self.counts.refused_for_space += 1;
        let alarm = SpaceQuota::alarm(self.members[place].id);
        self.call(place, Call::write(alarm), Limits::default(), CALL_TIMEOUT)?;
        let ticket = self.record_call(place, &call, limits);
        self.end_call(ticket, Ending::Refused(KvError::NoSpace));
        Ok(ticket)
    }

    /// Returns whether a member refuses a call because of its quota. This is compared with the
    /// model's own rule about commands that need space.
    fn has_no_room(&self, place: usize, call: &Call) -> Result<bool, Violation> {
        let (Some(size), Call::Write(payload)) = (self.size_of(place), call) else {
            return Ok(false);
        };
        let quota = self.plan.limits.space_quota;
        let Ok(command) = Command::decode(payload.clone()) else { return Ok(false) };
        let refused = SpaceQuota::new(Some(ByteSize::new(quota))).refuses(&command, || size);
        let takes_space = command.kind.as_ref().is_some_and(takes_space);
        Violation::unless(refused || !takes_space || size < quota, "space-quota", || {
            format!("member {} accepts a write with {size} of {quota} bytes in use", place + 1)
        })?;
        Ok(refused)
    }

    /// Returns the size of a member's store in bytes, if it runs and there is a quota.
    fn size_of(&self, place: usize) -> Option<u64> {
        let running = self.members[place].running.as_ref()?;
        let has_quota = self.plan.limits.space_quota > 0 && self.players.is_none();
        has_quota.then(|| running.machine.kv.store().reader().size_bytes())
    }

    /// Frees space if the quota is used up, as an operator would: deletes, compacts, and waits for
    /// garbage collection. Each call does one step of that.
    pub(super) fn make_room(&mut self, who: &[usize]) -> Result<(), Violation> {
        let half = self.plan.limits.space_quota / 2;
        let is_short = |place: &&usize| self.size_of(**place).is_some_and(|size| size >= half);
        let Some(place) = who.iter().find(is_short).copied() else { return Ok(()) };
        if self.making_room.is_some_and(|ticket| self.history[ticket].ended.is_none()) {
            return Ok(());
        }
        let model = self.applied.model();
        let revision = model.revision();
        let compacted = model.compact_revision();
        let call = if model.keys().next().is_some() {
            let all = "\0".into();
            Call::write(DeleteRangeRequest { key: "\0".into(), range_end: all, prev_kv: false })
        } else if compacted < revision {
            Call::write(CompactionRequest { revision, physical: false })
        } else {
            return Ok(());
        };
        let ticket = self.call_of_client(place, call, Limits::default(), CALL_TIMEOUT)?;
        self.making_room = Some(ticket);
        Ok(())
    }
}

const CALL_TIMEOUT: Duration = Duration::from_secs(3);
