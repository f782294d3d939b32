//! The effect of changes of users and roles.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message;
use quorate_kv_api::{
    Access, Api, AuthAction, AuthChange, AuthError, AuthStep, KvError, Limits, Permission, ROOT,
};
use quorate_types::since;

use super::rows::{AuthRows, Row};
use super::{IndexedRole, Realm, RoleRecord, User, V2Guests};

impl AuthRows {
    /// Applies all steps of a change, or none.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M304))]
    pub(crate) fn change(&mut self, change: &AuthChange, version: u32) -> Result<(), KvError> {
        if change.steps.is_empty() {
            return Ok(());
        }
        let api = change.api();
        let realm = self.state.realm(api).clone();
        if change.after != 0 && change.after != realm.revision() {
            return Err(AuthError::Changed.into());
        }
        let mut edit =
            Edit { api, version, realm, touched: BTreeSet::from([Row::Head]), takes_rights: false };
        change.steps.iter().try_for_each(|step| edit.step(step))?;
        let has_root = edit.realm.user(ROOT).is_some_and(|root| root.has_role(ROOT));
        if edit.realm.is_enabled() && !has_root {
            return Err(AuthError::RootRequired.into());
        }
        let size_in = |realm: &Realm| -> u64 {
            let sizes = edit.touched.iter().filter_map(|row| {
                Some(row.name().len() + row.record(realm).filter(|_| *row != Row::Head)?.len())
            });
            sizes.sum::<usize>() as u64
        };
        let others = edit.realm.head.size.saturating_sub(size_in(self.state.realm(api)));
        edit.realm.head.size = others.saturating_add(size_in(&edit.realm));
        let size = usize::try_from(edit.realm.head.size).unwrap_or(usize::MAX);
        check_limit("bytes in all users and roles", size, Limits::AUTH_SIZE_MAX)?;
        self.state.realms[api as usize] = Arc::new(edit.realm);
        self.touched.extend(edit.touched.into_iter().map(|row| (api, row)));
        self.takes_rights |= edit.takes_rights;
        Ok(())
    }
}

/// A copy of a realm while it is changed.
struct Edit {
    api: Api,
    /// That of the cluster.
    version: u32,
    realm: Realm,
    touched: BTreeSet<Row>,
    /// Whether a caller may have lost a right.
    takes_rights: bool,
}

impl Edit {
    fn step(&mut self, step: &AuthStep) -> Result<(), KvError> {
        use AuthAction as A;
        let action = A::try_from(step.action).map_err(|_| KvError::MalformedCommand)?;
        let next = self.realm.revision().saturating_add(1);
        self.takes_rights |=
            !matches!(action, A::AddUser | A::AddRole | A::GrantRole | A::GrantPermission);
        match action {
            // As in etcd, these cases keep the auth revision.
            A::Enable => return Ok(self.enable()?),
            A::OpenV2 | A::CloseV2 if self.api == Api::V3 => {
                let is_open = action == A::OpenV2;
                let guests = if is_open { V2Guests::Admitted } else { V2Guests::Refused };
                self.realm.head.set_v2_guests(guests);
                return Ok(());
            }
            A::Disable if !self.realm.is_enabled() => return Ok(()),
            A::GrantRole if self.user(&step.user)?.has_role(&step.role) => return Ok(()),
            A::Disable => {
                self.realm.head.is_enabled = false;
                self.realm.head.disabled_at = next;
            }
            A::AddUser => self.add_user(step, next)?,
            A::DeleteUser => {
                self.user(&step.user)?;
                self.realm.users.set(&step.user, None);
                self.touched.insert(Row::User(step.user.clone()));
            }
            A::SetPassword => {
                let user = self.user(&step.user)?;
                // As in etcd, a user that was added without a password never has one.
                let password = user.password.map(|old| step.password.clone().unwrap_or(old));
                self.put_user(&step.user, User { password, password_set_at: next, ..user })?;
            }
            A::GrantRole => self.grant_role(step)?,
            A::RevokeRole => self.revoke_role(&step.user, &step.role)?,
            A::AddRole => self.add_role(&step.role)?,
            A::DeleteRole => self.delete_role(&step.role)?,
            A::GrantPermission => self.grant_permission(step)?,
            A::RevokePermission => self.revoke_permission(step)?,
            _ => return Err(KvError::MalformedCommand),
        }
        self.realm.head.changes = next - 1;
        Ok(())
    }

    fn enable(&mut self) -> Result<(), AuthError> {
        if !self.realm.user(ROOT).ok_or(AuthError::NoRootUser)?.has_role(ROOT) {
            return Err(AuthError::NoRootRole);
        }
        // A script that enables it at each start must not lock clients out at an update.
        if self.api == Api::V3 && self.version >= since::CLOSED_V2 && !self.realm.is_enabled() {
            self.realm.head.set_v2_guests(V2Guests::Refused);
        }
        self.realm.head.is_enabled = true;
        Ok(())
    }

