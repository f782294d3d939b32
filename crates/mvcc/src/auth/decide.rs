//! The decision whether a caller may carry out an operation.

use bytes::Bytes;
use quorate_kv_api::{
    Access, Api, AuthError, Caller, Constraint, Credentials, GUEST, Permission, ROOT, prefix_end,
};
use quorate_storage::KeyRange;

use super::key_set::RangeEnd;
use super::leases::LeaseFacts;
use super::needs::{Need, Needs as _};
use super::{AuthState, Realm, User};
use crate::lease::owner::LeaseOwner;
use crate::lease::{attachments, user_key};
use crate::{Operation, RequestError};

/// What one constraint of a caller permits.
#[derive(Clone, Copy)]
enum Rights<'a> {
    All,
    Range(&'a Permission),
    User { realm: &'a Realm, name: &'a str, user: &'a User },
    Guest(&'a Realm),
}

/// The keys to which a caller is restricted.
#[derive(Clone, Copy)]
pub(crate) struct Restriction<'a>(Rights<'a>);

impl Restriction<'_> {
    pub(crate) fn may_read(self, key: &[u8]) -> bool {
        self.0.reach(Access::Read, key).is_some()
    }

    /// Returns how many of some sorted keys the caller may write. It does not visit them.
    pub(crate) fn count_writable(self, keys: &[Bytes]) -> usize {
        let mut count = 0;
        let mut counted_until = 0;
        for (start, end) in self.0.writable_ranges() {
            let first = keys.partition_point(|key| key[..] < *start).max(counted_until);
            let after = keys.partition_point(|key| RangeEnd::Before(&key[..]) < end);
            count += after.saturating_sub(first);
            counted_until = counted_until.max(after);
        }
        count
    }
}

impl AuthState {
    /// Succeeds if `caller` may carry out `operation`. Nothing else decides that.
    pub(crate) fn authorize(
        &self,
        caller: &Caller,
        operation: Operation<'_>,
        leases: &dyn LeaseFacts,
    ) -> Result<(), RequestError> {
        for constraint in caller.constraints() {
            if let Constraint::Client(client) = constraint
                && client.api() == Api::V2
            {
                operation.needs(&mut |need| Ok(self.check_v2(client, need)?))?;
                continue;
            }
            match self.rights(constraint) {
                Ok(Rights::All) => {}
                Ok(rights) => {
                    operation.needs(&mut |need| rights.check(need, constraint, leases))?
                }
                Err(cause) => operation.needs(&mut |_| Err(cause.clone().into()))?,
            }
        }
        Ok(())
    }

    /// Returns the restriction by which a caller gets a share of what all callers have in common;
    /// `None` if it is not restricted. Only its first one counts, because it can add further ones.
    pub(crate) fn restriction<'a>(&'a self, caller: &'a Caller) -> Option<Restriction<'a>> {
        let mut all = caller.constraints().filter_map(|constraint| self.rights(constraint).ok());
        all.find(|rights| !matches!(rights, Rights::All)).map(Restriction)
    }

    /// Returns whether a caller may use a lease whatever keys that has.
    pub(crate) fn owns(&self, caller: &Caller, owner: Option<&LeaseOwner>) -> bool {
        caller.constraints().all(|constraint| {
            owner.is_none_or(|owner| owner.has(constraint))
                || matches!(self.rights(constraint), Ok(Rights::All))
        })
    }

    /// Refuses a client of the v2 API that is not its root, if the v3 API requires users. Until
    /// version 9, any client could create that root.
    pub(crate) fn check_v2_manager(&self, caller: &Caller) -> Result<(), AuthError> {
        for constraint in caller.constraints() {
            if let Constraint::Client(client) = constraint
                && client.api() == Api::V2
                && self.realm(Api::V3).is_enabled()
                && !matches!(self.rights_of_v2_user(client)?, Rights::All)
            {
                return Err(AuthError::NotRoot);
            }
        }
        Ok(())
    }

