//! The checks and records of a member for the callers of its gateways.

use quorate_kv_api::{Caller, Command, Constraint, Credentials};
use quorate_mvcc::{AuditOutcome, AuditRecord, Operation};

use crate::error::Error;
use crate::member::Member;
use crate::member::gate::AuthGate;
use crate::member::operator::Operator;

impl Operator {
    /// Checks a permission ahead of the state machine. It catches up before it refuses.
    pub(crate) async fn check_command(
        &self,
        caller: &Caller,
        command: &Command,
    ) -> Result<(), Error> {
        let member = &self.member;
        let operation = Operation::Apply(command);
        if member.reader()?.authorized(caller, operation, || Ok(())).is_ok() {
            return Ok(());
        }
        self.catch_up().await?;
        let gate = AuthGate::new(caller.clone(), member.audit.clone());
        Ok(gate.pass(&*member.reader()?, operation, || Ok(()))?)
    }
}

impl Member {
    pub(crate) fn record_login(&self, client: Credentials, outcome: AuditOutcome) {
        let caller = Caller::application().narrowed(Constraint::Client(client));
        let revision = self.reader().map_or(0, |reader| reader.revision());
        self.audit.publish(&[AuditRecord::new(caller, "Login", revision, outcome)]);
    }
}
