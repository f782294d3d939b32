//! The roles that the replicas must reach, and the advice that they must give without a quorum.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use quorate::replicas::{Readiness, ReplicaRole, WaitCause};
use quorate_kv_api::Member;
use quorate_types::MemberId;

use super::conditions::{READY_UNTIL, is_calm_since};
use super::ledger::{self, ledger, writes_at};
use super::pods::{self, PodMember, readiness, wanted};
use super::shape::{LEADER_ZONE, SHAPE};
use crate::exemptions::Exemption;
use crate::service::executor::{ProcessId, now, sleep, timeout};
use crate::service::journal::ensure;
use crate::service::platform::leader;
use crate::service::{devices, links, machines};
use crate::sim::{millis, secs};

thread_local! {
    /// The number of voters, as configured or as last stored.
    pub(super) static VOTERS: Cell<usize> = const { Cell::new(0) };
    /// Whether one of the replicas has to store that number.
    pub(super) static ARE_VOTERS_DUE: Cell<bool> = const { Cell::new(false) };
}

/// Waits for at most `limit` until a condition holds. Returns whether it does.
pub(super) async fn reaches(limit: Duration, holds: impl Fn() -> bool) -> bool {
    let waiting = async {
        while !holds() {
            sleep(millis(100)).await;
        }
    };
    timeout(limit, waiting).await.is_some()
}

/// Returns the members, as the leader knows them.
pub(super) fn recorded() -> Vec<Member> {
    let members = leader().and_then(|pod| machines::replica(pod)?.members());
    members.iter().flat_map(|members| members.list().cloned()).collect()
}

pub(super) fn voter_pods() -> Vec<usize> {
    let voters = recorded().into_iter().filter(|member| !member.is_learner);
    BTreeSet::from_iter(voters.filter_map(|member| pods::pod_of(member.id))).into_iter().collect()
}

pub(super) async fn store_voters(voters: usize) {
    VOTERS.set(voters);
    ARE_VOTERS_DUE.set(true);
    let is_stored = reaches(secs(60), || !ARE_VOTERS_DUE.get()).await;
    ensure(is_stored, "the number of voters can be set", shortfall());
}

/// Returns how many replicas should vote, and how many should hold data.
fn due_roles() -> (usize, usize) {
    let count = wanted().len();
    let is_reduced = SHAPE.get().states_count && count < VOTERS.get();
    let votes = if is_reduced { (count - 1) | 1 } else { VOTERS.get().min(count) };
    (votes, (votes + SHAPE.get().standbys).min(count))
}

/// Checks the processes that have become ready since the last call.
pub(super) fn check_new_replicas(have_served: &mut BTreeSet<Option<ProcessId>>) {
    for pod in wanted().filter(|it| readiness(*it).is_ready()) {
        // The leader learns of a stated count seconds later, and waits for members that are scaled
        // away.
        let stays = |it: &Member| wanted().any(|pod| machines::name(pod) == it.name);
        let is_needed = || {
            wanted().len() == due_roles().1
                && !SHAPE.get().states_count
                && recorded().iter().all(stays)
        };
        if have_served.insert(machines::process(pod)) && is_calm_since(now()) && is_needed() {
            let has_data = readiness(pod) != Readiness::Ready(ReplicaRole::Client);
            ensure(has_data, "a replica that is needed is ready once it has the data", pod);
        }
    }
}

/// Checks the processes that have been ready.
pub(super) fn check_serving_replicas(have_served: &BTreeSet<Option<ProcessId>>) {
    let has_served = |pod: &usize| have_served.contains(&machines::process(*pod));
    for pod in wanted().take_while(|_| now() < READY_UNTIL.get()).filter(has_served) {
        let said = readiness(pod);
        let waits = matches!(said, Readiness::Waiting(_));
        ensure(!waits, "a replica stays ready through orderly changes and elections", (pod, said));
    }
}

