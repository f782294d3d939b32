//! What a replica says about itself, in its requests and in its responses.
//!
//! `wire.rs` has the format. Ids of clusters and members are 0 for none.

pub(crate) mod admission;
pub(crate) mod verdict;
mod wire;

use std::cmp::Reverse;
use std::path::PathBuf;
use std::time::Duration;

use quorate_kv_api::generation::Generation;
use quorate_types::lineage::Era;

pub(crate) use self::wire::is_report;
use crate::deadlines::{Milestone, StopProgress};
use crate::note::NotedAddress;
use crate::roles::tenure::{Tenure, template_of};
use crate::roles::{is_quorum, rank};

/// What a replica says about itself.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Report {
    // Its settings.
    pub(crate) name: String,
    pub(crate) address: String,
    pub(crate) zone: String,
    /// The name of its service, which may be empty, and former ones. Release 0.1.2 sends none.
    pub(crate) services: Vec<String>,
    /// The file by which the operator asks to continue from this replica; empty for none.
    pub(crate) order: String,
    /// The number of voters with which it would create a cluster.
    pub(crate) voters: u32,
    /// Whether its folder ends with it.
    pub(crate) is_without_volume: bool,
    /// Whether its settings let the replicas give up data without an order.
    pub(crate) may_lose_data: bool,
    /// The id of its archive; 0 for none.
    pub(crate) archive_id: u32,
    /// The lease that it asks for; 0 for none.
    pub(crate) lease_seconds: u32,

    // Its process.
    /// The milliseconds since its start; 0 from release 0.1.2.
    pub(crate) age_ms: u64,
    /// Its age when it was first ready in this cluster.
    pub(crate) ready_ms: Option<u64>,
    /// Whether an earlier process has used its folder.
    pub(crate) is_restarted: bool,
    /// `None` until it begins to hand over.
    pub(crate) stop: Option<StopProgress>,
    pub(crate) work: Work,
    pub(crate) restore: RestoreStage,
    pub(crate) ability: ArchiveAbility,

    // What it knows of its cluster.
    /// The cluster whose data it holds, or that it remembers.
    pub(crate) cluster: u64,
    /// Whether it has recorded that its cluster exists, even if it has none of the data.
    pub(crate) is_witness: bool,
    /// The clusters that this one has continued.
    pub(crate) predecessors: Vec<u64>,
    /// The entry up to which it has the log of the last of them; 0 if that is unknown.
    pub(crate) continued_index: u64,
    /// The latest generation of the archive that it knows its cluster to be in.
    pub(crate) generation: Generation,
    /// The highest revision that it knows its cluster to have; 0 unless it may lose data.
    pub(crate) revision: i64,
    pub(crate) members: Vec<KnownMember>,
    /// The index of the last membership change that it knows; 0 unless it is among those members.
    pub(crate) changed: u64,
    /// The replicas with which it has agreed to bootstrap, ordered by nonce.
    pub(crate) pact: Vec<KnownMember>,
    /// The running members without a leader whose reports it has got within the last seconds.
    pub(crate) heard: Vec<u64>,
    /// While a name does not resolve: the IP addresses that it knows of the members and of itself.
    pub(crate) records: Vec<NotedAddress>,

    // Its data. While its member does not run, these are the last values that were seen.
    pub(crate) state: DataState,
    /// A random number, drawn whenever the replica is without data again. It becomes its member id.
    pub(crate) nonce: u64,
    /// The member whose data it holds.
    pub(crate) member: u64,
    /// The cluster from whose data or backup a tool has made that member.
    pub(crate) origin: u64,
    /// The term of the last entry that the member has applied.
    pub(crate) term: u64,
    /// The last index of the member's log.
    pub(crate) index: u64,
    /// The end of the member's lineage.
    pub(crate) tip: Option<Era>,
    /// Whether the member has not even got the entry that has added it.
    pub(crate) is_half_fetched: bool,
    pub(crate) disk: DiskHealth,
}

/// The state of a replica's data.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) enum DataState {
    #[default]
    Empty,
    /// The folder is not read yet, or its member is not open at present.
    Closed,
    Running(MemberActivity),
    /// The data are damaged or an old copy, or the cluster refuses them.
    Rejected {
        /// The replica whose data show that these are an old copy. Only release 0.1.2 says so here.
        newer: Option<NewerReplica>,
    },
    /// The data have committed entries that the leader lacks.
    Diverged,
}

/// What only a running member can say.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct MemberActivity {
    pub(crate) contact: LeaderContact,
    /// Whether the member cannot serve.
    pub(crate) is_behind: bool,
    /// Whether no request of the replica goes through the member, until the membership changes.
    pub(crate) is_detached: bool,
}

