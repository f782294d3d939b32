//! Logs the leader and the members of a cluster by their names, when they have changed.

use quorate_transport::events::defer;
use quorate_types::MemberId;
use tracing::{Level, info};

use crate::member::Member;

#[derive(Default)]
pub(crate) struct ClusterLog {
    leader: Option<MemberId>,
    /// The entry that has last changed the members.
    changed: u64,
}

impl ClusterLog {
    /// Logs what is new. Changes that the member only replays are left out, and so are those among
    /// replicas, whose leader logs each with its reason.
    pub(crate) fn look(&mut self, own: &Member) {
        let probe = own.driver.probe();
        let Ok(members) = own.reader().map(|reader| reader.members()) else { return };
        let member = own.member_id;
        if let Some(leader) = probe.leader.filter(|leader| Some(*leader) != self.leader)
            && members.get(leader.get()).is_some()
        {
            self.leader = Some(leader);
            let text = own.with_names(&format_args!("the leader is {leader}"));
            defer(Level::INFO, move || info!(%member, "{text}"));
        }
        let is_current = probe.leader.is_some()
            && probe.applied.index >= probe.commit
            && !probe.membership.is_joint();
        if own.is_of_replica || !is_current || members.changed() == self.changed {
            return;
        }
        self.changed = members.changed();
        let [voters, learners] = [false, true].map(|is_learner| {
            let chosen = members.list().filter(|member| member.is_learner == is_learner);
            let named = chosen.map(|member| format!("{} ({:016x})", member.name, member.id));
            Vec::from_iter(named).join(", ")
        });
        defer(Level::INFO, move || info!(%member, voters, learners, "the members have changed"));
    }
}