    /// Returns whether each constraint of a caller lets it write some key.
    pub(crate) fn may_write_any(&self, caller: &Caller) -> bool {
        caller.constraints().all(|constraint| match self.rights(constraint) {
            Ok(Rights::All) => true,
            Ok(Rights::Range(permission)) => permission.access().includes(Access::Write),
            Ok(Rights::User { realm, user, .. }) => {
                let mut roles = user.roles.iter().filter_map(|name| realm.roles.get(name));
                roles.any(|role| !role.writable.is_empty())
            }
            Ok(Rights::Guest(_)) | Err(_) => false,
        })
    }

    fn rights<'a>(&'a self, constraint: &'a Constraint) -> Result<Rights<'a>, AuthError> {
        match constraint {
            Constraint::Keys(permission) => Ok(Rights::Range(permission)),
            Constraint::User(name) => Rights::of_user(self.realm(Api::V3), name, None),
            Constraint::Client(client) => self.rights_of_client(client),
            _ => Err(AuthError::NotRoot),
        }
    }

    fn rights_of_client<'a>(&'a self, client: &'a Credentials) -> Result<Rights<'a>, AuthError> {
        let realm = self.realm(client.api());
        let is_anonymous = client.user.is_empty() && client.verified_at.is_none();
        match client.api() {
            Api::V2 if self.is_v2_closed() => self.rights_of_v2_user(client),
            _ if !realm.is_enabled() && !client.is_always_checked => Ok(Rights::All),
            Api::V2 if is_anonymous => Ok(Rights::Guest(realm)),
            Api::V3 if is_anonymous => Err(AuthError::NoUser),
            _ => Rights::of_user(realm, &client.user, client.verified_at),
        }
    }

    /// Returns the rights of a user of the v2 API, whether that requires one or not.
    fn rights_of_v2_user<'a>(&'a self, client: &'a Credentials) -> Result<Rights<'a>, AuthError> {
        if client.user.is_empty() && client.verified_at.is_none() {
            return Err(AuthError::NoUser);
        }
        Rights::of_user(self.realm(Api::V2), &client.user, client.verified_at)
    }

    fn check_v2(&self, client: &Credentials, need: Need<'_>) -> Result<(), AuthError> {
        let rights = self.rights_of_client(client)?;
        match (need, rights) {
            (Need::Nodes { access, path, recursive }, _) => {
                let slash = if client.has_trailing_slash && path != "/" { "/" } else { "" };
                let path = format!("{path}{slash}").into_bytes();
                let end = if recursive { prefix_end(&path) } else { Bytes::new() };
                rights.check_keys(access, &path, &end)
            }
            (Need::RootOf(Api::V2), Rights::All) => Ok(()),
            // The v2 API is no way around the users of the v3 API.
            _ if self.realm(Api::V3).is_enabled() => Err(AuthError::NoUser),
            (Need::AnyUser, _) | (_, Rights::All) => Ok(()),
            _ => Err(AuthError::NotRoot),
        }
    }
}

