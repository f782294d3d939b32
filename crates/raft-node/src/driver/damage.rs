//! Damage that does not stop the member; see `core/repair.rs`.

use std::sync::Arc;

use super::Driver;
use super::mailbox::{CoreEvent, Mailbox};
use crate::machine::{DamageHandler, MachineError, RepairOrder, StateMachine};

/// Lets a thread begin the repair of the state instead of stopping the member.
pub(super) struct DamageReporter<R> {
    handler: Option<Arc<dyn DamageHandler>>,
    mailbox: Mailbox<R>,
}

impl<R> DamageReporter<R> {
    /// Creates one for a state that is never repaired.
    pub(super) fn fatal(mailbox: &Mailbox<R>) -> Self {
        Self { handler: None, mailbox: mailbox.clone() }
    }

    pub(super) fn of(machine: &impl StateMachine, mailbox: &Mailbox<R>) -> Self {
        Self { handler: machine.damage_handler(), mailbox: mailbox.clone() }
    }

    pub(super) fn awaits_repair(&self) -> bool {
        self.handler.as_ref().is_some_and(|handler| handler.awaits_repair())
    }

    pub(super) fn is_usable(&self) -> bool {
        self.handler.as_ref().is_some_and(|handler| handler.is_usable())
    }

    pub(super) fn carry_out(&self, order: RepairOrder) {
        if let Some(handler) = &self.handler {
            handler.carry_out(order);
        }
    }

    /// Begins the repair after a failure. Returns the failure if the member must stop.
    pub(super) fn check(&self, failure: MachineError) -> Result<(), MachineError> {
        if !self.handler.as_ref().is_some_and(|handler| handler.takes(&failure)) {
            return Err(failure);
        }
        self.mailbox.send(CoreEvent::DamageFound);
        Ok(())
    }
}

impl<R: Send + 'static> Driver<R> {
    /// Begins the repair of the state if the state machine waits for one.
    pub fn check_damage(&self) {
        self.mailbox.send(CoreEvent::DamageFound);
    }

    /// See [`Core::drop_damaged_log`](crate::core::Core::drop_damaged_log).
    pub fn drop_damaged_log(&self) {
        self.mailbox.send(CoreEvent::LogDamaged);
    }
}
