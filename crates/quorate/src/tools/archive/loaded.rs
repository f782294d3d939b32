//! The state that a restore builds, and its change into that of a new cluster.

use bytes::Bytes;
use quorate_kv_api::Member;
use quorate_kv_api::generation::Generation;
use quorate_mvcc::{NewCluster, StagedSnapshot, Store};
use quorate_types::{ByteSize, CommittedEntry, MemberId};

use crate::config::Config;
use crate::data::OpenData;
use crate::member::memory::gauge::MemoryGauge;
use crate::tools::backup::BackupError;

/// All by which a restored cluster differs from the state before it; see `docs/disk_format.md`.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SuccessionRecord {
    #[prost(message, repeated, tag = "1")]
    members: Vec<Member>,
    #[prost(bytes = "bytes", tag = "2")]
    membership: Bytes,
    #[prost(uint64, tag = "3")]
    revision_bump: u64,
    #[prost(message, required, tag = "4")]
    generation: Generation,
    #[prost(bool, tag = "5")]
    ignores_downtime: bool,
    #[prost(bool, tag = "6")]
    follows_loss: bool,
    #[prost(uint32, tag = "7")]
    version_min: u32,
}

/// A store that takes the entries of former clusters.
pub(super) struct LoadedState<'a> {
    data: &'a OpenData,
    /// No entry is from this member, so the store makes no responses.
    member: MemberId,
    pub(super) store: Store,
    gauge: MemoryGauge,
}

impl SuccessionRecord {
    pub(super) fn new(cluster: NewCluster, generation: Generation) -> Self {
        Self {
            members: cluster.members,
            membership: cluster.membership,
            revision_bump: cluster.revision_bump,
            generation,
            ignores_downtime: cluster.ignores_downtime,
            follows_loss: cluster.follows_loss,
            version_min: cluster.version_min,
        }
    }

    /// Returns whether the restore has skipped revisions, because writes were given up.
    pub(super) fn has_gap(&self) -> bool {
        self.revision_bump > 0
    }

    fn cluster(&self) -> NewCluster {
        NewCluster {
            members: self.members.clone(),
            membership: self.membership.clone(),
            revision_bump: self.revision_bump,
            ignores_downtime: self.ignores_downtime,
            follows_loss: self.follows_loss,
            version_min: self.version_min,
        }
    }

    fn carry_out(self, store: Store) -> Result<(), BackupError> {
        store.into_restored(&self.cluster(), self.generation).map_err(BackupError::Store)
    }
}

impl<'a> LoadedState<'a> {
    /// Begins with the content of a backup.
    pub(super) fn install(
        staged: StagedSnapshot,
        data: &'a OpenData,
        member: MemberId,
        config: &Config,
    ) -> Result<Self, BackupError> {
        let mut store = open_store(data, member)?;
        store.install(staged).map_err(BackupError::Store)?;
        let mut gauge = MemoryGauge::silent(config);
        gauge.look_at_replay(&store.reader());
        Ok(Self { data, member, store, gauge })
    }

    pub(super) fn revision(&self) -> i64 {
        self.store.reader().revision()
    }

    /// Returns the revision that an earlier restore has had at this point.
    pub(super) fn revision_after(&self, record: &SuccessionRecord) -> i64 {
        let skipped = record.cluster().skipped_at(self.store.reader().members().version());
        self.revision().saturating_add_unsigned(skipped)
    }

    pub(super) fn apply(&mut self, entries: &[CommittedEntry]) -> Result<(), BackupError> {
        self.store.apply_entries(entries, &mut Vec::new()).map_err(BackupError::Store)?;
        *self.store.journal() = Default::default();
        // The former cluster has made room in the same way.
        let collector = self.store.garbage_collector();
        while collector.step(COLLECTED_AT_ONCE).map_err(BackupError::Store)? {}
        Ok(())
    }

    /// Repeats what an earlier restore has done at this point.
    pub(super) fn succeeded_by(self, record: SuccessionRecord) -> Result<Self, BackupError> {
        record.carry_out(self.store)?;
        Ok(Self { store: open_store(self.data, self.member)?, ..self })
    }

    /// Durably makes it the state of the new cluster.
    pub(super) fn finish(mut self, record: SuccessionRecord) -> Result<(), BackupError> {
        self.gauge.look_at_replay(&self.store.reader());
        record.carry_out(self.store)?;
        self.data.engine.flush().map_err(|error| BackupError::Store(error.into()))
    }
}

fn open_store(data: &OpenData, member: MemberId) -> Result<Store, BackupError> {
    let store = data.open_store()?.responding_only(member);
    let store = store.with_headers_size(CACHE_SIZE).with_part_size(CACHE_SIZE);
    Ok(store.with_recent_events_size(ByteSize::new(0)))
}

/// A replay has no callers, and must fit into the container beside the state.
const CACHE_SIZE: ByteSize = ByteSize::mib(4);

/// No write waits for the collector during a replay.
const COLLECTED_AT_ONCE: usize = 2_000;
