//! What a member says about itself when another one asks. That needs no leader, so the console can
//! show which members run while there is no quorum.
//!
//! For the crates of this workspace; applications must not use these items.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use quorate_kv_api::Member as MemberRecord;
use quorate_supervisor::internal::ReplicaOutlook;
use quorate_transport::{Transport, TransportError};
use quorate_types::MemberId;

use crate::client::base::status::Status;
use crate::client::base::work_report::WorkBoard;
use crate::member::Member;
use crate::member::monitoring::problems::{Problem, ReplicaHealth};
use crate::member::remote::ClientHost;
use crate::{Config, Operator, address};

/// The response to an inquiry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MemberProfile {
    /// The id of the member.
    #[prost(fixed64, tag = "1")]
    pub member: u64,
    /// The leader that it hears; 0 for none.
    #[prost(fixed64, tag = "2")]
    pub leader: u64,
    /// The last log entry that it has applied.
    #[prost(uint64, tag = "3")]
    pub applied: u64,
    /// Its zone.
    #[prost(string, optional, tag = "4")]
    pub zone: Option<String>,
    /// The connections of remote clients; `None` if it serves none.
    #[prost(uint32, optional, tag = "5")]
    pub clients: Option<u32>,
    /// What its replica adds.
    #[prost(message, optional, tag = "6")]
    pub outlook: Option<ReplicaOutlook>,
    /// Whether its own disk is too full for writes, or for the state of the others.
    #[prost(bool, tag = "7")]
    pub is_disk_full: bool,
    /// Whether a write to its log has lasted for two election timeouts.
    #[prost(bool, tag = "8")]
    pub is_disk_stuck: bool,
    /// Whether it knows its state to be damaged.
    #[prost(bool, tag = "9")]
    pub is_damaged: bool,
    /// Its most urgent problems, and those of the runners in its process.
    #[prost(message, repeated, tag = "10")]
    pub problems: Vec<ReportedProblem>,
}

/// A problem of another member.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReportedProblem {
    /// The name of its row.
    #[prost(string, tag = "1")]
    pub name: String,
    /// What has happened.
    #[prost(string, tag = "2")]
    pub cause: String,
    /// What a person does, unless the cause says that.
    #[prost(string, tag = "3")]
    pub remedy: String,
    /// Two reports with the same name and subject are of the same problem.
    #[prost(string, tag = "4")]
    pub subject: String,
}

impl From<&Problem> for ReportedProblem {
    fn from(problem: &Problem) -> Self {
        Self {
            name: problem.name().to_owned(),
            cause: problem.cause_text().chars().take(CAUSE_LENGTH_MAX).collect(),
            remedy: problem.remedy().unwrap_or_default().to_owned(),
            subject: match problem {
                Problem::Work(work) => work.name.chars().take(CAUSE_LENGTH_MAX).collect(),
                Problem::ClockDiffers { member, .. }
                | Problem::MemberLostData { member }
                | Problem::MemberCopied { member }
                | Problem::HistoryForked { member, .. } => member.to_string(),
                _ => String::new(),
            },
        }
    }
}

/// What has come of an inquiry.
#[derive(Clone, PartialEq, Debug)]
pub enum InquiryResult {
    /// The member has responded.
    Profile(MemberProfile),
    /// The member has refused, because it is busy or of an earlier release.
    Refused,
    /// Nothing has responded, or another member.
    Silent,
    /// The transport has no contact requests.
    Unsupported,
}

/// The parts of a member that only inquiries and its replica need.
pub(crate) struct InquiryState {
    transport: Weak<dyn Transport>,
    zone: Option<String>,
    pub(crate) host: OnceLock<Weak<ClientHost>>,
    pub(crate) outlook: Mutex<Option<ReplicaOutlook>>,
    pub(crate) health: Mutex<ReplicaHealth>,
    /// Whether a gateway of this process offers the v2 API.
    pub(crate) serves_v2: AtomicBool,
    /// The runners on its own client, and on that of its replica.
    pub(crate) work: Mutex<Vec<Arc<WorkBoard>>>,
}

