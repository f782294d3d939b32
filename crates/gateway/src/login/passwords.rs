//! Hashing and verification of passwords, outside the threads that serve requests.

use std::time::Instant;

use quorate::auth::PasswordHash;
use quorate_kv_api::{Api, AuthError, Credentials, ROOT};
use tokio::time::timeout;
use tonic::Status;
use tracing::warn;

use super::Authenticator;
use super::attempts::LoginHistory;
use crate::refusal;

/// A password was right.
pub(super) struct PasswordProof {
    /// The auth revision of the hash that it was compared with.
    pub(super) revision: u64,
    pub(super) has_quorum: bool,
}

impl Authenticator {
    /// Hashes a new password.
    pub(crate) async fn hash(&self, password: String) -> Result<PasswordHash, Status> {
        let cost = self.settings.bcrypt_cost;
        let hashed = self.blocking(move || PasswordHash::with_cost(password, cost)).await?;
        hashed.map_err(|cause| Status::invalid_argument(cause.to_string()))
    }

    pub(super) async fn verify(
        &self,
        api: Api,
        name: &str,
        password: String,
        history: &mut LoginHistory,
    ) -> Result<PasswordProof, Status> {
        let has_quorum = self.catch_up().await?;
        let state = self.host.users().await.map_err(refusal::status)?;
        let realm = state.realm(api);
        // While the v3 API requires users, the root of the v2 API has to be known, too.
        if !realm.is_enabled() && !state.realm(Api::V3).is_enabled() {
            return Err(refusal::auth(AuthError::NotEnabled));
        }
        if !history.begin(Instant::now()) {
            return Err(too_many());
        }
        let hash_of = |name| realm.user(name)?.password.clone().map(PasswordHash::from);
        // An unknown user takes as long as a wrong password.
        let compared = hash_of(name).or_else(|| realm.any_password().cloned().map(Into::into));
        let matches =
            self.blocking(move || compared.is_some_and(|it| it.matches(password))).await?;
        if matches && hash_of(name).is_some() {
            history.succeed();
            let revision = realm.revision();
            self.host
                .record_login(Credentials::password(api, name, revision), true)
                .await
                .map_err(refusal::status)?;
            return Ok(PasswordProof { revision, has_quorum });
        }
        // An unknown name may be a password that was typed into the wrong field.
        let user = realm.user(name).map_or("", |_| name);
        self.host
            .record_login(Credentials::password(api, user, 0), false)
            .await
            .map_err(refusal::status)?;
        if let Some(left_out) = self.warnings.pass(self.host.now()) {
            warn!(user, left_out, "login failed");
        }
        Err(match realm.user(name) {
            Some(user) if user.password.is_none() => Status::unknown(NO_PASSWORD),
            _ => refusal::auth(AuthError::LoginFailed),
        })
    }

    /// Returns the credentials of the root of an API if this is its password. It records nothing.
    pub(super) async fn root_with(&self, api: Api, password: String) -> Option<Credentials> {
        let state = self.host.users().await.ok()?;
        let hash = PasswordHash::from(state.realm(api).user(ROOT)?.password.clone()?);
        let matches = self.blocking(move || hash.matches(password)).await.ok()?;
        matches.then(|| Credentials::password(api, ROOT, state.realm(api).revision()))
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let permit = self.hashing.clone().acquire_owned();
        let permit = timeout(self.host.timeout(), permit).await.map_err(|_| too_many())?;
        let done = tokio::task::spawn_blocking(move || {
            let _held = permit;
            work()
        });
        done.await.map_err(|_| refusal::stopped())
    }
}

fn too_many() -> Status {
    Status::resource_exhausted("etcdserver: too many requests")
}

const NO_PASSWORD: &str = "auth: authentication failed, password was given for no password user";
