//! The result that a job leaves, and the wait for it.

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::expiry::check_ttl;
use quorate_kv_api::jobs::steps::{RESULT, decode_value};
use quorate_kv_api::jobs::{DEAD, PAYLOAD, decode_state};
use quorate_kv_api::{KeyValue, TxnResponse};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::ending::JobClaim;
use super::steps::stored_form;
use super::{Job, JobQueue, Jobs, PayloadError};
use crate::client::base::background::{RETRY_INTERVAL, unless};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::malformed::malformed;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::computed::{put_with_ttl, whole_millis};
use crate::client::keys::request::Range;
use crate::client::keys::watch::Watch;
use crate::client::locks::changes::ChangeFeed;
use crate::typed::{Encoding as _, Json};
#[cfg(doc)]
use quorate_kv_api::KvError;

/// How a job has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum JobResult<R> {
    /// It is done, and has left this result.
    Done(R),
    /// It is dead, with this last error. It may still be revived.
    Dead(String),
    /// Neither it nor a result exists: it was cancelled, has left none, the time of its result is
    /// over, or the id is wrong.
    Gone,
}

impl<T> Job<T> {
    /// Sets the result that the acknowledgement of this attempt stores, for the time `keep`. It has
    /// up to 256 KiB of JSON. Nothing is sent yet, so call it before any acknowledgement.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::recipes::{JobResult, Jobs};
    /// # let db = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let squares = Jobs::<u32>::json(&db, "squares");
    /// let id = squares.enqueue(&7).wait()?;
    /// let job = squares.claim().wait()?;
    /// job.leave_result(&job.payload().pow(2), Duration::from_hours(1))?;
    /// job.acknowledge().wait()?;
    /// assert_eq!(squares.result(&id).wait()?, JobResult::Done(49));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if it cannot be encoded, [`RecipeError::InvalidSetting`] if it is too
    /// large or too late, and [`KvError::InvalidTtl`] unless `keep` is from 1 ms to 285 years.
    pub fn leave_result(&self, result: &impl Serialize, keep: Duration) -> Result<(), Error> {
        self.claim.leave_result(Json.encode(result), keep)
    }
}

impl<T> Jobs<T> {
    /// Waits until a job has ended, and returns its [result](Job::leave_result). Any replica or
    /// worker may wait, and the wait outlasts outages. Each takes two watches.
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if the result is no `R`, and those
    /// [errors of every request](crate::Client#errors) that do not end by themselves.
    pub fn result<R>(&self, id: &str) -> LazyRequest<JobResult<R>>
    where
        R: DeserializeOwned + Send + Unpin + 'static,
    {
        self.queue.await_end(id).then(|end| {
            Ok(match end {
                JobResult::Done(kv) => {
                    let result = Json.decode(decode_value(&kv.value));
                    JobResult::Done(
                        result.map_err(|cause| malformed(kv.key, kv.mod_revision, cause))?,
                    )
                }
                JobResult::Dead(reason) => JobResult::Dead(reason),
                JobResult::Gone => JobResult::Gone,
            })
        })
    }
}

impl JobClaim {
    fn leave_result(
        &self,
        json: Result<Vec<u8>, PayloadError>,
        keep: Duration,
    ) -> Result<(), Error> {
        check_ttl(whole_millis(keep))?;
        // The closure of a transaction may run again, and set it again.
        if self.claim.is_ending() && self.result.lock().is_none() {
            return Err(RecipeError::invalid("result", "it comes after the acknowledgement"));
        }
        let key = self.queue.key(RESULT, &self.id);
        let value = stored_form(&key, json)?;
        *self.result.lock() = Some(put_with_ttl(key, value, keep));
        Ok(())
    }
}

impl JobQueue {
    fn await_end(&self, id: &str) -> LazyRequest<JobResult<KeyValue>> {
        let queue = self.clone();
        let id = id.to_owned();
        LazyRequest::new(self.client.runtime(), async move {
            loop {
                match queue.read_end_or_wait(&id).await {
                    Ok(Some(end)) => return Ok(end),
                    Ok(None) => {}
                    Err(error) if error.is_retryable() => {
                        queue.client.after(RETRY_INTERVAL).await?
                    }
                    Err(error) => return Err(error),
                }
            }
        })
    }

    /// Returns the end of a job that has one. Otherwise it waits until it may have.
    async fn read_end_or_wait(&self, id: &str) -> Result<Option<JobResult<KeyValue>>, Error> {
        let [payload, dead, result] = [PAYLOAD, DEAD, RESULT].map(|kind| self.key(kind, id));
        let txn = self.client.txn().then(Range::key(payload.clone()).count_only());
        let found = txn.then(Range::key(dead.clone())).then(Range::key(result)).commit().await?;
        if let Some(end) = end_in(&found) {
            return Ok(Some(end));
        }
        let watch = |key: Bytes| Watch::key(key).from_revision(found.header.revision + 1);
        let mut removal = ChangeFeed::of(&self.client, watch(payload)).await?;
        let mut death = ChangeFeed::of(&self.client, watch(dead)).await?;
        // An error of the second watch shows in the next read.
        unless(death.next(), removal.next()).await.transpose()?;
        Ok(None)
    }
}

fn end_in(found: &TxnResponse) -> Option<JobResult<KeyValue>> {
    if found.count(0) == 0 {
        return Some(found.kv(2).cloned().map_or(JobResult::Gone, JobResult::Done));
    }
    let (_, reason) = decode_state(&found.kv(1)?.value);
    Some(JobResult::Dead(String::from_utf8_lossy(reason).into_owned()))
}
