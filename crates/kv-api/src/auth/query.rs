//! Reads of users and roles.

use crate::{Api, Permission};

/// A question about the users and roles of the v3 API, or about the rights of its caller.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum AuthQuery {
    /// Whether authentication is enabled. Every caller may ask.
    Status,
    /// The names of all users.
    Users,
    /// The names of all roles.
    Roles,
    /// The roles of a user. A user may ask for its own.
    User(String),
    /// The permissions of a role. A user may ask for those of its roles.
    Role(String),
    /// Succeeds if the caller may see the state of the cluster.
    MayInspect,
    /// Succeeds if the caller may administer the cluster.
    MayAdminister,
    /// Succeeds if the caller may manage the users and roles of an API.
    MayManage(Api),
}

/// The response to an [`AuthQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct AuthInfo {
    /// Whether gateways require a user.
    pub is_enabled: bool,
    /// The auth revision: 1 at first, and one more with each change except enabling.
    pub revision: u64,
    /// The requested users or roles, sorted.
    pub names: Vec<String>,
    /// The requested permissions, sorted by key.
    pub permissions: Vec<Permission>,
}
