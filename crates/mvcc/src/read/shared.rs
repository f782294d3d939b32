//! The state that the writer shares with readers and garbage collectors.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};
use quorate_kv_api::AlarmMember;
use quorate_storage::Engine;
use quorate_types::LogPosition;

use crate::LimitedPrefixes;
use crate::auth::AuthState;
use crate::expiry::ExpiryClock;
use crate::history::timeline::TrimProgress;
use crate::keys::absences::Absences;
use crate::keys::counts::KeyCounts;
use crate::keys::garbage_index::GarbageIndex;
use crate::keys::index_states::IndexStates;
use crate::keys::metadata_cache::HeadersMemory;
use crate::keys::record::Revision;
use crate::lease::Lessor;
use crate::members::comparison::HashComparison;
use crate::members::membership::Members;
use crate::read::damage::FirstDamage;
use crate::tables::meta::Head;
use crate::tables::shared::SharedTables;
use crate::v2::V2Shared;
use crate::watch::Announcer;

/// The state published by the writer.
pub(crate) struct SharedState {
    pub(crate) tables: SharedTables,
    pub(crate) damage: FirstDamage,
    /// The newest revision that is completely in the engine.
    pub(crate) published: AtomicI64,
    pub(crate) absences: Absences,
    pub(crate) index_states: IndexStates,
    pub(crate) applied: Mutex<LogPosition>,
    /// The latest incarnation of this member from which a command was applied.
    pub(crate) incarnation: AtomicU64,
    /// The last index of the client that has been idle for longest; 0 without receipts.
    pub(crate) oldest_receipt: AtomicU64,
    pub(crate) has_space_alarm: AtomicBool,
    /// The memory for the state and its deletion; `u64::MAX` if that is not limited.
    pub(crate) memory_capacity: AtomicU64,
    pub(crate) reserve_history_size: AtomicU64,
    pub(crate) expiry_clock: Mutex<ExpiryClock>,
    lessor: Lessor,
    /// The oldest readable revision; that of the engine may be newer.
    compact_revision: AtomicI64,
    pub(crate) alarms: Mutex<Vec<AlarmMember>>,
    pub(crate) comparison: Mutex<HashComparison>,
    pub(crate) members: Mutex<Arc<Members>>,
    /// The users and roles of the state that readers see. Lock it before the concealed view.
    pub(crate) auth: RwLock<AuthState>,
    pub(crate) limited_prefixes: RwLock<Arc<LimitedPrefixes>>,
    /// Whether there are such prefixes. Every write asks, so that takes no lock.
    pub(crate) has_limits: AtomicBool,
    /// Whether the generation is not open.
    pub(crate) is_frozen: AtomicBool,
    /// The lease of the generation, in seconds; 0 for none.
    pub(crate) lease_seconds: AtomicU64,
    /// See [`Reader::last_write`](crate::Reader::last_write).
    pub(crate) last_write: AtomicU64,
    /// See [`Reader::last_mark`](crate::Reader::last_mark).
    pub(crate) last_mark: AtomicU64,
    /// The first revision after all gaps; 0 without any.
    gaps_end: AtomicI64,
    /// The bytes of all changes since the store was opened.
    pub(crate) changes_size: AtomicU64,
    pub(crate) changes_count: AtomicU64,
    pub(crate) headers: HeadersMemory,
    gc: Mutex<GcProgress>,
    /// The revision up to which all garbage of compactions is removed.
    collected: AtomicI64,
    announcer: Arc<Announcer>,
    v2: V2Shared,
    pub(crate) key_counts: Arc<KeyCounts>,
}

impl SharedState {
    pub(crate) fn new(
        engine: Arc<dyn Engine>,
        head: &Head,
        collected: i64,
        lessor: Lessor,
        v2: V2Shared,
    ) -> Self {
        let announcer = Announcer::new(head);
        announcer.set_collected(collected);
        Self {
            tables: SharedTables::new(engine),
            damage: FirstDamage::default(),
            published: AtomicI64::new(head.revision),
            absences: Absences::new(head.revision),
            index_states: IndexStates::new(head.revision),
            applied: Mutex::new(head.applied),
            incarnation: AtomicU64::new(0),
            oldest_receipt: AtomicU64::new(0),
            has_space_alarm: AtomicBool::new(false),
            memory_capacity: AtomicU64::new(u64::MAX),
            reserve_history_size: AtomicU64::new(0),
            expiry_clock: Mutex::default(),
            lessor,
            compact_revision: AtomicI64::new(head.compact_revision),
            alarms: Mutex::default(),
            comparison: Mutex::default(),
            members: Mutex::default(),
            auth: RwLock::default(),
            limited_prefixes: RwLock::default(),
            has_limits: AtomicBool::new(false),
            is_frozen: AtomicBool::new(false),
            lease_seconds: AtomicU64::new(0),
            last_write: AtomicU64::new(0),
            last_mark: AtomicU64::new(0),
            gaps_end: AtomicI64::new(head.gaps.last_end()),
            changes_size: AtomicU64::new(0),
            changes_count: AtomicU64::new(0),
            headers: HeadersMemory::default(),
            gc: Mutex::default(),
            collected: AtomicI64::new(collected),
            announcer: Arc::new(announcer),
            v2,
            key_counts: Arc::new(KeyCounts::new(head.revision)),
        }
    }

