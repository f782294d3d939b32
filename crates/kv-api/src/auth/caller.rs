//! The caller of a request.

use std::fmt;

use crate::{Api, KvError, Permission};

/// The caller of a request. A request must satisfy all its constraints, so a further one never adds
/// a right. Without any, the caller is the application itself, which may do everything.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Caller {
    #[prost(message, repeated, tag = "1")]
    parts: Vec<CallerPart>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct CallerPart {
    #[prost(oneof = "Constraint", tags = "1, 2, 3")]
    constraint: Option<Constraint>,
}

/// A limit on what a [`Caller`] may do.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
#[non_exhaustive]
pub enum Constraint {
    /// Only this range of keys, which must have an end, and no administration.
    #[prost(message, tag = "1")]
    Keys(Permission),
    /// Only what this user of the v3 API may do, whether authentication is enabled or not.
    #[prost(string, tag = "2")]
    User(String),
    /// Only what this client of a gateway may do. It applies while authentication is enabled.
    #[prost(message, tag = "3")]
    Client(Credentials),
}

/// What a gateway has verified about its client. It contains no secret.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Credentials {
    /// The API that the client uses.
    #[prost(enumeration = "Api", tag = "1")]
    pub api: i32,
    /// The user; empty if there is none.
    #[prost(string, tag = "2")]
    pub user: String,
    /// The auth revision at which the password was verified. A later password invalidates the
    /// credentials. `None` if the client has sent no token or password.
    #[prost(uint64, optional, tag = "3")]
    pub verified_at: Option<u64>,
    /// Whether the path of a v2 request ended with a slash. As in etcd, `/a/*` permits `/a/` but
    /// not `/a`.
    #[prost(bool, tag = "4")]
    pub has_trailing_slash: bool,
    /// Whether the credentials are checked even while authentication is disabled. Only remote
    /// clients have such credentials, so no member before cluster version 6 sees them.
    #[prost(bool, tag = "5")]
    pub is_always_checked: bool,
}

impl Credentials {
    /// Creates the credentials of a client that has sent none.
    pub fn anonymous(api: Api) -> Self {
        Self { api: api.into(), ..Self::default() }
    }

    /// Creates the credentials of a client whose certificate names `user`.
    pub fn certificate(api: Api, user: impl Into<String>) -> Self {
        Self { user: user.into(), ..Self::anonymous(api) }
    }

    /// Creates the credentials of a client that knew the password of `user` at an auth revision.
    pub fn password(api: Api, user: impl Into<String>, revision: u64) -> Self {
        Self { verified_at: Some(revision), ..Self::certificate(api, user) }
    }

    /// Creates the credentials of a client with a wrong token or password.
    pub fn invalid(api: Api) -> Self {
        Self::password(api, "", 0)
    }
}

impl Caller {
    /// Returns the application itself.
    pub fn application() -> &'static Self {
        static APPLICATION: Caller = Caller { parts: Vec::new() };
        &APPLICATION
    }

    /// Returns whether this is the application itself.
    pub fn is_application(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns this caller with a further constraint.
    #[must_use]
    pub fn narrowed(&self, constraint: Constraint) -> Self {
        let added = CallerPart { constraint: Some(constraint) };
        Self { parts: self.parts.iter().cloned().chain([added]).collect() }
    }

    /// Returns the constraints in the order in which they were added.
    pub fn constraints(&self) -> impl Iterator<Item = &Constraint> {
        self.parts.iter().filter_map(|part| part.constraint.as_ref())
    }

    /// Returns the first user among the constraints.
    pub fn user(&self) -> Option<&str> {
        self.constraints().find_map(|constraint| match constraint {
            Constraint::User(user) | Constraint::Client(Credentials { user, .. }) => {
                Some(user.as_str()).filter(|user| !user.is_empty())
            }
            Constraint::Keys(_) => None,
        })
    }

    /// Checks the size, before the caller is written to the log.
    ///
    /// # Errors
    ///
    /// [`KvError::RequestTooLarge`] beyond [`Limits::AUTH_CHANGE_SIZE_MAX`](crate::Limits).
    #[doc(hidden)]
    pub fn validate(&self) -> Result<(), KvError> {
        super::change::check_size(self)
    }

    /// Returns whether this version knows all constraints. An unknown one must not be ignored.
    pub(crate) fn is_known(&self) -> bool {
        self.constraints().count() == self.parts.len()
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |constraint: &Constraint| match constraint {
            Constraint::Keys(permission) => format!("handle that may {permission}"),
            Constraint::User(user) => format!("user {user:?}"),
            Constraint::Client(client) if client.user.is_empty() => "anonymous client".to_owned(),
            Constraint::Client(client) => format!("client {:?}", client.user),
        };
        if self.is_application() {
            return f.write_str("application");
        }
        f.write_str(&self.constraints().map(describe).collect::<Vec<_>>().join(", "))
    }
}
