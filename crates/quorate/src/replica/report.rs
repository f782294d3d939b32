//! What replicas send each other in contact requests, and what each records; see
//! `docs/wire_format.md`.

use std::cmp::Reverse;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::generation::Generation;
use quorate_types::lineage::{Era, LineageRecord, Relation};

use crate::config::cluster::Cluster;
use crate::data::join::JoinResponse;
use crate::member::roles::final_stops::Tenure;
use crate::member::roles::rank;

/// What a replica says about itself, in its requests and in its responses.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Report {
    /// A random number, drawn whenever the replica is without data again. It becomes its member id.
    #[prost(fixed64, tag = "1")]
    pub(crate) nonce: u64,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    #[prost(string, tag = "3")]
    pub(crate) address: String,
    #[prost(string, tag = "4")]
    pub(crate) zone: String,
    /// The cluster whose data it holds, or that it remembers; 0 for none.
    #[prost(fixed64, tag = "5")]
    pub(crate) cluster: u64,
    /// The clusters that this one has continued.
    #[prost(fixed64, repeated, tag = "6")]
    pub(crate) predecessors: Vec<u64>,
    /// The member whose data it holds; 0 for none.
    #[prost(fixed64, tag = "7")]
    pub(crate) member: u64,
    #[prost(enumeration = "DataState", tag = "8")]
    pub(crate) state: i32,
    /// The address of the leader that its member hears; empty for none.
    #[prost(string, tag = "9")]
    pub(crate) leader: String,
    /// The term of the last entry that its member has applied.
    #[prost(uint64, tag = "10")]
    pub(crate) term: u64,
    /// The last index of its log.
    #[prost(uint64, tag = "11")]
    pub(crate) index: u64,
    #[prost(message, repeated, tag = "12")]
    pub(crate) members: Vec<KnownMember>,
    /// The index of the last membership change that it knows; 0 unless it is among those members.
    #[prost(uint64, tag = "13")]
    pub(crate) changed: u64,
    /// The replicas with which it has agreed to bootstrap, ordered by nonce.
    #[prost(message, repeated, tag = "14")]
    pub(crate) pact: Vec<KnownMember>,
    /// The running members that have contacted it within the last seconds.
    #[prost(fixed64, repeated, tag = "15")]
    pub(crate) heard: Vec<u64>,
    #[prost(bool, tag = "16")]
    pub(crate) is_leaving: bool,
    /// Whether none of its requests goes through its member, until the membership changes again.
    #[prost(bool, tag = "17")]
    pub(crate) is_detached: bool,
    /// What the leader says to the replica that has asked.
    #[prost(message, optional, boxed, tag = "18")]
    pub(crate) verdict: Option<Box<Verdict>>,
    /// The cluster from whose data or backup a tool has made its member; 0 for none.
    #[prost(fixed64, tag = "19")]
    pub(crate) origin: u64,
    /// Whether the disk of its member is full or stuck.
    #[prost(bool, tag = "20")]
    pub(crate) is_impaired: bool,
    /// The file by which the operator asks to continue from it; empty for none.
    #[prost(string, tag = "21")]
    pub(crate) order: String,
    /// The number of voters with which it would create a cluster.
    #[prost(uint32, tag = "24")]
    pub(crate) voters: u32,
    /// Whether it has recorded that its cluster exists, even if it has none of the data.
    #[prost(bool, tag = "25")]
    pub(crate) is_witness: bool,
    /// While it has no leader: the replica with the newest committed entry that its log lacks.
    #[prost(message, optional, tag = "26")]
    pub(crate) newer: Option<NewerReplica>,
    /// The milliseconds of the write to its log that is stuck, or else of the longest recent one;
    /// the largest number for a full disk.
    #[prost(uint32, tag = "27")]
    pub(crate) write_ms: u32,
    /// The end of its member's history.
    #[prost(message, optional, tag = "29")]
    pub(crate) tip: Option<Era>,
    /// Whether its member runs, but cannot serve.
    #[prost(bool, tag = "30")]
    pub(crate) is_behind: bool,
    /// Whether its member has not even got the entry that has added it.
    #[prost(bool, tag = "31")]
    pub(crate) is_half_fetched: bool,
    /// The name of its service, which may be empty, and former ones. Release 0.1.2 sends none.
    #[prost(string, repeated, tag = "32")]
    pub(crate) services: Vec<String>,
    /// While a name does not resolve: what it knows of the members and of itself.
    #[prost(message, repeated, tag = "33")]
    pub(crate) records: Vec<NotedAddress>,
    /// The milliseconds since its start; 0 from release 0.1.2.
    #[prost(uint64, tag = "34")]
    pub(crate) age_ms: u64,
    /// Its age when it was first ready.
    #[prost(uint64, optional, tag = "35")]
    pub(crate) ready_ms: Option<u64>,
    /// Whether an earlier process has used its folder.
    #[prost(bool, tag = "36")]
    pub(crate) is_restarted: bool,
    /// Whether its folder ends with it.
    #[prost(bool, tag = "37")]
    pub(crate) is_without_volume: bool,
    /// How much of the time for its shutdown is over.
    #[prost(uint32, tag = "38")]
    pub(crate) grace_used_percent: u32,
    /// The latest generation of its cluster that it knows.
    #[prost(message, required, tag = "39")]
    pub(crate) generation: Generation,
    /// Whether it would start from the archive unless a replica with a lower address does.
    #[prost(bool, tag = "40")]
    pub(crate) may_restore: bool,
    /// Whether it has begun to.
    #[prost(bool, tag = "41")]
    pub(crate) is_restoring: bool,
    /// Whether its application has claimed work, which it needs a quorum to end.
    #[prost(bool, tag = "42")]
    pub(crate) has_work: bool,
    /// Whether its shutdown waits for that.
    #[prost(bool, tag = "43")]
    pub(crate) is_finishing: bool,
}