/// Returns what keeps the replicas from being as they should.
pub(super) fn shortfall() -> Option<String> {
    let shape = SHAPE.get();
    let count = wanted().len();
    if let Some(pod) = wanted().find(|pod| !readiness(*pod).is_ready()) {
        return Some(format!("pod {pod} is {}", readiness(pod)));
    }
    let Some(leader) = leader() else { return Some("no leader".to_owned()) };
    let running = pods::members();
    let pod_of = |member: &Member| {
        let runs =
            |it: &&PodMember| it.id == member.id && member.peer_urls == [devices::address(it.pod)];
        running.iter().find(runs).map(|it| it.pod)
    };
    let members = recorded();
    let voters: Vec<_> = members.iter().filter(|it| !it.is_learner).map(pod_of).collect();
    let holders: Vec<_> = members.iter().filter_map(pod_of).collect();
    let (votes, copies) = due_roles();
    if voters.len() != votes
        || voters.contains(&None)
        || [running.len(), holders.len()] != [copies; 2]
    {
        return Some(format!(
            "{voters:?} vote, {holders:?} hold data, {} members run",
            running.len()
        ));
    }
    let role_of = |pod: usize| match voters.contains(&Some(pod)) {
        true => ReplicaRole::Voter,
        false if holders.contains(&pod) => ReplicaRole::Standby,
        false => ReplicaRole::Client,
    };
    if let Some(pod) = wanted().find(|pod| readiness(*pod) != Readiness::Ready(role_of(*pod))) {
        return Some(format!("pod {pod} is a {}, but says {}", role_of(pod), readiness(pod)));
    }
    let voters_in =
        |zone| voters.iter().flatten().filter(|pod| **pod % shape.zones == zone).count();
    let spare = wanted().filter(|pod| !voters.contains(&Some(*pod)));
    let emptiest = spare.map(|pod| voters_in(pod % shape.zones)).min();
    if emptiest.is_some_and(|least| (0..shape.zones).any(|zone| voters_in(zone) > least + 1)) {
        return Some(format!("the voters at {voters:?} are not spread"));
    }
    let is_passed_over = |pod: &usize| {
        !voters.contains(&Some(*pod))
            && voters.iter().flatten().any(|it| it > pod && it % shape.zones == pod % shape.zones)
    };
    if let Some(pod) = wanted().find(is_passed_over).filter(|_| !shape.has_changing_addresses) {
        return Some(format!("{voters:?} vote, but not pod {pod}"));
    }
    let prefers = shape.has_leader_zone && count > LEADER_ZONE;
    (prefers && leader % shape.zones != LEADER_ZONE).then(|| format!("pod {leader} leads"))
}

pub(super) async fn await_roles(limit: Duration) {
    reaches(limit, || shortfall().is_none()).await;
    ensure(shortfall().is_none(), "replicas reach their roles", shortfall());
}

/// Ends all faults of an episode, and starts all pods.
pub(super) async fn heal() {
    links::heal();
    for pod in machines::select(|it| it.is_held) {
        await_end(pod).await;
    }
    wanted().for_each(pods::start);
}

pub(super) async fn await_end(pod: usize) {
    ensure(
        reaches(secs(29), || !pods::runs(pod)).await,
        "a shutdown ends within the grace period",
        pod,
    );
}

/// Waits for roles that last, and checks the data.
pub(super) async fn settle() {
    settle_since(now()).await;
}

/// Does the same for faults that have ended earlier.
pub(super) async fn settle_since(time: Duration) {
    let limit = (SHAPE.get().replace_after() * 2 + SETTLED_WITHIN).saturating_sub(now() - time);
    heal().await;
    await_roles(limit).await;
    // A voter that has fallen behind keeps its role for the time of an election.
    let have_arrived = reaches(SETTLED_WITHIN, || awaiting_snapshots().is_empty()).await;
    ensure(have_arrived, "members that lack purged entries get a snapshot", awaiting_snapshots());
    sleep(secs(1)).await;
    await_roles(SETTLED_WITHIN).await;
    ledger::check_writes(leader().unwrap_or_default()).await;
}

/// Returns the pods whose logs end before that of the leader starts.
fn awaiting_snapshots() -> Vec<usize> {
    let start = leader().and_then(pods::member).map(|it| it.consensus.log_start.index);
    let lacking = pods::members().into_iter().filter(|it| Some(it.consensus.log_last) < start);
    lacking.map(|it| it.pod).collect()
}

