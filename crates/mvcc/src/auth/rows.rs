//! Users and roles as records of the table `meta`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message;
use quorate_kv_api::{Api, prefix_end};
use quorate_storage::{Direction, KeyRange, View, WriteBatch};

use super::{AuthState, IndexedRole, Realm, RealmHead, RoleRecord, User};
use crate::{META, StoreError};

/// The start of the keys of all these records.
pub(crate) const AUTH_PREFIX: &[u8] = b"auth/";
pub(crate) const V2_PREFIX: &str = "auth/2/";
pub(super) const V3_PREFIX: &str = "auth/3/";

/// The writer's users and roles, and their changes since the last write.
#[derive(Debug, Default)]
pub(crate) struct AuthRows {
    pub(crate) state: AuthState,
    pub(super) touched: BTreeSet<(Api, Row)>,
    /// Whether a caller may have lost a right, so that waiting watches must be checked again.
    pub(crate) takes_rights: bool,
}

/// A record of a realm.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Row {
    Head,
    User(String),
    Role(String),
}

impl AuthRows {
    pub(crate) fn load(view: &dyn View) -> Result<Self, StoreError> {
        let mut rows = Self::default();
        let all = KeyRange::new(AUTH_PREFIX, prefix_end(AUTH_PREFIX));
        for row in view.scan(META, &all, Direction::Forward) {
            let (key, record) = row?;
            rows.add(&key, &record)?;
        }
        Ok(rows)
    }

    /// Adds a stored record.
    pub(crate) fn add(&mut self, key: &[u8], record: &[u8]) -> Result<(), StoreError> {
        let added = self.decode(key, record);
        added.ok_or_else(|| StoreError::corrupt(META, key, "record of users or roles is malformed"))
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M208))]
    fn decode(&mut self, key: &[u8], record: &[u8]) -> Option<()> {
        let key = str::from_utf8(key).ok()?;
        let within = |api| Some((api, key.strip_prefix(prefix(api))?));
        let (api, name) = [Api::V3, Api::V2].into_iter().find_map(within)?;
        let realm = Arc::make_mut(&mut self.state.realms[api as usize]);
        match name.split_once('/') {
            None if name == "head" => realm.head = RealmHead::decode(record).ok()?,
            Some(("user", name)) => {
                realm.users.set(name, Some(User::decode(record).ok()?));
            }
            Some(("role", name)) => {
                let role = IndexedRole::new(api, RoleRecord::decode(record).ok()?);
                realm.roles.set(name, Some(role));
            }
            _ => return None,
        }
        Some(())
    }

    /// Appends the changed records to `batch`; returns whether there are any.
    pub(crate) fn write_changed(&mut self, batch: &mut WriteBatch) -> bool {
        let touched = std::mem::take(&mut self.touched);
        for (api, row) in &touched {
            let key = prefix(*api).to_owned() + &row.name();
            match row.record(self.state.realm(*api)) {
                Some(record) => batch.put(META, key, record),
                None => batch.delete(META, key),
            }
        }
        !touched.is_empty()
    }
}

/// Copies for the gateway of a replica without data. Not for applications.
impl AuthState {
    /// Returns bytes that differ after each change.
    pub fn stamp(&self) -> Vec<u8> {
        self.realms.iter().flat_map(|it| it.head.encode_length_delimited_to_vec()).collect()
    }

    /// Returns all records by their keys.
    pub fn records(&self) -> BTreeMap<String, Vec<u8>> {
        let mut records = BTreeMap::new();
        for api in [Api::V3, Api::V2] {
            let realm = self.realm(api);
            let users = realm.users().map(|name| Row::User(name.to_owned()));
            let roles = realm.roles().map(|name| Row::Role(name.to_owned()));
            for row in users.chain(roles).chain([Row::Head]) {
                records
                    .extend(row.record(realm).map(|it| (prefix(api).to_owned() + &row.name(), it)));
            }
        }
        records
    }

    /// Reads such records; `None` if one is malformed.
    pub fn from_records(records: &BTreeMap<String, Vec<u8>>) -> Option<Self> {
        let mut rows = AuthRows::default();
        records.iter().try_for_each(|(key, record)| rows.decode(key.as_bytes(), record))?;
        Some(rows.state)
    }
}

impl Row {
    pub(super) fn name(&self) -> String {
        match self {
            Self::Head => "head".to_owned(),
            Self::User(name) => format!("user/{name}"),
            Self::Role(name) => format!("role/{name}"),
        }
    }

    pub(super) fn record(&self, realm: &Realm) -> Option<Vec<u8>> {
        Some(match self {
            Self::Head => realm.head.encode_to_vec(),
            Self::User(name) => realm.user(name)?.encode_to_vec(),
            Self::Role(name) => realm.roles.get(name.as_str())?.record.encode_to_vec(),
        })
    }
}

fn prefix(api: Api) -> &'static str {
    match api {
        Api::V3 => V3_PREFIX,
        Api::V2 => V2_PREFIX,
    }
}
