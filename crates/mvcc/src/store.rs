//! The writer, which applies log entries.

mod exclusion;
#[cfg(test)]
mod fuzz_tests;
pub(crate) mod garbage;
#[cfg(feature = "mutants")]
mod mutations;
mod succession;

use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::{CommandResponse, KvError};
use quorate_storage::{Direction, Engine, KeyRange, View, WriteBatch};
use quorate_types::lineage::Lineage;
use quorate_types::{ByteSize, CommandId, CommittedEntry, LogPosition, MemberId, since};

use self::exclusion::ReaderExclusion;
use crate::apply::audit::Journal;
use crate::apply::changeset::{ChangeBuffers, Changeset};
use crate::apply::cluster_state::ClusterState;
use crate::apply::execute::Execution;
use crate::apply::large_run::PART_SIZE;
use crate::budget::ReadLimits;
use crate::keys::metadata_cache::{HEADERS_SIZE, MetadataCache, PRELOADED_MAX};
use crate::keys::response::ResponseRoom;
use crate::lease::{LeaseSet, Lessor};
use crate::members::sessions::SessionTable;
use crate::read::Reader;
use crate::read::shared::SharedState;
use crate::tables::meta::{self, COLLECTED_KEY, HEAD_KEY, Head, MEMBERSHIP_KEY, UNFINISHED_KEY};
use crate::usage::accounts::count_imported;
use crate::v2::{V2Changes, V2History, V2Shared, V2Writer};
use crate::watch::EventSet;
use crate::{
    GarbageCollector, LEASES, META, SESSIONS, SnapshotReader, StagedSnapshot, StoreError, TABLES,
};

/// The outcome of a command.
#[derive(Clone, PartialEq, Debug)]
pub struct CommandOutcome {
    /// The id of the command.
    pub id: CommandId,
    /// The response, or the reason why the command was refused without any effect.
    pub result: Result<CommandResponse, KvError>,
}

/// The state machine on top of a storage engine. It has one owner; any number of [`Reader`]s can
/// read concurrently.
pub struct Store {
    shared: Arc<SharedState>,
    head: Head,
    membership: Bytes,
    sessions: SessionTable,
    leases: LeaseSet,
    cluster: ClusterState,
    v2: V2Writer,
    /// Caches the headers of recently used keys. It is cleared when a snapshot replaces the content
    /// of the engine.
    headers: MetadataCache,
    buffers: ChangeBuffers,
    batch: WriteBatch,
    /// The size of a run's changes at which a part of them is written.
    part_size: ByteSize,
    /// The limits passed to new readers.
    read_limits: ReadLimits,
    /// The only member with callers that wait for responses here; `None` for all members.
    responds_to: Option<MemberId>,
    journal: Journal,
    /// The first failure. The content of the tables is unknown after it.
    failure: Option<Arc<StoreError>>,
}

