//! Handles with fewer rights, and the management of users and roles.

pub(crate) mod password;

use quorate_kv_api::prefix_end;
use quorate_kv_api::{
    Access, Api, AuthAction, AuthChange, AuthInfo, AuthQuery, AuthStep, Constraint, Permission,
    Query, Response, ResponseHeader,
};
#[cfg(doc)]
use quorate_kv_api::{AuthError, KvError};

use self::password::PasswordHash;
use crate::client::Client;
use crate::client::base::pending::Pending;
use crate::client::keys::prefix::Prefix;
use crate::client::keys::prefix::ambiguous;
use crate::client::keys::request::Range;

impl Client {
    /// Returns a handle that has only `access`, and only to the keys that start with `prefix`. It
    /// needs no user, and keys keep their full names. If the prefix
    /// [ends in a letter or a digit](Prefix), each request of the handle is refused.
    ///
    /// The restriction holds for clones, watches, sessions and recipes, and further restrictions
    /// only narrow it. The handle may grant leases, and use those whose keys it may all write. It
    /// cannot compact, hash, use the v2 store, or change members, alarms or users.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// let billing = node.restricted_to("billing/", Access::ReadWrite);
    /// billing.put("billing/plan", "yearly").wait()?;
    /// let refused = billing.get("secret").wait().unwrap_err().to_string();
    /// assert_eq!(refused, r#"permission denied: the caller may not read key "secret""#);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn restricted_to(&self, prefix: impl Into<Prefix>, access: Access) -> Self {
        let prefix: Prefix = prefix.into();
        let permission = Permission::prefix(prefix.bytes.clone(), access);
        self.narrowed(Constraint::Keys(permission)).unless_refused(&prefix)
    }

    /// Returns a handle that may do only what the roles of `user` permit at the time of each
    /// request. It needs no password, and never has more rights than this handle.
    ///
    /// The roles apply whether [authentication](Auth::enable) is enabled or not. While the user
    /// does not exist, requests fail with [`AuthError::UnknownCaller`].
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// node.auth().add_user("billing", None).wait()?;
    /// node.auth().add_role("reader").wait()?;
    /// node.auth().grant("reader", Permission::prefix("prices/", Access::Read)).wait()?;
    /// node.auth().grant_role("billing", "reader").wait()?;
    /// let billing = node.as_user("billing");
    /// assert!(billing.get("prices/tea").wait().is_ok());
    /// assert!(billing.put("prices/tea", "0").wait().unwrap_err().is_permission_denied());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn as_user(&self, user: impl Into<String>) -> Self {
        self.narrowed(Constraint::User(user.into()))
    }

    /// Returns a handle whose caller has a further constraint.
    #[doc(hidden)]
    #[must_use]
    pub fn narrowed(&self, constraint: Constraint) -> Self {
        self.with_backend(self.backend.narrowed(constraint))
    }

    /// Returns the users and roles of the cluster. A namespace does not apply to them.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// assert!(node.auth().users().wait()?.is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn auth(&self) -> Auth {
        Auth { client: self.clone() }
    }
}

/// The users and roles of a cluster; see [`Client::auth`]. Reads and changes are linearizable.
///
/// # Errors
///
/// - [`AuthError::NotRoot`] if the handle is restricted, or its user lacks the role `root`. A user
///   may read its own roles and their permissions.
/// - [`AuthError::LimitReached`], and the [errors of every request](Client#errors).
#[derive(Clone, Debug)]
pub struct Auth {
    client: Client,
}

impl Auth {
    /// Makes all gateways require a user from clients of the v3 API. Handles keep their rights.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// node.auth().add_user("root", Some(PasswordHash::new("secret")?)).wait()?;
    /// node.auth().grant_role("root", "root").wait()?;
    /// node.auth().enable().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AuthError::NoRootUser`], [`AuthError::NoRootRole`], and the [errors of all
    /// calls](Self#errors).
    pub fn enable(&self) -> Pending<()> {
        self.step(AuthStep::new(AuthAction::Enable))
    }

    /// Makes all gateways serve every client. Users and roles remain, and all tokens become
    /// invalid.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// node.auth().disable().wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of all calls](Self#errors).
    pub fn disable(&self) -> Pending<()> {
        self.step(AuthStep::new(AuthAction::Disable))
    }

