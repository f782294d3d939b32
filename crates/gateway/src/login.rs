//! Authentication: which user a client is. The state machine decides what that user may do.

pub(crate) mod attempts;
pub(crate) mod jwt;
mod passwords;
pub(crate) mod settings;

use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use http::header::{AUTHORIZATION, ORIGIN};
use http::{Extensions, HeaderMap};
use quorate::auth::AuthState;
use quorate::gateway::GatewayHost;
use quorate::{Client, Error};
use quorate_kv_api::{
    Api, AuthError, AuthQuery, Constraint, Credentials, Login, Query, ROOT, Secret,
};
use quorate_types::Throttle;
use ring::rand::{SecureRandom as _, SystemRandom};
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;
use tonic::{Code, Status};

use self::attempts::{CommonName, LoginQueue};
use self::settings::AuthSettings;
use crate::refusal;

/// Identifies the clients of one gateway.
#[derive(Debug)]
pub(crate) struct Authenticator {
    host: GatewayHost,
    settings: AuthSettings,
    /// The handle for clients of the v3 API without credentials.
    anonymous: Client,
    /// Leaves half of the cores to the member, however many clients log in.
    hashing: Arc<Semaphore>,
    warnings: Throttle,
}

/// A client as a request has identified it.
pub(crate) struct ClientLogin {
    /// A handle with its rights.
    pub(crate) client: Client,
    /// Whether it is a valid user, or need not be one.
    pub(crate) is_valid: bool,
}

impl Authenticator {
    pub(crate) fn new(host: GatewayHost, settings: AuthSettings) -> Self {
        let anonymous = host.narrowed(Constraint::Client(Credentials::anonymous(Api::V3)));
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let hashing = Arc::new(Semaphore::new(cores.div_ceil(2)));
        Self { host, settings, anonymous, hashing, warnings: Throttle::new(WARNING_INTERVAL) }
    }

    /// Identifies a client of the v3 API by its token or certificate.
    pub(crate) async fn identify(
        &self,
        headers: &HeaderMap,
        connection: &Extensions,
    ) -> Result<ClientLogin, Status> {
        let token = headers.get("token").or_else(|| headers.get(AUTHORIZATION));
        let token = token.map(|token| token.to_str().unwrap_or_default());
        let token = token.map(|token| token.strip_prefix("Bearer ").unwrap_or(token));
        let read = || self.look_up(token, connection);
        let (mut users, mut credentials) = read().await?;
        let is_unknown =
            token.is_some() && credentials.user.is_empty() && has_root(&users, Api::V3);
        if is_unknown || !is_valid(&users, &credentials) {
            // This member may not have applied the login or the user yet.
            self.catch_up().await?;
            (users, credentials) = read().await?;
        }
        let is_valid = is_valid(&users, &credentials);
        let client = match credentials == Credentials::anonymous(Api::V3) {
            true => self.anonymous.clone(),
            false => self.host.narrowed(Constraint::Client(credentials)),
        };
        Ok(ClientLogin { client, is_valid })
    }

    /// Identifies a client of the v2 API by its password or certificate.
    pub(crate) async fn identify_v2(
        &self,
        headers: &HeaderMap,
        connection: &Extensions,
    ) -> Result<Credentials, Error> {
        let users = self.host.users().await?;
        let Some(header) = headers.get(AUTHORIZATION).filter(|_| has_root(&users, Api::V2)) else {
            let named = self.of_certificate(Api::V2, connection);
            // A browser also presents its certificate for the requests of other sites.
            let counts = is_valid(&users, &named) && !headers.contains_key(ORIGIN);
            return Ok(if counts { named } else { Credentials::anonymous(Api::V2) });
        };
        let attempts = connection.get::<LoginQueue>().cloned().unwrap_or_default();
        let mut history = attempts.0.lock().await;
        let digest = digest(header.as_bytes());
        if let Some((known, credentials)) = &history.accepted
            && *known == digest
            && is_valid(&users, credentials)
        {
            return Ok(credentials.clone());
        }
        let Some((user, password)) = header.to_str().ok().and_then(basic) else {
            return Ok(Credentials::invalid(Api::V2));
        };
        match self.verify(Api::V2, &user, password, &mut history).await {
            Ok(verified) => {
                let credentials = Credentials::password(Api::V2, user, verified.revision);
                history.accepted = Some((digest, credentials.clone()));
                Ok(credentials)
            }
            Err(busy) if busy.code() == Code::ResourceExhausted => Err(Error::Overloaded),
            Err(stopped) if stopped.code() == Code::Unavailable => Err(Error::TimedOut),
            Err(_) => Ok(Credentials::invalid(Api::V2)),
        }
    }

