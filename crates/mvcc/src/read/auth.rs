//! Reads on behalf of a caller, and reads of users and roles.

use bytes::Bytes;
use quorate_kv_api::{
    Access, Api, AuthError, AuthInfo, AuthQuery, Caller, LeaseTimeToLiveRequest, Permission, ROOT,
};
use quorate_storage::{Direction, KeyRange, StorageError, View};
use quorate_types::Instant;

use crate::auth::AuthState;
use crate::{LEASE_KEYS, LeaseReading, Reader, RequestError};
use quorate_kv_api::Operation;

impl Reader {
    /// Calls `read` if `caller` may carry out `operation`.
    ///
    /// No change of users and roles becomes visible until `read` returns, so the permission is that
    /// of the state that it reads, or takes a view of. `read` must be short and must not wait. A
    /// watch that it registers is woken when its caller may have lost the permission.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with an [`AuthError`]; the errors of `read`.
    pub fn authorized<T>(
        &self,
        caller: &Caller,
        operation: Operation<'_>,
        read: impl FnOnce() -> Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        let state = self.shared.auth.read();
        self.authorize(&state, caller, operation)?;
        read()
    }

    /// Returns whether a caller may use only some keys. Applications must not use this.
    pub fn is_restricted(&self, caller: &Caller) -> bool {
        self.shared.auth.read().restriction(caller).is_some()
    }

    fn authorize(
        &self,
        state: &AuthState,
        caller: &Caller,
        operation: Operation<'_>,
    ) -> Result<(), RequestError> {
        self.check_intact()?;
        let first = |rows: &KeyRange| first_attachment(&*self.shared.tables.view()?, rows);
        state.authorize(caller, operation, &first)
    }

    /// Returns [`Self::lease_reading`] if `caller` may read the lease. Its keys are checked in the
    /// view that is read, because another caller may attach one at any time.
    ///
    /// # Errors
    ///
    /// As [`Self::authorized`].
    pub fn lease_reading_as(
        &self,
        caller: &Caller,
        request: &LeaseTimeToLiveRequest,
        now: Instant,
    ) -> Result<LeaseReading, RequestError> {
        let state = self.shared.auth.read();
        let reading = self.lease_reading(request, now)?;
        let first = |rows: &KeyRange| first_attachment(&*reading.source.view, rows);
        state.authorize(caller, Operation::TimeToLive(request), &first)?;
        Ok(reading)
    }

    /// Returns the users and roles as of the last applied log entry.
    pub fn auth(&self) -> AuthState {
        self.shared.auth.read().clone()
    }

    /// Serves a question of `caller` about users and roles.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] with an [`AuthError`].
    pub fn query_auth(&self, caller: &Caller, query: &AuthQuery) -> Result<AuthInfo, RequestError> {
        let state = self.auth();
        self.authorize(&state, caller, Operation::Query(query))?;
        let realm = state.realm(Api::V3);
        let mut info = AuthInfo::default();
        info.is_enabled = realm.is_enabled();
        info.revision = realm.revision();
        match query {
            AuthQuery::Users => info.names = realm.users().map(str::to_owned).collect(),
            AuthQuery::Roles => info.names = realm.roles().map(str::to_owned).collect(),
            AuthQuery::User(user) => {
                let missing = || AuthError::UserNotFound { user: user.clone() };
                info.names = realm.user(user).ok_or_else(missing)?.roles.clone();
            }
            AuthQuery::Role(role) => {
                let missing = || AuthError::RoleNotFound { role: role.clone() };
                info.permissions = realm.permissions(role).ok_or_else(missing)?.to_vec();
                if role == ROOT {
                    info.permissions = vec![Permission::between("", "\0", Access::ReadWrite)];
                }
            }
            _ => {}
        }
        Ok(info)
    }
}

pub(crate) fn first_attachment(
    view: &dyn View,
    rows: &KeyRange,
) -> Result<Option<Bytes>, StorageError> {
    let first = view.scan(LEASE_KEYS, rows, Direction::Forward).next().transpose()?;
    Ok(first.map(|(key, _)| key))
}