impl InquiryState {
    pub(crate) fn new(config: &Config, transport: &Arc<dyn Transport>) -> Self {
        Self {
            transport: Arc::downgrade(transport),
            zone: config.zone.clone(),
            work: Mutex::default(),
            host: OnceLock::new(),
            outlook: Mutex::default(),
            health: Mutex::default(),
            serves_v2: AtomicBool::new(false),
        }
    }
}

impl Operator {
    /// Asks a member about itself. Blocks for up to `timeout` for each of its addresses.
    #[doc(hidden)]
    pub fn inquire(&self, other: &MemberRecord, timeout: Duration) -> InquiryResult {
        if other.id == self.member_id().get() {
            return InquiryResult::Profile(self.member.profile());
        }
        let Some(transport) = self.member.inquiries.transport.upgrade() else {
            return InquiryResult::Unsupported;
        };
        let given = self.member.given.of(other);
        let addresses = address::for_tcp(if given.is_empty() { &other.name } else { &given });
        let request = [&[INQUIRY][..], &self.cluster_id().get().to_be_bytes()].concat();
        let mut result = InquiryResult::Silent;
        for address in address::each(&addresses) {
            let response = transport.contact(address, request.clone().into(), timeout);
            match response.map(MemberProfile::decode) {
                Ok(Ok(profile)) if profile.member == other.id => {
                    return InquiryResult::Profile(profile);
                }
                Err(TransportError::ContactUnsupported) => return InquiryResult::Unsupported,
                Err(TransportError::Busy { .. }) => result = InquiryResult::Refused,
                // A replica that has lost the member's data refuses, too.
                Err(TransportError::Refused { .. }) if (1..SINCE).contains(&other.version) => {
                    result = InquiryResult::Refused;
                }
                _ => {}
            }
        }
        result
    }
}

impl Member {
    /// Returns the response if `request` is an inquiry. That of another cluster learns nothing.
    pub(crate) fn respond_to_inquiry(&self, request: &[u8]) -> Option<Bytes> {
        let is_own = request.strip_prefix(&[INQUIRY])? == self.cluster_id.get().to_be_bytes();
        Some(if is_own { self.profile().encode_to_vec().into() } else { Bytes::new() })
    }

    fn profile(&self) -> MemberProfile {
        let probe = self.driver.probe();
        let host = self.inquiries.host.get().and_then(Weak::upgrade);
        let Status { consensus, damage, .. } = self.status();
        let writing = consensus.ok().and_then(|consensus| consensus.writing_for);
        let is_repairing = self.reader().is_ok_and(|reader| reader.check_intact().is_err());
        let mut problems = self.problems();
        // Every member knows the alarms.
        problems.retain(|problem| !matches!(problem, Problem::Alarm(_)));
        problems.sort_by_key(|problem| std::cmp::Reverse(problem.severity()));
        MemberProfile {
            member: self.member_id.get(),
            leader: probe.leader.map_or(0, MemberId::get),
            applied: probe.applied.index.get(),
            zone: self.inquiries.zone.clone(),
            clients: host.map(|host| host.connections.load(Ordering::Relaxed)),
            outlook: self.inquiries.outlook.lock().clone(),
            is_disk_full: self.is_own_disk_full(),
            is_disk_stuck: writing >= Some(self.election_timeout * 2),
            is_damaged: is_repairing || damage.is_some(),
            problems: problems.iter().take(PROBLEMS_MAX).map(Into::into).collect(),
        }
    }
}

/// They keep the response to an inquiry short.
const PROBLEMS_MAX: usize = 16;
const CAUSE_LENGTH_MAX: usize = 600;

/// The first byte of an inquiry. No protobuf message, probe or report begins so.
const INQUIRY: u8 = 2;

/// Members that support this cluster version respond to inquiries.
const SINCE: u32 = 6;