    /// Identifies the root of the v3 API by its password in a request to the v2 API, while
    /// authentication is enabled.
    pub(crate) async fn identify_v3_root(
        &self,
        headers: &HeaderMap,
        connection: &Extensions,
    ) -> Result<Option<Credentials>, Error> {
        let login = headers.get(AUTHORIZATION).and_then(|header| basic(header.to_str().ok()?));
        let Some((user, password)) = login.filter(|(user, _)| user == ROOT) else {
            return Ok(None);
        };
        if !self.host.users().await?.realm(Api::V3).is_enabled() {
            return Ok(None);
        }
        let attempts = connection.get::<LoginQueue>().cloned().unwrap_or_default();
        let mut history = attempts.0.lock().await;
        // The root of the v2 API has the same name, and its requests are no failed logins.
        if !history.begin(Instant::now()) {
            return Err(Error::Overloaded);
        }
        let of_v2 = self.root_with(Api::V2, password.clone()).await;
        history.succeed();
        if of_v2.is_some() {
            return Ok(self.root_with(Api::V3, password).await);
        }
        let verified = self.verify(Api::V3, &user, password, &mut history).await;
        Ok(verified.ok().map(|verified| Credentials::password(Api::V3, user, verified.revision)))
    }

    /// Verifies a password of the v3 API, and returns a token.
    pub(crate) async fn log_in(
        &self,
        user: String,
        password: String,
        connection: &Extensions,
    ) -> Result<String, Status> {
        // Refused before it waits with its memory.
        if user.len() + password.len() > LOGIN_SIZE_MAX {
            return Err(refusal::auth(AuthError::LoginFailed));
        }
        let attempts = connection.get::<LoginQueue>().cloned().unwrap_or_default();
        let verified = self.verify(Api::V3, &user, password, &mut *attempts.0.lock().await).await?;
        let ttl = self.settings.token_ttl;
        if let Some(jwt) = &self.settings.jwt {
            let token = jwt.issue(
                self.host.cluster_id().ok_or_else(refusal::not_ready)?,
                &user,
                verified.revision,
                unix_time().saturating_add(ttl),
            );
            return token.ok_or_else(|| {
                Status::unknown("auth: token signing attempted with verify-only key")
            });
        }
        let mut random = [0; 24];
        let drawn = SystemRandom::new().fill(&mut random);
        drawn.map_err(|_| Status::internal("cannot get random numbers for a token"))?;
        let token = format!("{}.{}", BASE64_URL_SAFE_NO_PAD.encode(random), verified.revision);
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let login = Login {
            user,
            verified_at: verified.revision,
            digest: digest(token.as_bytes()),
            issued_ms: millis(unix_time()),
            ttl_ms: millis(ttl),
        };
        // Without a quorum, an operator must still be able to ask this member for its status.
        self.host.add_token(login.clone());
        if verified.has_quorum {
            self.host.auth().change(login.into()).await.map_err(refusal::status)?;
        }
        Ok(token)
    }

