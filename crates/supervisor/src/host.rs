//! What a supervisor needs of its process, and what it learns from it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_archive::{BackupName, Catalog, Claim, RestorePlan, SegmentHead};
use quorate_kv_api::generation::Generation;
use quorate_kv_api::{COMMANDS_VERSION_MIN, Command};
use quorate_types::lineage::{Era, Lineage};
use quorate_types::status::{HealthReport, Membership};
use quorate_types::{ClusterId, LogIndex, LogPosition, MemberId, Term};

use crate::archive::inheritance::Inheritance;
use crate::archive::lease::Renewal;
use crate::archive::shipping::{Shipment, ShipmentResult};
use crate::archive::start::Continuation;
use crate::mailbox::{Arrivals, Publication};
use crate::note::ReplicaNote;
use crate::report::KnownMember;
use crate::report::admission::JoinResponse;

/// The folder, the member, the archive and the network of a replica. Errors in text are for people.
pub trait ReplicaHost {
    /// Returns the member whose data the folder holds.
    ///
    /// # Errors
    ///
    /// Why the folder cannot be read.
    fn stored(&mut self) -> Result<Option<StoredMember>, DataFault>;

    /// Returns what a new member would be; `None` if its description is malformed.
    fn identify(&self, member: &NewMember) -> Option<StoredMember>;

    /// Opens the member of the folder, or creates a `new` one that [`Self::identify`] has accepted.
    ///
    /// # Errors
    ///
    /// Why the member does not run.
    fn open(&mut self, new: Option<&NewMember>, moved: &MovedMembers) -> Result<(), DataFault>;

    /// Returns the state of the open member.
    ///
    /// # Errors
    ///
    /// Why the member has stopped.
    fn view(&mut self) -> Result<MemberView, DataFault>;

    /// Returns the lineage of the open member, even if that has stopped.
    fn lineage(&self) -> Lineage;

    /// Keeps the open member from electing a log without this entry, for some seconds.
    fn note_committed(&mut self, tip: Era);

    /// Returns whether the remote client reaches a member with a leader; `None` if there is no such
    /// client.
    fn check_remote(&self) -> Option<RemotePath>;

    /// Returns the cause and its remedy if the cluster has a version at which this release takes no
    /// writes.
    fn old_version(&self) -> Option<String>;

    /// Closes the open member.
    fn close(&mut self);

    /// Leaves the folder without data.
    ///
    /// # Errors
    ///
    /// That of the disk.
    fn put_aside(&mut self, kind: AsideKind) -> Result<(), String>;

    /// Records the note durably.
    ///
    /// # Errors
    ///
    /// That of the disk.
    fn store_note(&mut self, note: &ReplicaNote) -> Result<(), String>;

    /// Returns once that the operator has asked to continue from this replica.
    fn take_order(&mut self) -> bool;

    /// Begins to make the data of the closed member a cluster of their own, or an empty folder an
    /// empty one.
    fn begin_conversion(&mut self, how: Continuation, is_empty: bool);

    /// Returns once how that has ended. An error says why the data are of no use for it.
    fn take_conversion_result(&mut self) -> Option<Result<(), String>>;

    /// Begins a task, and abandons the one that runs. A backup needs the open member. The listing
    /// after it also reads the last head of `generation`.
    fn begin_archive_task(&mut self, task: ArchiveTask, generation: u64);

    /// Makes the task fail at its next read or write.
    fn cancel_archive_task(&mut self);

    /// Returns once how the task has ended.
    fn take_archive_outcome(&mut self) -> Option<ArchiveOutcome>;

    /// Begins to ship the log of the open member, beside the task. No other shipment runs.
    fn begin_shipment(&mut self, shipment: Shipment);

    /// Returns once how the shipment has ended.
    fn take_shipment_result(&mut self) -> Option<Result<ShipmentResult, String>>;

    /// Lets the open member keep its log after the last entry that the archive has.
    fn note_archived(&mut self, last: Option<u64>);

    /// Gives the open member the last renewal of the lease.
    fn note_renewal(&mut self, renewal: Renewal);

    /// Sends a contact request. Its result must reach the mailbox.
    fn ask(&mut self, address: &str, request: Bytes);

