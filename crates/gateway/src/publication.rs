//! Waiting for members to publish their client addresses after a start.

use std::time::Duration;

use quorate::Instant;
use quorate::gateway::GatewayHost;
use quorate::members::MemberHealth;
use tonic::Status;

use crate::refusal;

/// Waits until this member's client addresses are published in the cluster. A member of etcd does
/// not listen before that, so its clients always find it in the member list.
///
/// Returns early without a quorum, because nothing can be published then.
pub(crate) async fn published(host: &GatewayHost) {
    let until = host.now() + PUBLISHED_WITHIN;
    while !host.is_published() && host.now() < until && !is_leaderless(host) {
        if host.after(LOOK_INTERVAL).await.is_err() {
            // The member has stopped, which the request itself reports.
            return;
        }
    }
}

/// Waits until the client addresses of all running members are published, so that the member list
/// is complete for the first client.
pub(crate) async fn over(host: &GatewayHost) -> Result<(), Status> {
    let until = host.now() + PUBLISHED_WITHIN;
    loop {
        let members = host.own().health().await.map_err(refusal::status)?;
        let Some(member) = host.member() else { return Ok(()) };
        let own = members.iter().find(|it| it.member.id == member.member_id().get());
        // All members of a cluster usually serve clients. If some do not, this must not delay
        // requests permanently.
        let is_beginning = member.now() < Instant::ZERO + BEGINNING_MAX;
        let expects_urls =
            is_beginning && own.is_some_and(|own| !own.member.client_urls.is_empty());
        let is_known = |it: &MemberHealth| {
            let has_urls = !expects_urls || !it.member.client_urls.is_empty();
            !it.is_alive || (it.member.data_id != 0 && has_urls)
        };
        let are_known = host.is_published() && own.is_some() && members.iter().all(is_known);
        if are_known || host.now() >= until || is_leaderless(host) {
            return Ok(());
        }
        host.after(LOOK_INTERVAL).await.map_err(refusal::status)?;
    }
}

/// Returns whether there has been no leader for longer than elections take.
fn is_leaderless(host: &GatewayHost) -> bool {
    let timeout = host.election_timeout() * 2;
    host.leaderless_for().is_some_and(|leaderless| leaderless >= timeout)
}

/// The timeout for the publication of addresses. Members publish them as soon as there is a leader,
/// which takes moments. Members with an earlier version may take longer; the call then continues
/// without them.
const PUBLISHED_WITHIN: Duration = Duration::from_secs(3);
/// The time after the start of this member during which other members may still have to publish
/// their addresses.
const BEGINNING_MAX: Duration = Duration::from_secs(20);
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