    /// Verifies a password of the v3 API, and returns the credentials without issuing a token.
    pub(crate) async fn credentials(
        &self,
        user: String,
        password: String,
        connection: &Extensions,
    ) -> Result<Credentials, Status> {
        let attempts = connection.get::<LoginQueue>().cloned().unwrap_or_default();
        let verified = self.verify(Api::V3, &user, password, &mut *attempts.0.lock().await).await?;
        Ok(Credentials::password(Api::V3, user, verified.revision))
    }

    /// Refuses to enable authentication if root could not log in at this gateway.
    pub(crate) async fn check_root_can_log_in(&self) -> Result<(), Status> {
        let state = self.host.users().await.map_err(refusal::status)?;
        let root = state.realm(Api::V3).user(ROOT).filter(|root| root.has_role(ROOT));
        let needs_password = !self.settings.uses_certificates && self.settings.jwt.is_none();
        if needs_password && root.is_some_and(|root| root.password.is_none()) {
            let text =
                "root would be locked out: it has no password, and certificates name no users";
            return Err(Status::failed_precondition(text));
        }
        Ok(())
    }

    /// Waits for the current users. Returns false if the cluster cannot confirm or change them.
    async fn catch_up(&self) -> Result<bool, Status> {
        match self.host.dispute() {
            Some(_) => Ok(false),
            None => Ok(self.host.catch_up().await.map_err(refusal::status)?.is_current),
        }
    }

    /// Returns the users, and the credentials of a token or else of a certificate.
    async fn look_up(
        &self,
        token: Option<&str>,
        connection: &Extensions,
    ) -> Result<(AuthState, Credentials), Status> {
        let simple = token.filter(|_| self.settings.jwt.is_none()).map(|it| digest(it.as_bytes()));
        let (users, of_simple) =
            self.host.users_and_token(simple.as_ref()).await.map_err(refusal::status)?;
        let found = match (token, &self.settings.jwt) {
            (None, _) => Some(self.of_certificate(Api::V3, connection)),
            (Some(token), Some(jwt)) => {
                self.host.cluster_id().and_then(|it| jwt.verify(it, token, unix_time()))
            }
            (Some(_), None) => of_simple,
        };
        Ok((users, found.unwrap_or_else(|| Credentials::invalid(Api::V3))))
    }

    fn of_certificate(&self, api: Api, connection: &Extensions) -> Credentials {
        match self.settings.uses_certificates.then(|| connection.get()).flatten() {
            Some(CommonName(name)) => Credentials::certificate(api, &**name),
            None => Credentials::anonymous(api),
        }
    }
}

/// Returns whether another member may have enabled authentication just now.
fn has_root(users: &AuthState, api: Api) -> bool {
    users.realm(api).user(ROOT).is_some()
}

fn is_valid(users: &AuthState, credentials: &Credentials) -> bool {
    let realm = users.realm(credentials.api());
    let verified_at = credentials.verified_at.unwrap_or(u64::MAX);
    let needs_user = realm.is_enabled() || (credentials.api() == Api::V2 && users.is_v2_closed());
    !needs_user || realm.verified_user(&credentials.user, verified_at).is_some()
}

/// Checks a right of a client, for work that is neither a command nor a read of the store.
pub(crate) async fn require(client: &Client, right: AuthQuery) -> Result<(), Error> {
    client.catch_up().await?;
    client.backend().query(Query::Auth(right), client.timeout()).await.map(drop)
}

/// Parses the value of an `Authorization` header with a user and a password.
fn basic(header: &str) -> Option<(String, String)> {
    let (_, encoded) =
        header.split_once(' ').filter(|(kind, _)| kind.eq_ignore_ascii_case("basic"))?;
    let text = String::from_utf8(BASE64_STANDARD.decode(encoded.trim()).ok()?).ok()?;
    text.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
}

fn digest(secret: &[u8]) -> Secret {
    Secret::new(Sha256::digest(secret).to_vec())
}

fn unix_time() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

const WARNING_INTERVAL: Duration = Duration::from_secs(1);

/// More than the name and the password of any real user.
const LOGIN_SIZE_MAX: usize = 8 << 10;
