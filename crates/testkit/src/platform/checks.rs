//! The promises of replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate::replicas::{Readiness, WaitCause};
use quorate_kv_api::{Member, MemberChangeKind, MembersChangeRequest, RangeRequest};
use quorate_storage::LogStore as _;
use quorate_types::{ClusterId, Instant, LogIndex, LogPosition, MemberId};

use super::member::{PodMember, stored_well};
use super::pods::{LEADER_ZONE, Pod, name_of};
use super::{Checked, ELECTION_TIMEOUT, Platform};
use crate::violation::Violation;

/// What the checkers remember.
#[derive(Default)]
pub(super) struct Ledger {
    pub(super) violation: Option<Violation>,
    /// The cluster that may have leaders, and when it last had one.
    cluster: Option<(ClusterId, Instant)>,
    /// The clusters that the operator has given up.
    former: BTreeSet<ClusterId>,
    /// The writes without an acknowledgement: the boot id of each one's member, and its time.
    open: BTreeMap<u64, (u64, Instant)>,
    /// The writes that must exist, each with a position at which it was applied.
    pub(super) acknowledged: BTreeMap<u64, LogPosition>,
    write_count: u64,
    /// How many members have begun with empty data.
    pub(super) entries: u64,
    /// The pods that have put data aside that were not refused, and whether they keep them.
    pub(super) removed: Vec<(usize, bool)>,
    /// The last pod that has closed the member through which its requests went, and when.
    pub(super) closed_in_use: Option<(usize, Instant)>,
    /// The change of roles that a pod has just proposed.
    pub(super) proposal: Option<(usize, MembersChangeRequest)>,
    /// The last member whose promotion was proposed.
    pub(super) promoted: Option<u64>,
}

impl Ledger {
    pub(super) fn note_leader(&mut self, cluster: ClusterId, now: Instant) {
        match self.cluster {
            _ if self.former.contains(&cluster) => {}
            Some((first, _)) if first != cluster => {
                self.fail("one-cluster", format!("{cluster} has a leader, after {first}"));
            }
            _ => self.cluster = Some((cluster, now)),
        }
    }

    pub(super) fn begin_write(&mut self, boot_id: u64, now: Instant) -> u64 {
        self.write_count += 1;
        self.open.insert(self.write_count, (boot_id, now));
        self.write_count
    }

    pub(super) fn acknowledge(&mut self, number: u64, cluster: ClusterId, position: LogPosition) {
        self.open.remove(&number);
        if self.former.contains(&cluster) {
            self.fail("one-cluster", format!("{cluster} was given up, and acknowledges a write"));
        }
        self.acknowledged.insert(number, position);
    }

    pub(super) fn check_put_aside(&mut self, cluster: ClusterId, last: LogIndex, now: Instant) {
        let is_led = self.cluster.is_some_and(|(it, at)| it == cluster && now < at + LED_WITHIN);
        if !is_led && last.get() > 0 && !self.former.contains(&cluster) {
            self.fail("platform-aside", format!("{cluster} has had no leader for {LED_WITHIN:?}"));
        }
    }

    /// Gives up the cluster, and the writes beyond the log of its survivor.
    pub(super) fn give_up(&mut self, last: LogPosition) {
        self.former.extend(self.cluster.take().map(|(cluster, _)| cluster));
        self.acknowledged.retain(|_, it| it.index <= last.index && it.term <= last.term);
    }

    fn fail(&mut self, checker: &'static str, detail: String) {
        self.violation.get_or_insert(Violation::new(checker, detail));
    }
}

impl Platform {
    pub(super) fn leader(&self) -> Option<(usize, &PodMember)> {
        let members =
            self.pods.iter().enumerate().filter_map(|(it, pod)| Some((it, pod.member()?)));
        members.filter(|(_, member)| member.leads()).max_by_key(|(_, member)| member.core.term())
    }

    /// Returns the pod whose volume has a member.
    pub(super) fn pod_of(&self, id: u64) -> Option<usize> {
        let has = |pod: &Pod| pod.volume.member.as_ref().is_some_and(|it| it.ids().1.get() == id);
        self.pods.iter().position(|pod| has(pod) && !pod.volume.is_rejected)
    }

