//! The key-value store as the state machine of consensus.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Instant, UNIX_EPOCH};

use bytes::Bytes;
use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::{Command, CommandResponse, KvError, Member, OpRequest, RequestOp};
use quorate_mvcc::{CommandOutcome, Members, SnapshotReader, Store};
use quorate_raft_node::core::IsUrgent;
use quorate_raft_node::{
    BootstrapCommand, BootstrapMember, DamageHandler, EarlyParts, Flusher, MachineError, Origin,
    RemovedPeer, SnapshotSource, Staged, Stager, StateMachine, TargetMember, TargetMembership,
};
use quorate_storage::{Engine, StorageError};
use quorate_types::lineage::Lineage;
use quorate_types::{
    CommandId, CommittedEntry, DataId, LogIndex, LogPosition, MemberId, SnapshotPart,
};

use crate::address;
use crate::data::given_addresses::GivenAddresses;
use crate::member::audit_log::AuditLog;
use crate::member::damage::StoreDamage;
use crate::member::maintenance::growth::GrowthSignal;
use crate::member::maintenance::membership::registration;
use crate::member::renewals;
use crate::member::room::DiskSpace;
use crate::member::staging::{IncomingSnapshot, SnapshotStager};
use crate::member::tokens::TokenStore;

/// Connects two crates that do not depend on each other: the store and consensus.
pub struct StoreMachine {
    store: Store,
    outcomes: Vec<CommandOutcome>,
    /// The members in the store, and the form in which consensus gets them.
    target: Option<(Arc<Members>, Arc<TargetMembership>)>,
    bootstrap: Option<BootstrapCommand>,
    /// The configured addresses of members, in addition to those in the store.
    given: Option<Arc<GivenAddresses>>,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) tokens: Arc<TokenStore>,
    pub(crate) growth: Arc<GrowthSignal>,
    room: Arc<DiskSpace>,
}

impl std::fmt::Debug for StoreMachine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreMachine").finish_non_exhaustive()
    }
}

impl StoreMachine {
    /// Creates the state machine of a store.
    pub fn new(store: Store) -> Self {
        let outcomes = Vec::new();
        let target = None;
        let mut machine = Self {
            store,
            outcomes,
            target,
            bootstrap: None,
            given: None,
            audit: Arc::default(),
            tokens: Arc::default(),
            growth: Arc::default(),
            room: Arc::default(),
        };
        machine.look_at_members();
        machine
    }

    /// Makes the first leader of a new cluster register these bootstrap members. Pass none if the
    /// member joined later.
    #[must_use]
    pub fn bootstrapping(self, members: Vec<Member>) -> Self {
        let command = move |reported: &[BootstrapMember]| {
            registration(&members, reported).map(|command| command.to_payload())
        };
        Self { bootstrap: Some(Arc::new(command)), ..self }
    }

    /// Adds configured addresses to those in the store.
    #[must_use]
    pub fn with_given_addresses(mut self, given: Arc<GivenAddresses>) -> Self {
        (self.given, self.target) = (Some(given), None);
        self.look_at_members();
        self
    }

    /// Makes flushes and snapshots respect the room on the disk. Not for applications.
    #[doc(hidden)]
    #[must_use]
    pub fn within(self, room: Arc<DiskSpace>) -> Self {
        Self { room, ..self }
    }

    /// Updates the target membership if the members have changed.
    fn look_at_members(&mut self) {
        let members = self.store.reader().members();
        let is_known = self.target.as_ref().is_some_and(|(known, _)| Arc::ptr_eq(known, &members));
        if !is_known && members.are_kept() {
            let target = Arc::new(target_of(&members, self.given.as_deref()));
            self.target = Some((members, target));
        }
    }

    /// Delivers audit records and tokens, before the callers get their responses.
    fn pass_on_journal(&mut self) {
        let journal = std::mem::take(self.store.journal());
        self.audit.publish(&journal.records);
        for login in journal.logins {
            self.tokens.add(login, Instant::now(), UNIX_EPOCH.elapsed().unwrap_or_default());
        }
    }

    /// Returns the store, for reading.
    pub fn store(&self) -> &Store {
        &self.store
    }
}

impl StateMachine for StoreMachine {
    type Response = Result<CommandResponse, KvError>;

    fn applied(&self) -> LogPosition {
        self.store.applied()
    }

    fn membership(&self) -> Bytes {
        self.store.membership()
    }

    fn target_membership(&self) -> Option<Arc<TargetMembership>> {
        self.target.as_ref().map(|(_, target)| target.clone())
    }

    fn bootstrap(&self) -> Option<BootstrapCommand> {
        self.bootstrap.clone()
    }

    fn is_quick(&self) -> fn(&[u8]) -> bool {
        |payload| Command::decode(&Bytes::copy_from_slice(payload)).is_some_and(|it| is_quick(&it))
    }

    fn is_urgent(&self) -> IsUrgent {
        Command::is_urgent
    }

    fn apply(
        &mut self,
        entries: &[CommittedEntry],
        responses: &mut Vec<(CommandId, Self::Response)>,
    ) -> Result<(), MachineError> {
        self.store.journal().is_auditing = self.audit.is_wanted();
        self.store.apply_entries(entries, &mut self.outcomes).map_err(MachineError::new)?;
        self.room.lacks_for_snapshot.store(false, Ordering::Relaxed);
        self.pass_on_journal();
        self.growth.look(&self.store);
        self.look_at_members();
        responses.extend(self.outcomes.drain(..).map(|outcome| (outcome.id, outcome.result)));
        Ok(())
    }

