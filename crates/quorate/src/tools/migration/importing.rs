//! Creation of a new cluster's data from the files of etcd.

use std::io::{Read, Seek};

use quorate_etcd_files::EtcdFile;
use quorate_kv_api::{AlarmMember, Stored, StoredAuth, StoredChange, StoredLease};
use quorate_mvcc::{Loader, NewCluster, RequestError, Store, StoreError};
use quorate_types::{ByteSize, ClusterId};

use super::{ImportOptions, log_tail, restoring};
use crate::config::Config;
use crate::config::identity::{Identity, MemberOrigin, Predecessor};
use crate::data::OpenData;
use crate::ids::draw_number;
use crate::tools::backup::file::Head;
use crate::tools::backup::restoring::check;
use crate::tools::backup::{BackupError, BackupInfo};
use crate::tools::successor::{self, Succession};

/// Creates the data of a member of a new cluster from a file of etcd. Then open the member with the
/// same configuration.
///
/// Members, existing data and failures are treated as by a [restore](crate::backup::restore): all
/// members import the same file with the same description of the cluster, and an import that fails
/// can be repeated. It needs memory for the buffers of the stores, whatever the size of the file.
///
/// etcd's v2 store is not in its database, and is not imported. A lease has its full time to live
/// unless etcd has persisted a checkpoint of it.
///
/// # Errors
///
/// - The errors of [`verify`](super::verify).
/// - [`BackupError::Open`] if the configuration is invalid or the data cannot be created, with
///   [`OpenError::DataExists`](crate::OpenError::DataExists) if there are data already.
/// - [`BackupError::TooLarge`] if the checkpoint engine cannot hold the data.
/// - [`BackupError::Store`] or [`BackupError::Log`] if the state or the log cannot be written.
pub fn import<R: Read + Seek>(
    file: &mut EtcdFile<R>,
    config: &Config,
    options: &ImportOptions,
) -> Result<BackupInfo, BackupError> {
    Import::begin(file, config, options)?.finish()
}

/// An import that can take further changes. No member can open its data before it is finished.
pub struct Import {
    loader: Loader,
    pub(crate) data: OpenData,
    config: Config,
    head: Head,
    size: u64,
    succession: Succession,
    /// The text that distinguishes the new cluster from all others.
    difference: String,
}

impl Import {
    /// Copies a file. The copy is durable when this returns.
    ///
    /// # Errors
    ///
    /// As [`import`].
    pub fn begin<R: Read + Seek>(
        file: &mut EtcdFile<R>,
        config: &Config,
        options: &ImportOptions,
    ) -> Result<Self, BackupError> {
        check(config)?;
        let mut head = restoring::head(file)?;
        head.cluster_id = options.followed.unwrap_or(head.cluster_id);
        let difference = match options.followed {
            Some(_) => followed_difference(),
            None => difference(file, options),
        };
        let identity = identity(config, &difference);
        let identity = identity.succeeding(Predecessor::Restored(head.cluster_id));
        let data = OpenData::begin_restore(config, identity)?;
        let loader = Loader::open(data.engine.clone()).map_err(BackupError::Store)?;
        let mut import = Self {
            loader,
            data,
            config: config.clone(),
            head,
            size: file.size(),
            succession: options.succession(),
            difference,
        };
        import.copy(file, options)?;
        import.complete_copy(file, options).map_err(BackupError::Store)?;
        import.flush()?;
        Ok(import)
    }

    /// Continues an import with [`ImportOptions::following`]; `None` if the data have no complete
    /// copy of a snapshot.
    ///
    /// # Errors
    ///
    /// [`BackupError::Open`], with `DataExists` for finished data; [`BackupError::Store`].
    pub fn resume(config: &Config) -> Result<Option<Self>, BackupError> {
        check(config)?;
        let Some(data) = OpenData::resume_restore(config)? else { return Ok(None) };
        let loader = Loader::open(data.engine.clone()).map_err(BackupError::Store)?;
        let MemberOrigin::Joined { predecessor: Some(Predecessor::Restored(cluster_id)), .. } =
            data.identity.beginning
        else {
            return Ok(None);
        };
        let applied = loader.applied();
        if applied.index.get() == 0 || cluster_id == BackupInfo::UNKNOWN_CLUSTER {
            return Ok(None);
        }
        let head = Head { cluster_id, revision: loader.revision(), applied, made_at: 0 };
        let difference = followed_difference();
        let config = config.clone();
        Ok(Some(Self {
            loader,
            data,
            config,
            head,
            size: 0,
            succession: ImportOptions::new().following(cluster_id).succession(),
            difference,
        }))
    }

