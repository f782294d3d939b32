//! Reads on behalf of a caller, and reads of users and roles.

use quorate_kv_api::{
    Access, Api, AuthError, AuthInfo, AuthQuery, Caller, LeaseLeasesResponse,
    LeaseTimeToLiveRequest, Permission, ROOT,
};
use quorate_types::Instant;

use crate::auth::AuthState;
use crate::auth::leases::ViewedLeases;
use crate::lease::record::lease_key;
use crate::{LEASES, LeaseReading, Reader, RequestError};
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
        state.authorize(caller, operation, &ViewedLeases(|| self.shared.tables.view()))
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
        let leases = ViewedLeases(|| Ok(reading.source.view.clone()));
        state.authorize(caller, Operation::TimeToLive(request), &leases)?;
        Ok(reading)
    }

    /// Removes the leases from a list that `caller` may not see. Applications must not use this.
    ///
    /// # Errors
    ///
    /// [`RequestError::Failed`].
    pub fn hide_leases(
        &self,
        caller: &Caller,
        list: &mut LeaseLeasesResponse,
    ) -> Result<(), RequestError> {
        let state = self.auth();
        if state.restriction(caller).is_none() {
            return Ok(());
        }
        let (source, _) = self.consistent_view()?;
        let leases = ViewedLeases(|| Ok(source.view.clone()));
        for lease in std::mem::take(&mut list.leases) {
            let request = LeaseTimeToLiveRequest { id: lease.id, keys: false };
            // The state may have lost a lease since the list was made, and with it its owner.
            let exists = source.view.get(LEASES, &lease_key(lease.id))?.is_some();
            match state.authorize(caller, Operation::TimeToLive(&request), &leases) {
                Ok(()) if exists => list.leases.push(lease),
                Ok(()) | Err(RequestError::Refused(_)) => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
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