/// Does what the replicas advise, if a quorum of the data is gone. Returns the time of the
/// last intervention.
pub(super) async fn recover() -> Duration {
    heal().await;
    let healed = now();
    if reaches(secs(25), || shortfall().is_none()).await {
        return healed;
    }
    reaches(secs(20), || !is_quorum_lost() || advised_pod().is_some()).await;
    if is_quorum_lost() {
        let pod = expect_advice(advised_pod());
        let last = pods::member(pod).map(|it| it.consensus.log_last).unwrap_or_default();
        let newer = pods::members().into_iter().find(|it| it.consensus.applied.index > last);
        ensure(newer.is_none(), "the advice names the newest data", (pod, newer.map(|it| it.pod)));
        let elsewhere: BTreeSet<u64> =
            pods::members().iter().flat_map(|it| writes_at(it.pod)).collect();
        // A replica with older data must refuse.
        let count = |pod| ledger(|it| it.acknowledged.intersection(&writes_at(pod)).count());
        let most = count(pod);
        wanted().take(9).filter(|it| count(*it) < most).for_each(pods::order_to_continue);
        sleep(secs(3)).await;
        // One replica learns of the order only at its return. The first one stores the voters.
        wanted()
            .rfind(|it| ![0, pod].contains(it) && pods::chance(20))
            .into_iter()
            .for_each(pods::kill);
        continue_from(pod, |write| !elsewhere.contains(write)).await;
        return now();
    }
    healed
}

pub(super) fn expect_advice(pod: Option<usize>) -> usize {
    ensure(
        pod.is_some(),
        "all replicas name the same one to continue from",
        Vec::from_iter(wanted().map(readiness)),
    );
    pod.unwrap_or_default()
}

/// Makes the data of a pod a new cluster, which may lack only the writes that are given up.
pub(super) async fn continue_from(pod: usize, is_given_up: impl Fn(&u64) -> bool) {
    ledger::excuse(pod, Exemption::GivenUp, is_given_up);
    let former = ledger(|it| it.cluster.take().map(|(cluster, _)| cluster));
    ledger(|it| it.former.extend(former.map(|cluster| cluster.get())));
    pods::order_to_continue(pod);
    let end = now() + secs(5);
    if reaches(secs(5), || !pods::runs(pod)).await {
        let mut members = pods::members().into_iter();
        let left = members.find(|member| Some(member.cluster) == former).map(|member| member.pod);
        ensure(left.is_none(), "the others hear of a continuation before its replica ends", left);
    }
    sleep(end.saturating_sub(now())).await;
    store_voters(VOTERS.get()).await;
}

/// Returns whether a running member needs voters for a quorum whose data no pod has.
fn is_quorum_lost() -> bool {
    let exists = |id: MemberId| pods::pod_of(id.get()).is_some_and(|pod| wanted().contains(&pod));
    let members = pods::members();
    leader().is_none()
        && (members.is_empty()
            || members.iter().any(|it| !it.consensus.membership.has_majority(exists)))
}

/// Returns the pod from which all replicas without a quorum advise to continue.
pub(super) fn advised_pod() -> Option<usize> {
    named_pod(|cause| match cause {
        WaitCause::NoQuorum { survivor, .. } => Some(survivor),
        _ => None,
    })
}

/// Returns the pod that all replicas name as the one whose data the leader lacks.
pub(super) fn diverged_pod() -> Option<usize> {
    named_pod(|cause| match cause {
        WaitCause::Diverged { survivor, .. } => Some(Some(survivor)),
        _ => None,
    })
}

fn named_pod(name_in: fn(WaitCause) -> Option<Option<String>>) -> Option<usize> {
    let advice =
        |pod| if let Readiness::Waiting(cause) = readiness(pod) { name_in(cause) } else { None };
    let first = advice(0).filter(|_| wanted().all(|pod| advice(pod) == advice(0)))?;
    let named = wanted().filter(|pod| match &first {
        Some(name) => pods::owner(*pod).is_some_and(|it| it.1 == *name),
        None => !machines::volume(*pod).data.is_refused(),
    });
    // Without a survivor, a folder with a member has at most a part of the data.
    named.min_by_key(|pod| pods::owner(*pod).is_some())
}

/// The time within which the wanted roles are reached, once absent members are replaced.
pub(super) const SETTLED_WITHIN: Duration = secs(30);