/// A replica with newer data.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct NewerReplica {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// The file by which the operator asks to continue from it; empty for none.
    #[prost(string, tag = "2")]
    pub(crate) order: String,
    /// Its [`Report::term`] and [`Report::index`].
    #[prost(uint64, tag = "4")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) index: u64,
}

/// The state of a replica's data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum DataState {
    Empty = 0,
    /// Its member is not open at present.
    Closed = 1,
    Running = 2,
    /// They are damaged or an old copy, or the cluster refuses them.
    Rejected = 3,
    /// They have committed entries that the leader lacks.
    Diverged = 4,
}

/// A member, or a replica of a pact with its nonce as id.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct KnownMember {
    #[prost(fixed64, tag = "1")]
    pub(crate) id: u64,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    #[prost(string, tag = "3")]
    pub(crate) address: String,
    #[prost(bool, tag = "4")]
    pub(crate) is_voter: bool,
}

/// What the leader wants of one replica.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Verdict {
    /// The nonce of that replica.
    #[prost(fixed64, tag = "1")]
    pub(crate) nonce: u64,
    /// The member that it has to open with empty data.
    #[prost(message, optional, tag = "2")]
    pub(crate) admission: Option<JoinResponse>,
    /// Its member was removed.
    #[prost(bool, tag = "3")]
    pub(crate) is_removed: bool,
    /// Its member will be removed once it is detached.
    #[prost(bool, tag = "4")]
    pub(crate) detaches: bool,
    /// It may complete its shutdown.
    #[prost(bool, tag = "5")]
    pub(crate) may_stop: bool,
    /// The cluster lacks a member, so it may soon be admitted.
    #[prost(bool, tag = "6")]
    pub(crate) is_needed: bool,
    /// The time until its next report, in milliseconds.
    #[prost(uint32, tag = "7")]
    pub(crate) pause_ms: u32,
    /// A replica of a second cluster; empty for none.
    #[prost(string, tag = "8")]
    pub(crate) rival: String,
    /// A replica whose data have diverged; empty for none.
    #[prost(string, tag = "9")]
    pub(crate) diverged: String,
    /// Its disk is full or stuck, and other members can serve its requests.
    #[prost(bool, tag = "10")]
    pub(crate) is_bypassed: bool,
    /// The file by which the operator asks to continue from the diverged replica.
    #[prost(string, tag = "11")]
    pub(crate) diverged_order: String,
    /// The tip that it has reported, and what that is to the leader's history.
    #[prost(message, optional, tag = "12")]
    pub(crate) tip: Option<Era>,
    #[prost(enumeration = "Relation", tag = "13")]
    pub(crate) relation: i32,
    /// The leader's last eras, unless they agree with that tip.
    #[prost(message, optional, tag = "14")]
    pub(crate) lineage: Option<LineageRecord>,
    /// It must not become ready yet.
    #[prost(bool, tag = "15")]
    pub(crate) is_held: bool,
    #[prost(message, optional, tag = "16")]
    pub(crate) archive: Option<ArchiveHealth>,
    /// The cluster is about to take no more writes, so a stopping replica gives its work back.
    #[prost(bool, tag = "17")]
    pub(crate) ends_work: bool,
}