    /// Empties the mailbox.
    fn take_arrivals(&mut self) -> Arrivals;

    /// Gives the mailbox what the replica responds from now on.
    fn publish(&mut self, publication: Publication);

    /// Proposes a command through the open member.
    fn propose(&mut self, command: Command);

    /// Transfers the leadership of the open member, or begins the first election if it is `to`.
    fn transfer(&mut self, to: MemberId);

    /// Asks the leader for a health report.
    fn request_health_report(&mut self);

    /// Returns a random number.
    fn draw(&mut self) -> u64;
}

/// What data are worth that leave the folder.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AsideKind {
    /// Later ones may replace them.
    Replaceable,
    /// They must never be deleted.
    Kept,
    /// They are kept, and may have acknowledged writes that the cluster lacks.
    Unique,
}

/// The present addresses of members by name, where the state has others.
pub type MovedMembers = BTreeMap<String, String>;

/// The identity of the member in a folder.
#[derive(Clone, PartialEq, Debug)]
pub struct StoredMember {
    /// Its name.
    pub name: String,
    /// The id of its cluster.
    pub cluster: ClusterId,
    /// Its own id.
    pub id: MemberId,
    /// The cluster from whose data or backup its own was made.
    pub predecessor: Option<ClusterId>,
    /// The members with which it has bootstrapped the cluster; none if it has joined later.
    pub bootstrap_members: Vec<KnownMember>,
}

/// How an empty replica becomes a member.
#[derive(Clone, PartialEq, Debug)]
pub enum NewMember {
    /// It bootstraps a cluster with the replicas of a pact, in which it has this name.
    OfPact {
        /// The name of the member.
        name: String,
        /// All bootstrap members.
        pact: Vec<KnownMember>,
    },
    /// The leader has added it.
    Admitted {
        /// The name of the member.
        name: String,
        /// Where its peers reach it.
        address: String,
        /// The response to its join request.
        admission: JoinResponse,
    },
}

/// The state of a running member.
#[derive(Clone, Debug)]
pub struct MemberView {
    /// The members in its state, by id. There are none until the first leader has recorded them.
    pub members: Vec<RecordedMember>,
    /// The ids of the members that were removed.
    pub removed: Vec<u64>,
    /// The voters before the first entry of the log.
    pub bootstrap_ids: Vec<u64>,
    /// The log index of the last membership change.
    pub changed: u64,
    /// The cluster version.
    pub version: u32,
    /// The generation of the archive.
    pub generation: Generation,
    /// The revision of its state.
    pub revision: i64,
    /// No later entry that it has applied is a write.
    pub last_write: u64,
    /// The last entry that has marked the time of earlier writes.
    pub last_mark: u64,
    /// The bytes of all its writes since it was opened.
    pub written_size: u64,
    /// The number of voters that was set at run time.
    pub voters: Option<usize>,
    /// Its consensus.
    pub consensus: ConsensusView,
    /// The last health report of a leader.
    pub health: Option<HealthView>,
    /// Whether none of the replica's requests goes through the member.
    pub is_detached: bool,
    /// Whether its own disk has no room for further writes.
    pub lacks_room: bool,
}

/// A member in the replicated state.
#[derive(Clone, Debug)]
pub struct RecordedMember {
    /// What reports say about it.
    pub known: KnownMember,
    /// The voter that is removed when this learner is promoted; 0 for none.
    pub replaces: u64,
    /// Whether the health report shows it alive, and close enough to the leader to vote.
    pub is_caught_up: bool,
}

/// The consensus of a running member.
#[derive(Clone, Debug)]
pub struct ConsensusView {
    /// The latest term that it has seen.
    pub term: Term,
    /// The leader of that term, if it knows one.
    pub leader: Option<MemberId>,
    /// The last entry that it has applied.
    pub applied: LogPosition,
    /// The last entry of its log.
    pub log_last: LogIndex,
    /// The voters that count at present. They follow the recorded members in steps.
    pub membership: Arc<Membership>,
    /// How long its oldest unfinished write to the log has taken.
    pub writing_for: Option<Duration>,
}

