//! What a host needs of a member in this process: writes with tags, and passwords.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorate_client::auth::PasswordHash;
use quorate_kv_api::receipts::WriteTag;
use quorate_kv_api::{Api, AuthError, Caller, Command, Constraint, Credentials, KvError, Response};
use quorate_mvcc::{AuditOutcome, Members};
use quorate_transport::events::defer;
use quorate_types::Throttle;
use quorate_types::lineage::Lineage;
use tracing::{Level, warn};

use super::{Authenticator, ClientHost, ClientLimits, HostOptions, TaggedWrites};
use crate::client::Client;
use crate::client::base::pending::Pending;
use crate::error::Error;
use crate::member::Member;
use crate::member::operator::Operator;
use crate::member::requests::MemberBackend;

struct LocalMember {
    member: Arc<Member>,
    client: Client,
    /// The passwords that are being compared.
    logins: Arc<AtomicU32>,
    /// Limits the warnings about wrong passwords.
    failures: Arc<Throttle>,
}

impl Operator {
    /// Returns a host for remote clients of this member.
    pub(crate) fn client_host(
        &self,
        limits: ClientLimits,
        zone: Option<String>,
    ) -> Arc<ClientHost> {
        let client = Client::clone(self);
        let member = self.member.clone();
        let failures = Arc::new(Throttle::new(Duration::from_secs(1)));
        let local = Arc::new(LocalMember {
            member,
            client: client.clone(),
            logins: Arc::default(),
            failures,
        });
        ClientHost::within(
            client,
            local.clone(),
            HostOptions { limits, zone, authenticator: Some(local) },
            self.member.memory.pools.clone(),
        )
    }
}

impl TaggedWrites for LocalMember {
    fn gather(&self, work: &mut dyn FnMut()) {
        self.member.driver.gather(work);
    }

    fn lineage(&self) -> Lineage {
        self.member.driver.lineage()
    }

    fn members(&self) -> Option<Arc<Members>> {
        Some(self.member.reader().ok()?.members())
    }

    fn submit(
        &self,
        caller: &Caller,
        command: Command,
        tag: Option<WriteTag>,
        timeout: Duration,
    ) -> Pending<Response> {
        let written = MemberBackend::of(&self.member, caller).write(command, tag, timeout);
        written.unwrap_or_else(|refused| Pending::ready(Err(refused)))
    }
}

impl Authenticator for LocalMember {
    fn log_in(&self, user: &str, password: &str) -> Pending<Client> {
        let slot = LoginSlot(self.logins.clone());
        if slot.0.fetch_add(1, Ordering::Relaxed) >= LOGINS_MAX {
            return Pending::ready(Err(Error::Overloaded));
        }
        let (promise, compared) = self.client.runtime().promise();
        let member = self.member.clone();
        let login = (user.to_owned(), password.to_owned());
        let auth = match member.reader() {
            Ok(reader) => reader.auth(),
            Err(stopped) => return Pending::ready(Err(stopped)),
        };
        let credentials = Credentials::password(Api::V3, user, auth.realm(Api::V3).revision());
        let mut checked = credentials.clone();
        checked.is_always_checked = true;
        let backend = self.client.backend().narrowed(Constraint::Client(checked));
        let backend = backend.narrowed(Constraint::User(user.to_owned()));
        let failures = self.failures.clone();
        let compare = move || {
            let (user, password) = login;
            let realm = auth.realm(Api::V3);
            let own = realm.user(&user).and_then(|user| user.password.clone());
            // An unknown user takes as long as a wrong password.
            let hash = own.clone().or_else(|| realm.any_password().cloned());
            let matches = hash.is_some_and(|hash| PasswordHash::from(hash).matches(password));
            drop(slot);
            if matches && own.is_some() {
                member.record_login(credentials, AuditOutcome::LoggedIn);
                return promise(Ok(Response::Done));
            }
            // An unknown name may be a password that was typed into the wrong field.
            let failed = Credentials::password(Api::V3, realm.user(&user).map_or("", |_| &user), 0);
            if let Some(more) = failures.pass(member.driver.now()) {
                let user = failed.user.clone();
                defer(Level::WARN, move || {
                    warn!(user, more, "a remote client has failed to log in")
                });
            }
            member.record_login(failed, AuditOutcome::Denied(AuthError::LoginFailed));
            promise(Err(KvError::Auth(AuthError::LoginFailed).into()));
        };
        if quorate_runtime::threads::spawn("quorate-login", compare).is_err() {
            return Pending::ready(Err(Error::Overloaded));
        }
        let client = Client::over(backend, self.client.runtime(), self.client.timeout());
        Pending::steps(client.runtime(), async move { compared.await.map(|_| client) })
    }
}

struct LoginSlot(Arc<AtomicU32>);

impl Drop for LoginSlot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A comparison takes a core for tens of milliseconds. Further clients try again.
const LOGINS_MAX: u32 = 2;