    fn flusher(&self) -> Arc<dyn Flusher> {
        Arc::new(EngineHandle(self.store.engine().clone(), self.room.clone()))
    }

    fn snapshot(&self) -> Result<Box<dyn SnapshotSource>, MachineError> {
        let reader = self.store.snapshot().map_err(MachineError::new)?;
        Ok(Box::new(StoreSnapshot(reader)))
    }

    fn stager(&self) -> Arc<dyn Stager> {
        let engine = self.store.engine().clone();
        Arc::new(SnapshotStager { engine, reader: self.store.reader(), room: self.room.clone() })
    }

    fn install(&mut self, staged: Box<dyn Staged>) -> Result<(), MachineError> {
        let incoming: Box<IncomingSnapshot> =
            staged.into_any().downcast().expect("staged by this machine's own stager");
        self.store.install(incoming.staged).map_err(MachineError::new)?;
        self.room.lacks_for_snapshot.store(false, Ordering::Relaxed);
        self.look_at_members();
        Ok(())
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M123))]
    fn is_over(&self, id: CommandId) -> bool {
        self.store.is_over(id)
    }

    fn damage_handler(&self) -> Option<Arc<dyn DamageHandler>> {
        Some(Arc::new(StoreDamage(self.store.reader())))
    }

    fn lineage(&self) -> Option<Lineage> {
        self.store.lineage()
    }

    fn early_responses(&self) -> Option<EarlyParts<Self::Response>> {
        Some(renewals::early_responses(self.store.reader()))
    }
}

/// Returns whether a command touches only a few keys, whatever the store contains.
fn is_quick(command: &Command) -> bool {
    let is_of_one_key = |op: &RequestOp| match &op.request {
        Some(OpRequest::Range(range)) => range.range_end.is_empty(),
        Some(OpRequest::DeleteRange(delete)) => delete.range_end.is_empty(),
        Some(OpRequest::Put(_)) => true,
        Some(OpRequest::Txn(_)) | None => false,
    };
    match command {
        Command::Put(_) | Command::LeaseGrant(_) | Command::LeaseKeepAlive(_) => true,
        Command::DeleteRange(delete) => delete.range_end.is_empty(),
        Command::V2(request) => !request.recursive && !request.is_dir,
        Command::Txn(txn) | Command::Extended(ExtendedRequest { txn, .. }) => {
            txn.compare.len() + txn.success.len() + txn.failure.len() <= QUICK_PARTS_MAX
                && txn.compare.iter().all(|compare| compare.range_end.is_empty())
                && txn.success.iter().chain(&txn.failure).all(is_of_one_key)
        }
        _ => false,
    }
}

/// Enough for a compare-and-swap.
const QUICK_PARTS_MAX: usize = 4;

/// Converts the members into the form that consensus uses.
fn target_of(members: &Members, given: Option<&GivenAddresses>) -> TargetMembership {
    let origin = |data_id: u64, incarnation: u64, boot_id: u64| {
        Some(Origin { data: DataId::from_u64(data_id)?, incarnation, boot_id })
    };
    let listed = members.list().filter_map(|member| {
        let origin = origin(member.data_id, member.incarnation, member.boot_id);
        let id = MemberId::from_u64(member.id)?;
        let address = given.map_or_else(|| member.peer_urls.join(","), |given| given.of(member));
        let address = address::for_tcp(&address);
        Some(TargetMember { id, address, votes: !member.is_learner, origin })
    });
    let removed = members.removed().iter().filter_map(|removed| {
        let id = MemberId::from_u64(removed.id)?;
        let urls = &removed.peer_urls;
        let address = || given.map_or_else(|| urls.join(","), |it| it.of_removed(removed.id, urls));
        let address = removed.is_notified.then(|| address::for_tcp(&address()));
        let origin = origin(removed.data_id, removed.incarnation, removed.boot_id);
        Some(RemovedPeer { id, address, origin })
    });
    TargetMembership {
        changed: LogIndex::new(members.changed()),
        members: listed.collect(),
        removed: removed.collect(),
    }
}

struct EngineHandle(Arc<dyn Engine>, Arc<DiskSpace>);

impl Flusher for EngineHandle {
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M59))]
    fn flush(&self) -> Result<(), StorageError> {
        let reclaims = self.1.wants_reclaim.swap(false, Ordering::Relaxed);
        let flushed = self.0.flush();
        if reclaims && flushed.is_ok() {
            self.0.reclaim();
        }
        flushed
    }

    fn has_room(&self) -> bool {
        self.1.admits_flush(&*self.0)
    }

    fn flush_size(&self) -> u64 {
        self.0.flush_size()
    }
}

struct StoreSnapshot(SnapshotReader);

impl SnapshotSource for StoreSnapshot {
    fn position(&self) -> LogPosition {
        self.0.position()
    }

    fn membership(&self) -> Bytes {
        self.0.membership()
    }

    fn size_max(&self) -> Result<u64, MachineError> {
        self.0.size_max().map_err(MachineError::new)
    }

    fn next_block(&mut self) -> Result<Option<Bytes>, MachineError> {
        self.0.next_block().map_err(MachineError::new)
    }

    fn part(&self) -> SnapshotPart {
        self.0.part()
    }

    fn go_back(&mut self, blocks: u64) {
        self.0.go_back(blocks);
    }
}
