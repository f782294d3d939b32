//! Adds jobs, alone and in transactions.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorate_kv_api::TxnResponse;
use quorate_kv_api::extended::{PutOptions, sequence};
use quorate_kv_api::jobs::labels::{JobLabel, LABEL, unique_key};
use quorate_kv_api::jobs::{LATER, PAYLOAD, READY, encode_state};

use super::{JobQueue, Jobs, PayloadError, id_in};
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::computed::{put_next, whole_millis};
use crate::client::keys::request::{Range, TxnOp, put, version};
use crate::client::keys::txn::Txn;
use crate::client::transactions::transact::AsyncTransaction;
use crate::client::{Client, IN_KIND};

/// The delay, the group and the unique key of a new job. By default it has none of them.
///
/// ```
/// use quorate::recipes::{JobOptions, Jobs};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let hooks = Jobs::new(&node, "hooks");
/// let options = JobOptions::default().group("customer-7", 1).unique("order-17");
/// let first = hooks.enqueue_with(&"paid".into(), &options).wait()?;
/// let second = hooks.enqueue_with(&"paid".into(), &options).wait()?;
/// assert!(first.is_new && !second.is_new && first.id == second.id);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[must_use]
pub struct JobOptions {
    delay: Duration,
    label: JobLabel,
}

/// The result of an enqueue with [`JobOptions`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct EnqueuedJob {
    /// The id of the job.
    pub id: String,
    /// Whether it was added. Otherwise it is the job that has the unique key already.
    pub is_new: bool,
}

/// Stands for the id of a job until its transaction has committed. Return it from the closure.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JobTicket {
    /// The id of the job that has the unique key already.
    existing: Option<String>,
    /// The number of a new job within its revision.
    number: u32,
}

impl JobOptions {
    /// Lets the job wait for `delay` after the commit. It does not hold its group up meanwhile.
    /// The time in which the whole cluster is down does not count.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::{JobOptions, Jobs};
    /// # async fn example(db: &Client, mails: &Jobs, time: std::time::SystemTime)
    /// # -> Result<(), Error> {
    /// // A job for a time of day, or for now if that has passed.
    /// let delay = time.duration_since(db.time_of_day().await?).unwrap_or_default();
    /// mails.enqueue_with(&"reminder".into(), &JobOptions::default().delay(delay)).await?;
    /// # Ok(()) }
    /// ```
    pub fn delay(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }

    /// Puts the job into a group, whose name has up to 1,024 bytes. The jobs of a group start in
    /// the order of their commits, and each only while fewer than its `concurrency` run, over all
    /// workers. That is 1 to 1,000. Groups take turns.
    ///
    /// With 1, the group also waits for the further attempts of a failed job. With more, others
    /// start during the backoff. A postponed job always counts as running, and a dead one never.
    pub fn group(mut self, name: impl Into<String>, concurrency: u32) -> Self {
        self.label.group = Some(name.into());
        self.label.concurrency = concurrency;
        self
    }

    /// Adds no job while another one with this key waits or runs. The key has up to 1,024 bytes,
    /// and is free again once its job is done, cancelled or dead.
    pub fn unique(mut self, key: impl Into<String>) -> Self {
        self.label.unique = Some(key.into());
        self
    }
}

impl EnqueuedJob {
    /// Reads the result of [`Txn::then_enqueue`] or [`Txn::then_enqueue_with`], which was the
    /// operation at `index` of the branch that has run.
    pub fn of(response: &TxnResponse, index: usize) -> Option<Self> {
        let own = response.nested(index)?;
        let found = own.kv(0)?;
        let id = id_in(if own.succeeded { &found.key } else { &found.value });
        Some(Self { id, is_new: own.succeeded })
    }
}

impl JobTicket {
    /// Returns the id, given the [revision](crate::recipes::Transacted::revision) of the commit.
    pub fn id(&self, revision: i64) -> String {
        self.existing.clone().unwrap_or_else(|| sequence(revision, self.number))
    }