    /// Returns the cluster that the data come from.
    pub fn source(&self) -> ClusterId {
        self.head.cluster_id
    }

    /// Returns the last complete revision.
    pub fn revision(&self) -> i64 {
        self.loader.revision()
    }

    /// Adds a change, unless it was added before an interruption.
    ///
    /// # Errors
    ///
    /// [`BackupError::Store`].
    pub fn add(&mut self, change: StoredChange) -> Result<(), BackupError> {
        if self.loader.has(&change) {
            return Ok(());
        }
        self.loader.add(&Stored::Change(change)).map_err(BackupError::Store)
    }

    /// Declares all revisions up to `revision` complete.
    ///
    /// # Errors
    ///
    /// [`BackupError::Store`].
    pub fn advance(&mut self, revision: i64) -> Result<(), BackupError> {
        self.loader.advance(revision, -1).map_err(BackupError::Store)
    }

    /// Compacts as the source has, and returns the hash at a complete revision; `None` if the copy
    /// is compacted further than that.
    ///
    /// # Errors
    ///
    /// [`BackupError::Store`].
    pub fn hash(&mut self, revision: i64, compacted: i64) -> Result<Option<u32>, BackupError> {
        let compacted = compacted.min(self.revision());
        let collected = self.loader.advance(0, compacted).and_then(|()| self.collected_store());
        match collected.map_err(BackupError::Store)?.reader().hash(revision) {
            Ok(hash) => Ok((hash.compact_revision == compacted).then_some(hash.hash)),
            Err(RequestError::Failed(cause)) => Err(BackupError::Store(cause)),
            Err(_) => Ok(None),
        }
    }

    /// Returns the users and roles.
    ///
    /// # Errors
    ///
    /// [`BackupError::Open`].
    pub fn auth(&self) -> Result<StoredAuth, BackupError> {
        Ok(self.data.open_store()?.reader().auth().stored())
    }

    /// Replaces what a watch does not report.
    ///
    /// # Errors
    ///
    /// [`BackupError::Store`].
    pub fn replace(
        &mut self,
        leases: &[StoredLease],
        alarms: &[AlarmMember],
        auth: &StoredAuth,
    ) -> Result<(), BackupError> {
        let loader = &mut self.loader;
        let mut replace = || {
            loader.clear_leases()?;
            leases.iter().try_for_each(|lease| loader.add(&Stored::Lease(*lease)))?;
            loader.add_missing_leases()?;
            loader.set_alarms(alarms)?;
            loader.set_auth(auth)
        };
        replace().map_err(BackupError::Store)
    }

    /// Replaces what only Quorate stores with the rows of a later snapshot of the source, which
    /// must have the revision of this copy. A watch reports none of it, and so no time to live.
    ///
    /// # Errors
    ///
    /// The errors of [`verify`](super::verify); [`BackupError::Store`].
    pub fn replace_own_rows<R: Read + Seek>(
        &mut self,
        file: &mut EtcdFile<R>,
    ) -> Result<(), BackupError> {
        restoring::head(file)?;
        self.loader.clear_plain_rows().map_err(BackupError::Store)?;
        for record in file.records() {
            if let row @ Stored::Row(_) = record? {
                self.loader.add(&row).map_err(BackupError::Store)?;
            }
        }
        Ok(())
    }

    /// Returns whether the data have been in Quorate, and so may have rows that etcd lacks.
    ///
    /// # Errors
    ///
    /// [`BackupError::Open`].
    pub fn has_own_rows(&self) -> Result<bool, BackupError> {
        Ok(self.data.open_store()?.reader().members().list().next().is_some())
    }

    /// Makes all changes durable.
    ///
    /// # Errors
    ///
    /// [`BackupError::Store`].
    pub fn flush(&self) -> Result<(), BackupError> {
        self.data.engine.flush().map_err(|cause| BackupError::Store(cause.into()))
    }

    /// Gives the data to the member of the configuration.
    ///
    /// # Errors
    ///
    /// [`BackupError::Open`], [`BackupError::Store`], [`BackupError::Log`].
    pub fn finish(mut self) -> Result<BackupInfo, BackupError> {
        let identity = identity(&self.config, &self.difference);
        let cluster = self.succession.new_cluster(&identity, self.revision());
        self.head.revision = self.revision();
        self.become_cluster(&cluster).map_err(BackupError::Store)?;
        self.flush()?;
        let Self { data, loader, head, size, .. } = &mut self;
        let start = NewCluster::start(loader.applied());
        successor::begin_log(&mut *data.log, data.data_id, start).map_err(BackupError::Log)?;
        let identity = identity.succeeding(Predecessor::Restored(head.cluster_id));
        data.folder.give_to(identity, data.data_id)?;
        data.folder.seal(None)?;
        Ok(head.info(*size))
    }

