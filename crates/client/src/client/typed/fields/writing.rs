//! Plain puts that read the stored value first.

use std::time::Duration;

use quorate_kv_api::{KeyValue, OpResponse, PutRequest, PutResponse, ResponseHeader};

use super::FieldKeeper;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::keys::request::{Range, mod_revision, range};
use crate::client::typed::storing::expiring;
use crate::client::{Client, IN_KIND};

impl FieldKeeper {
    /// Puts a value with the unknown fields of the stored one. Like any put, it takes effect also
    /// if its caller does not wait.
    pub(in crate::client::typed) fn put(
        self,
        put: PutRequest,
        ttl: Option<Duration>,
    ) -> Pending<PutResponse> {
        let client = self.client.clone();
        let key = put.key.clone();
        let written = client.write_in_turn(&key, put.value.len(), async move |client| {
            let header = self.put_merged(&client, &put, ttl).await?;
            Ok(PutResponse { header, prev_kv: None }.into())
        });
        written.then(|response| Ok(response.into_command().expect(IN_KIND)))
    }

    async fn put_merged(
        &self,
        client: &Client,
        put: &PutRequest,
        ttl: Option<Duration>,
    ) -> Result<ResponseHeader, Error> {
        self.check_new(put)?;
        let deadline = client.now() + client.timeout();
        let txn = || client.with_timeout(deadline.saturating_since(client.now())).txn();
        let write = |stored: Option<&KeyValue>| {
            let value = match stored {
                Some(stored) => self.merged(&stored.value, stored.mod_revision, put)?,
                None => put.value.clone(),
            };
            Ok::<_, Error>(expiring(put.key.clone(), value, ttl))
        };
        let mut stored = match client.get(&put.key).await {
            // Without the setting, a put must not fail only because another value has such fields.
            Err(error) if error.is_permission_denied() && !self.rules.reads_always => {
                return Ok(txn().then(write(None)?).commit().await?.header);
            }
            stored => stored?,
        };
        // A put does not fail for conflicts. The last one has the fields of the latest read.
        for _ in 0..COMPARED_PUTS_MAX {
            let revision = stored.as_ref().map_or(0, |stored| stored.mod_revision);
            let unchanged = txn().comparing(mod_revision(put.key.clone()).equals(revision));
            let read = range(Range::key(put.key.clone()));
            let response = unchanged.then(write(stored.as_ref())?).or_else(read).commit().await?;
            if response.succeeded {
                return Ok(response.header);
            }
            stored = response.responses.into_iter().find_map(|op| match op.response {
                Some(OpResponse::Range(found)) => found.kvs.into_iter().next(),
                _ => None,
            });
        }
        Ok(txn().then(write(stored.as_ref())?).commit().await?.header)
    }
}

/// In each round one process succeeds, so this is enough for as many that put one value at once.
const COMPARED_PUTS_MAX: usize = 64;