    /// Sets whether the v2 API serves clients without a user while authentication is enabled. It
    /// then follows only its own users, roles and switch. [`Self::enable`] ends that.
    ///
    /// # Errors
    ///
    /// [`KvError::NotKnownToAll`] below cluster version 9, and the [errors of all
    /// calls](Self#errors).
    pub fn admit_v2_guests(&self, are_admitted: bool) -> Pending<()> {
        let action = if are_admitted { AuthAction::OpenV2 } else { AuthAction::CloseV2 };
        self.step(AuthStep::new(action))
    }

    /// Returns whether gateways require a user. Every handle may ask.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// assert!(!node.auth().is_enabled().wait()?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of all calls](Self#errors).
    pub fn is_enabled(&self) -> Pending<bool> {
        self.query(AuthQuery::Status).then(|(_, info)| Ok(info.is_enabled))
    }

    /// Adds a user without roles. A user without a password serves handles and client certificates,
    /// and never gets one.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// node.auth().add_user("billing", None).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AuthError::EmptyUserName`], [`AuthError::UserExists`], and the [errors of all
    /// calls](Self#errors).
    pub fn add_user(&self, user: &str, password: Option<PasswordHash>) -> Pending<()> {
        let mut step = AuthStep::new(AuthAction::AddUser).user(user);
        step.password = password.map(Into::into);
        self.step(step)
    }

    /// Deletes a user. Its tokens and watches end.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # node.auth().add_user("billing", None).wait()?;
    /// node.auth().delete_user("billing").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AuthError::UserNotFound`], [`AuthError::RootRequired`], and the [errors of all
    /// calls](Self#errors).
    pub fn delete_user(&self, user: &str) -> Pending<()> {
        self.step(AuthStep::new(AuthAction::DeleteUser).user(user))
    }

    /// Replaces the password of a user that has one. Its tokens, and the watches opened with them,
    /// end.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # node.auth().add_user("billing", Some(PasswordHash::with_cost("old", 4)?)).wait()?;
    /// node.auth().set_password("billing", PasswordHash::new("secret")?).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AuthError::UserNotFound`], and the [errors of all calls](Self#errors).
    pub fn set_password(&self, user: &str, password: PasswordHash) -> Pending<()> {
        self.step(AuthStep::new(AuthAction::SetPassword).user(user).password(password))
    }

    /// Grants a role to a user, unless it has it. The role `root` permits everything and need not
    /// be added.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # node.auth().add_user("billing", None).wait()?;
    /// # node.auth().add_role("reader").wait()?;
    /// node.auth().grant_role("billing", "reader").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AuthError::UserNotFound`], [`AuthError::RoleNotFound`], and the [errors of all
    /// calls](Self#errors).
    pub fn grant_role(&self, user: &str, role: &str) -> Pending<()> {
        self.step(AuthStep::new(AuthAction::GrantRole).user(user).role(role))
    }

    /// Revokes a role from a user.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # node.auth().add_user("billing", None).wait()?;
    /// # node.auth().add_role("reader").wait()?;
    /// # node.auth().grant_role("billing", "reader").wait()?;
    /// node.auth().revoke_role("billing", "reader").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AuthError::UserNotFound`], [`AuthError::RoleNotGranted`], [`AuthError::RootRequired`], and
    /// the [errors of all calls](Self#errors).
    pub fn revoke_role(&self, user: &str, role: &str) -> Pending<()> {
        self.step(AuthStep::new(AuthAction::RevokeRole).user(user).role(role))
    }

    /// Adds a role without permissions.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// node.auth().add_role("reader").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AuthError::EmptyRoleName`], [`AuthError::RoleExists`], and the [errors of all
    /// calls](Self#errors).
    pub fn add_role(&self, role: &str) -> Pending<()> {
        self.step(AuthStep::new(AuthAction::AddRole).role(role))
    }

    /// Deletes a role, and revokes it from all users.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # node.auth().add_role("reader").wait()?;
    /// node.auth().delete_role("reader").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AuthError::RoleNotFound`], [`AuthError::RootRequired`], and the [errors of all
    /// calls](Self#errors).
    pub fn delete_role(&self, role: &str) -> Pending<()> {
        self.step(AuthStep::new(AuthAction::DeleteRole).role(role))
    }

    /// Grants a permission to a role. It replaces one with the same range.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # node.auth().add_role("reader").wait()?;
    /// node.auth().grant("reader", Permission::prefix("prices/", Access::Read)).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Recipe`](crate::Error::Recipe) for a prefix that ends in a letter or a digit, and
    /// the errors of [`Self::grant_partial`].
    pub fn grant(&self, role: &str, permission: Permission) -> Pending<()> {
        let is_prefix = permission.range_end == prefix_end(&permission.key);
        if is_prefix && Prefix::ends_within_name(&permission.key) {
            let remedy = "end it with a separator, or call `grant_partial`";
            return Pending::ready(Err(ambiguous(&permission.key, remedy)));
        }
        self.grant_partial(role, permission)
    }

