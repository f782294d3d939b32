//! The steps of a job, whose results outlast an attempt.

use std::collections::BTreeSet;
use std::error::Error as StdError;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use quorate_kv_api::jobs::labels::{JobLabel, LABEL};
use quorate_kv_api::jobs::steps::{
    NAME_SIZE_MAX, STEPS_MAX, StepKind, VALUE_SIZE_MAX, decode_value, encode_value, step_key,
    steps_range,
};
use quorate_kv_api::jobs::{self, PAYLOAD, TAKEN};
use quorate_kv_api::{Compare, KeyValue, PutRequest};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::ending::JobClaim;
use super::sleeping::BusyStep;
use super::{Job, PayloadError};
use crate::client::base::background::RETRY_INTERVAL;
use crate::client::base::error::Error;
use crate::client::base::json::encode_readable;
use crate::client::base::malformed::malformed;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::{self, Range, put, version};
use crate::client::keys::txn::Txn;
use crate::client::transactions::transact::{AsyncTransaction, Transacted};
use crate::typed::{Encoding as _, Json};

impl<T> Job<T> {
    /// Runs `work` and stores its result. A later attempt gets that result, and does not run it.
    /// The first one, too, gets it as it is decoded from the store.
    ///
    /// The work may still run again if its result was not stored. So it gets a key for the outside
    /// system, which is the same each time: the [idempotency key](Self::idempotency_key), a colon,
    /// and `name`.
    ///
    /// Steps are found by their names, so a new version may add, remove and reorder them. A name
    /// has 1 to 128 bytes, and may be used once in an attempt. A job has up to 1,000 steps, and a
    /// result up to 256 KiB of JSON. Steps end with their job; a dead one keeps them.
    ///
    /// ```
    /// # use quorate::Error;
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job<u32>) -> Result<(), Error> {
    /// # async fn charge(_: &str, _: u32) -> std::io::Result<String> { Ok(String::new()) }
    /// # async fn ship(_: &str, _: &str) -> std::io::Result<()> { Ok(()) }
    /// let receipt = job.step("charge", async |key| charge(&key, *job.payload()).await).await?;
    /// // If this fails, the next attempt does not charge again.
    /// job.step("ship", async |key| ship(&key, &receipt).await).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// - [`Error::StepFailed`] with the error of the work. An [`Error`] is returned as it is.
    /// - [`RecipeError::StepRepeated`], and [`RecipeError::InvalidSetting`] beyond a limit.
    /// - [`Error::Malformed`] if the result cannot be encoded, or a stored one decoded. In the
    ///   latter case the job [waits](super::Jobs::decode_timeout) for another version.
    /// - The errors of [`Job`].
    pub async fn step<R, E, F>(&self, name: &str, work: F) -> Result<R, Error>
    where
        R: Serialize + DeserializeOwned,
        E: Into<Box<dyn StdError + Send + Sync>>,
        F: AsyncFnOnce(String) -> Result<R, E>,
    {
        let _busy = BusyStep::new(&self.claim);
        let step = self.claim.begin_step(StepKind::Work, name).await?;
        let stored = match &step.stored {
            Some(stored) => stored.value.clone(),
            None => {
                let key = format!("{}:{name}", self.idempotency_key());
                let result = work(key).await.map_err(|error| failure(name, error.into()))?;
                let value = stored_form(&step.key, encode_readable(&result))?;
                step.store(value.clone()).await?;
                value
            }
        };
        // Each attempt gets the same, also if JSON does not keep all of a value.
        Json.decode(decode_value(&stored)).map_err(|cause| step.undecodable(cause))
    }

    /// Runs a [step](Self::step) that is a [transaction](crate::Client::transact). Its result is
    /// stored together with its writes, so those take effect exactly once. Each attempt gets the
    /// revision of that commit, and so the id of a job that `body` has enqueued.
    ///
    /// ```
    /// # use quorate::{Error, add};
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job) -> Result<(), Error> {
    /// let next = add("invoices", 1);
    /// let number = job.transact_step("number", async |tx| tx.read_and_add(next.clone()).await);
    /// println!("invoice {} in every attempt", number.await?.value);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// The error of `body`, those of `transact`, and those of [`Self::step`].
    pub async fn transact_step<R, E, F>(&self, name: &str, body: F) -> Result<Transacted<R>, E>
    where
        R: Serialize + DeserializeOwned,
        E: From<Error>,
        F: AsyncFnOnce(&mut AsyncTransaction) -> Result<R, E> + Clone,
    {
        let _busy = BusyStep::new(&self.claim);
        let step = self.claim.begin_step(StepKind::Work, name).await?;
        let (stored, revision) = match &step.stored {
            Some(stored) => (stored.value.clone(), stored.create_revision),
            None => {
                let open = step.clone();
                let transaction = self.claim.queue.client.transact(async move |tx| {
                    let value = stored_form(&open.key, encode_readable(&body(tx).await?))?;
                    open.store_in(tx, value.clone()).await?;
                    Ok::<Bytes, E>(value)
                });
                let committed = transaction.await?;
                (committed.value, committed.revision)
            }
        };
        let value = Json.decode(decode_value(&stored)).map_err(|cause| step.undecodable(cause))?;
        Ok(Transacted { value, revision })
    }
}