/// Whether a running member hears a leader.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) enum LeaderContact {
    /// It hears the leader at this address, which may be its own.
    Hears(String),
    #[default]
    Lost,
    /// It hears none, and elects no log without the committed entries of this replica.
    Awaits(NewerReplica),
}

/// Whether the application of a replica has claimed jobs, which it needs a quorum to end.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Work {
    #[default]
    Idle,
    Claimed,
    /// The replica has its stop signal, and waits for the handlers.
    Finishing,
}

/// How far a replica is with a start from the archive, or from its own data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum RestoreStage {
    #[default]
    Idle,
    /// It will restore, unless a replica with a lower address does.
    Offered,
    Running,
}

/// Whether a replica could keep the archive of its cluster up to date.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum ArchiveAbility {
    /// It needs no archive, or is of a release that does not say.
    Unstated = 0,
    /// It has no result of a probe, or none since the leader began to fail.
    Untested = 1,
    Able = 2,
    Unable = 3,
}

/// How well a member's disk takes writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DiskHealth {
    /// With the milliseconds of the longest recent write to the log.
    Working(u32),
    /// With the milliseconds that the present write has taken; 0 if the replica does not say.
    Stuck(u32),
    Full,
}

/// A replica with newer data.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct NewerReplica {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// Its [`Report::order`].
    #[prost(string, tag = "2")]
    pub(crate) order: String,
    /// Its [`Report::term`].
    #[prost(uint64, tag = "4")]
    pub(crate) term: u64,
    /// Its [`Report::index`].
    #[prost(uint64, tag = "5")]
    pub(crate) index: u64,
}

/// A member, or a replica of a pact with its nonce as id.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KnownMember {
    /// Its id.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Its addresses, separated by commas.
    #[prost(string, tag = "3")]
    pub address: String,
    /// Whether it votes.
    #[prost(bool, tag = "4")]
    pub is_voter: bool,
}

/// Orders the data of one lineage from the oldest, in the same way on all replicas.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Recency<'a> {
    term: u64,
    index: u64,
    /// The first name wins between equal data.
    name: Reverse<(usize, &'a str)>,
}

impl Default for DiskHealth {
    fn default() -> Self {
        Self::Working(0)
    }
}

impl DiskHealth {
    pub(crate) fn is_impaired(self) -> bool {
        !matches!(self, Self::Working(_))
    }

    /// Returns the milliseconds that a write takes.
    pub(crate) fn write_ms(self) -> u32 {
        match self {
            Self::Working(write_ms) | Self::Stuck(write_ms) => write_ms,
            Self::Full => u32::MAX,
        }
    }
}

impl NewerReplica {
    pub(crate) fn recency(&self) -> Recency<'_> {
        Recency { term: self.term, index: self.index, name: Reverse(rank(&self.name)) }
    }
}

impl Report {
    pub(crate) fn is_empty(&self) -> bool {
        self.state == DataState::Empty
    }

    pub(crate) fn is_running(&self) -> bool {
        self.activity().is_some()
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.is_some()
    }

    /// Returns whether its stop has reached a milestone.
    pub(crate) fn has_reached(&self, milestone: Milestone) -> bool {
        self.stop.is_some_and(|stop| stop.has_reached(milestone))
    }

    pub(crate) fn is_restoring(&self) -> bool {
        self.restore == RestoreStage::Running
    }

    pub(crate) fn has_been_ready(&self) -> bool {
        self.ready_ms.is_some()
    }

    pub(crate) fn has_member(&self) -> bool {
        self.member != 0
    }

    pub(crate) fn knows_cluster(&self) -> bool {
        self.cluster != 0
    }

    /// Returns the id of the member that it is, or would become.
    pub(crate) fn member_or_nonce(&self) -> u64 {
        if self.has_member() { self.member } else { self.nonce }
    }

    pub(crate) fn activity(&self) -> Option<&MemberActivity> {
        if let DataState::Running(activity) = &self.state { Some(activity) } else { None }
    }

    pub(crate) fn activity_mut(&mut self) -> Option<&mut MemberActivity> {
        if let DataState::Running(activity) = &mut self.state { Some(activity) } else { None }
    }

    /// Returns the address of the leader that its member hears.
    pub(crate) fn leader(&self) -> Option<&str> {
        match &self.activity()?.contact {
            LeaderContact::Hears(address) => Some(address),
            LeaderContact::Lost | LeaderContact::Awaits(_) => None,
        }
    }

    pub(crate) fn hears_leader(&self) -> bool {
        self.leader().is_some()
    }

    pub(crate) fn leads(&self) -> bool {
        self.leader() == Some(&self.address)
    }

