//! The parts of a member whose released signatures have the released commands and responses.

use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::{Command, CommandKind, CommandResponse, KvError, Member, protocol};
use quorate_mvcc::{LimitedPrefixes, Store, StoreError};
use quorate_raft_node::core::{HealthReport, IsUrgent};
use quorate_raft_node::driver::Leadership;
use quorate_raft_node::{
    BootstrapCommand, Flusher, MachineError, SnapshotSource, Staged, Stager, StateMachine,
    TargetMembership,
};
use quorate_types::{CommandId, CommittedEntry, Instant, LogPosition, MemberId};

use crate::data::given_addresses::GivenAddresses;
use crate::member::admission::Rates;
use crate::member::machine::StoreMachine;
use crate::member::maintenance::{Maintenance, MaintenanceOutput};
use crate::member::space_quota::SpaceQuota;

/// The store as the state machine of consensus.
#[derive(Debug)]
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use the simulator of `quorate-testkit`")]
pub struct KvMachine {
    machine: StoreMachine,
}

impl KvMachine {
    /// Creates the state machine of a store.
    pub fn new(store: Store) -> Self {
        Self { machine: StoreMachine::new(store) }
    }

    /// Makes the first leader of a new cluster register these bootstrap members.
    #[must_use]
    pub fn bootstrapping(self, members: Vec<Member>) -> Self {
        Self { machine: self.machine.bootstrapping(members) }
    }

    /// Adds configured addresses to those in the store.
    #[must_use]
    pub fn with_given_addresses(self, given: Arc<GivenAddresses>) -> Self {
        Self { machine: self.machine.with_given_addresses(given) }
    }

    /// Returns the store, for reading.
    pub fn store(&self) -> &Store {
        self.machine.store()
    }
}

impl StateMachine for KvMachine {
    type Response = Result<CommandResponse, KvError>;

    fn apply(
        &mut self,
        entries: &[CommittedEntry],
        responses: &mut Vec<(CommandId, Self::Response)>,
    ) -> Result<(), MachineError> {
        let mut applied = Vec::new();
        self.machine.apply(entries, &mut applied)?;
        responses.extend(applied.into_iter().map(|(id, result)| (id, result.map(Into::into))));
        Ok(())
    }

    fn applied(&self) -> LogPosition {
        self.machine.applied()
    }

    fn membership(&self) -> Bytes {
        self.machine.membership()
    }

    fn roster(&self) -> Option<Arc<TargetMembership>> {
        self.machine.roster()
    }

    fn bootstrap(&self) -> Option<BootstrapCommand> {
        self.machine.bootstrap()
    }

    fn is_urgent(&self) -> IsUrgent {
        self.machine.is_urgent()
    }

    fn is_quick(&self) -> fn(&[u8]) -> bool {
        self.machine.is_quick()
    }

    fn flusher(&self) -> Arc<dyn Flusher> {
        self.machine.flusher()
    }

    fn snapshot(&self) -> Result<Box<dyn SnapshotSource>, MachineError> {
        self.machine.snapshot()
    }

    fn stager(&self) -> Arc<dyn Stager> {
        self.machine.stager()
    }

    fn install(&mut self, staged: Box<dyn Staged>) -> Result<(), MachineError> {
        self.machine.install(staged)
    }

    fn is_over(&self, id: CommandId) -> bool {
        self.machine.is_over(id)
    }
}

/// The results of a step of a [`Maintenance`].
#[derive(Debug)]
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use the simulator of `quorate-testkit`")]
pub struct MaintenanceWork {
    /// The commands to be proposed. Their responses can be ignored; a lost command is proposed
    /// again.
    pub commands: Vec<Command>,
    /// The latest time of the next call.
    pub next: Instant,
    /// Whether garbage collection after a compaction has just finished. The removed data takes
    /// space until the state is flushed.
    pub has_swept: bool,
    /// Whether leases were checked. The time to live of leases that are new or were renewed counts
    /// from now.
    pub has_looked_at_leases: bool,
    /// The revision up to which the store is hashed, and the one up to which it has to be; `None`
    /// if there is no hash in progress.
    pub hashing: Option<(i64, i64)>,
}

impl Maintenance {
    /// Carries out the work that is due. `survey` is the latest health report of the leader.
    ///
    /// # Errors
    ///
    /// [`StoreError`] if the state cannot be read or written; the member must stop.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use the simulator of `quorate-testkit`")]
    pub fn step(
        &mut self,
        now: Instant,
        leadership: Leadership,
        report: Option<&HealthReport>,
    ) -> Result<MaintenanceWork, StoreError> {
        let MaintenanceOutput { commands, next, has_collected, has_looked_at_leases, hashing } =
            self.advance(now, leadership, report)?;
        let commands = commands.into_iter().map(Into::into).collect();
        Ok(MaintenanceWork {
            commands,
            next,
            has_swept: has_collected,
            has_looked_at_leases,
            hashing,
        })
    }
}

impl SpaceQuota {
    /// Returns whether a command would grow a state that has used up its quota.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use the simulator of `quorate-testkit`")]
    pub fn refuses(self, command: &Command, size: impl FnOnce() -> u64) -> bool {
        protocol::Command::try_from(command.clone()).is_ok_and(|it| self.lacks_room(&it, size))
    }

    /// Returns the command that raises the alarm of a member whose quota is used up.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use the simulator of `quorate-testkit`")]
    pub fn alarm(member: MemberId) -> Command {
        Self::alarm_command(member).into()
    }
}

impl<'a> Rates<'a> {
    /// Finds the rates of the keys that a command may write.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use the simulator of `quorate-testkit`")]
    pub fn of_command(prefixes: &'a Arc<LimitedPrefixes>, command: &CommandKind) -> Self {
        Self::of(prefixes, &command.clone().into())
    }
}
