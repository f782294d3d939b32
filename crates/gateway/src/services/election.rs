//! The service `Election`.

use std::collections::VecDeque;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{BoxStream, unfold};
use quorate::error::KvError;
use quorate::{Client, Error, Streamed, Watch, Watcher, create_revision, delete};
use tonic::{Request, Response, Status};

use crate::proto::v3electionpb::election_server::Election;
use crate::proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use crate::services::access::{Access, header};
use crate::services::queue::{self, Place, below, first, raw, wait_for};

#[tonic::async_trait]
impl Election for Access {
    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let (client, CampaignRequest { name, lease, value }) = self.admit(request).await?;
        let place = Place::take(&self.operator, &client, &name, lease, value).await?;
        let header = Some(place.served().await?);
        let rev = place.revision;
        let lease = place.lease;
        let leader = Some(LeaderKey { name, key: place.keep(), rev, lease });
        Ok(Response::new(CampaignResponse { header, leader }))
    }

    async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        let (client, ProclaimRequest { leader, value }) = self.admit(request).await?;
        let LeaderKey { key, rev, lease, .. } = leader.ok_or_else(no_leader_given)?;
        if !queue::set(&client, (&key, rev), value, lease).await? {
            return Err(Status::unknown("election: not leader"));
        }
        Ok(Response::new(ProclaimResponse { header: Some(header(&client).await?) }))
    }

    async fn leader(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<LeaderResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        let (header, leader) = first(&client, &request.name).await?;
        let kv = Some(leader.ok_or_else(|| Status::unknown("election: no leader"))?);
        Ok(Response::new(LeaderResponse { header: Some(header), kv }))
    }

    type ObserveStream = BoxStream<'static, Result<LeaderResponse, Status>>;

    async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let (client, LeaderRequest { name }) = self.admit(request).await?;
        let observer = Observer { client, name, leader: None, told: VecDeque::new() };
        let leaders = unfold(Some(observer), |observer| async move {
            let mut observer = observer?;
            let told = observer.next().await;
            let is_over = told.is_err();
            Some((told, (!is_over).then_some(observer)))
        });
        Ok(Response::new(leaders.boxed()))
    }

    async fn resign(
        &self,
        request: Request<ResignRequest>,
    ) -> Result<Response<ResignResponse>, Status> {
        let (client, request) = self.admit(request).await?;
        let LeaderKey { key, rev, .. } = request.leader.ok_or_else(no_leader_given)?;
        let own = create_revision(key.clone()).equals(rev);
        let resigned = client.txn().when(own).then(delete(key)).commit().await.map_err(raw)?;
        Ok(Response::new(ResignResponse { header: Some(resigned.header) }))
    }
}

/// Follows the leader of an election and its proclaimed values.
struct Observer {
    client: Client,
    name: Bytes,
    /// Watches the current leader.
    leader: Option<Streamed<Watcher>>,
    told: VecDeque<LeaderResponse>,
}

impl Observer {
    async fn next(&mut self) -> Result<LeaderResponse, Status> {
        loop {
            if let Some(told) = self.told.pop_front() {
                return Ok(told);
            }
            match &mut self.leader {
                Some(leader) => match leader.next().await {
                    Some(Ok(response)) => self.hear(response),
                    Some(Err(Error::Refused(KvError::Compacted { .. }))) | None => {
                        self.leader = None;
                    }
                    Some(Err(error)) => return Err(raw(error)),
                },
                None => self.find().await?,
            }
        }
    }

    fn hear(&mut self, response: quorate::api::WatchResponse) {
        for event in response.events {
            if event.is_delete() {
                self.leader = None;
                return;
            }
            self.told
                .push_back(LeaderResponse { header: Some(response.header), kv: Some(event.kv) });
        }
    }

    /// Finds the next leader, or waits until there is a candidate.
    async fn find(&mut self) -> Result<(), Status> {
        let (header, leader) = first(&self.client, &self.name).await?;
        let next = header.revision + 1;
        let Some(leader) = leader else {
            let candidates = Watch::prefix(below(&self.name)).from_revision(next).without_deletes();
            return wait_for(&self.client, candidates).await;
        };
        let watch = Watch::key(leader.key.clone()).from_revision(next);
        self.leader = Some(self.client.watch(watch).await.map_err(raw)?.stream());
        self.told.push_back(LeaderResponse { header: Some(header), kv: Some(leader) });
        Ok(())
    }
}

fn no_leader_given() -> Status {
    Status::unknown("\"leader\" field must be provided")
}