/// What the leader knows of the archive.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ArchiveHealth {
    /// The seconds since the newest backup.
    #[prost(uint64, optional, tag = "1")]
    pub(crate) age_seconds: Option<u64>,
    /// What is wrong, for people.
    #[prost(string, optional, tag = "2")]
    pub(crate) fault: Option<String>,
    /// Whether the leader can read the archive and its backups, whatever else fails.
    #[prost(bool, tag = "3")]
    pub(crate) is_readable: bool,
}

/// What a replica records beside its member's data.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReplicaNote {
    /// The cluster that it knows to exist; 0 for none.
    #[prost(fixed64, tag = "1")]
    pub(crate) cluster: u64,
    #[prost(fixed64, repeated, tag = "2")]
    pub(crate) predecessors: Vec<u64>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) pact: Vec<KnownMember>,
    /// Whether its data have diverged. They are then never deleted.
    #[prost(bool, tag = "4")]
    pub(crate) is_diverged: bool,
    /// [`Report::term`] and [`Report::index`] of diverged data, which are not opened again.
    #[prost(uint64, tag = "6")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "7")]
    pub(crate) index: u64,
    /// The tip of diverged or rejected data.
    #[prost(message, optional, tag = "8")]
    pub(crate) tip: Option<Era>,
    /// The members and then this replica, for a start during an outage of the DNS.
    #[prost(message, repeated, tag = "9")]
    pub(crate) addresses: Vec<NotedAddress>,
    /// The service that has these addresses.
    #[prost(string, tag = "10")]
    pub(crate) service: String,
    /// The latest generation of that cluster that it knows.
    #[prost(message, required, tag = "11")]
    pub(crate) generation: Generation,
    /// Whether its data are those of a restore that has not ended.
    #[prost(bool, tag = "12")]
    pub(crate) is_restoring: bool,
}

/// An address, with the last good records of its name.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct NotedAddress {
    #[prost(string, tag = "1")]
    pub(crate) address: String,
    #[prost(string, repeated, tag = "2")]
    pub(crate) records: Vec<String>,
}

/// The term, the index, and the name, which decides between equal data.
type Recency<'a> = (u64, u64, Reverse<(usize, &'a str)>);

impl NewerReplica {
    /// Returns its [`Report::recency`].
    pub(crate) fn recency(&self) -> Recency<'_> {
        (self.term, self.index, Reverse(rank(&self.name)))
    }
}

impl Report {
    /// Returns the bytes of a request or response.
    pub(crate) fn to_bytes(&self) -> Bytes {
        let mut bytes = vec![MARK];
        self.encode(&mut bytes).expect("a vector grows");
        bytes.into()
    }

    /// Returns whether a contact request is a report.
    pub(crate) fn is_one(bytes: &[u8]) -> bool {
        bytes.first() == Some(&MARK)
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        let report = bytes.strip_prefix(&[MARK]).and_then(|body| Self::decode(body).ok());
        let report = report.filter(|report| report.nonce != 0 && !report.address.is_empty());
        report.ok_or_else(|| "malformed report of a replica".to_owned())
    }

