//! Restores while some members have only cluster version 5, whose restore skips nothing.

use std::future::poll_fn;

use quorate_kv_api::{KvError, RestoreRequest, RestoreResponse};

use super::Keys;
use crate::client::Client;
use crate::client::base::error::Error;

/// Makes a restore that has nothing to skip, and refuses any other.
pub(super) async fn restore(
    client: &Client,
    keys: Keys,
    request: RestoreRequest,
) -> Result<RestoreResponse, Error> {
    for _ in 0..ATTEMPTS_MAX {
        let now = client.confirm_revision().await?;
        let mut differences = client.diff(keys.clone(), now, request.revision);
        while let Some(difference) = poll_fn(|context| differences.poll_next(context)).await {
            if difference?.is_skipped() {
                return Err(KvError::NotKnownToAll.into());
            }
        }
        let unchanged_since = request.unchanged_since.or(Some(now));
        match client.write(RestoreRequest { unchanged_since, ..request.clone() }).await {
            Err(Error::Refused(KvError::ChangedSince { .. }))
                if request.unchanged_since.is_none() => {}
            other => return other,
        }
    }
    Err(KvError::NotKnownToAll.into())
}

/// How often keys may change between the look at them and the restore.
const ATTEMPTS_MAX: u32 = 10;
