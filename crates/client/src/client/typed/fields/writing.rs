//! Plain puts that read the stored value first, and the deletions that must not overtake them.

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::{PutRequest, PutResponse, Response, ResponseHeader};

use super::FieldKeeper;
use crate::client::base::backend::TaskKind;
use crate::client::base::error::Error;
use crate::client::base::local::ScopedKey;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::wait_line::WaitLine;
use crate::client::typed::storing::expiring;
use crate::client::{Client, IN_KIND};

/// The writes of one key in this process that have not ended, in the order of their calls.
#[derive(Default)]
struct KeyWriters(WaitLine);

impl FieldKeeper {
    /// Puts a value with the unknown fields of the stored one.
    pub(in crate::client::typed) fn put(
        self,
        put: PutRequest,
        ttl: Option<Duration>,
    ) -> Pending<PutResponse> {
        let client = self.client.clone();
        let key = put.key.clone();
        let written = in_order(&client, key, async move {
            let header = ResponseHeader::at(self.put_merged(put, ttl).await?);
            Ok(PutResponse { header, prev_kv: None }.into())
        });
        written.then(|response| Ok(response.into_command().expect(IN_KIND)))
    }

    async fn put_merged(&self, put: PutRequest, ttl: Option<Duration>) -> Result<i64, Error> {
        let (keeper, own) = (self.clone(), put.clone());
        let stored = self.client.transact(async move |tx| {
            let value = keeper.merged_in(tx, &own).await?;
            tx.write(expiring(own.key, value, ttl));
            Ok::<_, Error>(())
        });
        // Without the setting, a put must not fail only because another value has unknown fields.
        let value = match stored.await {
            Ok(stored) => return Ok(stored.revision),
            Err(error) if self.rules.reads_always => return Err(error),
            Err(error) if error.is_permission_denied() => put.value,
            Err(Error::Recipe(RecipeError::TooManyConflicts { .. })) => {
                match self.client.get(&put.key).await? {
                    Some(stored) => self.merged(&stored.value, stored.mod_revision, &put)?,
                    None => put.value,
                }
            }
            Err(error) => return Err(error),
        };
        Ok(self.client.txn().then(expiring(put.key, value, ttl)).commit().await?.header.revision)
    }
}

/// Deletes a key after the earlier puts of this process. Returns whether it existed.
pub(in crate::client::typed) fn delete_in_order(client: &Client, key: Bytes) -> Pending<bool> {
    let sender = client.clone();
    let deleted =
        in_order(client, key.clone(), async move { Ok(sender.delete(key).await?.into()) });
    deleted.then(|response| {
        let deleted: quorate_kv_api::DeleteRangeResponse = response.into_command().expect(IN_KIND);
        Ok(deleted.deleted > 0)
    })
}

/// Runs a write in the background, because it takes effect also if its caller does not wait. It
/// begins when the earlier writes of its key have ended, or a second put could be the first to
/// land.
fn in_order(
    client: &Client,
    key: Bytes,
    write: impl Future<Output = Result<Response, Error>> + Send + 'static,
) -> Pending<Response> {
    let writers = client.local.shared::<KeyWriters>(ScopedKey::new(client, key));
    let ticket = writers.0.join();
    let (promise, pending) = client.runtime.promise();
    let task = async move {
        ticket.first().await;
        let result = write.await;
        drop((ticket, writers));
        promise(result);
    };
    client.runtime.spawn(TaskKind::Foreign, Box::pin(task)).detach();
    pending
}
