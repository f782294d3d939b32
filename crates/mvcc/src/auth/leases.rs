//! What a decision needs to know of leases.

use std::sync::Arc;

use bytes::Bytes;
use quorate_storage::{Direction, KeyRange, StorageError, View};

use crate::lease::owner::LeaseOwner;
use crate::lease::record::{decode_owned_lease, lease_key};
use crate::{LEASE_KEYS, LEASES, StoreError};

/// The leases of the state that a command or a read meets.
pub(crate) trait LeaseFacts {
    /// Returns the first key of a range of the table `lease_keys`.
    fn first_attachment(&self, rows: &KeyRange) -> Result<Option<Bytes>, StorageError>;

    /// Returns the owner of a lease, if that exists and has one.
    fn owner(&self, id: i64) -> Result<Option<LeaseOwner>, StoreError>;
}

/// The leases in a view that a function returns. Most decisions need none.
pub(crate) struct ViewedLeases<F>(pub(crate) F);

impl<F: Fn() -> Result<Arc<dyn View>, StorageError>> LeaseFacts for ViewedLeases<F> {
    fn first_attachment(&self, rows: &KeyRange) -> Result<Option<Bytes>, StorageError> {
        let view = self.0()?;
        let first = view.scan(LEASE_KEYS, rows, Direction::Forward).next().transpose()?;
        Ok(first.map(|(key, _)| key))
    }

    fn owner(&self, id: i64) -> Result<Option<LeaseOwner>, StoreError> {
        let key = lease_key(id);
        let Some(record) = self.0()?.get(LEASES, &key)? else { return Ok(None) };
        Ok(decode_owned_lease(&key, &record)?.2)
    }
}
