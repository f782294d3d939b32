//! What the gateway of a replica without data asks a member, beyond the requests of a client.
//!
//! For the crates of this workspace; applications must not use these items.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quorate_kv_api::{AlarmMember, AuthError, Credentials, KvError, Proposal, Response, Secret};
use quorate_mvcc::AuditOutcome;
use quorate_runtime::threads;
use quorate_types::{ByteSize, MemberId};

use crate::error::Error;
use crate::member::monitoring::inquiry::{InquiryResult, MemberProfile};
use crate::member::operator::Operator;
use crate::member::tokens::LiveToken;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct GatewayQuery {
    #[prost(oneof = "GatewayCall", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    pub(crate) call: Option<GatewayCall>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum GatewayCall {
    /// Returns a [`UsersReply`].
    #[prost(message, tag = "1")]
    Users(UsersCall),
    /// These two add to the audit.
    #[prost(message, tag = "2")]
    Login(Credentials),
    #[prost(message, tag = "3")]
    FailedLogin(Credentials),
    /// Succeeds if the caller in a payload may apply its command.
    #[prost(bytes = "bytes", tag = "4")]
    MayApply(Bytes),
    /// Returns [`MemberFigures`].
    #[prost(message, tag = "5")]
    Figures(()),
    /// Returns an [`InquiryReply`] of the member with this id.
    #[prost(fixed64, tag = "6")]
    Inquire(u64),
    /// Returns a [`HoldsReply`].
    #[prost(message, tag = "7")]
    Holds(()),
    /// Transfers the leadership to the member with this id.
    #[prost(fixed64, tag = "8")]
    Lead(u64),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct UsersCall {
    /// The stamp of the caller's copy of the users.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) stamp: Vec<u8>,
    /// The hash of a token.
    #[prost(message, optional, tag = "2")]
    pub(crate) token: Option<Secret>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct UsersReply {
    #[prost(fixed64, tag = "1")]
    pub(crate) cluster: u64,
    /// Empty if the copy is current.
    #[prost(btree_map = "string, bytes", tag = "2")]
    pub(crate) records: BTreeMap<String, Vec<u8>>,
    #[prost(message, optional, tag = "3")]
    pub(crate) of_token: Option<LiveToken>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct InquiryReply {
    #[prost(message, optional, tag = "1")]
    pub(crate) profile: Option<MemberProfile>,
    #[prost(bool, tag = "2")]
    pub(crate) is_silent: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct HoldsReply {
    #[prost(message, repeated, tag = "1")]
    pub(crate) holds: Vec<HeldPrefix>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct HeldPrefix {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub(crate) prefix: Option<Bytes>,
}

/// What etcd's status and the console show of a member. Sizes are bytes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MemberFigures {
    /// The size of its state.
    #[prost(uint64, tag = "1")]
    pub size: u64,
    /// Its quota; 0 for none.
    #[prost(uint64, tag = "2")]
    pub quota: u64,
    /// The newest revision.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// The oldest readable one.
    #[prost(int64, tag = "4")]
    pub compact_revision: i64,
    /// The number of leases.
    #[prost(uint64, tag = "5")]
    pub leases: u64,
    /// The number of its watches.
    #[prost(uint32, tag = "6")]
    pub watches: u32,
    /// Its memory budget.
    #[prost(uint64, tag = "7")]
    pub memory_budget: u64,
    /// The use of that by part.
    #[prost(btree_map = "string, uint64", tag = "8")]
    pub memory_parts: BTreeMap<String, u64>,
    /// The raised alarms.
    #[prost(message, repeated, tag = "9")]
    pub alarms: Vec<AlarmMember>,
    /// What the members have reported, by their ids.
    #[prost(btree_map = "fixed64, message", tag = "10")]
    pub resources: BTreeMap<u64, UsedResources>,
    /// The ids of removed members.
    #[prost(fixed64, repeated, tag = "11")]
    pub removed: Vec<u64>,
}

/// A part of [`MemberResources`](crate::monitoring::MemberResources).
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct UsedResources {
    /// The last applied entry.
    #[prost(uint64, tag = "1")]
    pub applied: u64,
    /// The bytes on disk.
    #[prost(uint64, tag = "2")]
    pub disk: u64,
    /// The bytes in memory.
    #[prost(uint64, optional, tag = "3")]
    pub memory: Option<u64>,
    /// The seconds of a round trip from the leader.
    #[prost(double, optional, tag = "4")]
    pub round_trip: Option<f64>,
}

/// Serves a call of root. `operator` has its timeout.
pub(super) async fn serve(operator: Operator, query: Bytes) -> Result<Response, Error> {
    let call = GatewayQuery::decode(query).ok().and_then(|it| it.call);
    let member = &operator.member;
    match call.ok_or(KvError::MalformedCommand)? {
        GatewayCall::Users(UsersCall { stamp, token }) => {
            let state = member.reader()?.auth();
            return Ok(reply(&UsersReply {
                cluster: member.cluster_id.get(),
                records: if state.stamp() == stamp { BTreeMap::new() } else { state.records() },
                of_token: token.and_then(|it| member.tokens.renew(&it, std::time::Instant::now())),
            }));
        }
        GatewayCall::Figures(()) => return Ok(reply(&operator.figures()?)),
        GatewayCall::Inquire(id) => return inquire(operator, id).await,
        GatewayCall::Holds(()) => {
            let holds = operator.held_prefixes()?;
            let holds = holds.into_iter().map(|(key, prefix)| HeldPrefix { key, prefix }).collect();
            return Ok(reply(&HoldsReply { holds }));
        }
        GatewayCall::Login(client) => member.record_login(client, AuditOutcome::LoggedIn),
        GatewayCall::FailedLogin(client) => {
            member.record_login(client, AuditOutcome::Denied(AuthError::LoginFailed))
        }
        GatewayCall::MayApply(payload) => {
            let Proposal { command, caller, .. } = Proposal::from_payload(&payload)?;
            operator.check_command(&caller, &command.ok_or(KvError::MalformedCommand)?).await?;
        }
        GatewayCall::Lead(id) => {
            operator
                .transfer_leader(MemberId::from_u64(id).ok_or(KvError::MalformedCommand)?)
                .await?;
        }
    }
    Ok(reply(&()))
}

async fn inquire(operator: Operator, id: u64) -> Result<Response, Error> {
    let other = operator.member.reader()?.members().get(id).cloned();
    let other = other.ok_or(KvError::MemberNotFound { member: id })?;
    let (promise, pending) = operator.runtime().promise();
    let ask = move || {
        let result = operator.inquire(&other, operator.timeout().min(INQUIRY_TIME_MAX));
        let is_silent = result == InquiryResult::Silent;
        let profile = if let InquiryResult::Profile(it) = result { Some(it) } else { None };
        promise(Ok(reply(&InquiryReply { profile, is_silent })));
    };
    threads::spawn("quorate-report", ask).map_err(|_| Error::Overloaded)?;
    pending.await
}

impl Operator {
    fn figures(&self) -> Result<MemberFigures, Error> {
        let metrics = self.metrics();
        let reader = self.member.reader()?;
        let store = metrics.store.ok_or_else(|| self.member.stopped())?;
        let resources = self.resources().into_iter().map(|it| {
            let used = UsedResources {
                applied: it.applied.get(),
                disk: it.disk.bytes(),
                memory: it.memory.map(ByteSize::bytes),
                round_trip: it.round_trip.map(|time| time.as_secs_f64()),
            };
            (it.member.get(), used)
        });
        Ok(MemberFigures {
            size: store.size.bytes(),
            quota: metrics.space_quota,
            revision: store.revision,
            compact_revision: store.compact_revision,
            leases: store.leases as u64,
            watches: metrics.watches,
            memory_budget: metrics.memory_budget,
            memory_parts: metrics.memory_parts().map(|(name, size)| (name.into(), size)).into(),
            alarms: reader.alarms(),
            resources: resources.collect(),
            removed: reader.members().removed().iter().map(|it| it.id).collect(),
        })
    }
}

fn reply(message: &impl Message) -> Response {
    Response::Gateway(message.encode_to_vec().into())
}

/// An inquiry takes a thread for so long at most.
const INQUIRY_TIME_MAX: Duration = Duration::from_secs(3);