/// What an attempt knows of the steps of its job.
pub(super) struct StepBook(Mutex<KnownSteps>);

struct KnownSteps {
    /// The value of the label as it was last seen. An undo may have changed it since, and a claim
    /// before cluster version 8 does not return it.
    label: Option<Bytes>,
    /// The keys of the steps of earlier attempts; `None` until they are read.
    stored: Option<BTreeSet<Bytes>>,
    /// The names that this attempt has used.
    used: BTreeSet<String>,
    /// How many of those had not been stored.
    new_count: usize,
}

/// A step that this attempt has reached.
#[derive(Clone)]
pub(super) struct OpenStep {
    job: Arc<JobClaim>,
    pub(super) key: Bytes,
    /// What an earlier attempt has stored.
    pub(super) stored: Option<KeyValue>,
}

impl StepBook {
    /// `further` has the label of the job, if that has one.
    pub(super) fn after_claim(further: &[KeyValue]) -> Self {
        let label = further.iter().find(|kv| jobs::split(&kv.key, LABEL).is_some());
        let label = label.map(|kv| kv.value.clone());
        let stored = if label_in(label.as_ref()).has_steps { None } else { Some(BTreeSet::new()) };
        Self(Mutex::new(KnownSteps { label, stored, used: BTreeSet::new(), new_count: 0 }))
    }
}

impl JobClaim {
    pub(super) fn begin_step<'a>(
        self: &'a Arc<Self>,
        kind: StepKind,
        name: &'a str,
    ) -> BoxFuture<'a, Result<OpenStep, Error>> {
        Box::pin(async move {
            self.check_step(name).await?;
            let key = self.key_of_step(kind, name);
            let mut stored = None;
            if self.is_stored(&key).await? {
                stored = self.read_while_held(Range::key(key.clone())).await?.pop();
            }
            Ok(OpenStep { job: self.clone(), key, stored })
        })
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M510))]
    fn key_of_step(&self, kind: StepKind, name: &str) -> Bytes {
        step_key(&self.queue.folder, self.id.as_bytes(), kind, name)
    }

    /// Checks that a step may begin, and takes its name.
    async fn check_step(&self, name: &str) -> Result<(), Error> {
        if !(1..=NAME_SIZE_MAX).contains(&name.len()) {
            let reason = format!("it has {} bytes, expected 1 to {NAME_SIZE_MAX}", name.len());
            return Err(RecipeError::invalid("name of a step", reason));
        }
        // A handler that ignores the error of a sleep must not get past it.
        if self.ending.lock().is_some() || self.claim.notice_interruption() {
            return Err(self.lost_error());
        }
        if !self.steps.0.lock().used.insert(name.to_owned()) {
            return Err(RecipeError::StepRepeated { name: name.to_owned() }.into());
        }
        Ok(())
    }

    /// Returns whether an earlier attempt has stored a step, and else counts it for the limit.
    async fn is_stored(&self, key: &Bytes) -> Result<bool, Error> {
        if self.steps.0.lock().stored.is_none() {
            let (start, end) = steps_range(&self.queue.folder, self.id.as_bytes());
            let found = self.read_while_held(Range::between(start, end).keys_only()).await?;
            let keys = found.into_iter().map(|kv| kv.key).collect();
            self.steps.0.lock().stored.get_or_insert(keys);
        }
        let mut known = self.steps.0.lock();
        let stored = known.stored.as_ref().expect("they have been read");
        if stored.contains(key) {
            return Ok(true);
        }
        if stored.len() + known.new_count >= STEPS_MAX {
            let reason = format!("the job has {STEPS_MAX} steps, which is the limit");
            return Err(RecipeError::invalid("step", reason));
        }
        known.new_count += 1;
        Ok(false)
    }

    /// Once another attempt has finished the job, its steps are gone, but must not run again.
    async fn read_while_held(&self, steps: Range) -> Result<Vec<KeyValue>, Error> {
        let found = self.fenced().then(steps).commit().await?;
        if found.succeeded { Ok(found.kvs(0).to_vec()) } else { Err(self.lost_error()) }
    }

    fn fenced(&self) -> Txn {
        self.fences().into_iter().fold(self.queue.client.txn(), Txn::comparing)
    }

    /// Deleting its payload cancels a job, too.
    fn fences(&self) -> [Compare; 2] {
        [self.claim.held(), version(self.queue.key(PAYLOAD, &self.id)).greater(0)]
    }
}

