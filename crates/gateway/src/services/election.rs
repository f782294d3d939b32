//! The service `Election`.

use std::future::poll_fn;

use futures_util::StreamExt;
use futures_util::stream::{BoxStream, unfold};
use quorate::error::KvError;
use quorate::recipes::{Observer, QueueKey, QueueScope};
use quorate::{Client, Error};
use tonic::{Request, Response, Status};

use crate::proto::v3electionpb::election_server::Election;
use crate::proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use crate::services::access::{MemberAccess, header};
use crate::services::queue::{CallEntry, below, raw};

#[tonic::async_trait]
impl Election for MemberAccess {
    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let (client, CampaignRequest { name, lease, value }) = self.admit(request).await?;
        let entry = CallEntry::take(&self.host, &client, &name, lease, value).await?;
        let header = Some(entry.served().await?);
        let QueueKey { key, revision: rev, lease, .. } = entry.keep();
        let leader = Some(LeaderKey { name, key, rev, lease });
        Ok(Response::new(CampaignResponse { header, leader }))
    }

    async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        let (client, ProclaimRequest { leader, value }) = self.admit(request).await?;
        if !leader_key(client.clone(), leader)?.set(value).await.map_err(raw)? {
            return Err(Status::unknown("election: not leader"));
        }
        Ok(Response::new(ProclaimResponse { header: Some(header(&client).await?) }))
    }

    async fn leader(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<LeaderResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        let found = client.range(QueueKey::first(below(&request.name))).await.map_err(raw)?;
        let leader = found.kvs.into_iter().next();
        let kv = Some(leader.ok_or_else(|| Status::unknown("election: no leader"))?);
        Ok(Response::new(LeaderResponse { header: Some(found.header), kv }))
    }

    type ObserveStream = BoxStream<'static, Result<LeaderResponse, Status>>;

    async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let (client, LeaderRequest { name }) = self.admit(request).await?;
        let observe = move || Observer::below(&client, below(&name), QueueScope::WholePrefix);
        let leaders = unfold(Some((observe(), observe)), |state| async move {
            let (mut observer, observe) = state?;
            loop {
                match poll_fn(|context| observer.poll_with_header(context)).await {
                    Some(Ok((header, kv))) => {
                        let leader = LeaderResponse { header: Some(header), kv: Some(kv) };
                        return Some((Ok(leader), Some((observer, observe))));
                    }
                    // The stream goes on with the current leader.
                    Some(Err(Error::Refused(KvError::Compacted { .. }))) | None => {
                        observer = observe();
                    }
                    Some(Err(error)) => return Some((Err(raw(error)), None)),
                }
            }
        });
        Ok(Response::new(leaders.boxed()))
    }

    async fn resign(
        &self,
        request: Request<ResignRequest>,
    ) -> Result<Response<ResignResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        let resigned = leader_key(client, request.leader)?.remove().await.map_err(raw)?;
        Ok(Response::new(ResignResponse { header: Some(resigned.header) }))
    }
}

fn leader_key(client: Client, leader: Option<LeaderKey>) -> Result<QueueKey, Status> {
    let leader = leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))?;
    Ok(QueueKey {
        client,
        key: leader.key,
        lease: leader.lease,
        revision: leader.rev,
        scope: QueueScope::WholePrefix,
    })
}
