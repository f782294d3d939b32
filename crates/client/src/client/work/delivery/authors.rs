//! Finds the times and the users of the changes of a delivery.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::time::SystemTime;

use quorate_kv_api::{Change, Event, KvError};

use super::Delivery;
use crate::client::base::error::Error;

/// The time and the user of the revisions of the latest events.
#[derive(Default)]
pub(super) struct ChangeAuthors(BTreeMap<i64, (Option<SystemTime>, Option<String>)>);

impl ChangeAuthors {
    /// Reads those of the revisions from `first` to `last`, and forgets earlier ones.
    pub(super) async fn read(
        &mut self,
        delivery: &Delivery,
        first: i64,
        last: i64,
    ) -> Result<(), Error> {
        // A large revision comes in many parts, and is read once.
        self.0 = self.0.split_off(&first);
        let after = self.0.last_key_value().map_or(first - 1, |(known, _)| *known);
        if after >= last {
            return Ok(());
        }
        let client = &delivery.client;
        let now = client.time_of_day().await?;
        let marked = match client.revision_at(now).await {
            Err(Error::Refused(KvError::UnknownTime { .. } | KvError::Compacted { .. })) => 0,
            marked => marked?,
        };
        let mut history = client.history(delivery.prefix.clone()).after(after).until(last);
        while !self.0.contains_key(&last)
            && let Some(change) = poll_fn(|context| history.poll_next(context)).await.transpose()?
        {
            // The leader notes the time of a revision up to a second later.
            let time = change.time.or((change.revision > marked).then_some(now));
            self.0.entry(change.revision).or_insert((time, change.user));
        }
        Ok(())
    }

    pub(super) fn change_of(&self, event: Event) -> Change {
        let mut change = Change::default();
        (change.time, change.user) = self.0.get(&event.revision()).cloned().unwrap_or_default();
        change.key = event.kv.key.clone();
        change.revision = event.revision();
        change.after = (!event.is_delete()).then_some(event.kv);
        change.before = event.prev_kv;
        change
    }
}