impl<'a> Rights<'a> {
    fn of_user(
        realm: &'a Realm,
        name: &'a str,
        verified_at: Option<u64>,
    ) -> Result<Self, AuthError> {
        let user = match verified_at {
            Some(revision) => realm.verified_user(name, revision).ok_or(AuthError::InvalidToken)?,
            None => {
                realm.user(name).ok_or_else(|| AuthError::UnknownCaller { user: name.into() })?
            }
        };
        Ok(if user.has_role(ROOT) { Self::All } else { Self::User { realm, name, user } })
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M300, M301, M305))]
    fn check(
        self,
        need: Need<'_>,
        constraint: &Constraint,
        leases: &dyn LeaseFacts,
    ) -> Result<(), RequestError> {
        match (need, self) {
            (Need::AnyUser, _) => Ok(()),
            (Need::Keys { access, key, range_end }, _) => {
                Ok(self.check_keys(access, key, range_end)?)
            }
            (Need::Attached { access, lease }, _) => self.check_attached(access, lease, leases),
            (Need::Lease(lease), _) => self.check_lease(lease, constraint, leases),
            (Need::User(wanted), Self::User { name, .. }) if wanted == name => Ok(()),
            (Need::Role(role), Self::User { user, .. }) if user.has_role(role) => Ok(()),
            _ => Err(AuthError::NotRoot.into()),
        }
    }

    /// Follows the permitted ranges from `key` on. Those of different roles may join.
    fn check_keys(self, access: Access, key: &[u8], range_end: &[u8]) -> Result<(), AuthError> {
        // No key is empty.
        let mut next = if key.is_empty() { &[0] } else { key };
        while let Some(reach) = self.reach(access, next) {
            match reach {
                RangeEnd::Before(end)
                    if !range_end.is_empty() && reach < RangeEnd::of(range_end) =>
                {
                    next = end;
                }
                _ => return Ok(()),
            }
        }
        let missing = Permission::between(key.to_vec(), range_end.to_vec(), access);
        Err(AuthError::KeysDenied { missing: Box::new(missing) })
    }

    /// Lets a caller that is not the owner of a lease reach it only through its keys.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M530))]
    fn check_lease(
        self,
        lease: i64,
        constraint: &Constraint,
        leases: &dyn LeaseFacts,
    ) -> Result<(), RequestError> {
        let is_owner = leases.owner(lease)?.is_none_or(|owner| owner.has(constraint));
        if !is_owner {
            let denied = AuthError::LeaseDenied { lease, access: Access::Write };
            leases.first_attachment(&attachments(lease))?.ok_or(denied)?;
            self.check_attached(Access::Write, Some(lease), leases)?;
        }
        Ok(())
    }

    /// Skips each permitted range with one seek, so the cost does not grow with the number of keys.
    fn check_attached(
        self,
        access: Access,
        lease: Option<i64>,
        leases: &dyn LeaseFacts,
    ) -> Result<(), RequestError> {
        let mut rows = lease.map_or_else(KeyRange::all, attachments);
        while let Some(row) = leases.first_attachment(&rows)? {
            let key = user_key(&row);
            let id = &row[..row.len() - key.len()];
            let denied = AuthError::LeaseDenied { lease: lease.unwrap_or(0), access };
            rows.start = match self.reach(access, &key).ok_or(denied)? {
                RangeEnd::Before(end) => [id, end].concat().into(),
                RangeEnd::Never if lease.is_some() || id.iter().all(|byte| *byte == 0xff) => break,
                RangeEnd::Never => prefix_end(id),
            };
        }
        Ok(())
    }

    /// Returns the ranges that may be written, in the order of their starts. They may overlap.
    fn writable_ranges(self) -> Vec<(&'a [u8], RangeEnd<&'a [u8]>)> {
        let of_role = |realm: &'a Realm, name: &str| {
            realm.roles.get(name).into_iter().flat_map(|role| role.writable.ranges())
        };
        let mut ranges = match self {
            Self::All => vec![(&b""[..], RangeEnd::Never)],
            Self::Range(permission) if permission.access().includes(Access::Write) => {
                vec![(&permission.key[..], RangeEnd::of(&permission.range_end))]
            }
            Self::Range(_) => Vec::new(),
            Self::User { realm, user, .. } => {
                user.roles.iter().flat_map(|role| of_role(realm, role)).collect()
            }
            Self::Guest(realm) => of_role(realm, GUEST).collect(),
        };
        ranges.sort_unstable();
        ranges
    }

    /// Returns the end of a permitted range that contains `key`.
    fn reach(self, access: Access, key: &[u8]) -> Option<RangeEnd<&'a [u8]>> {
        let of_role = |realm: &'a Realm, name: &str| {
            let role = realm.roles.get(name)?;
            if access == Access::Read { role.readable.reach(key) } else { role.writable.reach(key) }
        };
        match self {
            Self::All => Some(RangeEnd::Never),
            Self::Range(permission) => {
                let end = RangeEnd::of(&permission.range_end);
                let contains = permission.key[..] <= *key && RangeEnd::Before(key) < end;
                (contains && permission.access().includes(access)).then_some(end)
            }
            Self::User { realm, user, .. } => {
                user.roles.iter().find_map(|role| of_role(realm, role))
            }
            Self::Guest(realm) => of_role(realm, GUEST),
        }
    }
}
