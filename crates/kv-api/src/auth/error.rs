//! Errors about users, roles and permissions.

use thiserror::Error;

use crate::error::{FAILED_PRECONDITION, INVALID_ARGUMENT};
use crate::{Access, Permission};

/// Why a caller was refused, or why users and roles were not changed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum AuthError {
    /// Authentication is enabled, and a client has sent no credentials.
    #[error("authentication is required")]
    NoUser,
    /// The token is unknown or expired, or its user was deleted or has a new password.
    #[error("token is not valid")]
    InvalidToken,
    /// The user does not exist, or the password is wrong.
    #[error("wrong user or password")]
    LoginFailed,
    /// The caller acts as a user that does not exist.
    #[error("permission denied: user {user:?} does not exist")]
    UnknownCaller {
        /// The user.
        user: String,
    },
    /// The caller lacks a permission for keys.
    #[error("permission denied: the caller may not {missing}")]
    KeysDenied {
        /// The first range of the request that is not permitted, and the access that it needs.
        missing: Box<Permission>,
    },
    /// The caller lacks a permission for a key of a lease, which is not named. Or the lease has no
    /// keys, and was granted to another caller.
    #[error(
        "permission denied: the caller may not {access} all keys of lease {lease}, or that has \
         none and belongs to another caller"
    )]
    LeaseDenied {
        /// The lease; 0 if the request is about all leases.
        lease: i64,
        /// The access that the request needs.
        access: Access,
    },
    /// The request needs the role `root`, and a handle without restrictions.
    #[error("permission denied: the request needs the role root")]
    NotRoot,
    /// A client tried to log in while authentication is disabled.
    #[error("authentication is not enabled")]
    NotEnabled,
    /// Authentication cannot be enabled without the user `root`.
    #[error("user root does not exist: add it first")]
    NoRootUser,
    /// Authentication cannot be enabled before the user `root` has the role `root`.
    #[error("user root does not have the role root: grant it first")]
    NoRootRole,
    /// The change would lock out the user `root`.
    #[error("user root and its role must remain while authentication is enabled")]
    RootRequired,
    /// The name of a new user is empty.
    #[error("user name is empty")]
    EmptyUserName,
    /// The name of a new role is empty.
    #[error("role name is empty")]
    EmptyRoleName,
    /// The name of a new user is taken.
    #[error("user {user:?} already exists")]
    UserExists {
        /// The user.
        user: String,
    },
    /// The user does not exist.
    #[error("user {user:?} does not exist")]
    UserNotFound {
        /// The user.
        user: String,
    },
    /// The name of a new role is taken.
    #[error("role {role:?} already exists")]
    RoleExists {
        /// The role.
        role: String,
    },
    /// The role does not exist.
    #[error("role {role:?} does not exist")]
    RoleNotFound {
        /// The role.
        role: String,
    },
    /// The user does not have the role to be revoked.
    #[error("user {user:?} does not have the role {role:?}")]
    RoleNotGranted {
        /// The user.
        user: String,
        /// The role.
        role: String,
    },
    /// The role has no permission with exactly the range to be revoked.
    #[error("role {role:?} has no permission with this range")]
    PermissionNotGranted {
        /// The role.
        role: String,
    },
    /// A request to grant or revoke a permission has none.
    #[error("permission is not given")]
    PermissionMissing,
    /// A permission has an empty key or range, or an unknown access.
    #[error("permission has an empty key, an empty range or an unknown access")]
    InvalidPermission,
    /// Users or roles have changed since the caller read them.
    #[error("users or roles have changed in the meantime")]
    Changed,
    /// A limit of [`Limits`](crate::Limits) on users and roles is reached.
    #[error("too many {what}, at most {limit} are allowed")]
    LimitReached {
        /// What is counted.
        what: &'static str,
        /// The largest number allowed.
        limit: usize,
    },
}

impl AuthError {
    /// Returns whether the caller lacks valid credentials or a permission. Otherwise the request
    /// itself is wrong.
    pub fn is_denial(&self) -> bool {
        matches!(self, Self::NoUser | Self::InvalidToken | Self::LoginFailed)
            || self.etcd_status().0 == PERMISSION_DENIED
    }

    /// Returns the gRPC code and the text that etcd sends.
    pub(crate) fn etcd_status(&self) -> (i32, &'static str) {
        match self {
            Self::NoUser | Self::EmptyUserName => {
                (INVALID_ARGUMENT, "etcdserver: user name is empty")
            }
            Self::InvalidToken => (UNAUTHENTICATED, "etcdserver: invalid auth token"),
            Self::LoginFailed => {
                (INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password")
            }
            Self::UnknownCaller { .. }
            | Self::KeysDenied { .. }
            | Self::LeaseDenied { .. }
            | Self::NotRoot => (PERMISSION_DENIED, "etcdserver: permission denied"),
            Self::NotEnabled => (FAILED_PRECONDITION, "etcdserver: authentication is not enabled"),
            Self::NoRootUser => (FAILED_PRECONDITION, "etcdserver: root user does not exist"),
            Self::NoRootRole => {
                (FAILED_PRECONDITION, "etcdserver: root user does not have root role")
            }
            Self::RootRequired | Self::InvalidPermission => {
                (INVALID_ARGUMENT, "etcdserver: invalid auth management")
            }
            Self::EmptyRoleName => (INVALID_ARGUMENT, "etcdserver: role name is empty"),
            Self::UserExists { .. } => {
                (FAILED_PRECONDITION, "etcdserver: user name already exists")
            }
            Self::UserNotFound { .. } => (FAILED_PRECONDITION, "etcdserver: user name not found"),
            Self::RoleExists { .. } => {
                (FAILED_PRECONDITION, "etcdserver: role name already exists")
            }
            Self::RoleNotFound { .. } => (FAILED_PRECONDITION, "etcdserver: role name not found"),
            Self::RoleNotGranted { .. } => {
                (FAILED_PRECONDITION, "etcdserver: role is not granted to the user")
            }
            Self::PermissionNotGranted { .. } => {
                (FAILED_PRECONDITION, "etcdserver: permission is not granted to the role")
            }
            Self::PermissionMissing => (INVALID_ARGUMENT, "etcdserver: permission not given"),
            Self::Changed => (INVALID_ARGUMENT, "etcdserver: revision of auth store is old"),
            Self::LimitReached { .. } => (INVALID_ARGUMENT, "etcdserver: request is too large"),
        }
    }

    /// Returns `false`: the caller, the request or the permissions must change first.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: a refused request changes nothing.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

const PERMISSION_DENIED: i32 = 7;
const UNAUTHENTICATED: i32 = 16;
