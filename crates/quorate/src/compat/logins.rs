//! The released access of a gateway to the logins of its member.

use std::time::Instant;

use quorate_kv_api::protocol::Command;
use quorate_kv_api::{CommandKind, Credentials, Login, Secret};
use quorate_mvcc::{AuditOutcome, AuthState};

use crate::client::Client;
use crate::error::Error;
use crate::gateway::GatewayHost;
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
        GatewayHost::from(self.0.clone()).add_token(login);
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
        self.0.check_command(client.backend().caller(), command).await
    }

    /// Adds an attempt to log in to the audit.
    pub fn record(self, client: Credentials, outcome: AuditOutcome) {
        self.0.member.record_login(client, outcome);
    }

    /// Checks the permission for a command ahead of the state machine.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if `client` lacks it even after this member has caught up.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use the gateway of `quorate-gateway`")]
    pub async fn check(self, client: &Client, command: &CommandKind) -> Result<(), Error> {
        self.check_command(client, &command.clone().into()).await
    }
}
