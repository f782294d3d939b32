//! The service `Maintenance`.

use std::time::Duration;

use futures_util::stream::BoxStream;
use quorate::api::{AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType};
use quorate::gateway::{GatewayHost, MemberFigures};
use quorate::monitoring::StoreHash;
use quorate::{Client, MemberId};
use quorate_kv_api::{
    HashKvRequest, HashKvResponse, Query, Response as QueryResponse, ResponseHeader,
};
use tonic::{Request, Response, Status};

use crate::calls::parse_timeout;
use crate::proto::etcdserverpb::downgrade_request::DowngradeAction;
use crate::proto::etcdserverpb::maintenance_server::Maintenance;
use crate::proto::etcdserverpb::{
    DefragmentRequest, DefragmentResponse, DowngradeInfo, DowngradeRequest, DowngradeResponse,
    HashRequest, HashResponse, MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest,
    SnapshotResponse, StatusRequest, StatusResponse,
};
use crate::services::access::{MemberAccess, header};
use crate::services::kv::response;
use crate::services::snapshot;
use crate::{refusal, version};

#[tonic::async_trait]
impl Maintenance for MemberAccess {
    async fn alarm(
        &self,
        request: Request<AlarmRequest>,
    ) -> Result<Response<AlarmResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        if request.action != i32::from(AlarmAction::Get) {
            return response(client.alarm_with(request)).await;
        }
        let mut raised = client.alarms().await.map_err(refusal::status)?;
        let is_any = request.alarm == i32::from(AlarmType::None);
        raised.alarms.retain(|it| request.member_id == 0 || it.member_id == request.member_id);
        raised.alarms.retain(|it| is_any || it.alarm == request.alarm);
        Ok(Response::new(raised))
    }

    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        self.admit(request).await?;
        status(&self.host.own()).await.map(Response::new)
    }

    /// Waits until the member has removed the garbage of all compactions.
    async fn defragment(
        &self,
        request: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        let (client, _) = self.admit_long(request).await?;
        let store = self.host.own().figures().await.map_err(refusal::status)?;
        let collected = Query::GarbageCollection(store.compact_revision);
        client.backend().query(collected, client.timeout()).await.map_err(refusal::status)?;
        // As in etcd, this response and that of a leadership transfer have no header.
        Ok(Response::new(DefragmentResponse::default()))
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let (client, _) = self.admit_long(request).await?;
        let StoreHash { hash, .. } = hash(&client, 0).await?;
        Ok(Response::new(HashResponse { header: Some(header(&client).await?), hash }))
    }

    async fn hash_kv(
        &self,
        request: Request<HashKvRequest>,
    ) -> Result<Response<HashKvResponse>, Status> {
        let (client, request) = self.admit_long(request).await?;
        let StoreHash { hash, revision, compact_revision } =
            hash(&client, request.revision).await?;
        let header = header(&client).await?;
        let hash_revision = revision;
        Ok(Response::new(HashKvResponse { header, hash, compact_revision, hash_revision }))
    }

    type SnapshotStream = BoxStream<'static, Result<SnapshotResponse, Status>>;

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let (client, _) = self.admit_root(request).await?;
        let member =
            self.host.member().ok_or_else(|| Status::failed_precondition(refusal::NO_DATA))?;
        let client = self.host.inspector(&client);
        Ok(Response::new(snapshot::stream_for(member.backup_source(), client)))
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        let (_, request) = self.admit_root(request).await?;
        // The next leader may not know of the other data.
        if let Some(cause) = self.host.dispute() {
            return Err(Status::unavailable(format!("the replica is waiting: {cause}")));
        }
        let host = self.host.own();
        let status = host.status().await.map_err(refusal::status)?;
        if !status.is_leader() {
            return Err(Status::failed_precondition("etcdserver: not leader"));
        }
        let consensus = status.consensus.map_err(|_| refusal::stopped())?;
        let target = MemberId::from_u64(request.target_id);
        let target = target.filter(|id| consensus.membership.voters().any(|voter| voter == *id));
        let target = target.ok_or_else(refusal::bad_transferee)?;
        host.transfer_leader(target).await.map_err(refusal::status)?;
        Ok(Response::new(MoveLeaderResponse::default()))
    }

    /// Refuses every downgrade, because an earlier etcd cannot take over the data.
    async fn downgrade(
        &self,
        request: Request<DowngradeRequest>,
    ) -> Result<Response<DowngradeResponse>, Status> {
        let (_, request) = self.admit_root(request).await?;
        Err(match DowngradeAction::try_from(request.action) {
            Ok(DowngradeAction::Cancel) => {
                Status::failed_precondition("etcdserver: no inflight downgrade job")
            }
            _ if !version::is_version(&request.version) => {
                Status::invalid_argument("etcdserver: wrong downgrade target version format")
            }
            _ => Status::invalid_argument("etcdserver: invalid downgrade target version"),
        })
    }
}