    /// Returns the replica with the newest committed entry that the log of its member lacks.
    pub(crate) fn awaited_replica(&self) -> Option<&NewerReplica> {
        match &self.state {
            DataState::Running(MemberActivity {
                contact: LeaderContact::Awaits(newer), ..
            }) => Some(newer),
            DataState::Rejected { newer } => newer.as_ref(),
            _ => None,
        }
    }

    /// Returns whether its member runs, but cannot serve.
    pub(crate) fn is_behind(&self) -> bool {
        self.activity().is_some_and(|activity| activity.is_behind)
    }

    pub(crate) fn is_detached(&self) -> bool {
        self.activity().is_some_and(|activity| activity.is_detached)
    }

    /// Returns the voters that it knows.
    pub(crate) fn known_voters(&self) -> impl Iterator<Item = &KnownMember> {
        self.members.iter().filter(|member| member.is_voter)
    }

    /// Returns whether it knows a member with this id.
    pub(crate) fn knows_member(&self, id: u64) -> bool {
        self.members.iter().any(|member| member.id == id)
    }

    pub(crate) fn is_voter(&self) -> bool {
        self.known_voters().any(|voter| voter.id == self.member)
    }

    /// Returns whether `holds` is true for the ids of a quorum of the voters that it knows.
    pub(crate) fn is_quorum(&self, holds: impl Fn(u64) -> bool) -> bool {
        let count = self.known_voters().filter(|voter| holds(voter.id)).count();
        is_quorum(count, self.known_voters().count())
    }

    /// Returns whether its cluster has ever had a leader, as far as its data show.
    pub(crate) fn proves_cluster(&self) -> bool {
        self.has_member() && self.index > 0
    }

    /// Returns whether a cluster could continue from its data.
    pub(crate) fn has_usable_data(&self) -> bool {
        matches!(self.state, DataState::Running(_) | DataState::Diverged)
            && self.proves_cluster()
            && !self.is_half_fetched
    }

    pub(crate) fn recency(&self) -> Recency<'_> {
        Recency { term: self.term, index: self.index, name: Reverse(rank(&self.name)) }
    }

    /// Returns whether this is the replica of `member`, and has lost that member's data.
    pub(crate) fn supersedes(&self, member: &KnownMember) -> bool {
        match self.state {
            DataState::Empty => {
                let is_same_replica = self.name == member.name || self.address == member.address;
                // An empty replica may also be about to open that very member.
                is_same_replica && self.nonce != member.id && self.pact.is_empty()
            }
            DataState::Rejected { .. } => self.member == member.id,
            DataState::Closed | DataState::Running(_) | DataState::Diverged => false,
        }
    }

    /// Returns whether `other` is a replica of the same service.
    ///
    /// A renamed replica has the id of the cluster. So has a clone, but that is not `listed`, and
    /// follows another leader.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M422))]
    pub(crate) fn is_of_service(&self, other: &Self, listed: &[String]) -> bool {
        let is_unnamed =
            other.services.is_empty() || self.services.first().is_none_or(String::is_empty);
        if is_unnamed || self.services.iter().any(|name| other.services.contains(name)) {
            return true;
        }
        let has_same_cluster = self.knows_cluster() && self.cluster == other.cluster;
        let has_same_leader = self.hears_leader() && self.leader() == other.leader();
        has_same_cluster && (has_same_leader || listed.contains(&other.address))
    }

    /// Returns what still holds once its folder is empty.
    pub(crate) fn without_data(self) -> Self {
        Self {
            address: self.address,
            zone: self.zone,
            services: self.services,
            order: self.order,
            is_without_volume: self.is_without_volume,
            may_lose_data: self.may_lose_data,
            archive_id: self.archive_id,
            lease_seconds: self.lease_seconds,
            ability: self.ability,
            ready_ms: self.ready_ms,
            is_restarted: self.is_restarted,
            stop: self.stop,
            generation: self.generation,
            ..Self::default()
        }
    }

    /// Returns how long its replica has run, so long `after` the report.
    pub(crate) fn tenure(&self, after: Duration) -> Tenure {
        if self.age_ms == 0 {
            return Tenure::default();
        }
        let age = Duration::from_millis(self.age_ms) + after;
        Tenure {
            age,
            served: self.ready_ms.map(|ready| age.saturating_sub(Duration::from_millis(ready))),
            unheard: after,
            is_restarted: self.is_restarted,
            template: template_of(&self.name).map(str::to_owned),
        }
    }
}

/// Returns the path in a field that is empty for none.
pub(crate) fn path_of(field: &str) -> Option<PathBuf> {
    (!field.is_empty()).then(|| field.into())
}
