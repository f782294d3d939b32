//! The end of a store that no member runs on: it becomes that of a new cluster.

use quorate_kv_api::generation::Generation;

use super::Store;
use crate::StoreError;
use crate::snapshot::new_cluster::{NewCluster, restart_timers};

impl Store {
    /// Converts this store durably into that of a new cluster. The log must then start at
    /// [`NewCluster::start`] of the applied position.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`]. The call can then be repeated.
    pub fn into_new_cluster(self, cluster: &NewCluster) -> Result<(), StoreError> {
        self.into_generation(cluster, Generation::default())
    }

    /// Makes a new cluster that begins in `generation`. Not for applications.
    ///
    /// # Errors
    ///
    /// As [`Self::into_new_cluster`].
    pub fn into_generation(
        self,
        cluster: &NewCluster,
        generation: Generation,
    ) -> Result<(), StoreError> {
        self.check_running()?;
        cluster.convert(&**self.engine(), generation)?;
        Ok(self.engine().flush()?)
    }

    /// Does the same after a replay, but flushes nothing. As after any restore, the leases begin
    /// again with their full time. Not for applications.
    ///
    /// A later replay repeats this, so its result is a part of the format of an archive.
    ///
    /// # Errors
    ///
    /// As [`Self::into_new_cluster`].
    pub fn into_restored(
        self,
        cluster: &NewCluster,
        generation: Generation,
    ) -> Result<(), StoreError> {
        self.check_running()?;
        restart_timers(&**self.engine())?;
        cluster.convert(&**self.engine(), generation)
    }

    /// Refuses all writes once the store has reached a revision. Not for applications.
    pub fn end_replay_at(&mut self, revision: i64) {
        self.cluster.replay_end = Some(revision);
    }
}
