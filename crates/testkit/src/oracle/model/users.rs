//! Users and roles of the v3 API in the model, as plain relations.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_kv_api::{Access, AuthAction, AuthError, AuthInfo, AuthQuery, AuthStep, Permission};

#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Users {
    pub(super) is_enabled: bool,
    /// The auth revision minus one.
    changes: u64,
    /// Each user, with the auth revision of its oldest valid token.
    pub(super) tokens_from: BTreeMap<String, u64>,
    roles: BTreeSet<String>,
    /// Pairs of user and role.
    holds: BTreeSet<(String, String)>,
    /// The access for each role, key and range end.
    pub(super) grants: BTreeMap<(String, Bytes, Bytes), Access>,
}

impl Users {
    pub(super) fn has(&self, user: &str, role: &str) -> bool {
        self.holds.contains(&(user.to_owned(), role.to_owned()))
    }

    pub(super) fn revision(&self) -> u64 {
        self.changes + 1
    }

    /// Serves a question that its caller may ask. Permissions are sorted by key and range end.
    pub(super) fn respond(&self, query: &AuthQuery) -> Result<AuthInfo, AuthError> {
        let mut info = AuthInfo::default();
        info.is_enabled = self.is_enabled;
        info.revision = self.revision();
        match query.clone() {
            AuthQuery::Users => info.names = self.tokens_from.keys().cloned().collect(),
            AuthQuery::Roles => info.names = self.roles.iter().cloned().collect(),
            AuthQuery::User(user) if !self.tokens_from.contains_key(&user) => {
                return Err(AuthError::UserNotFound { user });
            }
            AuthQuery::User(user) => {
                let held = self.holds.iter().filter(|(holder, _)| *holder == user);
                info.names = held.map(|(_, role)| role.clone()).collect();
            }
            AuthQuery::Role(role) if !self.roles.contains(&role) => {
                return Err(AuthError::RoleNotFound { role });
            }
            AuthQuery::Role(role) if role == "root" => {
                info.permissions = vec![Permission::between("", "\0", Access::ReadWrite)];
            }
            AuthQuery::Role(role) => {
                for ((_, key, end), access) in self.grants.iter().filter(|(it, _)| it.0 == role) {
                    info.permissions.push(Permission::between(key.clone(), end.clone(), *access));
                }
            }
            _ => {}
        }
        Ok(info)
    }

    pub(super) fn step(&mut self, step: &AuthStep) -> Result<(), AuthError> {
        use AuthAction as A;
        self.check(step)?;
        let user = step.user.clone();
        let role = step.role.clone();
        let permission = step.permission.clone().unwrap_or_default();
        let grant = (role.clone(), permission.key.clone(), permission.range_end.clone());
        let counts = match step.action() {
            A::Enable | A::OpenV2 | A::CloseV2 => false,
            A::Disable => self.is_enabled,
            A::GrantRole => !self.has(&user, &role),
            _ => true,
        };
        self.changes += u64::from(counts);
        let revision = self.revision();
        match step.action() {
            A::Enable => self.is_enabled = true,
            A::Disable if counts => {
                self.is_enabled = false;
                self.tokens_from.values_mut().for_each(|from| *from = revision);
            }
            A::AddUser | A::SetPassword => _ = self.tokens_from.insert(user, revision),
            A::DeleteUser => {
                self.tokens_from.remove(&user);
                self.holds.retain(|(holder, _)| *holder != user);
            }
            A::GrantRole => _ = self.holds.insert((user, role)),
            A::RevokeRole => _ = self.holds.remove(&(user, role)),
            A::AddRole => _ = self.roles.insert(role),
            A::DeleteRole => {
                self.roles.remove(&role);
                self.holds.retain(|(_, held)| *held != role);
                self.grants.retain(|(of, ..), _| *of != role);
            }
            A::GrantPermission => _ = self.grants.insert(grant, permission.access()),
            A::RevokePermission => {
                self.grants.remove(&grant).ok_or(AuthError::PermissionNotGranted { role })?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the first rule of etcd that a step breaks.
    fn check(&self, step: &AuthStep) -> Result<(), AuthError> {
        use AuthAction as A;
        let user = step.user.clone();
        let role = step.role.clone();
        let has_user = self.tokens_from.contains_key(&user);
        let has_role = self.roles.contains(&role);
        let is_root = |name: &str| self.is_enabled && name == "root";
        let is_empty = step.permission.as_ref().is_some_and(|it| {
            it.key.is_empty() || (it.range_end[..] > [0][..] && it.range_end <= it.key)
        });
        Err(match step.action() {
            A::Enable if !self.tokens_from.contains_key("root") => AuthError::NoRootUser,
            A::Enable if !self.has("root", "root") => AuthError::NoRootRole,
            A::AddUser if user.is_empty() => AuthError::EmptyUserName,
            A::AddUser if has_user => AuthError::UserExists { user },
            A::AddRole if role.is_empty() => AuthError::EmptyRoleName,
            A::AddRole if has_role => AuthError::RoleExists { role },
            A::DeleteUser if is_root(&user) => AuthError::RootRequired,
            A::DeleteRole if is_root(&role) => AuthError::RootRequired,
            A::RevokeRole if is_root(&user) && is_root(&role) => AuthError::RootRequired,
            A::DeleteUser | A::SetPassword | A::GrantRole | A::RevokeRole if !has_user => {
                AuthError::UserNotFound { user }
            }
            A::RevokeRole if !self.has(&user, &role) => AuthError::RoleNotGranted { user, role },
            A::GrantRole if role == "root" => return Ok(()),
            A::GrantPermission if is_empty => AuthError::InvalidPermission,
            A::GrantRole | A::DeleteRole | A::GrantPermission | A::RevokePermission
                if !has_role =>
            {
                AuthError::RoleNotFound { role }
            }
            _ => return Ok(()),
        })
    }
}