impl OpenStep {
    /// Leaves the job to a version that can decode the stored result, and returns the error.
    pub(super) fn undecodable(&self, cause: PayloadError) -> Error {
        let revision = self.stored.as_ref().map_or(0, |kv| kv.mod_revision);
        let error = malformed(self.key.clone(), revision, cause);
        // The request is sent at once, and the runner repeats it if it fails.
        drop(self.job.end_as_asked(self.job.undecodable(&error.to_string())));
        error
    }

    /// Returns the puts that store a result. The first step also marks the label.
    fn writes(&self, value: Bytes, label: Option<&Bytes>) -> Vec<PutRequest> {
        let mut writes = vec![put(self.key.clone(), value)];
        if !label_in(label).has_steps {
            writes.push(put(self.label_key(), with_steps(label)));
        }
        writes
    }

    fn label_key(&self) -> Bytes {
        self.job.queue.key(LABEL, &self.job.id)
    }

    fn is_new(&self) -> Compare {
        version(self.key.clone()).equals(0)
    }

    /// Stores a result. It outlasts a short outage, because the work would otherwise run again.
    pub(super) fn store(&self, value: Bytes) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let client = &self.job.queue.client;
            let end = client.now() + self.job.queue.claim_ttl;
            loop {
                match self.try_store(value.clone()).await {
                    Ok(true) => return Ok(()),
                    Ok(false) => {}
                    Err(error) if error.is_retryable() && client.now() < end => {
                        client.after(RETRY_INTERVAL).await?;
                    }
                    Err(error) => return Err(error),
                }
            }
        })
    }

    /// Returns false if the label was not the expected one. The present one is then known.
    async fn try_store(&self, value: Bytes) -> Result<bool, Error> {
        let label = self.job.steps.0.lock().label.clone();
        let is_same_label = match &label {
            Some(label) => request::value(self.label_key()).equals(label.clone()),
            None => version(self.label_key()).equals(0),
        };
        let txn = self.job.fenced().comparing(self.is_new()).comparing(is_same_label);
        let txn = self.writes(value, label.as_ref()).into_iter().fold(txn, Txn::then);
        let response = txn
            .or_else(Range::key(self.job.queue.key(TAKEN, &self.job.id)).keys_only())
            .or_else(Range::key(self.key.clone()).keys_only())
            .or_else(Range::key(self.label_key()))
            .commit()
            .await?;
        if response.succeeded {
            self.job.steps.0.lock().label = Some(with_steps(label.as_ref()));
            return Ok(true);
        }
        let token = self.job.claim.token;
        let is_held = response.kv(0).is_some_and(|state| state.create_revision == token);
        let is_repetition = response.kv(1).is_some();
        let present = response.kv(2).map(|kv| kv.value.clone());
        if !is_held || (!is_repetition && present == label) {
            return Err(self.job.lost_error());
        }
        self.job.steps.0.lock().label = present;
        Ok(is_repetition)
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M511))]
    async fn store_in(&self, tx: &mut AsyncTransaction, value: Bytes) -> Result<(), Error> {
        for fence in self.job.fences() {
            tx.require(fence);
        }
        tx.require(self.is_new());
        let label = tx.read(self.label_key()).await?;
        for write in self.writes(value, label.as_ref()) {
            tx.write(write);
        }
        self.job.steps.0.lock().label = Some(with_steps(label.as_ref()));
        Ok(())
    }
}

fn label_in(stored: Option<&Bytes>) -> JobLabel {
    stored.and_then(|value| JobLabel::from_value(value)).unwrap_or_default()
}

fn with_steps(stored: Option<&Bytes>) -> Bytes {
    JobLabel { has_steps: true, ..label_in(stored) }.to_value()
}

/// Returns the value that is stored for the result of a step or of a job.
pub(super) fn stored_form(
    key: &Bytes,
    json: Result<Vec<u8>, PayloadError>,
) -> Result<Bytes, Error> {
    let json = json.map_err(|cause| malformed(key.clone(), 0, cause))?;
    if json.len() > VALUE_SIZE_MAX {
        let reason = format!("it has {} bytes, expected at most {VALUE_SIZE_MAX}", json.len());
        return Err(RecipeError::invalid("result", reason));
    }
    Ok(encode_value(&json))
}

fn failure(name: &str, cause: PayloadError) -> Error {
    match cause.downcast::<Error>() {
        Ok(own) => *own,
        Err(cause) => Error::StepFailed { name: name.to_owned(), cause: cause.into() },
    }
}
