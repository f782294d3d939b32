//! What replicas send each other in contact requests, and what each records; see
//! `docs/wire_format.md`.

use std::cmp::Reverse;
use std::path::PathBuf;

use bytes::Bytes;
use prost::Message as _;

use crate::config::cluster::Cluster;
use crate::data::join::JoinResponse;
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
    /// The replica which has shown that its data are an old copy.
    #[prost(message, optional, tag = "26")]
    pub(crate) newer: Option<NewerReplica>,
    /// The milliseconds of the write to its log that is stuck, or else of the longest recent one;
    /// the largest number for a full disk.
    #[prost(uint32, tag = "27")]
    pub(crate) write_ms: u32,
    /// The last starts of its member, from the oldest.
    #[prost(message, repeated, tag = "28")]
    pub(crate) starts: Vec<MemberStart>,
}

/// A replica with newer data than an old copy.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct NewerReplica {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// The file by which the operator asks to continue from it; empty for none.
    #[prost(string, tag = "2")]
    pub(crate) order: String,
    /// The start of the old copy's member that it has recorded.
    #[prost(message, optional, tag = "3")]
    pub(crate) start: Option<MemberStart>,
    /// Its [`Report::term`] and [`Report::index`].
    #[prost(uint64, tag = "4")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) index: u64,
}

/// One start of a member.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct MemberStart {
    /// Its incarnation, which a copy of the folder repeats.
    #[prost(uint64, tag = "1")]
    pub(crate) incarnation: u64,
    /// Its random boot id.
    #[prost(fixed64, tag = "2")]
    pub(crate) boot_id: u64,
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
    /// Its last start that the state has recorded.
    #[prost(message, optional, tag = "5")]
    pub(crate) start: Option<MemberStart>,
    /// The last committed entry that it is known to have had; 0 while a leader checks that.
    #[prost(uint64, tag = "6")]
    pub(crate) acknowledged: u64,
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
    /// The last starts of its member, from the oldest.
    #[prost(message, repeated, tag = "5")]
    pub(crate) starts: Vec<MemberStart>,
    /// [`Report::term`] and [`Report::index`] of diverged data, which are not opened again.
    #[prost(uint64, tag = "6")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "7")]
    pub(crate) index: u64,
}

/// The term, the index, and the name, which decides between equal data.
type Recency<'a> = (u64, u64, Reverse<(usize, &'a str)>);

impl NewerReplica {
    /// Returns its [`Report::recency`].
    pub(crate) fn recency(&self) -> Recency<'_> {
        (self.term, self.index, Reverse(rank(&self.name)))
    }
}

impl ReplicaNote {
    /// Returns the incarnation and the boot id of each recorded start.
    pub(crate) fn starts(&self) -> Vec<(u64, u64)> {
        self.starts.iter().map(|start| (start.incarnation, start.boot_id)).collect()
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

    /// Returns whether it has data that could be opened.
    pub(crate) fn has_data(&self) -> bool {
        match self.state() {
            DataState::Diverged => true,
            DataState::Rejected => self.newer.is_some(),
            _ => self.proves_cluster(),
        }
    }

    /// Returns the last start of a member that its state has recorded.
    pub(crate) fn start_of(&self, id: u64) -> Option<MemberStart> {
        self.members.iter().find(|member| member.id == id)?.start
    }

    /// Returns whether its member had a start that its folder has not made.
    pub(crate) fn has_missed(&self, start: MemberStart) -> bool {
        let is_twin = |own: &MemberStart| own.incarnation == start.incarnation && *own != start;
        self.starts.last().is_some_and(|last| last.incarnation < start.incarnation)
            || self.starts.iter().any(is_twin)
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
