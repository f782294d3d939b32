//! Waits until the archive of a replica has a revision.

use std::time::Duration;

use quorate_kv_api::room::VOTERS_KEY;
use quorate_supervisor::internal::Supervisor;

use super::Replica;
use super::process::Shared;
use crate::Range;
use crate::client::base::pending::Pending;
use crate::config::wrong;
use crate::error::{ConfigError, Error};

/// What the callers of [`Replica::on_archived`] share with the thread of the replica.
#[derive(Default)]
pub(super) struct SavedRevision {
    /// A cluster, and a revision of that which a restore would reach.
    known: Option<(u64, i64)>,
    /// Whether a caller has found its revision missing since the last step.
    is_awaited: bool,
}

impl Replica {
    /// Returns a future that completes when the [archive](crate::Replicas::archive) has all writes
    /// up to `revision`. They then survive the loss of all replicas. It mostly takes up to a second
    /// and the time of a put, and works in every role. Only changes of keys make a revision, so put
    /// a key after a new lease or user to wait for that.
    ///
    /// ```
    /// # async fn pay(replica: quorate::Replica) -> Result<(), Box<dyn std::error::Error>> {
    /// let paid = replica.client().put("payments/17", "booked").await?;
    /// replica.on_archived(paid.header.revision)?.await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if the replica has no archive. The future has these errors, after which the
    /// write may still get there:
    ///
    /// - [`Error::TimedOut`] after the [request timeout](crate::Config::request_timeout).
    /// - [`KvError::Compacted`](crate::error::KvError::Compacted) if the revision was lost before
    ///   the cluster continued from the archive.
    /// - Those of a [read](crate::Client::range).
    pub fn on_archived(&self, revision: i64) -> Result<Pending<()>, ConfigError> {
        let shared = self.0.0.clone();
        if !shared.has_archive {
            return Err(wrong("archive", "none".to_owned(), "one to wait for".to_owned()));
        }
        let client = shared.client.clone();
        let deadline = client.now() + client.timeout();
        Ok(Pending::steps(client.runtime(), async move {
            // The read shows the cluster in which this revision exists.
            let read = Range::key(VOTERS_KEY).count_only().at_least(revision);
            let cluster = client.range(read).await?.header.cluster_id;
            while !shared.has_saved(cluster, revision) {
                if client.now() >= deadline {
                    return Err(Error::TimedOut);
                }
                // The last step of a replica may have brought the revision.
                if let Err(stopped) = client.after(LOOK_INTERVAL).await {
                    return if shared.has_saved(cluster, revision) { Ok(()) } else { Err(stopped) };
                }
            }
            Ok(())
        }))
    }
}

impl Shared {
    /// Publishes the revision that the archive has, and passes the wish of callers on.
    pub(super) fn follow_archive(&self, supervisor: &mut Supervisor) {
        let now = self.client.now();
        let saved = &mut self.state.lock().saved;
        saved.known = supervisor.saved_revision(now).or(saved.known);
        if std::mem::take(&mut saved.is_awaited) {
            supervisor.hurry(now);
        }
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M506))]
    fn has_saved(&self, cluster: u64, revision: i64) -> bool {
        let saved = &mut self.state.lock().saved;
        let is_saved = saved.known.is_some_and(|(own, last)| own == cluster && last >= revision);
        saved.is_awaited |= !is_saved;
        is_saved
    }
}

/// The time between two steps of the replica.
const LOOK_INTERVAL: Duration = quorate_supervisor::internal::STEP_INTERVAL;
