//! Changes of the membership, and the consoles of other members.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate::gateway::GatewayHost;
use quorate::members::{Member, MemberChange, NewMember};
use quorate::{Client, MemberId};
use quorate_kv_api::AuthQuery;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::ConsoleContext;
use super::failure::Failure;
use super::wire::Id;
use crate::login::require;
use crate::services::cluster::has_learners;
use crate::{publication, urls};

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(super) enum Change {
    Add { peer_urls: Vec<String>, is_learner: bool },
    Promote { id: Id },
    Remove { id: Id },
    Lead { id: Id },
}

/// Changes the members or the leader, with the checks of the services `Cluster` and `Maintenance`.
pub(super) async fn change(
    gateway: &ConsoleContext,
    client: &Client,
    change: Change,
) -> Result<Value, Failure> {
    require(client, AuthQuery::MayAdminister).await?;
    let published = publication::over(&gateway.host).await;
    published.map_err(|status| Failure::unavailable(status.message()))?;
    let member = |Id(id)| MemberId::from_u64(id).ok_or_else(|| Failure::invalid("no such member"));
    let change = match change {
        Change::Lead { id } => {
            if client.members().await?.members.iter().any(|it| it.id == id.0 && it.is_learner) {
                return Err(Failure::invalid("a learner cannot become the leader"));
            }
            gateway.host.transfer_leader(member(id)?).await?;
            return Ok(json!({}));
        }
        Change::Add { peer_urls, is_learner } => {
            urls::check(&peer_urls).map_err(Failure::invalid)?;
            if is_learner && has_learners(client, gateway.learners_max).await? {
                return Err(Failure::invalid("the cluster has too many learners"));
            }
            let new = NewMember::at(peer_urls.join(","));
            MemberChange::Add(if is_learner { new.learner() } else { new })
        }
        Change::Promote { id } => MemberChange::Promote(member(id)?),
        Change::Remove { id } => MemberChange::Remove(member(id)?),
    };
    client.change_members([change]).await?;
    Ok(json!({}))
}

/// The other members as they were last read, and when that was.
#[derive(Default)]
pub(super) struct Neighbors(Mutex<(Option<Instant>, Vec<Neighbor>)>);

/// Another member that a browser may reach.
#[derive(Clone, Serialize)]
pub(super) struct Neighbor {
    name: String,
    pub(super) origin: String,
}

impl Neighbors {
    /// Returns the other members. It does not wait for a quorum, because the page must load without
    /// one.
    pub(super) async fn list(&self, host: &GatewayHost) -> Vec<Neighbor> {
        let (read, known) = self.0.lock().clone();
        if read.is_some_and(|read| read.elapsed() < NEIGHBORS_AGE_MAX) {
            return known;
        }
        let own = host.member().map(|it| it.member_id().get());
        let neighbor = |member: &Member| {
            let origin = origin(member).filter(|_| Some(member.id) != own)?;
            Some(Neighbor { name: member.name.clone(), origin })
        };
        let list = match tokio::time::timeout(NEIGHBORS_TIMEOUT, host.members()).await {
            Ok(Ok(all)) => all.members.iter().filter_map(neighbor).collect(),
            _ => known,
        };
        *self.0.lock() = (Some(Instant::now()), list.clone());
        list
    }
}

/// Returns the first client URL of a member that is safe in a link and in a header.
pub(super) fn origin(member: &Member) -> Option<String> {
    let is_plain = |url: &&str| {
        let address = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
        address.is_some_and(|address| !address.is_empty() && address.bytes().all(is_allowed))
    };
    member.client_urls.iter().map(|url| url.trim_end_matches('/')).find(is_plain).map(str::to_owned)
}

const NEIGHBORS_AGE_MAX: Duration = Duration::from_secs(5);
const NEIGHBORS_TIMEOUT: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_http_urls_become_origins() {
        let of = |url: &str| origin(&Member { client_urls: vec![url.into()], ..Member::default() });
        assert_eq!(of("https://a.example:2379/").as_deref(), Some("https://a.example:2379"));
        for url in ["javascript:alert(1)", "unix://a:1", "http://a; script-src *", "http://"] {
            assert_eq!(of(url), None, "{url}");
        }
    }
}
