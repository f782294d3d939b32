//! Puts the current values of a source into a running cluster.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use quorate_kv_api::{
    KeyValue, LeaseGrantRequest, LeaseGrantResponse, LeaseTimeToLiveRequest, Limits, PutRequest,
    RangeRequest, RangeResponse, TxnRequest, jobs,
};
use quorate_mvcc::Reader;
use quorate_types::Instant;
use tonic::Code;

use crate::arguments::Import;
use crate::commands::inspect::{for_each_page, with_prefix};
use crate::failure::Failure;
use crate::progress;
use crate::remote::{Remote, StopReason};
use crate::report::{Output, Record};
use crate::terminal::escaped;

/// The place in a running cluster that keys are copied to.
pub(super) struct MergeTarget {
    remote: Remote,
    under: Vec<u8>,
    /// The lease in the target for each one of the source.
    leases: BTreeMap<i64, i64>,
    granted_count: usize,
}

impl MergeTarget {
    /// Connects, and checks that no key would be replaced without consent.
    pub(super) fn connect(arguments: &Import) -> Result<Self, Failure> {
        let url = arguments.into.as_deref().unwrap_or_default();
        let remote = Remote::connect(url, &arguments.access)?;
        let under = arguments.under.clone().unwrap_or_default().into_encoded_bytes();
        let prefix = arguments.prefix.clone().unwrap_or_default().into_encoded_bytes();
        let affected = [&under[..], &prefix].concat();
        let count = RangeRequest { count_only: true, ..with_prefix(affected.clone().into()) };
        let found = remote.call::<RangeResponse>("KV/Range", count);
        let count = found.map_err(|status| remote.failure(status.into()))?.count;
        if count > 0 && !arguments.overwrite {
            let prefix = escaped(&affected);
            let failure = Failure::new(format!("{count} keys at {url} start with \"{prefix}\""));
            return Err(failure.advice("Choose another prefix with --under, or use --overwrite."));
        }
        Ok(Self { remote, under, leases: BTreeMap::new(), granted_count: 0 })
    }

    pub(super) fn merge(mut self, source: &Reader, out: &mut Output) -> Result<(), Failure> {
        let all = with_prefix(Bytes::new());
        let count = source.range(&RangeRequest { count_only: true, ..all.clone() })?.count;
        refuse_timed_jobs(source)?;
        let bar = progress::bar("putting", count as u64);
        for_each_page(source, all, |mut page| {
            while !page.is_empty() {
                let batch;
                (batch, page) = page.split_at(batch_len(page));
                if let Err(stop) = self.put(source, batch) {
                    let cause = self.remote.failure(stop);
                    let text = format!("{}, after {} keys", cause.message(), bar.position());
                    return Err(Failure::new(text).advice("Repeat the import with --overwrite."));
                }
                bar.inc(batch.len() as u64);
            }
            Ok(())
        })?;
        drop(bar);
        let text = format!("{count} keys have been put under \"{}\"", escaped(&self.under));
        out.say(&text, &Record::default().with("keys", count).with("leases", self.granted_count))
    }

    fn put(&mut self, source: &Reader, batch: &[KeyValue]) -> Result<(), StopReason> {
        match self.try_put(source, batch) {
            // A short lease has expired during the import.
            Err(StopReason::Call(status)) if status.code() == Code::NotFound => {
                self.leases.retain(|id, _| batch.iter().all(|kv| kv.lease != *id));
                self.try_put(source, batch)
            }
            other => other,
        }
    }

    fn try_put(&mut self, source: &Reader, batch: &[KeyValue]) -> Result<(), StopReason> {
        let mut txn = TxnRequest::default();
        // The API of etcd has no timers, so leases stand for them. One from an earlier batch
        // would end too soon.
        let mut leases_by_ttl = BTreeMap::new();
        for kv in batch {
            let lease = match seconds_to_live(source, kv)? {
                Some(seconds) => match leases_by_ttl.entry(seconds) {
                    Entry::Occupied(known) => *known.get(),
                    Entry::Vacant(new) => *new.insert(self.grant(seconds)?),
                },
                None => self.lease(source, kv.lease)?,
            };
            let put = PutRequest::new([&self.under[..], &kv.key].concat(), kv.value.clone());
            txn.success.push(put.lease(lease).into());
        }
        Ok(self.remote.call("KV/Txn", txn)?)
    }

    /// Returns the lease that takes the place of `id`. It has a new id and the same time to live.
    fn lease(&mut self, source: &Reader, id: i64) -> Result<i64, StopReason> {
        if id == 0 || self.leases.contains_key(&id) {
            return Ok(self.leases.get(&id).copied().unwrap_or(0));
        }
        let old = source.time_to_live(&LeaseTimeToLiveRequest { id, keys: false }, Instant::ZERO);
        let new = self.grant(old.map_err(Failure::from)?.granted_ttl)?;
        self.leases.insert(id, new);
        Ok(new)
    }

    fn grant(&mut self, ttl: i64) -> Result<i64, StopReason> {
        let grant = LeaseGrantRequest { id: 0, ttl };
        self.granted_count += 1;
        Ok(self.remote.call::<LeaseGrantResponse>("Lease/LeaseGrant", grant)?.id)
    }
}

/// Returns the time to live of a key with a timer and without a lease. A dead job has none: a lease
/// would remove only its state, and leave its payload.
fn seconds_to_live(source: &Reader, kv: &KeyValue) -> Result<Option<i64>, Failure> {
    if kv.lease != 0 || jobs::split(&kv.key, jobs::DEAD).is_some() {
        return Ok(None);
    }
    let seconds = source.key_ttl(kv)?.map(|ttl| ttl.as_secs_f64().ceil() as i64);
    Ok(seconds.map(|seconds| seconds.min(Limits::LEASE_TTL_MAX)))
}

/// Refuses a source with a job that is delayed or claimed. Only a timer would make it ready again.
fn refuse_timed_jobs(source: &Reader) -> Result<(), Failure> {
    for_each_page(source, RangeRequest { keys_only: true, ..with_prefix(Bytes::new()) }, |page| {
        for kv in page {
            let state = jobs::split(&kv.key, jobs::LATER).or(jobs::split(&kv.key, jobs::TAKEN));
            if let Some((queue, id)) = state
                && source.range(&RangeRequest::key(jobs::key(queue, jobs::PAYLOAD, id)))?.count > 0
            {
                let text = format!(
                    "the queue \"{}\" has delayed or claimed jobs, which would never run there",
                    escaped(queue)
                );
                let advice = "Import into a new folder, or leave the queue out with --prefix.";
                return Err(Failure::new(text).advice(advice));
            }
        }
        Ok(())
    })
}

/// Returns how many of the keys go into one transaction; at least one.
fn batch_len(page: &[KeyValue]) -> usize {
    let mut size = 0;
    let fits = |kv: &&KeyValue| {
        size += kv.key.len() + kv.value.len();
        size <= BATCH_SIZE_MAX
    };
    page.iter().take_while(fits).count().max(1)
}

/// Well below the default limit of a request. A page has fewer keys than a transaction may put.
const BATCH_SIZE_MAX: usize = 512 << 10;