    pub(crate) fn engine(&self) -> &Arc<dyn Engine> {
        self.tables.engine()
    }

    /// Reveals the content of the engine, and publishes its users and roles in the same step.
    pub(crate) fn reveal_with(&self, auth: &AuthState) {
        let mut published = self.auth.write();
        *published = auth.clone();
        self.tables.reveal();
    }

    /// Blocks all readers while the content is replaced, until its users and roles are published.
    pub(crate) fn without_readers<T, E>(
        &self,
        replace: impl FnOnce() -> Result<T, E>,
        auth_of: fn(&T) -> &AuthState,
    ) -> Result<T, E> {
        let mut published = self.auth.write();
        let mut concealed = self.tables.concealed.write();
        *concealed = None;
        let replaced = replace();
        *published =
            replaced.as_ref().map_or_else(|_| AuthState::locked(), |it| auth_of(it).clone());
        replaced
    }

    /// Wakes all waiting watches, which then check their permissions again.
    pub(crate) fn wake_watches(&self) {
        self.announcer.wake_watches();
        self.v2.announcer.wake_watches();
    }

    pub(crate) fn lessor(&self) -> &Lessor {
        &self.lessor
    }

    /// Wakes all waiting callers. Must be called when the store will not change any more.
    pub(crate) fn close(&self) {
        self.announcer.close();
        self.v2.announcer.close();
    }

    /// Returns the announcer of watch events.
    pub(crate) fn announcer(&self) -> &Arc<Announcer> {
        &self.announcer
    }

    /// Returns the published state of the v2 store.
    pub(crate) fn v2(&self) -> &V2Shared {
        &self.v2
    }

    /// Forgets what readers know about the changes up to `revision`. Must be called with `i64::MAX`
    /// before the state is replaced, and again before the new one is published.
    pub(crate) fn forget_changes(&self, revision: i64) {
        // A reader may still have a view of the former state.
        let revision = revision.max(self.published.load(Ordering::SeqCst) + 1);
        self.absences.restart_at(revision);
        self.index_states.restart_at(revision);
    }

    /// Publishes `head` to readers. Must be called after the write that led to it.
    pub(crate) fn publish(&self, head: &Head) {
        self.compact_revision.store(head.compact_revision, Ordering::SeqCst);
        self.gaps_end.store(head.gaps.last_end(), Ordering::Release);
        self.published.store(head.revision, Ordering::SeqCst);
        *self.applied.lock() = head.applied;
    }

    pub(crate) fn gaps_end(&self) -> i64 {
        self.gaps_end.load(Ordering::Acquire)
    }

    /// Publishes the latest incarnation of this member from which a command was applied.
    pub(crate) fn publish_incarnation(&self, incarnation: u64) {
        self.incarnation.store(incarnation, Ordering::SeqCst);
    }

    /// Returns the latest published compact revision.
    pub(crate) fn compact_revision(&self) -> i64 {
        self.compact_revision.load(Ordering::SeqCst)
    }

    /// Returns the progress of garbage collection. Lock it while the engine's content is replaced.
    pub(crate) fn gc(&self) -> &Mutex<GcProgress> {
        &self.gc
    }

    pub(crate) fn collected(&self) -> i64 {
        self.collected.load(Ordering::SeqCst)
    }

    /// Publishes that all garbage of compactions up to `revision` is removed, and wakes the callers
    /// that wait for it.
    pub(crate) fn announce_collected(&self, revision: i64) {
        let compacted = self.compact_revision();
        assert!(revision <= compacted, "swept to {revision}, compacted at {compacted}");
        self.collected.store(revision, Ordering::SeqCst);
        self.announcer.set_collected(revision);
    }
}

/// The progress of garbage collection. It is locked during each step and during the installation of
/// a snapshot, so that no step writes data derived from a replaced state.
#[derive(Debug, Default)]
pub(crate) struct GcProgress {
    /// `None` if the next step must start from the persisted progress.
    pub(crate) position: Option<GcPosition>,
    /// Belongs to the target of `position`.
    pub(crate) index: GarbageIndex,
    pub(crate) timeline: TrimProgress,
    /// Whether the content of the engine is unknown or belongs to another store.
    pub(crate) is_over: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct GcPosition {
    /// The compact revision up to which garbage is being removed.
    pub(crate) target: i64,
    /// The next record to read.
    pub(crate) next: Revision,
}

impl GcProgress {
    /// Stops garbage collection, because the content of the engine is being replaced or the store
    /// was dropped.
    pub(crate) fn end(&mut self) {
        self.is_over = true;
    }

    /// Resumes garbage collection with the new content of the engine.
    pub(crate) fn restart(&mut self) {
        *self = Self::default();
    }
}