    /// Returns the ids of the voters, as the leader knows them.
    pub(super) fn voter_ids(&self) -> Vec<u64> {
        let members = self.leader().map(|(_, leader)| leader.reader.members()).unwrap_or_default();
        members.list().filter(|member| !member.is_learner).map(|member| member.id).collect()
    }

    /// Returns what keeps the replicas from being as they should.
    pub(super) fn shortfall(&self) -> Option<String> {
        if let Some(pod) = (0..self.count).find(|pod| !self.pods[*pod].is_ready()) {
            let readiness = self.pods[pod].process.as_ref().map(|it| &it.output.readiness);
            return Some(format!("pod {pod} is {readiness:?}"));
        }
        let Some((leading, leader)) = self.leader() else { return Some("no leader".to_owned()) };
        let members = leader.reader.members();
        let pod_of = |member: &Member| {
            let runs = |pod: &Pod| pod.member().is_some_and(|it| it.id.get() == member.id);
            self.pods.iter().position(|pod| runs(pod) && member.peer_urls == [pod.address.clone()])
        };
        let voters: Vec<_> = members.list().filter(|it| !it.is_learner).map(pod_of).collect();
        let wanted = self.wanted_voters().min(self.count);
        let holders = (wanted + self.shape.standbys).min(self.count);
        let running = self.pods.iter().filter(|pod| pod.member().is_some()).count();
        let present = members.list().filter_map(pod_of).count();
        if voters.len() != wanted
            || voters.contains(&None)
            || (running, present) != (holders, holders)
        {
            return Some(format!(
                "voters at {voters:?}, {running} members run, {present} are known"
            ));
        }
        let zone_of = |pod: usize| pod % self.shape.zones;
        let voters_in = |zone| voters.iter().flatten().filter(|pod| zone_of(**pod) == zone).count();
        let is_spare = |pod: &usize| !voters.contains(&Some(*pod));
        let emptiest = (0..self.count).filter(is_spare).map(|pod| voters_in(zone_of(pod))).min();
        if emptiest.is_some_and(|least| (0..self.shape.zones).any(|it| voters_in(it) > least + 1)) {
            return Some(format!("the voters at {voters:?} are not spread"));
        }
        let prefers = self.shape.has_leader_zone && self.count > LEADER_ZONE;
        (prefers && zone_of(leading) != LEADER_ZONE).then(|| format!("pod {leading} leads"))
    }

    pub(super) fn wanted_voters(&self) -> usize {
        match self.shape.states_count && self.count < self.voters {
            true => (self.count - 1) | 1,
            false => self.voters,
        }
    }

    /// Checks that the leader has every acknowledged write.
    pub(super) fn check_writes(&self) -> Checked {
        let Some((_, leader)) = self.leader() else { return Ok(()) };
        let applied = leader.core.probe().applied.index;
        let due = self.world.ledger.acknowledged.iter().filter(|(_, it)| it.index <= applied);
        let is_missing = |number: &u64| {
            stored_well(leader.reader.range(&RangeRequest::key(key_of(*number)))).kvs.is_empty()
        };
        let missing: Vec<u64> = due.map(|(number, _)| *number).filter(is_missing).collect();
        Violation::unless(missing.is_empty(), "platform-write", || format!("writes {missing:?}"))
    }

    /// Checks that the writes since `since` were acknowledged, unless their member has closed. A
    /// real client repeats those, unless they went to its own member.
    pub(super) fn check_served(&self, since: Instant) -> Checked {
        let now = self.world.now;
        // A change is not orderly while a pause from the last episode lasts.
        let since = since.max(self.paused_until);
        let is_failed = |(_, (boot_id, at)): &(&u64, &(u64, Instant))| {
            let stays = self.pods.iter().filter_map(Pod::member).any(|it| it.boot_id == *boot_id);
            *at >= since && now >= *at + ELECTION_TIMEOUT && stays
        };
        let closed = self.world.ledger.closed_in_use.filter(|(_, at)| *at >= since);
        Violation::unless(closed.is_none(), "platform-orderly", || format!("closed: {closed:?}"))?;
        let failed = self.world.ledger.open.iter().find(is_failed);
        Violation::unless(failed.is_none(), "platform-orderly", || format!("write {failed:?}"))
    }

