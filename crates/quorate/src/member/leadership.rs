//! Leadership transfer.

use std::sync::Arc;
use std::time::Duration;

use quorate_types::MemberId;

use crate::client::Client;
use crate::client::base::pending::Pending;
use crate::client::cluster::liveness::Liveness;
use crate::error::Error;
use crate::member::Member;
use crate::member::maintenance::closing::LastCommands;

/// Starts a transfer of leadership to `to`, and waits until there is a new leader; see
/// [`Node::transfer_leader`](crate::Node::transfer_leader).
pub(crate) fn transfer(member: &Arc<Member>, client: &Client, to: MemberId) -> Pending<MemberId> {
    let before = member.driver.probe();
    if !before.members.contains(&to) {
        return Pending::ready(Err(Error::NoSuchMember { member: to }));
    }
    if before.leader == Some(to) {
        return Pending::ready(Ok(to));
    }
    member.driver.transfer_leader(to);
    let earliest = client.now() + member.election_timeout;
    let deadline = earliest.max(client.now() + client.timeout());
    let member = member.clone();
    let client = client.clone();
    Pending::steps(client.runtime(), async move {
        loop {
            if let Some(cause) = member.driver.stop_cause() {
                return Err(Error::Stopped(cause));
            }
            let probe = member.driver.probe();
            let now = client.now();
            // On slow disks and links, a transfer takes longer than an election timeout.
            let health = probe.health_report.as_deref().map(|report| Liveness::of(report, now));
            let can_lead = probe.membership.voters().any(|voter| voter == to)
                && health.is_some_and(|health| health.is_alive(to));
            let goes_on = can_lead || probe.term > before.term;
            let is_over = now >= if goes_on { deadline } else { earliest };
            match probe.leader {
                Some(leader) if before.leader != Some(leader) => return Ok(leader),
                _ if is_over => return Err(Error::NotTransferred { to }),
                _ => client.after(POLL_INTERVAL).await?,
            }
        }
    })
}

/// Transfers leadership to any other member if this one is the leader.
///
/// Each candidate has an equal share of an election timeout to take over, so that members that are
/// offline do not delay the shutdown for long. It also has the time for the fsyncs of a transfer,
/// because asking the next one would split the votes.
pub(crate) async fn hand_over(member: &Member, client: &Client) -> Result<(), Error> {
    LastCommands::propose(member).ended(client).await?;
    let driver = &member.driver;
    let me = member.member_id;
    let probe = driver.probe();
    let leads = probe.leader == Some(me);
    let others: Vec<_> = probe.membership.voters().filter(|voter| leads && *voter != me).collect();
    let part = member.election_timeout / u32::try_from(others.len().max(1)).unwrap_or(u32::MAX);
    let sync = driver.last_sync().min(member.election_timeout * SYNC_TIMEOUTS_MAX);
    for other in others.into_iter().rev() {
        driver.transfer_leader(other);
        let deadline = client.now() + part + sync * TRANSFER_SYNCS;
        while client.now() < deadline {
            client.after(POLL_INTERVAL).await?;
            if driver.probe().leader.is_some_and(|leader| leader != me) {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// The target catches up, which may take two, and writes its term; the others write their votes.
const TRANSFER_SYNCS: u32 = 4;

/// Limits the assumed time of an fsync, in election timeouts.
const SYNC_TIMEOUTS_MAX: u32 = 2;

/// A transfer takes a few round trips.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
