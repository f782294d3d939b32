//! The quota of the store: the writes that members refuse because of it, and how the recovery frees
//! space.

use std::time::Duration;

use quorate::simulation::SpaceQuota;
use quorate_kv_api::room::FullStore;
use quorate_kv_api::{Command, CompactionRequest, DeleteRangeRequest, KvError, Limits};
use quorate_mvcc::RequestError;
use quorate_types::ByteSize;

use super::World;
use super::clients::refusal;
use crate::actors::actor::QuotaUsage;
use crate::actors::stage::CallKind;
use crate::member::Ticket;
use crate::oracle::history::{Call, CallEnd};
use crate::oracle::model::takes_space;
use crate::violation::Violation;

impl World<'_> {
    /// Makes a call as a client of a member. The member refuses it if a disk or its quota has no
    /// room, and raises the alarm for the quota.
    pub(super) fn call_of_client(
        &mut self,
        slot: usize,
        call: Call,
        limits: Limits,
        timeout: Duration,
    ) -> Result<Ticket, Violation> {
        if refusal(&call, &limits).is_some() {
            return self.call(slot, call, limits, timeout);
        }
        if self.lacks_room(slot, &call)? {
            self.counts.refused_for_space += 1;
        } else if self.has_no_room(slot, &call)? {
            self.raise_alarm(slot)?;
        } else {
            return self.call(slot, call, limits, timeout);
        }
        let ticket = self.record_call(slot, &call, limits);
        self.end_call(ticket, CallEnd::Refused(KvError::NoSpace));
        Ok(ticket)
    }

    fn raise_alarm(&mut self, slot: usize) -> Result<(), Violation> {
        self.counts.refused_for_space += 1;
        let alarm = SpaceQuota::alarm_command(self.members[slot].id);
        self.call(slot, Call::write(alarm), Limits::default(), CALL_TIMEOUT).map(drop)
    }

    /// Returns the mark that a member gives the request of an actor for lack of space, or why it
    /// refuses the request. A restore gets the room that is left instead.
    pub(super) fn verdict_on_space(
        &mut self,
        slot: usize,
        request: &mut CallKind,
    ) -> Result<Result<Option<FullStore>, KvError>, Violation> {
        let (Some(size), Some(running)) = (self.size_of(slot), &self.members[slot].running) else {
            return Ok(Ok(None));
        };
        if running.machine.awaits_repair() {
            return Ok(Ok(None));
        }
        let reader = running.machine.kv.store().reader();
        let unreadable = |error: RequestError| Violation::new("state-readable", error.to_string());
        let CallKind::Command(command) = request else { return Ok(Ok(None)) };
        let counted = self.quota().counted_write(&reader, command).map_err(unreadable)?;
        let may_pass = counted.is_none()
            && reader.may_make_room(command).map_err(|error| unreadable(error.into()))?;
        let command = counted.as_ref().unwrap_or(command);
        let has_no_room = self.has_no_room(slot, &Call::write(command.clone()))?;
        let refusal = match self.quota().check_old_versions(&reader, command, || size) {
            _ if has_no_room => KvError::NoSpace,
            Ok(()) => return Ok(Ok(None)),
            Err(RequestError::Refused(cause)) => cause,
            Err(failure) => return Err(unreadable(failure)),
        };
        if may_pass {
            let full = FullStore::at(self.plan.limits.space_quota);
            return Ok(Ok(Some(if has_no_room { full } else { full.for_old_versions(command) })));
        }
        if has_no_room && !matches!(command, Command::Group(_)) {
            self.raise_alarm(slot)?;
        }
        Ok(Err(refusal))
    }

    /// Returns the quota of the members. Actors have none unless they are audited.
    pub(super) fn quota(&self) -> SpaceQuota {
        SpaceQuota::new(self.quota_size().map(ByteSize::new))
    }

    fn quota_size(&self) -> Option<u64> {
        let copes = self.players.as_ref().is_none_or(|players| players.cast.audit.is_some());
        Some(self.plan.limits.space_quota).filter(|size| copes && *size > 0)
    }

    pub(super) fn space_of(&self, slot: usize) -> QuotaUsage {
        QuotaUsage { size: self.size_of(slot).unwrap_or(0), quota: self.quota_size().unwrap_or(0) }
    }

    /// Returns whether a member refuses a call because of its quota. This is compared with the
    /// model's own rule about commands that need space.
    fn has_no_room(&self, slot: usize, call: &Call) -> Result<bool, Violation> {
        let (Some(size), Call::Write(payload)) = (self.size_of(slot), call) else {
            return Ok(false);
        };
        let quota = self.plan.limits.space_quota;
        let Some(command) = Command::decode(payload) else { return Ok(false) };
        let refused = self.quota().lacks_room(&command, || size);
        let takes_space = takes_space(&command);
        Violation::unless(refused || !takes_space || size < quota, "space-quota", || {
            format!("member {} accepts a write with {size} of {quota} bytes in use", slot + 1)
        })?;
        Ok(refused)
    }

    /// Returns the size of a member's store in bytes, if it runs and there is a quota.
    fn size_of(&self, slot: usize) -> Option<u64> {
        let running = self.members[slot].running.as_ref()?;
        self.quota_size().map(|_| running.machine.kv.store().reader().size_bytes())
    }

    /// Frees space if the quota or a disk is used up, as an operator would: deletes, compacts, and
    /// waits for garbage collection. Each call does one step of that.
    pub(super) fn make_room(&mut self, who: &[usize]) -> Result<(), Violation> {
        if self.players.is_some() {
            return Ok(());
        }
        let scarcity = self.scarcity().unwrap_or_default();
        let half = self.plan.limits.space_quota.min(scarcity.state_size_max()) / 2;
        let is_short = |slot: &&usize| self.size_of(**slot).is_some_and(|size| size >= half);
        let Some(slot) = who.iter().find(is_short).copied() else { return Ok(()) };
        if self.making_room.is_some_and(|ticket| self.history[ticket].ended.is_none()) {
            return Ok(());
        }
        let model = self.applied.model();
        let revision = model.revision();
        let compacted = model.compact_revision();
        let call = if model.keys().next().is_some() {
            let all = "\0".into();
            Call::write(DeleteRangeRequest { key: "\0".into(), range_end: all, prev_kv: false })
        } else if compacted < revision && !scarcity.must_compact() {
            Call::write(CompactionRequest { revision, physical: false })
        } else {
            return Ok(());
        };
        let ticket = self.call_of_client(slot, call, Limits::default(), CALL_TIMEOUT)?;
        self.making_room = Some(ticket);
        Ok(())
    }
}

const CALL_TIMEOUT: Duration = Duration::from_secs(3);
