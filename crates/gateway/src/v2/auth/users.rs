//! `/v2/auth/users`.

use std::collections::BTreeSet;

use axum::response::Response;
use http::StatusCode;
use quorate::auth::{PasswordHash, Realm};
use quorate_kv_api::{AuthAction, AuthStep, ROOT};
use serde::{Deserialize, Serialize};

use super::roles::{self, RoleJson};
use super::{ChangePlan, bad, conflict, forbidden, missing};
use crate::v2::members::{HttpError, json};

/// The body of a `PUT`.
#[derive(Deserialize)]
pub(super) struct UserBody {
    user: Option<String>,
    pub(super) password: Option<String>,
    #[serde(skip)]
    pub(super) hash: Option<PasswordHash>,
    roles: Option<Vec<String>>,
    grant: Option<Vec<String>>,
    revoke: Option<Vec<String>>,
}

#[derive(Serialize)]
struct User<'a> {
    user: &'a str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    roles: Vec<RoleJson>,
}

#[derive(Serialize)]
struct UserList<'a> {
    users: Option<Vec<User<'a>>>,
}

#[derive(Serialize)]
struct ChangedUser<'a> {
    user: &'a str,
    roles: Option<&'a [String]>,
}

/// Returns one user, or all if `name` is empty.
pub(super) fn get(realm: &Realm, name: &str) -> Result<Response, HttpError> {
    let roles = |user| roles_of(realm, user).iter().map(|role| roles::describe(realm, role));
    if name.is_empty() {
        let users = realm.users().map(|user| User { user, roles: roles(user).flatten().collect() });
        let users = Some(users.collect::<Vec<_>>()).filter(|users| !users.is_empty());
        return Ok(json(StatusCode::OK, &UserList { users }));
    }
    realm.user(name).ok_or_else(|| not_found(name))?;
    Ok(json(StatusCode::OK, &User { user: name, roles: roles(name).collect::<Result<_, _>>()? }))
}

/// Returns the response to a `PUT`.
pub(super) fn changed(realm: &Realm, user: &str, status: StatusCode) -> Response {
    let roles = Some(roles_of(realm, user)).filter(|it| !it.is_empty() || status == StatusCode::OK);
    json(status, &ChangedUser { user, roles })
}

pub(super) fn delete(realm: &Realm, name: &str) -> ChangePlan {
    if realm.is_enabled() && name == ROOT {
        return Err(forbidden("Cannot delete root user while auth is enabled."));
    }
    realm.user(name).ok_or_else(|| missing(&format!("User {name} does not exist")))?;
    Ok((vec![AuthStep::new(AuthAction::DeleteUser).user(name)], StatusCode::OK))
}

impl UserBody {
    pub(super) fn plan(&self, realm: &Realm, name: &str) -> ChangePlan {
        if self.user.as_deref() != Some(name) {
            return Err(bad("User JSON name does not match the name in the URL"));
        }
        let has_roles = self.roles.iter().flatten().next().is_some();
        let changes_roles = self.grant.iter().chain(&self.revoke).flatten().next().is_some();
        match (has_roles, changes_roles) {
            (true, true) => Err(bad("User JSON contains both roles and grant/revoke")),
            (true, false) => self.create(realm, name, StatusCode::OK),
            (false, false) if realm.user(name).is_none() => {
                self.create(realm, name, StatusCode::CREATED)
            }
            (false, _) => self.update(realm, name),
        }
    }

    fn create(&self, realm: &Realm, name: &str, status: StatusCode) -> ChangePlan {
        let empty = || bad(&format!("auth: Cannot create user {name} with an empty password"));
        let hash = self.hash.clone().ok_or_else(empty)?;
        if realm.user(name).is_some() {
            return Err(conflict(&format!("User {name} already exists.")));
        }
        let mut steps = vec![AuthStep::new(AuthAction::AddUser).user(name).password(hash)];
        let roles = self.roles.iter().flatten().map(String::as_str);
        for role in roles.chain((name == ROOT).then_some(ROOT)) {
            steps.push(AuthStep::new(AuthAction::GrantRole).user(name).role(role));
        }
        Ok((steps, status))
    }

    fn update(&self, realm: &Realm, name: &str) -> ChangePlan {
        let old: BTreeSet<&String> =
            realm.user(name).ok_or_else(|| not_found(name))?.roles.iter().collect();
        let mut new = old.clone();
        if let Some(role) = self.grant.iter().flatten().find(|role| !new.insert(role)) {
            return Err(conflict(&format!("Granting duplicate role {role} for user {name}")));
        }
        if let Some(role) = self.revoke.iter().flatten().find(|role| !new.remove(role)) {
            return Err(conflict(&format!("Revoking ungranted role {role} for user {name}")));
        }
        let step = |action| AuthStep::new(action).user(name);
        let mut steps = Vec::new();
        steps.extend(self.hash.clone().map(|hash| step(AuthAction::SetPassword).password(hash)));
        steps.extend(new.difference(&old).map(|role| step(AuthAction::GrantRole).role(*role)));
        // The user root always has its role.
        let revoked = old.difference(&new).filter(|role| name != ROOT || **role != ROOT);
        steps.extend(revoked.map(|role| step(AuthAction::RevokeRole).role(*role)));
        if steps.is_empty() {
            return Err(bad(
                "auth: User not updated. Use grant/revoke/password to update the user.",
            ));
        }
        Ok((steps, StatusCode::OK))
    }
}

fn roles_of<'a>(realm: &'a Realm, user: &str) -> &'a [String] {
    realm.user(user).map_or(&[], |user| &user.roles)
}

fn not_found(name: &str) -> HttpError {
    missing(&format!("User {name} does not exist."))
}
