//! Changes of users and roles.

use std::fmt;

use prost::Message;

use crate::{Api, CommandRequest, KvError, Limits, Permission};

/// A change of the users and roles of one API. All its steps take effect, or none does.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct AuthChange {
    /// The API whose users and roles change.
    #[prost(enumeration = "Api", tag = "1")]
    pub api: i32,
    /// The steps, in order.
    #[prost(message, repeated, tag = "2")]
    pub steps: Vec<AuthStep>,
    /// The auth revision that the steps were derived from, which must still be the current one; 0
    /// for any.
    #[prost(uint64, tag = "3")]
    pub after: u64,
    /// A token that all members are to accept. It is no part of the replicated state.
    #[prost(message, optional, tag = "4")]
    pub login: Option<Login>,
}

/// One step of an [`AuthChange`]. Its action says which fields it uses.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct AuthStep {
    /// What to do.
    #[prost(enumeration = "AuthAction", tag = "1")]
    pub action: i32,
    /// The name of a user.
    #[prost(string, tag = "2")]
    pub user: String,
    /// The name of a role.
    #[prost(string, tag = "3")]
    pub role: String,
    /// The bcrypt hash of a password.
    #[prost(message, optional, tag = "4")]
    pub password: Option<Secret>,
    /// A permission.
    #[prost(message, optional, tag = "5")]
    pub permission: Option<Permission>,
}

/// What an [`AuthStep`] does.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, prost::Enumeration)]
#[repr(i32)]
#[non_exhaustive]
pub enum AuthAction {
    /// Makes gateways require a user.
    Enable = 0,
    /// Makes gateways serve every client.
    Disable = 1,
    /// Adds `user`, with or without `password`.
    AddUser = 2,
    /// Deletes `user`.
    DeleteUser = 3,
    /// Replaces the `password` of `user`.
    SetPassword = 4,
    /// Grants `role` to `user`.
    GrantRole = 5,
    /// Revokes `role` from `user`.
    RevokeRole = 6,
    /// Adds `role`.
    AddRole = 7,
    /// Deletes `role`.
    DeleteRole = 8,
    /// Grants `permission` to `role`, in place of one with the same range.
    GrantPermission = 9,
    /// Revokes the permission with the range of `permission` from `role`.
    RevokePermission = 10,
    /// Lets the v2 API follow only its own switch and its role `guest`, until the next `Enable`.
    OpenV2 = 11,
    /// Makes the v2 API require a user while the v3 API does.
    CloseV2 = 12,
}

/// A token that a member has issued after it verified a password.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Login {
    /// The user.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The auth revision at which the password was verified.
    #[prost(uint64, tag = "2")]
    pub verified_at: u64,
    /// The SHA-256 hash of the token. The token itself is never stored.
    #[prost(message, required, tag = "3")]
    pub digest: Secret,
    /// When it was issued, in milliseconds since 1970 by the clock of that member.
    #[prost(uint64, tag = "4")]
    pub issued_ms: u64,
    /// The time without use after which it expires.
    #[prost(uint64, tag = "5")]
    pub ttl_ms: u64,
}

/// Bytes that `Debug` does not show.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
#[prost(skip_debug)]
pub struct Secret {
    #[prost(bytes = "vec", tag = "1")]
    bytes: Vec<u8>,
}

impl Secret {
    /// Wraps the bytes.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Self {
        Self { bytes: bytes.into() }
    }

    /// Returns the bytes.
    pub fn expose(&self) -> &[u8] {
        &self.bytes
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

impl AuthChange {
    /// Creates a change of these steps.
    pub fn new(api: Api, steps: impl Into<Vec<AuthStep>>) -> Self {
        Self { api: api.into(), steps: steps.into(), after: 0, login: None }
    }

    /// Checks the size. The state machine checks everything else.
    ///
    /// # Errors
    ///
    /// [`KvError::RequestTooLarge`] beyond [`Limits::AUTH_CHANGE_SIZE_MAX`].
    pub fn validate(&self) -> Result<(), KvError> {
        check_size(self)
    }
}

impl CommandRequest for AuthChange {
    fn check(&self, _limits: &Limits) -> Result<(), KvError> {
        self.validate()
    }

    fn since(&self) -> u32 {
        let of_guests = [AuthAction::OpenV2, AuthAction::CloseV2].map(i32::from);
        let is_new = self.steps.iter().any(|step| of_guests.contains(&step.action));
        if is_new { quorate_types::since::CLOSED_V2 } else { 0 }
    }
}

impl From<Login> for AuthChange {
    fn from(login: Login) -> Self {
        Self { login: Some(login), ..Self::default() }
    }
}

impl AuthStep {
    /// Creates a step without arguments.
    pub fn new(action: AuthAction) -> Self {
        Self { action: action.into(), ..Self::default() }
    }

    /// Sets the user.
    #[must_use]
    pub fn user(self, user: impl Into<String>) -> Self {
        Self { user: user.into(), ..self }
    }

    /// Sets the role.
    #[must_use]
    pub fn role(self, role: impl Into<String>) -> Self {
        Self { role: role.into(), ..self }
    }

    /// Sets the hash of the password.
    #[must_use]
    pub fn password(self, hash: impl Into<Secret>) -> Self {
        Self { password: Some(hash.into()), ..self }
    }

    /// Sets the permission.
    #[must_use]
    pub fn permission(self, permission: Permission) -> Self {
        Self { permission: Some(permission), ..self }
    }
}

/// Shows everything except the password.
impl fmt::Display for AuthStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.action())?;
        for (kind, name) in [("user", &self.user), ("role", &self.role)] {
            if !name.is_empty() {
                write!(f, " {kind} {name:?}")?;
            }
        }
        self.permission.iter().try_for_each(|permission| write!(f, ": {permission}"))
    }
}

pub(super) fn check_size(message: &impl Message) -> Result<(), KvError> {
    let size = message.encoded_len() as u64;
    let limit = Limits::AUTH_CHANGE_SIZE_MAX;
    if size > u64::from(limit) { Err(KvError::RequestTooLarge { size, limit }) } else { Ok(()) }
}
