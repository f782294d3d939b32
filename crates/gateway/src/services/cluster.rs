//! The service `Cluster`.

use quorate::api::ResponseHeader;
use quorate::error::KvError;
use quorate::gateway::GatewayHost;
use quorate::members::{Member, MemberChange, MembersResponse, NewMember};
use quorate::{Client, Error, MemberId};
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

use crate::proto::etcdserverpb::cluster_server::Cluster;
use crate::proto::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse,
};
use crate::services::access::MemberAccess;
use crate::{publication, refusal, urls};

#[tonic::async_trait]
impl Cluster for MemberAccess {
    async fn member_add(
        &self,
        request: Request<MemberAddRequest>,
    ) -> Result<Response<MemberAddResponse>, Status> {
        let (client, request) = self.admit_root(request).await?;
        check_urls(&request.peer_ur_ls)?;
        publication::over(&self.host).await?;
        if request.is_learner
            && has_learners(&client, self.learners_max).await.map_err(refusal::status)?
        {
            let text = "etcdserver: too many learner members in cluster";
            return Err(Status::failed_precondition(text));
        }
        // Several addresses of one member are separated by commas.
        let member = NewMember::at(request.peer_ur_ls.join(","));
        let member = if request.is_learner { member.learner() } else { member };
        let member = client.add_member(member).await.map_err(refusal::status)?;
        let all = client.members().await.map_err(refusal::status)?;
        let header = header(&all);
        let member = Some(etcd_fields(member));
        Ok(Response::new(MemberAddResponse { header, member, members: list(all) }))
    }

    async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        let (client, request) = self.admit_root(request).await?;
        let all = change(&self.host, &client, request.id, MemberChange::Remove).await?;
        Ok(Response::new(MemberRemoveResponse { header: header(&all), members: list(all) }))
    }

    async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        let (client, MemberUpdateRequest { id, peer_ur_ls }) = self.admit_root(request).await?;
        check_urls(&peer_ur_ls)?;
        let all = change(&self.host, &client, id, |id| MemberChange::Move(id, peer_ur_ls)).await?;
        Ok(Response::new(MemberUpdateResponse { header: header(&all), members: list(all) }))
    }

    async fn member_list(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        // `linearizable` is ignored: the list is current while there is a leader. Without one,
        // `etcdctl` 3.5 could otherwise not retrieve the list, which an operator then needs.
        let (client, _) = self.admit(request).await?;
        publication::over(&self.host).await?;
        let known = client.known_members().await.map_err(refusal::status)?;
        let header = header(&known);
        let is_current = known.is_current;
        let mut members = list(known.value);
        if members.is_empty() {
            members = bootstrap_members(&client).await?;
        }
        let mut response = Response::new(MemberListResponse { header, members });
        if !is_current {
            response.metadata_mut().insert(OWN_STATE, MetadataValue::from_static("true"));
        }
        Ok(response)
    }

    async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        let (client, request) = self.admit_root(request).await?;
        let all = change(&self.host, &client, request.id, MemberChange::Promote).await?;
        Ok(Response::new(MemberPromoteResponse { header: header(&all), members: list(all) }))
    }
}

/// Returns whether the cluster has at least `count` learners that will not become voters by
/// themselves.
pub(crate) async fn has_learners(client: &Client, count: usize) -> Result<bool, Error> {
    let all = client.members().await?;
    Ok(all.members.iter().filter(|it| it.is_learner && !it.is_joining).count() >= count)
}

fn check_urls(urls: &[String]) -> Result<(), Status> {
    urls::check(urls).map_err(|_| refusal::status(KvError::InvalidMember.into()))
}

async fn change(
    host: &GatewayHost,
    client: &Client,
    member: u64,
    change: impl FnOnce(MemberId) -> MemberChange,
) -> Result<MembersResponse, Status> {
    let member = MemberId::from_u64(member).ok_or_else(refusal::no_member)?;
    publication::over(host).await?;
    client.change_members([change(member)]).await.map_err(refusal::status)
}

/// Returns the header without a revision, as in etcd's responses about members.
fn header(all: &MembersResponse) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision: 0, ..all.header })
}

fn list(all: MembersResponse) -> Vec<Member> {
    all.members.into_iter().map(etcd_fields).collect()
}

/// Returns only the fields that etcd has.
fn etcd_fields(member: Member) -> Member {
    let Member { id, name, peer_urls, client_urls, is_learner, .. } = member;
    Member { id, name, peer_urls, client_urls, is_learner, ..Member::default() }
}

/// Returns the bootstrap members for the short time before the membership is recorded. Only their
/// ids are known, and the name of the responding member.
async fn bootstrap_members(client: &Client) -> Result<Vec<Member>, Status> {
    let status = client.status().await.map_err(refusal::status)?;
    let consensus = status.consensus.map_err(|_| refusal::stopped())?;
    let member = |id: MemberId| {
        let name = if id == status.member_id { status.name.clone() } else { String::new() };
        Member { id: id.get(), name, ..Member::default() }
    };
    Ok(consensus.members.into_iter().map(member).collect())
}

/// Metadata of a response that is not confirmed by a quorum, because there is no leader.
const OWN_STATE: &str = "quorate-own-state";
