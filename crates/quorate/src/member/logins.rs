//! What a gateway needs of its member to log clients in.

use std::time::{Instant, UNIX_EPOCH};

use quorate_kv_api::protocol::Command;
use quorate_kv_api::{Caller, Constraint, Credentials, Login, Secret};
use quorate_mvcc::{AuditOutcome, AuditRecord, AuthState, Operation};

use crate::client::Client;
use crate::error::Error;
use crate::member::Member;
use crate::member::gate::AuthGate;
use crate::member::operator::Operator;

/// The passwords and tokens that a member knows.
#[derive(Clone, Copy, Debug)]
pub struct Logins<'a>(&'a Operator);

impl Operator {
    /// Returns the passwords and tokens that this member knows, for gateways.
    #[doc(hidden)]
    pub fn logins(&self) -> Logins<'_> {
        Logins(self)
    }
}

impl Logins<'_> {
    /// Returns the users and roles in the member's own state; none if it was closed.
    pub fn state(self) -> AuthState {
        self.0.member.reader().map(|reader| reader.auth()).unwrap_or_default()
    }

    /// Makes this member alone accept a token.
    pub fn add_token(self, login: Login) {
        self.0.member.tokens.add(login, Instant::now(), UNIX_EPOCH.elapsed().unwrap_or_default());
    }

    /// Returns the credentials of the token with this hash, and restarts its time to live.
    pub fn use_token(self, digest: &Secret) -> Option<Credentials> {
        self.0.member.tokens.renew(digest, Instant::now()).map(|token| token.credentials)
    }

    /// Checks the permission for a command ahead of the state machine.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if `client` lacks it even after this member has caught up.
    pub async fn check_command(self, client: &Client, command: &Command) -> Result<(), Error> {
        self.check_for(client.backend().caller(), command).await
    }

    pub(crate) async fn check_for(self, caller: &Caller, command: &Command) -> Result<(), Error> {
        let member = &self.0.member;
        let operation = Operation::Apply(command);
        if member.reader()?.authorized(caller, operation, || Ok(())).is_ok() {
            return Ok(());
        }
        self.0.catch_up().await?;
        let gate = AuthGate::new(caller.clone(), member.audit.clone());
        Ok(gate.pass(&*member.reader()?, operation, || Ok(()))?)
    }

    /// Adds an attempt to log in to the audit.
    pub fn record(self, client: Credentials, outcome: AuditOutcome) {
        self.0.member.record_login(client, outcome);
    }
}

impl Member {
    pub(crate) fn record_login(&self, client: Credentials, outcome: AuditOutcome) {
        let caller = Caller::application().narrowed(Constraint::Client(client));
        let revision = self.reader().map_or(0, |reader| reader.revision());
        self.audit.publish(&[AuditRecord::new(caller, "Login", revision, outcome)]);
    }
}