impl Store {
    /// Opens the store in `engine`. An empty engine becomes a fresh store at revision 1 and log
    /// position 0. The engine must provide [`TABLES`].
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`]; [`StoreError::NewerFormat`]; [`StoreError::Corrupt`], also if the
    /// engine contains other data than a store.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M313))]
    pub fn open(engine: Arc<dyn Engine>) -> Result<Self, StoreError> {
        let view = engine.view()?;
        if is_empty(&*view)? {
            let mut batch = WriteBatch::new();
            meta::initialise(&mut batch);
            engine.write(&batch)?;
        }
        upgrade(&*engine)?;
        let mut derived = DerivedState::load(&*engine.view()?)?;
        derived.v2.take_back(&*engine)?;
        let lessor = Lessor::new(derived.leases.iter());
        let board = V2Shared::new(&derived.v2);
        let shared = SharedState::new(engine, &derived.head, derived.collected, lessor, board);
        derived.cluster.publish(&shared);
        shared.reveal_with(&derived.cluster.auth.state);
        take_back_parts(&shared, &derived.head, &mut derived.leases)?;
        Ok(Self {
            shared: Arc::new(shared),
            head: derived.head,
            membership: derived.membership,
            sessions: derived.sessions,
            leases: derived.leases,
            cluster: derived.cluster,
            v2: derived.v2,
            headers: MetadataCache::new(HEADERS_SIZE),
            buffers: ChangeBuffers::default(),
            batch: WriteBatch::new(),
            part_size: PART_SIZE,
            read_limits: ReadLimits::default(),
            responds_to: None,
            journal: Journal::default(),
            failure: None,
        })
    }

    /// Sets the size of the cache for the versions of recently used keys, with at most 224 bytes
    /// for each. Keys of more than 128 bytes are not cached. The cache saves lookups in the engine
    /// and never changes a result.
    ///
    /// Default 32 MiB. Any size is allowed and rounded down to 896 bytes times a power of two; with
    /// 0 every put looks up its key. The current content of the cache is discarded.
    #[must_use]
    pub fn with_headers_size(mut self, size: ByteSize) -> Self {
        self.headers = MetadataCache::new(size);
        self
    }

    /// Sets the memory for the newest events, which watches receive without reading the tables. It
    /// never changes a result.
    ///
    /// Default 16 MiB. Any size is allowed; with 0 every watch reads the tables. An event counts
    /// with its key, its value and 256 bytes.
    #[must_use]
    pub fn with_recent_events_size(self, size: ByteSize) -> Self {
        self.shared.announcer().set_recent_size(size);
        self
    }

    /// Sets the memory for the changes of a run. If one command changes so many keys that it is
    /// exceeded, the changes are written in parts, which readers see only once the run is complete.
    /// It never changes a result.
    ///
    /// Default 32 MiB. Any size is allowed; with 0 each change is written separately. The parts
    /// after the first have at most 8 MiB.
    #[must_use]
    pub fn with_part_size(mut self, size: ByteSize) -> Self {
        self.part_size = size;
        self
    }

    /// Limits the event history of the v2 store, from its next change on.
    #[must_use]
    pub fn with_v2_history(mut self, history: V2History) -> Self {
        self.v2.set_history(history);
        self
    }

    /// Sets the limits for single steps of readers and snapshots created from now on.
    #[must_use]
    pub fn with_read_limits(mut self, limits: ReadLimits) -> Self {
        self.read_limits = limits;
        self.shared.key_counts.set_length(limits.counted_keys);
        self
    }

    /// Omits keys and values in the responses to commands of other members, because their callers
    /// do not wait on this member. By default all responses are complete.
    #[must_use]
    pub fn responding_only(mut self, member: MemberId) -> Self {
        self.responds_to = Some(member);
        self.publish_incarnation();
        self
    }

    fn publish_incarnation(&self) {
        if let Some(member) = self.responds_to {
            self.shared.publish_incarnation(self.sessions.incarnation(member));
        }
    }

    /// Returns the last applied log entry. It is durable only after a flush of the engine.
    pub fn applied(&self) -> LogPosition {
        self.head.applied
    }

    /// Returns whether a command was applied or will never be applied because its member has
    /// finished it.
    pub fn is_over(&self, id: CommandId) -> bool {
        self.sessions.is_over(id)
    }

    /// Returns the consensus membership of the last entry that contained one; empty if there was
    /// none.
    pub fn membership(&self) -> Bytes {
        self.membership.clone()
    }

    /// Returns the eras up to the applied entry, once all members keep them. Not for applications.
    pub fn lineage(&self) -> Option<Lineage> {
        let mut lineage = self.cluster.members().lineage.clone();
        lineage.extend(self.head.applied);
        (self.cluster.members().version() >= since::ERAS).then_some(lineage)
    }

    /// Returns what applied commands have reported. The owner of the store takes it from there.
    pub fn journal(&mut self) -> &mut Journal {
        &mut self.journal
    }

    /// Returns the engine.
    pub fn engine(&self) -> &Arc<dyn Engine> {
        self.shared.engine()
    }

    /// Returns a handle for reads, which can be used in other threads.
    pub fn reader(&self) -> Reader {
        Reader::new(self.shared.clone(), self.read_limits)
    }

    /// Returns a handle to the expiry times of leases.
    pub fn lessor(&self) -> Lessor {
        self.shared.lessor().clone()
    }

    /// Returns a handle to the expiry times of v2 nodes.
    pub fn node_lessor(&self) -> Lessor {
        self.shared.v2().lessor.clone()
    }

    /// Returns a handle that removes the garbage of compactions, which can be used in another
    /// thread.
    pub fn garbage_collector(&self) -> GarbageCollector {
        GarbageCollector::new(self.shared.clone())
    }

    /// Applies a run of entries and writes all their changes and the new applied position in one
    /// batch. Entries at or below [`Self::applied`] are skipped. Outcomes are appended in the order
    /// of the commands. There is no outcome for a command that was applied before, that its member
    /// has declared finished, or that comes from an earlier incarnation of its member.
    ///
    /// When this returns, the changes are visible to readers. They are durable after a flush of the
    /// engine.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`] or [`StoreError::Corrupt`]. No outcome is then appended, and the
    /// store refuses all later writes with [`StoreError::Stopped`]. After damage in a cluster,
    /// which includes [`StoreError::Diverged`], it refuses them with [`StoreError::Repairing`]
    /// until [`Self::install`] has replaced the state.
    ///
    /// # Panics
    ///
    /// If the positions are not ascending.
    pub fn apply_entries(
        &mut self,
        entries: &[CommittedEntry],
        outcomes: &mut Vec<CommandOutcome>,
    ) -> Result<(), StoreError> {
        let shared = self.shared.clone();
        // The first check does not wait for a state that is being discarded.
        shared.damage.check()?;
        let _writer = shared.damage.writer.lock();
        shared.damage.check()?;
        self.check_running()?;
        self.headers.exchange(&self.shared.headers);
        let outcomes_before = outcomes.len();
        self.apply_run(&shared, entries, outcomes).map_err(|failure| {
            outcomes.truncate(outcomes_before);
            self.stop(failure)
        })
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M01, M02))]
    fn apply_run(
        &mut self,
        shared: &SharedState,
        entries: &[CommittedEntry],
        outcomes: &mut Vec<CommandOutcome>,
    ) -> Result<(), StoreError> {
        if entries.last().is_none_or(|last| last.position.index <= self.head.applied.index) {
            return Ok(());
        }
        let exclusion = ReaderExclusion::if_needed(shared);
        let mut head = self.head;
        let mut membership = None;
        let size = self.part_size.bytes();
        let mut changeset =
            Changeset::new(shared, &mut self.headers, &mut self.leases, &mut self.buffers, size);
        for entry in entries {
            if entry.position.index <= self.head.applied.index {
                continue;
            }
            self.cluster.note_eras(head.applied, entry);
            advance(&mut head, entry.position);
            for (number, command) in entry.commands.iter().enumerate() {
                // A single command has no lookups to overlap.
                if number % PRELOADED_MAX == 1 {
                    changeset.expect(&entry.commands[number..]);
                }
                if self.sessions.admit(command.id, command.floor) {
                    let is_wanted =
                        self.responds_to.is_none_or(|member| member == command.id.origin);
                    let room = ResponseRoom::new(is_wanted);
                    let rest = (&mut self.cluster, &mut self.v2);
                    let result = Execution::new(&mut changeset, &mut head, rest, command.id, room)
                        .apply(&command.payload, &mut self.journal)?;
                    outcomes.push(CommandOutcome { id: command.id, result });
                }
            }
            self.sessions.prune(self.cluster.members(), entry.position.index);
            membership = entry.membership.as_ref().or(membership);
        }

        self.cluster.comparison.check_outvoted(self.responds_to)?;
        head.check_after(&self.head);
        let mut batch = std::mem::take(&mut self.batch);
        // These rows come first. After the changes, they would make the batch grow and be copied.
        let has_cluster_changed = self.cluster.write_changed(&mut batch);
        changeset.drain(&mut batch);
        let parted = changeset.parted();
        let moments = changeset.moments();
        if parted.is_some() {
            batch.delete(META, UNFINISHED_KEY);
        }
        let leases = self.leases.write_touched(&mut batch);
        self.sessions.write_touched(&mut batch);
        let v2 = self.v2.write_changed(&mut batch);
        if let Some(membership) = membership {
            batch.put(META, MEMBERSHIP_KEY, Bytes::copy_from_slice(membership));
            self.membership = membership.clone();
        }
        batch.put(META, HEAD_KEY, head.encode());
        self.write_run(batch, exclusion)?;
        self.shared.lessor().notify(&leases, self.leases.count());
        self.cluster.publish_run(&self.shared, has_cluster_changed);
        if parted.is_some() || v2.as_ref().is_some_and(|v2| v2.is_parted) {
            self.shared.tables.reveal();
        }
        self.publish_run(head, (parted, moments), v2);
        Ok(())
    }

    /// Moves the head, and wakes the callers that wait for the changes of a run.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M211))]
    fn publish_run(
        &mut self,
        head: Head,
        (parted, moments): (Option<i64>, Option<Vec<EventSet>>),
        v2: Option<V2Changes>,
    ) {
        self.publish_incarnation();
        self.shared.publish(&head);
        // The revisions of a jump have no events.
        match moments {
            Some(moments) if head.gaps == self.head.gaps => {
                self.shared.announcer().publish(&head, parted, moments);
            }
            _ => self.shared.announcer().publish_unwatched(&head),
        }
        if let Some(changes) = v2 {
            self.shared.v2().publish(changes, self.v2.timers.count());
        }
        if std::mem::take(&mut self.cluster.auth.takes_rights) {
            self.shared.wake_watches();
        }
        self.head = head;
    }

    /// Writes the batch of a run. Its changes of users become visible together with its keys.
    fn write_run(
        &mut self,
        mut batch: WriteBatch,
        exclusion: Option<ReaderExclusion<'_>>,
    ) -> Result<(), StoreError> {
        let has_auth_changed = self.cluster.auth.write_changed(&mut batch);
        if has_auth_changed {
            self.shared.tables.conceal()?;
        }
        self.engine().write(&batch)?;
        batch.clear();
        self.batch = batch;
        if let Some(exclusion) = exclusion {
            exclusion.end(&self.cluster.auth.state);
        } else if has_auth_changed {
            self.shared.reveal_with(&self.cluster.auth.state);
        }
        Ok(())
    }

    /// Returns a snapshot of the current state, to be sent to another member or kept as a backup.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn snapshot(&self) -> Result<SnapshotReader, StoreError> {
        self.reader().snapshot()
    }

    /// Replaces the whole state durably with a snapshot. Readers see either the old or the new
    /// state. Entries up to the snapshot's position are skipped from then on.
    ///
    /// # Errors
    ///
    /// [`StoreError::IncompleteSnapshot`] if its last block is missing; nothing is changed then.
    /// [`StoreError::Storage`], [`StoreError::Corrupt`]; the store then refuses all later writes.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M64, M86, M04, M65, M206))]
    pub fn install(&mut self, staged: StagedSnapshot) -> Result<(), StoreError> {
        let shared = self.shared.clone();
        let _writer = shared.damage.writer.lock();
        let is_repair = self.shared.damage.awaits_repair();
        if !is_repair {
            self.check_running()?;
        }
        let restore = staged.into_restore()?;
        let mut gc = shared.gc().lock();
        gc.end();
        self.shared.forget_changes(i64::MAX);
        self.shared.key_counts.clear(i64::MAX);
        let blocks_readers = restore.needs_old_memory();
        // A damaged state has no readers, and its engine may refuse a view.
        if !is_repair && !blocks_readers {
            self.shared.tables.conceal().map_err(|failure| self.stop(failure.into()))?;
        }
        let replace = || {
            restore.commit()?;
            shared.tables.mark_as_filled();
            upgrade(&**shared.engine())?;
            DerivedState::load(&*shared.engine().view()?)
        };
        let derived = match blocks_readers {
            true => shared.without_readers(replace, |it| &it.cluster.auth.state),
            false => replace(),
        };
        let mut derived = derived.map_err(|failure| self.stop(failure))?;
        self.shared.reveal_with(&derived.cluster.auth.state);
        take_back_parts(&self.shared, &derived.head, &mut derived.leases)
            .map_err(|failure| self.stop(failure))?;
        gc.restart();
        derived.cluster.publish(&self.shared);
        derived.v2.set_history(self.v2.history());
        self.v2 = derived.v2;
        self.cluster = derived.cluster;
        self.head = derived.head;
        self.membership = derived.membership;
        self.sessions = derived.sessions;
        self.shared.lessor().replace(derived.leases.iter());
        self.leases = derived.leases;
        self.headers.clear();
        self.buffers = ChangeBuffers::default();
        self.publish_incarnation();
        self.shared.forget_changes(self.head.revision);
        self.shared.key_counts.clear(self.head.revision);
        self.shared.publish(&self.head);
        self.failure = None;
        self.shared.damage.clear();
        self.shared.announcer().reset(&self.head);
        self.shared.v2().replace(&self.v2);
        self.shared.announce_collected(derived.collected);
        Ok(())
    }

    pub(crate) fn check_running(&self) -> Result<(), StoreError> {
        match &self.failure {
            Some(cause) => Err(StoreError::Stopped { cause: cause.clone() }),
            None => Ok(()),
        }
    }

    fn stop(&mut self, failure: StoreError) -> StoreError {
        self.failure = Some(Arc::new(failure.clone()));
        self.headers.clear();
        self.buffers = ChangeBuffers::default();
        self.journal = Journal::default();
        self.shared.damage.mark_as_unusable();
        self.shared.note(&failure);
        if !failure.is_damage() || !self.shared.damage.awaits_repair() {
            self.shared.close();
        }
        failure
    }
}

