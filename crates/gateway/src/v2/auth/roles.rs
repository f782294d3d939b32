//! `/v2/auth/roles`.

use std::collections::BTreeSet;

use axum::response::Response;
use http::StatusCode;
use quorate::auth::Realm;
use quorate_kv_api::{Access, AuthAction, AuthStep, Permission, ROOT};
use serde::{Deserialize, Deserializer, Serialize};

use super::{ChangePlan, bad, conflict, forbidden, missing};
use crate::v2::members::{HttpError, json};

/// The body of a `PUT`.
#[derive(Deserialize)]
pub(super) struct RoleBody {
    role: Option<String>,
    #[serde(default, deserialize_with = "or_null")]
    permissions: Permissions,
    #[serde(default, deserialize_with = "or_null")]
    grant: Permissions,
    #[serde(default, deserialize_with = "or_null")]
    revoke: Permissions,
}

#[derive(Serialize)]
pub(super) struct RoleJson {
    role: String,
    permissions: Permissions,
}

#[derive(Serialize)]
struct RoleList {
    roles: Vec<RoleJson>,
}

#[derive(Default, Serialize, Deserialize)]
struct Permissions {
    #[serde(default, deserialize_with = "or_null")]
    kv: Patterns,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Patterns {
    #[serde(default, deserialize_with = "or_null")]
    read: BTreeSet<String>,
    #[serde(default, deserialize_with = "or_null")]
    write: BTreeSet<String>,
}

/// Returns one role, or all if `name` is empty.
pub(super) fn get(realm: &Realm, name: &str) -> Result<Response, HttpError> {
    if !name.is_empty() {
        return Ok(json(StatusCode::OK, &describe(realm, name)?));
    }
    let names: BTreeSet<&str> = realm.roles().chain([ROOT]).collect();
    let roles = names.into_iter().flat_map(|name| describe(realm, name)).collect();
    Ok(json(StatusCode::OK, &RoleList { roles }))
}

pub(super) fn describe(realm: &Realm, name: &str) -> Result<RoleJson, HttpError> {
    let all = [Permission::key("/*", Access::ReadWrite)];
    let granted = if name == ROOT { Some(&all[..]) } else { realm.permissions(name) };
    let granted = granted.ok_or_else(|| missing(&format!("Role {name} does not exist.")))?;
    let patterns = |access| {
        let included = granted.iter().filter(|permission| permission.access().includes(access));
        included.map(|permission| String::from_utf8_lossy(&permission.key).into_owned()).collect()
    };
    let kv = Patterns { read: patterns(Access::Read), write: patterns(Access::Write) };
    Ok(RoleJson { role: name.to_owned(), permissions: Permissions { kv } })
}

pub(super) fn delete(realm: &Realm, name: &str) -> ChangePlan {
    check_not_root(name)?;
    realm.permissions(name).ok_or_else(|| missing(&format!("Role {name} doesn't exist.")))?;
    Ok((vec![AuthStep::new(AuthAction::DeleteRole).role(name)], StatusCode::OK))
}

impl RoleBody {
    pub(super) fn plan(&self, realm: &Realm, name: &str) -> ChangePlan {
        if self.role.as_deref() != Some(name) {
            return Err(bad("Role JSON name does not match the name in the URL"));
        }
        let is_update = self.grant.kv.all().chain(self.revoke.kv.all()).next().is_some();
        if is_update && self.permissions.kv.all().next().is_some() {
            return Err(bad("Role JSON contains both permissions and grant/revoke"));
        }
        check_not_root(name)?;
        if is_update {
            return self.update(&describe(realm, name)?.permissions.kv, name);
        }
        if realm.permissions(name).is_some() {
            return Err(conflict(&format!("Role {name} already exists.")));
        }
        let mut steps = vec![AuthStep::new(AuthAction::AddRole).role(name)];
        steps.extend(Patterns::default().steps_to(&self.permissions.kv, name));
        Ok((steps, StatusCode::CREATED))
    }

    fn update(&self, old: &Patterns, name: &str) -> ChangePlan {
        let mut new = old.clone();
        for (access, patterns, granted, revoked) in [
            (Access::Read, &mut new.read, &self.grant.kv.read, &self.revoke.kv.read),
            (Access::Write, &mut new.write, &self.grant.kv.write, &self.revoke.kv.write),
        ] {
            if let Some(pattern) = patterns.intersection(granted).next() {
                return Err(conflict(&format!("Granting duplicate {access} permission {pattern}")));
            }
            patterns.extend(granted.clone());
            patterns.retain(|pattern| !revoked.contains(pattern));
        }
        let steps = old.steps_to(&new, name);
        if steps.is_empty() {
            return Err(bad("auth: Role not updated. Use grant/revoke to update the role."));
        }
        Ok((steps, StatusCode::OK))
    }
}

impl Patterns {
    fn all(&self) -> impl Iterator<Item = &String> {
        self.read.union(&self.write)
    }

    fn access(&self, pattern: &str) -> Option<Access> {
        match (self.read.contains(pattern), self.write.contains(pattern)) {
            (true, true) => Some(Access::ReadWrite),
            (true, false) => Some(Access::Read),
            (false, true) => Some(Access::Write),
            (false, false) => None,
        }
    }

    /// Returns the steps that change the patterns of a role from these to `new`.
    fn steps_to(&self, new: &Self, role: &str) -> Vec<AuthStep> {
        let mut changed: BTreeSet<&String> = self.all().chain(new.all()).collect();
        changed.retain(|pattern| self.access(pattern) != new.access(pattern));
        let step = |pattern: &String| {
            let (action, access) = match new.access(pattern) {
                Some(access) => (AuthAction::GrantPermission, access),
                None => (AuthAction::RevokePermission, Access::ReadWrite),
            };
            AuthStep::new(action).role(role).permission(Permission::key(pattern.clone(), access))
        };
        changed.into_iter().map(step).collect()
    }
}

fn check_not_root(name: &str) -> Result<(), HttpError> {
    if name == ROOT { Err(forbidden("Cannot modify role root: is root role.")) } else { Ok(()) }
}

/// Reads `null`, which Go sends for an empty list, as the default.
fn or_null<'a, D: Deserializer<'a>, T: Deserialize<'a> + Default>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}
