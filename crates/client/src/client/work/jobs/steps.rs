//! The steps of a job, whose results outlast an attempt.

use std::collections::BTreeSet;
use std::error::Error as StdError;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use quorate_kv_api::jobs::labels::{JobLabel, LABEL};
use quorate_kv_api::jobs::steps::{
    NAME_SIZE_MAX, STEPS_MAX, StepKind, VALUE_SIZE_MAX, decode_value, encode_value, step_key,
    steps_range,
};
use quorate_kv_api::jobs::{self, PAYLOAD, TAKEN};
use quorate_kv_api::{Compare, KeyValue, KvError, PutRequest};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::ending::{JobClaim, JobEnding};
use super::{Job, PayloadError};
use crate::client::base::background::RETRY_INTERVAL;
use crate::client::base::error::Error;
use crate::client::base::features::Feature;
use crate::client::base::malformed::malformed;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::refusals;
use crate::client::keys::computed::whole_millis;
use crate::client::keys::request::{Range, put, version};
use crate::client::keys::txn::Txn;
use crate::client::transactions::transact::AsyncTransaction;
use crate::typed::{Encoding as _, Json};

impl<T> Job<T> {
    /// Runs `work` and stores its result. A later attempt gets that result, and does not run it.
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
    /// - [`KvError::NotKnownToAll`], before the work, until the cluster has version 8.
    /// - The errors of [`Job`].
    pub async fn step<R, E, F>(&self, name: &str, work: F) -> Result<R, Error>
    where
        R: Serialize + DeserializeOwned,
        E: Into<Box<dyn StdError + Send + Sync>>,
        F: AsyncFnOnce(String) -> Result<R, E>,
    {
        let step = self.claim.begin_step(StepKind::Work, name).await?;
        if let Some(json) = step.stored_json() {
            return Json.decode(json).map_err(|cause| step.undecodable(cause));
        }
        let key = format!("{}:{name}", self.idempotency_key());
        let result = work(key).await.map_err(|error| failure(name, error.into()))?;
        let writes = step.writes(Json.encode(&result))?;
        step.store(writes).await?;
        Ok(result)
    }

    /// Runs a [step](Self::step) that is a [transaction](crate::Client::transact). Its result is
    /// stored together with its writes, so those take effect exactly once.
    ///
    /// ```
    /// # use quorate::{Error, add};
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job) -> Result<(), Error> {
    /// let next = add("invoices", 1);
    /// let number = job.transact_step("number", async |tx| tx.read_and_add(next.clone()).await);
    /// println!("invoice {} in every attempt", number.await?);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// The error of `body`, those of `transact`, and those of [`Self::step`].
    pub async fn transact_step<R, E, F>(&self, name: &str, body: F) -> Result<R, E>
    where
        R: Serialize + DeserializeOwned,
        E: From<Error>,
        F: AsyncFnOnce(&mut AsyncTransaction) -> Result<R, E> + Clone,
    {
        let step = self.claim.begin_step(StepKind::Work, name).await?;
        if let Some(json) = step.stored_json() {
            return Ok(Json.decode(json).map_err(|cause| step.undecodable(cause))?);
        }
        let open = step.clone();
        let transaction = self.claim.queue.client.transact(async move |tx| {
            let result = body(tx).await?;
            open.store_in(tx, open.writes(Json.encode(&result))?);
            Ok::<R, E>(result)
        });
        let result = transaction.await?.value;
        step.note_stored();
        Ok(result)
    }

    /// Lets the job go on after `duration`. Meanwhile it holds no worker, and uses no attempt.
    ///
    /// The first call ends this attempt, and returns [`RecipeError::Asleep`]. Pass that on with
    /// `?`. The handler is called again after that time, gets the results of its earlier steps, and
    /// this call then returns `Ok`. A sleep is a [step](Self::step), with the same rules for its
    /// name. Its end is fixed at the first call, by the [time of day](crate::Client::time_of_day).
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::Error;
    /// # use quorate::recipes::Job;
    /// # async fn example(job: &Job) -> Result<(), Error> {
    /// job.sleep("cooling-off", Duration::from_secs(3_600)).await?;
    /// println!("an hour has passed");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::Asleep`], [`KvError::InvalidTtl`] beyond 285 years, and the errors of
    /// [`Self::step`].
    pub async fn sleep(&self, name: &str, duration: Duration) -> Result<(), Error> {
        self.claim.sleep(name, duration).await
    }
}

/// What an attempt knows of the steps of its job.
pub(super) struct StepBook(Mutex<KnownSteps>);

struct KnownSteps {
    label: JobLabel,
    /// The keys of the steps of earlier attempts; `None` until they are read.
    stored: Option<BTreeSet<Bytes>>,
    /// The names that this attempt has used.
    used: BTreeSet<String>,
    /// How many of those had not been stored.
    new_count: usize,
}