    /// Returns whether the transaction adds the job, because no earlier one has its unique key.
    pub fn is_new(&self) -> bool {
        self.existing.is_none()
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for JobTicket {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.existing, self.number).serialize(serializer)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for JobTicket {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <_>::deserialize(deserializer).map(|(existing, number)| Self { existing, number })
    }
}

impl<T> Jobs<T> {
    /// Adds a job, and returns its id. To add it together with other writes, use
    /// [`AsyncTransaction::enqueue`] or [`Txn::then_enqueue`].
    ///
    /// ```
    /// # use quorate::{Config, Error, MemoryData, Node};
    /// # use quorate::recipes::Jobs;
    /// # let db = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # pollster::block_on(async {
    /// let mails = Jobs::new(&db, "jobs/mails");
    /// let id = mails.enqueue(&"welcome".into()).await?;
    /// assert_eq!(mails.claim().await?.id(), id);
    /// # Ok::<(), Error>(()) })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if the payload cannot be encoded, and the errors of
    /// [`Client::put_with_ttl`](crate::Client::put_with_ttl).
    pub fn enqueue(&self, payload: &T) -> Pending<String> {
        self.enqueue_with(payload, &JobOptions::default()).then(|job| Ok(job.id))
    }

    /// Adds a job with a group, a unique key or a delay.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::{JobOptions, Jobs};
    /// # async fn example(hooks: &Jobs) -> Result<(), Error> {
    /// // The webhooks of one customer are sent one at a time, in order.
    /// let options = JobOptions::default().group("customer-7", 1);
    /// hooks.enqueue_with(&"paid".into(), &options).await?;
    /// hooks.enqueue_with(&"shipped".into(), &options).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::enqueue`], and [`RecipeError::InvalidSetting`] for an option.
    pub fn enqueue_with(&self, payload: &T, options: &JobOptions) -> Pending<EnqueuedJob> {
        self.queue.send_enqueuing(self.operation(payload, options))
    }

    /// Returns the operation that adds a job.
    pub(crate) fn operation(&self, payload: &T, options: &JobOptions) -> Result<TxnOp, Error> {
        self.queue.enqueuing((self.encode)(payload), options)
    }

    /// Returns that operation for a transaction of `client`.
    pub(crate) fn operation_for(
        &self,
        client: &Client,
        payload: &T,
        options: &JobOptions,
    ) -> Result<TxnOp, Error> {
        client.check_same_namespace(&self.queue.client)?;
        self.operation(payload, options)
    }
}

impl<Kind> Txn<Kind> {
    /// Adds a job in the branch of [`Self::then`]. It counts as one operation, whose result
    /// [`EnqueuedJob::of`] reads.
    ///
    /// ```
    /// use quorate::put;
    /// use quorate::recipes::{EnqueuedJob, Jobs};
    /// # let db = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let receipts = Jobs::new(&db, "receipts");
    /// // The order and its job are stored together, or not at all.
    /// let txn = db.txn().then(put("orders/17", "paid")).then_enqueue(&receipts, &"17".into())?;
    /// let added = EnqueuedJob::of(&txn.commit().wait()?, 1).expect("it is the second operation");
    /// assert_eq!(receipts.claim().wait()?.id(), added.id);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if the payload cannot be encoded, and [`RecipeError::OtherNamespace`].
    pub fn then_enqueue<T>(self, jobs: &Jobs<T>, payload: &T) -> Result<Self, Error> {
        self.then_enqueue_with(jobs, payload, &JobOptions::default())
    }

    /// Adds a job with a group, a unique key or a delay. A unique key is compared before the
    /// transaction, which may name it only once.
    ///
    /// # Errors
    ///
    /// As [`Self::then_enqueue`], and [`RecipeError::InvalidSetting`] for an option.
    pub fn then_enqueue_with<T>(
        self,
        jobs: &Jobs<T>,
        payload: &T,
        options: &JobOptions,
    ) -> Result<Self, Error> {
        let operation = jobs.operation_for(&self.client, payload, options)?;
        Ok(self.then(operation))
    }
}

type EncodedPayload = Result<Bytes, PayloadError>;

impl JobQueue {
    fn send_enqueuing(&self, enqueuing: Result<TxnOp, Error>) -> Pending<EnqueuedJob> {
        match enqueuing {
            Ok(op) => {
                let sent = self.client.txn().then(op).commit();
                sent.then(|txn| Ok(EnqueuedJob::of(&txn, 0).expect(IN_KIND)))
            }
            Err(error) => Pending::ready(Err(error)),
        }
    }

