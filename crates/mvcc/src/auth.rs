//! Users, roles and permissions.
//!
//! [`needs`] lists what an operation requires, and [`decide`] compares that list with the rights of
//! the caller. Commands are decided when they are applied, reads on the state that they read.

mod by_name;
mod change;
pub(crate) mod decide;
mod key_set;
pub(crate) mod leases;
pub(crate) mod needs;
pub(crate) mod rows;
pub(crate) mod stored;

use std::sync::Arc;

use quorate_kv_api::{Access, Api, GUEST, Permission, ROOT, Secret};

use self::by_name::ByName;
use self::key_set::KeySet;

/// The users and roles of both APIs at one position of the log.
#[derive(Clone, Debug, Default)]
pub struct AuthState {
    realms: [Arc<Realm>; 2],
}

/// The users and roles of one API.
#[derive(Clone, Debug, Default)]
pub struct Realm {
    head: RealmHead,
    users: ByName<User>,
    roles: ByName<IndexedRole>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct RealmHead {
    #[prost(bool, tag = "1")]
    is_enabled: bool,
    /// The number of changes, which is one less than the auth revision.
    #[prost(uint64, tag = "2")]
    changes: u64,
    /// The auth revision at which authentication was last disabled. Earlier tokens are invalid.
    #[prost(uint64, tag = "3")]
    disabled_at: u64,
    /// The size of the names and records of all users and roles.
    #[prost(uint64, tag = "4")]
    size: u64,
    /// Only in the realm of the v3 API.
    #[prost(enumeration = "V2Guests", tag = "5")]
    v2_guests: i32,
}

/// Whether the v2 API serves clients without a user while the v3 API requires one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
enum V2Guests {
    /// It does, because authentication was enabled before cluster version 9 or in etcd.
    Unstated = 0,
    Refused = 1,
    Admitted = 2,
}

/// A user.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct User {
    /// The bcrypt hash of its password; `None` if it cannot log in with one.
    #[prost(message, optional, tag = "1")]
    pub password: Option<Secret>,
    /// Its roles, sorted.
    #[prost(string, repeated, tag = "2")]
    pub roles: Vec<String>,
    /// The auth revision at which it was added or got its password. Earlier tokens are invalid.
    #[prost(uint64, tag = "3")]
    pub password_set_at: u64,
}

/// The permissions of a role, and the same in a form that is quick to search.
#[derive(Debug)]
struct IndexedRole {
    record: RoleRecord,
    readable: KeySet,
    writable: KeySet,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RoleRecord {
    /// Sorted by key.
    #[prost(message, repeated, tag = "1")]
    permissions: Vec<Permission>,
}

impl AuthState {
    /// Returns a state that requires a user and has none.
    pub(crate) fn locked() -> Self {
        let head = RealmHead { is_enabled: true, ..RealmHead::default() };
        let realm = Arc::new(Realm { head, ..Realm::default() });
        Self { realms: [realm.clone(), realm] }
    }

    /// Returns the users and roles of an API.
    pub fn realm(&self, api: Api) -> &Realm {
        &self.realms[api as usize]
    }

    /// Returns whether the v2 API refuses all guests, whatever its own switch says.
    pub fn is_v2_closed(&self) -> bool {
        let head = self.realm(Api::V3).head;
        head.is_enabled && head.v2_guests() == V2Guests::Refused
    }

    /// Returns whether guests have a right in the v2 API although the v3 API requires a user, and
    /// root has not chosen that. Not for applications.
    pub fn is_v2_left_open(&self) -> bool {
        let head = self.realm(Api::V3).head;
        let v2 = self.realm(Api::V2);
        let has_guests =
            !v2.is_enabled() || v2.permissions(GUEST).is_some_and(|all| !all.is_empty());
        head.is_enabled && head.v2_guests() == V2Guests::Unstated && has_guests
    }
}

impl Realm {
    /// Returns whether gateways require a user.
    pub fn is_enabled(&self) -> bool {
        self.head.is_enabled
    }

    /// Returns the auth revision: 1 at first, and one more with each change except enabling.
    pub fn revision(&self) -> u64 {
        self.head.changes.saturating_add(1)
    }

    /// Returns the names of all users, sorted.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        self.users.names()
    }

    /// Returns the names of all roles, sorted.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.roles.names()
    }

    /// Returns the hash of the password of some user.
    pub fn any_password(&self) -> Option<&Secret> {
        let mut users = self.user(ROOT).into_iter().chain(self.users.iter().map(|(_, user)| user));
        users.find_map(|user| user.password.as_ref())
    }

    /// Returns a user.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name)
    }

    /// Returns a user if a password that was verified at an auth revision still counts.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M209, M210))]
    pub fn verified_user(&self, name: &str, verified_at: u64) -> Option<&User> {
        let user = self.user(name)?;
        let valid_from = user.password_set_at.max(self.head.disabled_at);
        (verified_at >= valid_from).then_some(user)
    }

    /// Returns the permissions of a role, sorted by key.
    pub fn permissions(&self, role: &str) -> Option<&[Permission]> {
        self.roles.get(role).map(|role| &role.record.permissions[..])
    }
}

impl User {
    /// Returns whether the user has a role.
    pub fn has_role(&self, role: &str) -> bool {
        self.roles.iter().any(|own| own == role)
    }
}

impl IndexedRole {
    fn new(api: Api, record: RoleRecord) -> Self {
        let readable = KeySet::new(api, &record.permissions, Access::Read);
        let writable = KeySet::new(api, &record.permissions, Access::Write);
        Self { record, readable, writable }
    }
}