/// A step that this attempt has reached.
#[derive(Clone)]
struct OpenStep {
    job: Arc<JobClaim>,
    key: Bytes,
    /// What an earlier attempt has stored.
    stored: Option<KeyValue>,
}

impl StepBook {
    /// `further` has the label of the job, if that has one.
    pub(super) fn after_claim(further: &[KeyValue]) -> Self {
        let label = further.iter().find(|kv| jobs::split(&kv.key, LABEL).is_some());
        let label = label.and_then(|kv| JobLabel::from_value(&kv.value)).unwrap_or_default();
        let stored = if label.has_steps { None } else { Some(BTreeSet::new()) };
        Self(Mutex::new(KnownSteps { label, stored, used: BTreeSet::new(), new_count: 0 }))
    }
}

impl JobClaim {
    fn begin_step<'a>(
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
        if !self.queue.client.features().await?.has(Feature::JobSteps) {
            let refusal = KvError::NotKnownToAll.into();
            refusals::note(&refusal);
            return Err(refusal);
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
        self.fences().into_iter().fold(self.queue.client.txn(), Txn::when)
    }

    /// Deleting its payload cancels a job, too.
    fn fences(&self) -> [Compare; 2] {
        [self.claim.held(), version(self.queue.key(PAYLOAD, &self.id)).greater(0)]
    }

    fn sleep<'a>(
        self: &'a Arc<Self>,
        name: &'a str,
        duration: Duration,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            self.check(&JobEnding::Sleep(duration.max(SLEEP_MIN)))?;
            let step = self.begin_step(StepKind::Sleep, name).await?;
            let now = self.queue.client.time_of_day().await?;
            let now_ms =
                whole_millis(now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
            let end_ms = match step.stored_json() {
                Some(json) => Json.decode(json).map_err(|cause| step.undecodable(cause))?,
                None => {
                    let end_ms = now_ms.saturating_add(whole_millis(duration));
                    step.store(step.writes(Json.encode(&end_ms))?).await?;
                    end_ms
                }
            };
            if end_ms <= now_ms {
                return Ok(());
            }
            // If this fails, the runner repeats it.
            self.end_as_asked(JobEnding::Sleep(Duration::from_millis(end_ms - now_ms))).await?;
            Err(RecipeError::Asleep { name: name.to_owned() }.into())
        })
    }
}

impl OpenStep {
    fn stored_json(&self) -> Option<&[u8]> {
        self.stored.as_ref().map(|kv| decode_value(&kv.value))
    }

    /// Leaves the job to a version that can decode the stored result, and returns the error.
    fn undecodable(&self, cause: PayloadError) -> Error {
        let revision = self.stored.as_ref().map_or(0, |kv| kv.mod_revision);
        let error = malformed(self.key.clone(), revision, cause);
        // The request is sent at once, and the runner repeats it if it fails.
        drop(self.job.end_as_asked(self.job.undecodable(&error.to_string())));
        error
    }

    /// Returns the puts that store a result. The first step also marks the label.
    fn writes(&self, json: Result<Vec<u8>, PayloadError>) -> Result<Vec<PutRequest>, Error> {
        let mut writes = vec![put(self.key.clone(), stored_form(&self.key, json)?)];
        let label = self.job.steps.0.lock().label.clone();
        if !label.has_steps {
            let value = JobLabel { has_steps: true, ..label }.to_value();
            writes.push(put(self.job.queue.key(LABEL, &self.job.id), value));
        }
        Ok(writes)
    }

    /// Stores a result. It outlasts a short outage, because the work would otherwise run again.
    fn store(&self, writes: Vec<PutRequest>) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let JobClaim { queue, id, claim, .. } = &*self.job;
            let end = queue.client.now() + queue.visibility_timeout;
            let response = loop {
                let txn = self.job.fenced().when(version(self.key.clone()).equals(0));
                let txn = writes.iter().cloned().fold(txn, Txn::then);
                let reads = [queue.key(TAKEN, id), self.key.clone()];
                let txn = reads
                    .into_iter()
                    .fold(txn, |txn, key| txn.or_else(Range::key(key).keys_only()));
                match txn.commit().await {
                    Err(error) if error.is_retryable() && queue.client.now() < end => {
                        queue.client.after(RETRY_INTERVAL).await?;
                    }
                    result => break result?,
                }
            };
            let is_held = response.kv(0).is_some_and(|state| state.create_revision == claim.token);
            let is_repetition = is_held && response.kv(1).is_some();
            if !response.succeeded && !is_repetition {
                return Err(self.job.lost_error());
            }
            self.note_stored();
            Ok(())
        })
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M511))]
    fn store_in(&self, tx: &mut AsyncTransaction, writes: Vec<PutRequest>) {
        for fence in self.job.fences() {
            tx.require(fence);
        }
        for write in writes {
            tx.write(write);
        }
    }

    fn note_stored(&self) {
        self.job.steps.0.lock().label.has_steps = true;
    }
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

const SLEEP_MIN: Duration = Duration::from_millis(1);