/// A leader's health report, and how far it can be trusted.
#[derive(Clone, Debug)]
pub struct HealthView {
    /// The report.
    pub report: Arc<HealthReport>,
    /// Whether it is so recent that the leader counts as alive.
    pub is_leader_alive: bool,
    /// Whether it is so recent that it shows which members are alive.
    pub is_fresh: bool,
}

/// Whether the requests of a remote client reach a member with a leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RemotePath {
    /// The client has a connection to a member.
    Works,
    /// The client has found no such member yet.
    Unreachable(String),
    /// A member refuses it, or its request has failed in another way.
    Fails(String),
}

/// Why a member does not run, with the cause for people.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DataFault {
    /// The cluster has removed it.
    Removed,
    /// Its data are damaged, or the cluster refuses them.
    Rejected(String),
    /// It has committed entries that the leader lacks.
    Diverged(String),
    /// Another attempt may succeed.
    Other(String),
}

/// Work on the archive. A listing follows each.
#[derive(Clone, PartialEq, Debug)]
pub enum ArchiveTask {
    /// Lists the objects of the archive.
    List,
    /// Writes, reads and deletes an object.
    Probe,
    /// Creates this claim of a generation, unless its name is taken.
    Claim(Claim),
    /// Creates this seal, unless its name is taken.
    Seal(SegmentHead),
    /// Writes a backup of the member.
    Backup {
        /// The generation that the backup belongs to.
        generation: u64,
        /// Why it is written.
        kind: BackupKind,
    },
    /// Reads the objects of this plan, and reports damage.
    Verify(RestorePlan),
    /// Fills the empty folder with a cluster of this replica, which is empty without a plan.
    Restore(Option<RestorePlan>, Continuation),
}

/// Why a backup is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackupKind {
    /// Nothing waits for it.
    Periodic,
    /// A stop or a lease waits for it as the base of a chain.
    Awaited,
}

/// The result of a task, and of the listing after it.
#[derive(Debug)]
pub struct ArchiveOutcome {
    /// The result of the task.
    pub result: Result<(), ArchiveFault>,
    /// The backup that it has written, with its last entry, even if it has failed afterwards.
    pub backup: Option<(BackupName, u64)>,
    /// The way by which it has restored a cluster.
    pub restored: Option<Inheritance>,
    /// The result of the listing.
    pub catalog: Result<Catalog, String>,
    /// Why no key opens the newest data of the catalog.
    pub key_fault: Option<String>,
}

/// Why a task has failed.
#[derive(Debug)]
pub struct ArchiveFault {
    /// The cause, for people.
    pub cause: String,
    /// What is wrong with the objects that the store has delivered.
    pub damage: Option<Damage>,
}

/// The part of a plan that cannot be restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Damage {
    /// The backup does not pass its checks.
    Backup,
    /// The segments after the backup do not lead to the end.
    Log,
}

impl MemberView {
    pub(crate) fn member(&self, id: u64) -> Option<&RecordedMember> {
        self.members.iter().find(|member| member.known.id == id)
    }

    pub(crate) fn has_member(&self, id: u64) -> bool {
        self.member(id).is_some()
    }

    /// Returns whether the cluster has a version at which this release writes data.
    pub(crate) fn takes_writes(&self) -> bool {
        self.version >= COMMANDS_VERSION_MIN
    }

    /// Returns whether it has applied an entry of the present term, and so all that are committed.
    pub(crate) fn has_applied_in_term(&self) -> bool {
        self.consensus.applied.term == self.consensus.term
    }

    /// Returns whether the last membership change is complete, and known to a quorum.
    pub(crate) fn is_settled(&self) -> bool {
        let known_change = self.health.as_ref().and_then(|health| health.report.known_change);
        self.has_applied_in_term()
            && known_change.is_some_and(|known| known.get() >= self.changed)
            && !self.consensus.membership.is_joint()
            && self.counts_recorded_voters()
    }

    /// Returns whether consensus has reached the voters that the state has recorded.
    pub(crate) fn counts_recorded_voters(&self) -> bool {
        let recorded = self.members.iter().map(|member| &member.known);
        let recorded = recorded.filter(|member| member.is_voter).map(|member| member.id);
        self.consensus.membership.voters().map(MemberId::get).eq(recorded)
    }
}