/// Wakes all waiting callers, because the store will not change any more.
impl Drop for Store {
    fn drop(&mut self) {
        self.shared.gc().lock().end();
        self.shared.close();
    }
}

/// The in-memory state derived from the tables.
struct DerivedState {
    head: Head,
    membership: Bytes,
    sessions: SessionTable,
    leases: LeaseSet,
    cluster: ClusterState,
    v2: V2Writer,
    collected: i64,
}

impl DerivedState {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M09))]
    fn load(view: &dyn View) -> Result<Self, StoreError> {
        let head = Head::read(|key| view.get(META, key))?;
        let membership = view.get(META, MEMBERSHIP_KEY)?.unwrap_or_default();
        let rows = view.scan(SESSIONS, &KeyRange::all(), Direction::Forward);
        let sessions = SessionTable::load(rows)?;
        let rows = view.scan(LEASES, &KeyRange::all(), Direction::Forward);
        Ok(Self {
            head,
            membership,
            sessions,
            leases: LeaseSet::load(rows)?,
            cluster: ClusterState::load(view)?,
            v2: V2Writer::load(view)?,
            collected: meta::read_collected(view.get(META, COLLECTED_KEY)?, &head)?,
        })
    }
}

/// Rolls back a run that was written in parts when a crash interrupted it.
fn take_back_parts(
    shared: &SharedState,
    head: &Head,
    leases: &mut LeaseSet,
) -> Result<(), StoreError> {
    let mut headers = MetadataCache::new(ByteSize::new(0));
    let mut buffers = ChangeBuffers::default();
    let mut changeset =
        Changeset::new(shared, &mut headers, leases, &mut buffers, PART_SIZE.bytes());
    if changeset.find_parts()? {
        changeset.take_back(head.revision)?;
        let mut batch = WriteBatch::new();
        batch.delete(META, UNFINISHED_KEY);
        shared.engine().write(&batch)?;
        shared.tables.reveal();
    }
    Ok(())
}

fn is_empty(view: &dyn View) -> Result<bool, StoreError> {
    for table in TABLES {
        if let Some(row) = view.scan(*table, &KeyRange::all(), Direction::Forward).next() {
            row?;
            return Ok(false);
        }
    }
    Ok(true)
}

/// Advances the applied position.
fn advance(head: &mut Head, position: LogPosition) {
    let LogPosition { term, index } = head.applied;
    assert!(position.index > index, "indexes grow: {position} follows {}", head.applied);
    assert!(position.term >= term, "terms grow: {position} follows {}", head.applied);
    head.applied = position;
}

/// Upgrades the tables of an earlier version, and completes the records of an import.
fn upgrade(engine: &dyn Engine) -> Result<(), StoreError> {
    meta::upgrade(engine)?;
    count_imported(engine)
}