impl MemberAccess {
    /// Admits a call that may take until the deadline of its client, which also says how long it
    /// may yield to writes. Its handle reaches the own member.
    async fn admit_long<T>(&self, request: Request<T>) -> Result<(Client, T), Status> {
        let timeout = long_timeout(&request);
        let (client, message) = self.admit(request).await?;
        Ok((self.host.own_for(&client).with_timeout(timeout), message))
    }
}

/// Returns the time for work on the whole store.
pub(super) fn long_timeout<T>(request: &Request<T>) -> Duration {
    let given = request.metadata().get("grpc-timeout");
    given.and_then(|it| parse_timeout(it.to_str().ok()?)).unwrap_or(LONG_WORK_TIMEOUT)
}

async fn status(host: &GatewayHost) -> Result<StatusResponse, Status> {
    let MemberFigures { size, quota, alarms, .. } =
        host.figures().await.map_err(refusal::status)?;
    let status = host.status().await.map_err(refusal::status)?;
    let consensus = status.consensus.map_err(|_| refusal::stopped())?;

    let no_leader = consensus.leader.is_none().then(|| "etcdserver: no leader".to_owned());
    let size = i64::try_from(size).unwrap_or(i64::MAX);
    Ok(StatusResponse {
        // Local reads of a replica without data may go to another member.
        header: Some(ResponseHeader { member_id: status.member_id.get(), ..header(host).await? }),
        version: version::SERVER.to_owned(),
        db_size: size,
        leader: consensus.leader.map_or(0, MemberId::get),
        raft_index: consensus.commit.get(),
        raft_term: consensus.term.get(),
        raft_applied_index: consensus.applied.index.get(),
        errors: no_leader.into_iter().chain(alarms.iter().map(alarm_text)).collect(),
        db_size_in_use: size,
        is_learner: consensus.membership.learners().any(|learner| learner == status.member_id),
        storage_version: version::CLUSTER.to_owned(),
        db_size_quota: i64::try_from(quota).unwrap_or(i64::MAX),
        downgrade_info: Some(DowngradeInfo::default()),
    })
}

/// Formats an alarm as etcd does, including the trailing space.
fn alarm_text(alarm: &AlarmMember) -> String {
    let AlarmMember { member_id, alarm } = alarm;
    let kind = match AlarmType::try_from(*alarm) {
        Ok(AlarmType::NoSpace) => "NOSPACE".to_owned(),
        Ok(AlarmType::Corrupt) => "CORRUPT".to_owned(),
        _ => alarm.to_string(),
    };
    format!("memberID:{member_id} alarm:{kind} ")
}

/// Returns the hash of the store; without a leader, that of this member's state.
async fn hash(client: &Client, revision: i64) -> Result<StoreHash, Status> {
    let hash =
        client.backend().query(Query::Known(Box::new(Query::Hash(revision))), client.timeout());
    match hash.await.map_err(refusal::status)?.into_known().0 {
        QueryResponse::Hash(hash) => Ok(hash),
        other => unreachable!("a request is answered in kind: {other:?}"),
    }
}

/// The timeout for operations that read or rewrite the whole store; clients set their own
/// deadlines.
const LONG_WORK_TIMEOUT: Duration = Duration::from_hours(1);