    fn add_user(&mut self, step: &AuthStep, password_set_at: u64) -> Result<(), AuthError> {
        if step.user.is_empty() {
            return Err(AuthError::EmptyUserName);
        }
        if self.realm.user(&step.user).is_some() {
            return Err(AuthError::UserExists { user: step.user.clone() });
        }
        check_limit("users", self.realm.users.len() + 1, Limits::USERS_MAX)?;
        let password = step.password.clone();
        self.put_user(&step.user, User { password, roles: Vec::new(), password_set_at })
    }

    fn grant_role(&mut self, step: &AuthStep) -> Result<(), AuthError> {
        let mut user = self.user(&step.user)?;
        // The v2 API grants roles that do not exist, and keeps deleted ones.
        if self.api == Api::V3 && step.role != ROOT {
            self.role(&step.role)?;
        }
        user.roles.push(step.role.clone());
        user.roles.sort();
        self.put_user(&step.user, user)
    }

    fn revoke_role(&mut self, name: &str, role: &str) -> Result<(), AuthError> {
        let mut user = self.user(name)?;
        if !user.has_role(role) {
            return Err(AuthError::RoleNotGranted { user: name.into(), role: role.into() });
        }
        user.roles.retain(|own| own != role);
        self.put_user(name, user)
    }

    fn add_role(&mut self, role: &str) -> Result<(), AuthError> {
        if role.is_empty() {
            return Err(AuthError::EmptyRoleName);
        }
        if self.realm.roles.get(role).is_some() {
            return Err(AuthError::RoleExists { role: role.into() });
        }
        check_limit("roles", self.realm.roles.len() + 1, Limits::USERS_MAX)?;
        self.put_role(role, RoleRecord::default())
    }

    fn delete_role(&mut self, role: &str) -> Result<(), AuthError> {
        if self.realm.is_enabled() && role == ROOT {
            return Err(AuthError::RootRequired);
        }
        self.role(role)?;
        self.realm.roles.set(role, None);
        self.touched.insert(Row::Role(role.into()));
        if self.api == Api::V2 {
            return Ok(());
        }
        let holders = self.realm.users.iter().filter(|(_, user)| user.has_role(role));
        let holders: Vec<String> = holders.map(|(name, _)| name.to_owned()).collect();
        holders.iter().try_for_each(|user| self.revoke_role(user, role))
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M306))]
    fn grant_permission(&mut self, step: &AuthStep) -> Result<(), AuthError> {
        let new = step.permission.clone().ok_or(AuthError::PermissionMissing)?;
        if new.key.is_empty() || new.span().is_empty() || !Access::is_valid(new.access) {
            return Err(AuthError::InvalidPermission);
        }
        let mut role = self.role(&step.role)?.clone();
        if let Some(old) = role.permissions.iter_mut().find(|old| is_same_range(old, &new)) {
            self.takes_rights = true;
            *old = new;
        } else {
            let index = role.permissions.partition_point(|old| old.key <= new.key);
            role.permissions.insert(index, new);
        }
        self.put_role(&step.role, role)
    }

    fn revoke_permission(&mut self, step: &AuthStep) -> Result<(), AuthError> {
        let revoked = step.permission.as_ref().ok_or(AuthError::PermissionMissing)?;
        let mut role = self.role(&step.role)?.clone();
        let Some(index) = role.permissions.iter().position(|it| is_same_range(it, revoked)) else {
            return Err(AuthError::PermissionNotGranted { role: step.role.clone() });
        };
        role.permissions.remove(index);
        self.put_role(&step.role, role)
    }

    fn user(&self, name: &str) -> Result<User, AuthError> {
        self.realm.user(name).cloned().ok_or_else(|| AuthError::UserNotFound { user: name.into() })
    }

    fn role(&self, name: &str) -> Result<&RoleRecord, AuthError> {
        let role = self.realm.roles.get(name).map(|role| &role.record);
        role.ok_or_else(|| AuthError::RoleNotFound { role: name.into() })
    }

    fn put_user(&mut self, name: &str, user: User) -> Result<(), AuthError> {
        check_limit("bytes in a user", user.encoded_len(), Limits::AUTH_RECORD_SIZE_MAX)?;
        self.realm.users.set(name, Some(user));
        self.touched.insert(Row::User(name.into()));
        Ok(())
    }

    fn put_role(&mut self, name: &str, role: RoleRecord) -> Result<(), AuthError> {
        check_limit("bytes in a role", role.encoded_len(), Limits::AUTH_RECORD_SIZE_MAX)?;
        self.realm.roles.set(name, Some(IndexedRole::new(self.api, role)));
        self.touched.insert(Row::Role(name.into()));
        Ok(())
    }
}

fn is_same_range(one: &Permission, other: &Permission) -> bool {
    one.key == other.key && one.range_end == other.range_end
}

fn check_limit(what: &'static str, count: usize, limit: usize) -> Result<(), AuthError> {
    if count > limit { Err(AuthError::LimitReached { what, limit }) } else { Ok(()) }
}