    fn copy<R: Read + Seek>(
        &mut self,
        file: &mut EtcdFile<R>,
        options: &ImportOptions,
    ) -> Result<(), BackupError> {
        // Conditions of logged transactions may depend on other keys.
        let has_log = file.log_tail().is_some_and(|tail| !tail.requests.is_empty());
        let prefix = if has_log { &[][..] } else { &options.prefix[..] };
        // The other engine does not keep its data in memory.
        let quota = self.data.quota_default.map(|it| self.config.space_quota.unwrap_or(it));
        for record in file.records() {
            let mut record = record?;
            match &mut record {
                Stored::Change(StoredChange { event, .. }) => {
                    self.head.revision = self.head.revision.max(event.revision());
                    if !event.kv.key.starts_with(prefix) {
                        continue;
                    }
                }
                Stored::Lease(lease) if options.restore.is_some() => lease.remaining_ttl = 0,
                Stored::Lease(_) | Stored::Row(_) => {}
            }
            self.loader.add(&record).map_err(BackupError::Store)?;
            let is_exceeded = |quota: &ByteSize| self.data.engine.size_bytes() > quota.bytes();
            if let Some(quota) = quota.filter(is_exceeded) {
                return Err(BackupError::TooLarge { quota });
            }
        }
        Ok(())
    }

    fn complete_copy<R: Read + Seek>(
        &mut self,
        file: &EtcdFile<R>,
        options: &ImportOptions,
    ) -> Result<(), StoreError> {
        let summary = file.summary();
        self.loader.advance(self.head.revision, summary.compact_revision.unwrap_or(-1))?;
        self.loader.add_missing_leases()?;
        self.loader.set_auth(&summary.auth)?;
        self.loader.set_alarms(if options.restore.is_some() { &[] } else { &summary.alarms })?;
        // From here on, the copy can be resumed.
        self.loader.set_applied(self.head.applied)?;
        if let Some(tail) = file.log_tail().filter(|tail| !tail.requests.is_empty()) {
            log_tail::apply(&mut Store::open(self.data.engine.clone())?, tail)?;
            self.loader = Loader::open(self.data.engine.clone())?;
            self.loader.retain_prefix(&options.prefix)?;
        }
        if options.is_latest_only {
            self.loader.advance(0, self.revision())?;
            self.collected_store()?;
        }
        Ok(())
    }

    /// Opens the store, and removes the garbage of its compactions.
    fn collected_store(&self) -> Result<Store, StoreError> {
        let store = Store::open(self.data.engine.clone())?;
        while store.garbage_collector().step(GC_RECORDS)? {}
        Ok(store)
    }

    fn become_cluster(&mut self, cluster: &NewCluster) -> Result<(), StoreError> {
        let store = Store::open(self.data.engine.clone())?;
        let alarms = store.reader().alarms();
        store.into_new_cluster(cluster)?;
        self.loader = Loader::open(self.data.engine.clone())?;
        self.loader.set_alarms(&alarms)
    }
}

impl std::fmt::Debug for Import {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Import(revision {} of {})", self.revision(), self.source())
    }
}

fn identity(config: &Config, difference: &str) -> Identity {
    let identity = successor::identity(&config.name, config.described_cluster(), difference);
    identity.expect("a valid cluster has this member")
}

/// Returns a text with everything that affects the state.
fn difference<R: Read + Seek>(file: &EtcdFile<R>, options: &ImportOptions) -> String {
    let ImportOptions { prefix, is_latest_only, restore, .. } = options;
    let digest: String = file.digest().iter().map(|byte| format!("{byte:02x}")).collect();
    let last = file.log_tail().map_or(0, |tail| tail.last);
    let prefix = crc32c::crc32c(prefix);
    let is_restore = restore.is_some();
    let succession = options.succession();
    format!("imported from {digest} to {last}, {prefix} {is_latest_only} {is_restore} {succession}")
}

/// Two imports that follow a source read its leases at different times. So they never form one
/// cluster.
fn followed_difference() -> String {
    format!("followed {}", draw_number())
}

/// No writer waits for the garbage collection.
const GC_RECORDS: usize = 10_000;
