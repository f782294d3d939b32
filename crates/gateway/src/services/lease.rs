//! The service `Lease`.

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use quorate::api::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse,
    LeaseRevokeResponse, LeaseTimeToLiveResponse,
};
use quorate_kv_api::{
    LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, Query,
    Response as QueryResponse,
};
use tonic::{Request, Response, Status, Streaming};

use crate::calls::large_body::measured_in_turn;
use crate::proto::etcdserverpb::LeaseLeasesRequest;
use crate::proto::etcdserverpb::lease_server::Lease;
use crate::refusal;
use crate::services::access::MemberAccess;
use crate::services::kv::response;

#[tonic::async_trait]
impl Lease for MemberAccess {
    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        response(client.lease_grant_with(request)).await
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        response(client.lease_revoke(request.id)).await
    }

    type LeaseKeepAliveStream = BoxStream<'static, Result<LeaseKeepAliveResponse, Status>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let (client, requests) = self.admit(request).await?;
        let renewals = StreamExt::map(requests, move |request| {
            let renewal = request.map(|request| client.lease_keep_alive_as_etcd(request.id));
            async move { renewal?.await.map_err(refusal::status) }
        });
        // Renewals are served in the order of the requests, and written to the log together.
        Ok(Response::new(renewals.buffered(RENEWALS_MAX).boxed()))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        let (client, turn) = self.read_turn(client, request.keys).await?;
        let found = turn.during(client.lease_time_to_live(request.id, request.keys)).await;
        let mut found = found.map_err(refusal::status)?;
        // A member counts from its next tick. etcd counts from the grant or renewal and rounds
        // down, so its clients expect less than the granted time.
        if found.ttl == found.granted_ttl && found.ttl > 0 {
            found.ttl -= 1;
        }
        Ok(measured_in_turn(found, turn))
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let (client, _) = self.admit(request).await?;
        let (client, turn) = self.read_turn(client, true).await?;
        let known = client.backend().query(Query::Known(Box::new(Query::Leases)), client.timeout());
        match turn.during(known).await.map_err(refusal::status)?.into_known().0 {
            QueryResponse::Leases(leases) => Ok(measured_in_turn(leases, turn)),
            other => unreachable!("a request is answered in kind: {other:?}"),
        }
    }
}

/// The largest number of concurrent renewals in one stream.
const RENEWALS_MAX: usize = 256;