    /// Returns whether `other` is a replica of the same service. A renamed one has the id of the
    /// cluster. So has a clone, but that is not `listed`, and the leader refuses its member.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M422))]
    pub(crate) fn is_of_service(&self, other: &Self, listed: &[String]) -> bool {
        let is_close = || {
            !self.leader.is_empty() && self.leader == other.leader
                || listed.contains(&other.address)
        };
        let is_unnamed =
            other.services.is_empty() || self.services.first().is_none_or(String::is_empty);
        is_unnamed
            || self.services.iter().any(|it| other.services.contains(it))
            || self.cluster != 0 && self.cluster == other.cluster && is_close()
    }

    /// Returns what still holds once its folder is empty.
    pub(crate) fn without_data(self) -> Self {
        Self {
            address: self.address,
            zone: self.zone,
            is_leaving: self.is_leaving,
            order: self.order,
            services: self.services,
            ready_ms: self.ready_ms,
            is_restarted: self.is_restarted,
            is_without_volume: self.is_without_volume,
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
            served: self.ready_ms.map(|at| age.saturating_sub(Duration::from_millis(at))),
            unheard: after,
            is_restarted: self.is_restarted,
            template: template_of(&self.name).map(str::to_owned),
        }
    }

    pub(crate) fn is_voter(&self) -> bool {
        self.members.iter().any(|it| it.id == self.member && it.is_voter)
    }

    pub(crate) fn leads(&self) -> bool {
        self.leader == self.address
    }

    /// Returns whether its cluster has ever had a leader, as far as it knows.
    pub(crate) fn proves_cluster(&self) -> bool {
        self.member != 0 && self.index > 0
    }

    /// Orders the data of one history from the oldest, in the same way on all replicas.
    pub(crate) fn recency(&self) -> Recency<'_> {
        (self.term, self.index, Reverse(rank(&self.name)))
    }

    /// Returns whether a cluster could continue from its data.
    pub(crate) fn has_usable_data(&self) -> bool {
        matches!(self.state(), DataState::Running | DataState::Diverged)
            && self.proves_cluster()
            && !self.is_half_fetched
    }

    /// Returns whether `holds` is true for the ids of a quorum of the voters that it knows.
    pub(crate) fn is_quorum(&self, holds: impl Fn(u64) -> bool) -> bool {
        let voters = || self.members.iter().filter(|member| member.is_voter);
        voters().filter(|voter| holds(voter.id)).count() > voters().count() / 2
    }

    /// Returns whether it has taken over from `member` without that member's data.
    pub(crate) fn supersedes(&self, member: &KnownMember) -> bool {
        match self.state() {
            DataState::Empty => {
                let is_there = self.name == member.name || self.address == member.address;
                is_there && self.nonce != member.id && self.pact.is_empty()
            }
            DataState::Rejected => self.member == member.id,
            _ => false,
        }
    }
}

/// Returns the part of a pod's name that the pods of one version of a Kubernetes Deployment share.
fn template_of(name: &str) -> Option<&str> {
    let (template, suffix) = name.rsplit_once('-')?;
    let (_, hash) = template.rsplit_once('-')?;
    let is_hash =
        (8..=10).contains(&hash.len()) && hash.bytes().all(|it| b"456789bcdf".contains(&it));
    (is_hash && suffix.len() == 5).then_some(template)
}

/// Returns the path in a field that is empty for none.
pub(crate) fn path_of(field: &str) -> Option<PathBuf> {
    (!field.is_empty()).then(|| field.into())
}

/// Returns the cluster that the replicas of a pact bootstrap.
pub(crate) fn cluster_of(pact: &[KnownMember]) -> Cluster {
    let nonces: Vec<String> = pact.iter().map(|seat| format!("{:016x}", seat.id)).collect();
    let cluster = Cluster::new(nonces.join("-"));
    pact.iter().fold(cluster, |cluster, seat| cluster.member(&seat.name, &seat.address))
}

/// The first byte of a report. Neither a protobuf message nor a probe begins so.
const MARK: u8 = 1;