    fn enqueuing(&self, payload: EncodedPayload, options: &JobOptions) -> Result<TxnOp, Error> {
        let puts = self.puts(payload, options)?;
        let Some(unique) = &options.label.unique else { return Ok(puts.into()) };
        let key = unique_key(&self.folder, unique);
        Ok(puts.comparing(version(key.clone()).equals(0)).or_else(Range::key(key)).into())
    }

    fn puts(&self, payload: EncodedPayload, options: &JobOptions) -> Result<Txn, Error> {
        let JobOptions { delay, label } = options;
        if let Some((setting, reason)) = label.fault() {
            return Err(RecipeError::invalid(setting, reason));
        }
        let key = self.key(PAYLOAD, "");
        let payload = payload.map_err(|cause| Error::Malformed {
            key: key.clone(),
            revision: 0,
            cause: cause.into(),
        })?;
        let mut txn = self.client.txn().then(put_next(key, payload));
        let with_id = PutOptions { is_next: true, is_job: true, ..PutOptions::default() };
        let ttl_ms = (!delay.is_zero()).then(|| whole_millis(*delay));
        // The group of a job that is due decides its state.
        if ttl_ms.is_some() || label.group.is_none() {
            let state = self.key(if delay.is_zero() { READY } else { LATER }, "");
            txn = txn.then(TxnOp::put_with(
                put(state, encode_state(0, "")),
                PutOptions { ttl_ms, ..with_id },
            ));
        }
        if *label != JobLabel::default() {
            let label = put(self.key(LABEL, ""), label.to_value());
            txn = txn.then(TxnOp::put_with(label, PutOptions { is_label: true, ..with_id }));
        }
        if let Some(unique) = &label.unique {
            let options = PutOptions { is_label: true, ..PutOptions::default() };
            txn = txn.then(TxnOp::put_with(put(unique_key(&self.folder, unique), ""), options));
        }
        Ok(txn)
    }
}

impl AsyncTransaction {
    /// Adds a job if the transaction commits.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Jobs;
    /// # async fn example(db: &Client, receipts: &Jobs) -> Result<(), Error> {
    /// // The order and its job are stored together, or not at all.
    /// db.transact(async |tx| {
    ///     tx.write(quorate::put("orders/17", "paid"));
    ///     tx.enqueue(receipts, &"orders/17".into())
    /// })
    /// .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if the payload cannot be encoded, and [`RecipeError::OtherNamespace`].
    pub fn enqueue<T>(&mut self, jobs: &Jobs<T>, payload: &T) -> Result<(), Error> {
        let operation = jobs.operation_for(&self.client, payload, &JobOptions::default())?;
        self.write(operation);
        Ok(())
    }

    /// Adds a job with a group, a unique key or a delay, and returns what gives its id after the
    /// commit. It is awaited because it reads a unique key, as any other key. That key is free if
    /// this transaction has acknowledged its job before.
    ///
    /// # Errors
    ///
    /// As [`Self::enqueue`] and [`Self::read`], and [`RecipeError::InvalidSetting`] for an option.
    pub async fn enqueue_with<T>(
        &mut self,
        jobs: &Jobs<T>,
        payload: &T,
        options: &JobOptions,
    ) -> Result<JobTicket, Error> {
        self.client.check_same_namespace(&jobs.queue.client)?;
        self.enqueue_encoded(&jobs.queue, (jobs.encode)(payload), options).await
    }

    fn enqueue_encoded<'a>(
        &'a mut self,
        queue: &'a JobQueue,
        payload: EncodedPayload,
        options: &'a JobOptions,
    ) -> BoxFuture<'a, Result<JobTicket, Error>> {
        Box::pin(async move {
            let puts = queue.puts(payload, options)?;
            let unique = options.label.unique.as_ref().map(|key| unique_key(&queue.folder, key));
            if let Some(unique) = &unique
                && let Some(id) = self.read(unique).await?.as_deref().map(id_in)
                && self.read(queue.key(PAYLOAD, &id)).await?.is_some()
            {
                return Ok(JobTicket { existing: Some(id), number: 0 });
            }
            let (number, has_unique) = self.count_next_keys(unique.as_ref());
            if !has_unique {
                self.write(puts);
            }
            Ok(JobTicket { existing: None, number: number + u32::from(!has_unique) })
        })
    }
}
