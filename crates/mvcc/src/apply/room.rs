//! The way out of a full store or prefix: a command is judged by what it has added and freed.
//!
//! The store is full for a command while the alarm `NoSpace` is raised, and if its member has
//! marked it. Nothing here measures anything, so all members decide alike.

use quorate_kv_api::jobs::steps::marks_first_step;
use quorate_kv_api::room::{FullStore, KeyPurpose};
use quorate_kv_api::{Command, KvError};
use quorate_types::since;

use crate::apply::execute::Execution;
use crate::keys::record::{KeyChange, Revision};
use crate::keys::response::put_record_at;
use crate::keys::single_copy::value_is_missing;
use crate::usage::reserve::ReserveUse;
use crate::usage::turnover::{KEY_SIZE, RoomNeed, Turnover};
use crate::{RequestError, StoreError};

impl Execution<'_, '_> {
    /// Returns whether all members apply the rules of this file.
    pub(super) fn has_reserve(&self) -> bool {
        self.follows(since::RESERVE)
    }

    /// Returns the size of the reserve if the store is full.
    fn reserve_size(&self) -> Option<u64> {
        let is_marked = self.full.is_some_and(|full| !full.follows_alarm);
        if !is_marked && !self.cluster.alarms.is_full() {
            return None;
        }
        let stated = self.full.map_or(FullStore::RESERVE_SIZE_MIN, |full| full.reserve_size);
        Some(stated.min(FullStore::RESERVE_SIZE_MAX))
    }

    /// Refuses a command that takes space in a full store, unless its changes will be judged.
    pub(super) fn check_room_ahead(&self, command: &Command) -> Result<(), KvError> {
        if self.reserve_size().is_none() || command.space_cost() == 0 {
            return Ok(());
        }
        let is_judged = command.has_plain_writes() || matches!(command, Command::SessionGrant(_));
        if is_judged && self.has_reserve() { Ok(()) } else { Err(KvError::NoSpace) }
    }

    /// Judges the changes of a command. Returns the use of the reserve if the command is applied.
    pub(super) fn check_room(&self, command: &Command) -> Result<ReserveUse, RequestError> {
        let mut used = self.cluster.reserve.used;
        let reserve_size = self.reserve_size();
        if reserve_size.is_none() && used == ReserveUse::default() {
            return Ok(used);
        }
        if command.space_cost() == 0 {
            used.repay(u64::try_from(-self.growth).unwrap_or(0));
            return Ok(used);
        }
        let Some(size) = reserve_size else {
            // The store grows again, so what the reserve holds is ordinary data.
            return Ok(ReserveUse::default());
        };
        // etcd refuses a transaction for a put in the branch that it does not take.
        let is_idle_txn = matches!(command, Command::Txn(_)) && self.changes() == 0;
        if is_idle_txn && !command.names_way_out() {
            return Err(KvError::NoSpace.into());
        }
        let turnover = self.turnover_below(b"")?;
        let need = self.for_caller(turnover.need(keeps_result(command)));
        used.take_current(turnover.written(), turnover.freed(), need, size)?;
        used.take_history(&turnover, size, self.head.revision + 1)?;
        Ok(used)
    }

    /// Takes a lease from the reserve, if the store is full.
    pub(super) fn draw_for_lease(&mut self, need: RoomNeed) -> Result<(), KvError> {
        let Some(size) = self.reserve_size() else { return Ok(()) };
        let need = self.for_caller(need);
        self.cluster.reserve.used.take_current(KEY_SIZE, 0, need, size)
    }

    /// Keeps a quarter of the reserve from tenants, for the application.
    fn for_caller(&self, need: RoomNeed) -> RoomNeed {
        let is_restricted = self.cluster.auth.state.restriction(&self.caller).is_some();
        if need == RoomNeed::Claim && is_restricted { RoomNeed::TenantClaim } else { need }
    }

    /// Refuses a command that has grown a prefix beyond its limits. Each prefix has a reserve of
    /// its own, for the commands that a full store would take.
    pub(super) fn check_limits(&mut self, command: &Command) -> Result<(), RequestError> {
        if command.has_plain_writes() {
            self.check_trades()?;
        }
        let exceeded = self.cluster.accounts.exceeded();
        if exceeded.is_empty() {
            return Ok(());
        }
        // Such a step replaces one short state of a job by another.
        let is_job_step = matches!(command, Command::Job(_)) && command.space_cost() == 0;
        if is_job_step && self.has_reserve() {
            return Ok(());
        }
        let mut need = RoomNeed::Room;
        if command.has_plain_writes() && self.has_reserve() {
            need = self.turnover_below(b"")?.need(keeps_result(command));
        }
        for (index, refusal) in exceeded {
            if need == RoomNeed::Room {
                return Err(refusal.into());
            }
            let own = self.turnover_below(&self.cluster.accounts.prefixes.at(index).0)?;
            if own.data.has_grown() || !self.cluster.accounts.draw_on_reserve(index, need) {
                return Err(refusal.into());
            }
        }
        Ok(())
    }

    /// Refuses a command that leaves data where a claim beyond the limits was. That exceeds no
    /// limit again, but would use up the reserve of the prefix.
    fn check_trades(&self) -> Result<(), RequestError> {
        for (index, refusal) in self.cluster.accounts.without_spare_reserve() {
            let own = self.turnover_below(&self.cluster.accounts.prefixes.at(index).0)?;
            if own.claims.freed > own.claims.written && own.data.written > own.data.freed {
                return Err(refusal.into());
            }
        }
        Ok(())
    }

    /// Adds up the changes that the command has made below a prefix.
    fn turnover_below(&self, prefix: &[u8]) -> Result<Turnover, StoreError> {
        let mut turnover = Turnover::default();
        self.changeset.visit_changes(self.head.revision + 1, |at, change| {
            let key = change.key();
            if !key.starts_with(prefix) {
                return Ok(());
            }
            if let KeyChange::Put(attributes) = change.change {
                let value = change.value().map_err(|_| value_is_missing(at))?;
                let purpose = KeyPurpose::of(key, &value, attributes.lease);
                turnover.of(purpose).write(key.len() + value.len());
                turnover.begins_job |= marks_first_step(key, &value);
            }
            if change.superseded != Revision::default() {
                let (_, attributes, value) = put_record_at(&*self.changeset, change.superseded)?;
                let purpose = KeyPurpose::of(key, &value, attributes.lease);
                turnover.of(purpose).free(key.len() + value.len());
            }
            Ok(())
        })?;
        Ok(turnover)
    }
}

fn keeps_result(command: &Command) -> bool {
    matches!(command, Command::Extended(request) if request.receipt.is_some())
}
