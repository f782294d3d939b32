//! The health of all members of a cluster.

use std::time::Duration;

use quorate_kv_api::{AlarmType, Member as MemberRecord};
use quorate_types::MemberId;

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::status::MemberHealth;
use crate::client::cluster::liveness::{ALIVE_WITHIN, Liveness};

impl Client {
    /// Returns the health of all members of the cluster, from the report that the leader sends
    /// every half second. The `Display` of each item is a readable summary. Empty until the cluster
    /// has recorded its members.
    ///
    /// Without a leader, the last report is used, and [`MemberHealth::silent`] grows for all
    /// members except the one that responds. [`Self::known_members`] says whether there is a
    /// quorum.
    ///
    /// ```
    /// let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.member_changes().find(|members| !members.is_empty());
    /// for member in node.health().wait()? { println!("{member}"); }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn health(&self) -> LazyRequest<Vec<MemberHealth>> {
        let client = self.clone();
        LazyRequest::new(self.runtime(), async move {
            let alarms = client.alarms();
            let members = client.members();
            let alarms = alarms.await?.alarms;
            let members = members.await?.members;
            let status = client.status().await?;
            let own = status.member_id;
            let report = status.consensus.map_err(Error::Stopped)?.health_report;
            let now = client.now();
            let verdict = |member: MemberRecord| {
                let raised = alarms.iter().filter(|alarm| alarm.member_id == member.id);
                let alarms = raised.filter_map(|it| AlarmType::try_from(it.alarm).ok()).collect();
                let id = MemberId::from_u64(member.id);
                let health = report.as_ref().map(|report| Liveness::of(report, now));
                let known = health.as_ref().zip(id);
                let silent = match id == Some(own) {
                    true => Some(Duration::ZERO),
                    false => known.and_then(|(health, id)| health.silent(id)),
                };
                MemberHealth {
                    is_alive: silent.is_some_and(|silent| silent < ALIVE_WITHIN),
                    silent,
                    behind: known.and_then(|(health, id)| health.behind(id)),
                    alarms,
                    member,
                }
            };
            Ok(members.into_iter().map(verdict).collect())
        })
    }
}
