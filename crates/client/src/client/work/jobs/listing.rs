//! The jobs of a queue, page by page.

use bytes::Bytes;
use futures_util::future::try_join_all;
use quorate_kv_api::jobs::{self, PAYLOAD};
use quorate_kv_api::key_after;

use super::{JobQueue, JobStatus, Jobs, id_in};
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::Range;

/// A job in any state.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ListedJob {
    /// The id.
    pub id: String,
    /// The payload as it is stored, because it may be one that cannot be decoded.
    pub payload: Bytes,
    /// What the queue knows of it.
    pub status: JobStatus,
}

impl<T> Jobs<T> {
    /// Reads up to `limit` jobs in the order of their ids, all at one revision. `after` is the last
    /// id of the page before, and empty for the first page. The last page is empty.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Jobs;
    /// # async fn example(mails: &Jobs) -> Result<(), Error> {
    /// for job in mails.list("", 50).await? {
    ///     println!("{}: {:?}, after the steps {:?}", job.id, job.status.state, job.status.steps);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidSetting`] unless `limit` is from 1 to 1,000, and the
    /// [errors of every request](crate::Client#errors).
    pub fn list(&self, after: &str, limit: u32) -> LazyRequest<Vec<ListedJob>> {
        self.queue.list(after, limit)
    }
}

impl JobQueue {
    fn list(&self, after: &str, limit: u32) -> LazyRequest<Vec<ListedJob>> {
        let queue = self.clone();
        let mut after = self.key(PAYLOAD, after);
        LazyRequest::new(self.client.runtime(), async move {
            if !(1..=LIMIT_MAX).contains(&limit) {
                let reason = format!("it is {limit}, expected 1 to {LIMIT_MAX}");
                return Err(RecipeError::invalid("limit", reason));
            }
            // A page whose payloads all lack a state must not look like the last one.
            loop {
                let (jobs, last) = queue.read_page(&after, limit).await?;
                match last {
                    Some(last) if jobs.is_empty() => after = last,
                    _ => return Ok(jobs),
                }
            }
        })
    }

    /// Returns the jobs after the key of a payload, and the last key that it has read.
    async fn read_page(
        &self,
        after: &[u8],
        limit: u32,
    ) -> Result<(Vec<ListedJob>, Option<Bytes>), Error> {
        let (start, end) = jobs::range(&self.folder, PAYLOAD);
        let page = Range::between(key_after(after).max(start), end).limit(limit.into());
        let found = self.client.range(page.without_count()).await?;
        let mut jobs = Vec::new();
        for payloads in found.kvs.chunks(READS_AT_ONCE) {
            let reads = payloads.iter().map(|payload| async {
                let id = id_in(&payload.key);
                let status = self.status_at(&id, found.header.revision).await?;
                let payload = payload.value.clone();
                Ok::<_, Error>(status.map(|status| ListedJob { id, payload, status }))
            });
            jobs.extend(try_join_all(Vec::from_iter(reads)).await?.into_iter().flatten());
        }
        Ok((jobs, found.kvs.last().map(|payload| payload.key.clone())))
    }
}

const LIMIT_MAX: u32 = 1_000;
const READS_AT_ONCE: usize = 25;