    /// Grants a permission whose prefix may end within a name. That for `tenants/1` also covers the
    /// keys of `tenants/12`.
    ///
    /// # Errors
    ///
    /// [`AuthError::RoleNotFound`], [`AuthError::InvalidPermission`], and the [errors of all
    /// calls](Self#errors).
    pub fn grant_partial(&self, role: &str, permission: Permission) -> Pending<()> {
        self.step(AuthStep::new(AuthAction::GrantPermission).role(role).permission(permission))
    }

    /// Revokes the permission with exactly this range from a role, whatever its access.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # node.auth().add_role("reader").wait()?;
    /// # node.auth().grant("reader", Permission::prefix("prices/", Access::Read)).wait()?;
    /// node.auth().revoke("reader", Permission::prefix("prices/", Access::Read)).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AuthError::RoleNotFound`], [`AuthError::PermissionNotGranted`], and the [errors of all
    /// calls](Self#errors).
    pub fn revoke(&self, role: &str, permission: Permission) -> Pending<()> {
        self.step(AuthStep::new(AuthAction::RevokePermission).role(role).permission(permission))
    }

    /// Returns the names of all users, sorted.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// node.auth().add_user("billing", None).wait()?;
    /// assert_eq!(node.auth().users().wait()?, ["billing"]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of all calls](Self#errors).
    pub fn users(&self) -> Pending<Vec<String>> {
        self.names(AuthQuery::Users)
    }

    /// Returns the names of all roles, sorted.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// node.auth().add_role("reader").wait()?;
    /// assert_eq!(node.auth().roles().wait()?, ["reader"]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of all calls](Self#errors).
    pub fn roles(&self) -> Pending<Vec<String>> {
        self.names(AuthQuery::Roles)
    }

    /// Returns the roles of a user, sorted.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # node.auth().add_user("billing", None).wait()?;
    /// # node.auth().add_role("reader").wait()?;
    /// node.auth().grant_role("billing", "reader").wait()?;
    /// assert_eq!(node.auth().roles_of("billing").wait()?, ["reader"]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AuthError::UserNotFound`], and the [errors of all calls](Self#errors).
    pub fn roles_of(&self, user: &str) -> Pending<Vec<String>> {
        self.names(AuthQuery::User(user.into()))
    }

    /// Returns the permissions of a role, sorted by key.
    ///
    /// ```
    /// # use quorate::{Config, MemoryData, Node, auth::*};
    /// # let node = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # node.auth().add_role("reader").wait()?;
    /// node.auth().grant("reader", Permission::prefix("prices/", Access::Read)).wait()?;
    /// assert_eq!(node.auth().permissions_of("reader").wait()?[0].key, "prices/");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AuthError::RoleNotFound`], and the [errors of all calls](Self#errors).
    pub fn permissions_of(&self, role: &str) -> Pending<Vec<Permission>> {
        self.query(AuthQuery::Role(role.into())).then(|(_, info)| Ok(info.permissions))
    }

    /// Applies any change, for gateways.
    ///
    /// # Errors
    ///
    /// Those of its steps.
    #[doc(hidden)]
    pub fn change(&self, change: AuthChange) -> Pending<ResponseHeader> {
        self.client.write(change)
    }

    /// Serves any query, for gateways.
    ///
    /// # Errors
    ///
    /// Those of the corresponding method.
    #[doc(hidden)]
    pub fn query(&self, query: AuthQuery) -> Pending<(ResponseHeader, AuthInfo)> {
        let current = self.client.range(Range::header_only());
        let client = self.client.clone();
        Pending::steps(self.client.runtime(), async move {
            let header = current.await?.header;
            let info = client.query(Query::Auth(query), |response| match response {
                Response::Auth(info) => Some(info),
                _ => None,
            });
            Ok((header, info.await?))
        })
    }

    fn step(&self, step: AuthStep) -> Pending<()> {
        self.change(AuthChange::new(Api::V3, [step])).then(|_| Ok(()))
    }

    fn names(&self, query: AuthQuery) -> Pending<Vec<String>> {
        self.query(query).then(|(_, info)| Ok(info.names))
    }
}