    /// Checks that a quorum of the voters after a proposed change has run until moments ago.
    pub(super) fn check_proposals(&mut self) -> Checked {
        let Some((pod, request)) = self.world.ledger.proposal.take() else { return Ok(()) };
        let Some(members) = self.pods[pod].member().map(|it| it.reader.members()) else {
            return Ok(());
        };
        let mut voters: BTreeSet<u64> =
            members.list().filter(|it| !it.is_learner).map(|it| it.id).collect();
        let mut is_changed = false;
        for change in request.changes.into_iter().filter_map(|change| change.kind) {
            is_changed |= match change {
                MemberChangeKind::Promote(id) => {
                    self.world.ledger.promoted = Some(id);
                    voters.insert(id)
                }
                MemberChangeKind::Demote(id) | MemberChangeKind::Remove(id) => voters.remove(&id),
                _ => false,
            };
        }
        let is_recent = |pod: &Pod| self.world.now < pod.ended + ELECTION_TIMEOUT * 3;
        let runs = |id: &&u64| {
            self.pods.iter().any(|pod| pod.member().is_some_and(|it| it.id.get() == **id))
        };
        let is_sound = !is_changed
            || voters.iter().filter(runs).count() > voters.len() / 2
            || self.pods.iter().any(is_recent);
        Violation::unless(is_sound, "platform-quorum", || format!("voters {voters:x?}"))
    }

    /// Returns whether a running member needs voters for a quorum whose data no pod has.
    pub(super) fn is_quorum_lost(&self) -> bool {
        let exists = |id: MemberId| self.pod_of(id.get()).is_some_and(|pod| pod < self.count);
        let mut members = self.pods.iter().filter_map(Pod::member).peekable();
        let is_lost = |member: &PodMember| !member.core.probe().membership.has_majority(exists);
        self.leader().is_none() && (members.peek().is_none() || members.any(is_lost))
    }

    /// Returns the pod that all replicas name as the one whose data the leader lacks.
    pub(super) fn diverged_pod(&self) -> Option<usize> {
        let advice = |pod: &Pod| match &pod.process.as_ref()?.output.readiness {
            Readiness::Waiting(WaitCause::Diverged { survivor, .. }) => Some(survivor.clone()),
            _ => None,
        };
        let mut all: BTreeSet<_> = self.pods[..self.count].iter().map(advice).collect();
        let name = all.pop_first().flatten().filter(|_| all.is_empty())?;
        self.pods
            .iter()
            .position(|pod| pod.volume.member.as_ref().is_some_and(|it| it.name() == name))
    }

    /// Returns the pod from which all replicas advise to continue, and checks that its data are the
    /// newest.
    pub(super) fn advised_pod(&self) -> Result<usize, Violation> {
        let advice = |pod: &Pod| match &pod.process.as_ref()?.output.readiness {
            Readiness::Waiting(WaitCause::NoQuorum { survivor, .. }) => Some(survivor.clone()),
            _ => None,
        };
        let all: BTreeSet<_> = self.pods[..self.count].iter().map(advice).collect();
        let name = |pod: usize| {
            self.pods[pod].volume.member.as_ref().map_or(name_of(pod), |it| it.name().to_owned())
        };
        let applied = |pod: usize| self.pods[pod].member().map(|it| it.core.probe().applied.index);
        let last =
            |pod: usize| self.pods[pod].member().map(|_| self.pods[pod].volume.log.state().last);
        let has_data = |pod: usize| last(pod).is_some_and(|last| last.get() > 0);
        let is_newest = |pod: usize| (0..self.count).all(|other| applied(other) <= last(pod));
        let is_advised = |pod: &usize| match all.first() {
            Some(Some(Some(survivor))) => name(*pod) == *survivor && is_newest(*pod),
            Some(Some(None)) => {
                !self.pods[*pod].volume.is_rejected && !(0..self.count).any(has_data)
            }
            _ => false,
        };
        let advised = (0..self.count).find(is_advised).filter(|_| all.len() == 1);
        advised.ok_or_else(|| Violation::new("platform-advice", format!("they name {all:?}")))
    }
}

pub(super) fn key_of(number: u64) -> Bytes {
    format!("write/{number}").into()
}

/// Longer than a report about a leader counts.
const LED_WITHIN: Duration = Duration::from_secs(10);
