//! Reports a stored value that a call could not decode, until its key changes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kv_api::extended::parse_number;
use quorate_kv_api::{KeyValue, KvError};

use crate::client::Client;
use crate::client::base::backend::TaskKind;
use crate::client::base::error::Error;
use crate::client::base::work_report::{ReportAudience, WorkFault};
use crate::client::keys::request::Range;

/// Those of a process, by their keys with the namespace. A task runs while there is one.
#[derive(Default)]
struct BadValues(Mutex<BTreeMap<Bytes, BadValue>>);

#[derive(Clone)]
struct BadValue {
    /// The handle that has met it, and its key there.
    client: Client,
    key: Bytes,
    /// The version that cannot be decoded; `None` for a value that is no number.
    revision: Option<i64>,
}

impl Client {
    /// Notes the error of a call, if a stored value has caused it.
    pub(crate) fn note_bad_value(&self, error: &Error) {
        let namespace = self.namespace.as_deref().unwrap_or_default();
        let (key, revision) = match error {
            Error::Malformed { key, revision, .. } if *revision > 0 => (&key[..], Some(*revision)),
            Error::Refused(KvError::NotANumber { key }) => {
                (key.strip_prefix(namespace).unwrap_or(key), None)
            }
            _ => return,
        };
        let mut values = self.local.part::<BadValues>().0.lock();
        if values.len() == VALUES_MAX {
            return;
        }
        let is_first = values.is_empty();
        let value = BadValue { client: self.clone(), key: Bytes::copy_from_slice(key), revision };
        values.insert([namespace, key].concat().into(), value);
        drop(values);
        if is_first {
            self.runtime.spawn(TaskKind::Foreign, Box::pin(report(self.clone()))).detach();
        }
    }
}

impl BadValue {
    /// Returns whether it is known to have been replaced or deleted.
    async fn has_ended(&self) -> bool {
        let key = Range::key(self.key.clone());
        let read = if self.revision.is_some() { key.keys_only() } else { key };
        let is_bad = |kv: KeyValue| match self.revision {
            Some(revision) => kv.mod_revision == revision,
            None => parse_number(&kv.value).is_none(),
        };
        match self.client.get(read).await {
            Ok(found) => !found.is_some_and(is_bad),
            Err(error) => !error.is_retryable(),
        }
    }
}

async fn report(client: Client) {
    let values = &client.local.part::<BadValues>().0;
    let mut audience = ReportAudience::new(&client);
    let unread_until = client.now() + UNREAD_MAX;
    let mut entry = None;
    while client.after(LOOK_INTERVAL).await.is_ok()
        && (audience.is_present(&client) || client.now() < unread_until)
    {
        let known = values.lock().clone();
        let mut ended = Vec::new();
        for (key, value) in known {
            ended.extend(value.has_ended().await.then_some(key));
        }
        let mut values = values.lock();
        values.retain(|key, _| !ended.contains(key));
        let Some(first) = values.keys().next() else { return };
        let example = String::from_utf8_lossy(first).into_owned();
        let fault = WorkFault::MalformedValues(values.len() as u64);
        drop(values);
        let entry = entry.get_or_insert_with(|| client.work_board().entry("values", NAME.into()));
        entry.set_found_with_examples(vec![(fault, Some(example))]);
    }
    // The handles in it would keep the client open.
    let _known = std::mem::take(&mut *values.lock());
}

const NAME: &str = "stored values";

/// Each is read at every look. A further one is noted when a call meets it after a repair.
const VALUES_MAX: usize = 16;

const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// The time in which the first report must be read.
const UNREAD_MAX: Duration = Duration::from_secs(60);
