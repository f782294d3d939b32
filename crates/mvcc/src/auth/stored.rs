//! The users and roles of the v3 API as etcd stores them.

use prost::Message;
use quorate_kv_api::{
    Api, Secret, StoredAuth, StoredRole, StoredUser, StoredUserOptions, prefix_end,
};
use quorate_storage::{KeyRange, WriteBatch};

use super::rows::{Row, V3_PREFIX};
use super::{AuthState, RealmHead, RoleRecord, User};
use crate::META;

impl AuthState {
    /// Returns the users and roles of the v3 API.
    pub fn stored(&self) -> StoredAuth {
        let realm = self.realm(Api::V3);
        let user = |name: &str| {
            let User { password, roles, .. } = realm.user(name)?.clone();
            let options = StoredUserOptions { no_password: password.is_none() };
            let password = password.map(|hash| hash.expose().to_vec()).unwrap_or_default();
            Some(StoredUser { name: name.to_owned(), password, roles, options })
        };
        let role = |name: &str| {
            let permissions = realm.permissions(name)?.to_vec();
            Some(StoredRole { name: name.to_owned(), permissions })
        };
        StoredAuth {
            is_enabled: realm.is_enabled(),
            revision: realm.revision(),
            users: realm.users().filter_map(user).collect(),
            roles: realm.roles().filter_map(role).collect(),
        }
    }
}

/// Appends the changes that replace the users and roles of the v3 API.
pub(crate) fn replace_stored(batch: &mut WriteBatch, auth: &StoredAuth) {
    batch.delete_range(META, KeyRange::new(V3_PREFIX, prefix_end(V3_PREFIX.as_bytes())));
    let mut size = 0;
    let mut put = |row: Row, record: Vec<u8>| {
        size += (row.name().len() + record.len()) as u64;
        batch.put(META, V3_PREFIX.to_owned() + &row.name(), record);
    };
    for StoredUser { name, password, mut roles, options } in auth.users.iter().cloned() {
        roles.sort();
        let password = (!options.no_password).then(|| Secret::new(password));
        let user = User { password, roles, password_set_at: auth.revision };
        put(Row::User(name), user.encode_to_vec());
    }
    for StoredRole { name, mut permissions } in auth.roles.iter().cloned() {
        permissions.sort_by(|one, other| one.key.cmp(&other.key));
        put(Row::Role(name), RoleRecord { permissions }.encode_to_vec());
    }
    let changes = auth.revision.saturating_sub(1);
    let head = RealmHead { is_enabled: auth.is_enabled, changes, size, ..RealmHead::default() };
    batch.put(META, V3_PREFIX.to_owned() + &Row::Head.name(), head.encode_to_vec());
}
