//! Users, roles and permissions: their changes, and the callers that they apply to.

mod caller;
mod change;
mod error;
pub(crate) mod operation;
mod permission;
mod query;

pub use caller::{Caller, Constraint, Credentials};
pub use change::{AuthAction, AuthChange, AuthStep, Login, Secret};
pub use error::AuthError;
pub use permission::{Access, Permission};
pub use query::{AuthInfo, AuthQuery};

/// One of etcd's two APIs. As in etcd, each has its own users and roles, and its own switch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Api {
    /// Keys, leases and the cluster.
    V3 = 0,
    /// The v2 store.
    V2 = 1,
}

/// The role that permits everything, and the user that has it while authentication is enabled.
pub const ROOT: &str = "root";

/// The role of clients of the v2 API that send no credentials.
pub const GUEST: &str = "guest";
