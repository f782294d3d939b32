//! Removes jobs, alone and in transactions.

use quorate_kv_api::DeleteRangeRequest;
use quorate_kv_api::jobs::{DEAD, LATER, PAYLOAD, READY, TAKEN, postponed_key};

use super::{JobQueue, Jobs};
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
#[cfg(doc)]
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::{TxnOp, delete};
use crate::client::keys::txn::Txn;
use crate::client::transactions::transact::AsyncTransaction;

impl<T> Jobs<T> {
    /// Removes a job in any state; its worker loses the claim. Returns whether it existed.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate::{Config, Error, MemoryData, Node};
    /// # use quorate::recipes::Jobs;
    /// # let db = Node::open(Config::in_memory(&MemoryData::new()))?;
    /// # pollster::block_on(async {
    /// let reminders = Jobs::new(&db, "jobs/reminders");
    /// let tomorrow = quorate::recipes::JobOptions::default().delay(Duration::from_hours(24));
    /// let id = reminders.enqueue_with(&"invoice-17".into(), &tomorrow).await?.id;
    /// // The invoice is paid before the day is over.
    /// assert!(reminders.cancel(&id).await?);
    /// assert!(reminders.status(&id).await?.is_none());
    /// # Ok::<(), Error>(()) })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn cancel(&self, id: &str) -> Pending<bool> {
        self.queue.cancelling(id).commit().then(|txn| Ok(txn.count(0) > 0))
    }

    /// Returns an operation that [cancels](Self::cancel) a job, for a transaction in the same
    /// namespace.
    pub fn cancelling(&self, id: &str) -> TxnOp {
        self.queue.cancelling(id).into()
    }
}

impl AsyncTransaction {
    /// [Cancels](Jobs::cancel) a job if the transaction commits. A job that does not exist is no
    /// error.
    ///
    /// ```
    /// # use quorate::{Client, Error};
    /// # use quorate::recipes::Jobs;
    /// # async fn example(db: &Client, reminders: &Jobs, reminder_id: &str) -> Result<(), Error> {
    /// db.transact(async |tx| {
    ///     tx.write(quorate::put("invoices/17", "paid"));
    ///     tx.cancel(reminders, reminder_id)
    /// })
    /// .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RecipeError::OtherNamespace`].
    pub fn cancel<T>(&mut self, jobs: &Jobs<T>, id: &str) -> Result<(), Error> {
        self.client.check_same_namespace(&jobs.queue.client)?;
        for deletion in jobs.queue.deletions(id) {
            self.write(deletion);
        }
        Ok(())
    }
}

impl JobQueue {
    fn cancelling(&self, id: &str) -> Txn {
        self.deletions(id).into_iter().fold(self.client.txn(), Txn::then)
    }

    /// The payload comes first. The state machine removes the other parts of a job with it.
    fn deletions(&self, id: &str) -> Vec<DeleteRangeRequest> {
        let keys = [PAYLOAD, READY, TAKEN, LATER, DEAD].map(|kind| self.key(kind, id));
        keys.into_iter().chain([postponed_key(&self.folder, id.as_bytes())]).map(delete).collect()
    }
}
