//! The content of a store as plain records, which move it between Quorate and etcd.

use std::fmt;

use bytes::Bytes;

use crate::{Event, KeyValue, Permission};

/// One record of a store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stored {
    /// A put or deletion in the history. A put without a key marks a restore that has bumped the
    /// revision of an etcd.
    Change(StoredChange),
    /// A lease.
    Lease(StoredLease),
    /// Something that etcd's database has no place for.
    Row(StoredRow),
}

/// A put or deletion with its place in the history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredChange {
    /// The number of the change within its revision, from 0.
    pub sub: i64,
    /// The change, without the previous value.
    pub event: Event,
}

impl StoredChange {
    /// Creates the change without a key that etcd records when a restore bumps its revision.
    pub fn bump(revision: i64) -> Self {
        let kv = KeyValue { mod_revision: revision, ..KeyValue::default() };
        Self { sub: 0, event: Event { kv, ..Event::default() } }
    }

    /// Returns whether this is a [`Self::bump`]. Applications must use neither function.
    pub fn is_bump(&self) -> bool {
        self.event.kv.key.is_empty() && *self == Self::bump(self.event.revision())
    }
}

/// A lease; etcd's `leasepb.Lease`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct StoredLease {
    /// The id, which is not 0.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The granted time to live in seconds.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
    /// The seconds that remain; 0 for the whole time to live.
    #[prost(int64, tag = "3")]
    pub remaining_ttl: i64,
}

/// A row of one of Quorate's tables, such as a node of the v2 store.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StoredRow {
    /// The name of the table.
    #[prost(string, tag = "1")]
    pub table: String,
    /// The key in that table.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// The record.
    #[prost(bytes = "bytes", tag = "3")]
    pub value: Bytes,
}

/// The users and roles of the v3 API.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoredAuth {
    /// Whether clients must log in.
    pub is_enabled: bool,
    /// The auth revision, from 1.
    pub revision: u64,
    /// The users, sorted by name.
    pub users: Vec<StoredUser>,
    /// The roles, sorted by name.
    pub roles: Vec<StoredRole>,
}

/// A user; etcd's `authpb.User`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct StoredUser {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The bcrypt hash of the password.
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    /// The names of its roles.
    #[prost(string, repeated, tag = "3")]
    pub roles: Vec<String>,
    /// The options that it was added with.
    #[prost(message, required, tag = "4")]
    pub options: StoredUserOptions,
}

/// The options of a user; etcd's `authpb.UserAddOptions`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct StoredUserOptions {
    /// Whether the user cannot log in with a password.
    #[prost(bool, tag = "1")]
    pub no_password: bool,
}

/// A role; etcd's `authpb.Role`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StoredRole {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The permissions.
    #[prost(message, repeated, tag = "2")]
    pub permissions: Vec<Permission>,
}

/// Omits the hash of the password.
impl fmt::Debug for StoredUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut user = f.debug_struct("StoredUser");
        user.field("name", &self.name).field("roles", &self.roles).finish_non_exhaustive()
    }
}
