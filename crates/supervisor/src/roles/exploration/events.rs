//! What can happen next in a deployment, and its effect. Pods are named by their positions.

use super::world::{Deployment, Disturbance, Pod, PodProcess, PodRole, PodService, PodStop, World};
use crate::roles::tenure::Tenure;
use crate::roles::{RoleChange, Situation};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Event {
    // The platform.
    Start,
    Signal(usize),
    Restart(usize),

    // The replicas.
    Change(RoleChange),
    /// The leader lets a stopping member end.
    Release(usize),
    GetReady(usize),
    EndFetching(usize),
    Elect(usize),
    /// All replicas report to the new leader.
    Report,

    // Time.
    Prove(usize),
    Wait(usize),
    RunOutOfTime(usize),
    StayAway(usize),

    // Failures.
    Crash {
        pod: usize,
        restarts: bool,
    },
    LoseSignal(usize),
    /// The grace period of a pod ends whose signal was lost.
    Kill(usize),
}

impl Event {
    fn disturbance(self) -> Disturbance {
        match self {
            Self::Kill(_) => Disturbance::Kill,
            Self::Crash { .. } | Self::RunOutOfTime(_) => Disturbance::Failure,
            _ => Disturbance::None,
        }
    }
}

impl World {
    /// Returns whether no rule promises that the quorum outlasts an event.
    pub(super) fn excuses_loss_by(&self, event: Event) -> bool {
        match event {
            Event::Kill(_) => self.lacks_voters() && self.disturbance == Disturbance::Failure,
            Event::Crash { .. } => self.lacks_voters() && self.disturbance != Disturbance::None,
            _ => false,
        }
    }

    /// Returns all that can happen next.
    pub(super) fn events(&self, deployment: &Deployment) -> Vec<Event> {
        let mut events = Vec::new();
        self.add_events_of_platform(deployment, &mut events);
        for (position, pod) in self.pods.iter().enumerate() {
            self.add_events_of_pod(position, pod, &mut events);
            if self.crashes < deployment.crashes && pod.runs() {
                events.push(Event::Crash { pod: position, restarts: false });
                if pod.stop == PodStop::Stays {
                    events.push(Event::Crash { pod: position, restarts: true });
                }
            }
        }
        if self.has_leader() {
            let tenures = self.tenures(deployment);
            self.ask(&tenures, |situation| {
                self.add_events_of_leader(situation, &tenures, &mut events)
            });
        }
        events
    }

    /// The platform follows the rules of a Kubernetes Deployment, and may choose any old pod.
    fn add_events_of_platform(&self, deployment: &Deployment, events: &mut Vec<Event>) {
        let wanted = self.count(Pod::is_wanted);
        let current = self.count(|pod| pod.is_wanted() && !pod.is_outdated);
        if current < deployment.replicas && wanted < deployment.replicas + deployment.surge {
            events.push(Event::Start);
        }
        let needed = deployment.replicas - deployment.unavailable;
        let is_coming = |pod: &Pod| pod.is_wanted() && !pod.is_outdated && !pod.is_available();
        for (position, pod) in self.pods.iter().enumerate() {
            let is_surplus = pod.is_outdated || current > deployment.replicas;
            let remaining = if pod.is_available() {
                self.count(Pod::is_available)
            } else {
                wanted - self.count(is_coming)
            };
            if pod.is_wanted() && is_surplus && remaining > needed {
                events.push(Event::Signal(position));
                if self.lost_signals < deployment.lost_signals && pod.runs() {
                    events.push(Event::LoseSignal(position));
                }
            }
        }
    }

    fn add_events_of_pod(&self, position: usize, pod: &Pod, events: &mut Vec<Event>) {
        if pod.will_restart() {
            events.push(Event::Restart(position));
        }
        if matches!(pod.process, PodProcess::Ended { .. }) {
            events.push(Event::StayAway(position));
        }
        if !pod.runs() {
            return;
        }
        if pod.role == PodRole::Fetching && self.has_leader() {
            events.push(Event::EndFetching(position));
        }
        if pod.votes() && !self.has_leader() {
            events.push(Event::Elect(position));
        }
        // Pods are proven in the order in which they have got ready.
        if let PodService::Ready(started) = pod.service
            && self.count(
                |other| matches!(other.service, PodService::Ready(before) if before < started),
            ) == 0
        {
            events.push(Event::Prove(position));
        }
        match pod.stop {
            PodStop::Unaware => events.push(Event::Kill(position)),
            PodStop::Signalled if pod.votes() => events.push(Event::Wait(position)),
            PodStop::Waiting if pod.votes() => events.push(Event::RunOutOfTime(position)),
            _ => {}
        }
    }

    /// The leader asks the rules in the order of `Supervisor::lead`.
    fn add_events_of_leader(
        &self,
        situation: &Situation<'_>,
        tenures: &[Tenure],
        events: &mut Vec<Event>,
    ) {
        if let Some(decision) = situation.next_change() {
            events.push(Event::Change(decision.change));
        } else {
            let mut seats = situation.seats.iter();
            let released = seats.find(|seat| seat.waits_to_stop() && situation.may_stop(seat));
            events.extend(released.map(|seat| Event::Release(position_of(seat.id))));
        }
        if self.is_leader_new {
            return events.push(Event::Report);
        }
        let clients: Vec<Tenure> =
            situation.candidates.iter().map(|candidate| candidate.tenure.clone()).collect();
        for (position, (pod, tenure)) in self.pods.iter().zip(tenures).enumerate() {
            let has_signal = pod.stop >= PodStop::Signalled;
            if pod.service != PodService::Starting || !pod.runs() || has_signal {
                continue;
            }
            let can_serve = match pod.role {
                PodRole::Client => !situation.is_rebuilding(),
                role => role != PodRole::Fetching,
            };
            if can_serve
                && !situation.holds_back(position as u64 + 1, tenure)
                && !situation.waits_for_other_proof(tenure, &clients, false)
            {
                events.push(Event::GetReady(position));
            }
        }
    }

    /// Returns the world after an event.
    pub(super) fn after(&self, event: Event, deployment: &Deployment) -> Self {
        let mut world = self.clone();
        let pods = &mut world.pods;
        match event {
            Event::Start => pods.push(Pod::starting(false)),
            Event::Signal(pod) => world.signal(pod),
            Event::Restart(pod) => world.restart(pod),
            Event::Change(change) => world.change_role(change),
            Event::Release(pod) | Event::Kill(pod) => {
                pods[pod].process = PodProcess::Ended { restarts: false };
            }
            Event::GetReady(pod) => {
                // With templates, no rule asks which pods have started before this moment.
                let started = if deployment.has_templates { 0 } else { self.pods.len() };
                pods[pod].service = PodService::Ready(started);
            }
            Event::EndFetching(pod) => pods[pod].role = PodRole::Standby,
            Event::Elect(pod) => world.make_leader(pod),
            Event::Report => world.is_leader_new = false,
            Event::Prove(pod) => {
                let PodService::Ready(started) = pods[pod].service else { unreachable!() };
                pods[pod].service = PodService::Proven(started);
            }
            Event::Wait(pod) => pods[pod].stop = PodStop::Waiting,
            Event::RunOutOfTime(pod) => pods[pod].stop = PodStop::Late,
            Event::StayAway(pod) => {
                pods[pod].process = PodProcess::Gone { restarts: pods[pod].will_restart() };
            }
            Event::Crash { pod, restarts } => world.crash(pod, restarts),
            Event::LoseSignal(pod) => {
                pods[pod].stop = PodStop::Unaware;
                world.lost_signals += 1;
            }
        }
        world.disturbance = world.disturbance.max(event.disturbance());
        world.forget_irrelevant();
        world
    }

    fn signal(&mut self, position: usize) {
        let pod = &mut self.pods[position];
        if pod.runs() && pod.role != PodRole::Client {
            pod.stop = PodStop::Signalled;
        } else if matches!(pod.process, PodProcess::Gone { .. }) {
            pod.process = PodProcess::Gone { restarts: false };
        } else {
            pod.process = PodProcess::Ended { restarts: false };
        }
    }

    /// A pod that is lost for good is replaced by one of the same version.
    fn crash(&mut self, position: usize, restarts: bool) {
        let pod = self.pods[position];
        self.crashes += 1;
        self.pods[position].process = PodProcess::Ended { restarts };
        if pod.is_wanted() && !restarts {
            self.pods.push(Pod::starting(pod.is_outdated));
        }
    }

    fn restart(&mut self, position: usize) {
        let pod = self.remove(position);
        let role = match pod.role {
            PodRole::Leader => PodRole::Voter,
            PodRole::Detached => PodRole::Standby,
            role => role,
        };
        self.pods.push(Pod { role, is_restarted: true, ..Pod::starting(pod.is_outdated) });
    }

    fn change_role(&mut self, change: RoleChange) {
        let mut set = |id: u64, role: PodRole| self.pods[position_of(id)].role = role;
        match change {
            RoleChange::Admit(id) => set(id, PodRole::Fetching),
            RoleChange::Promote(id) => set(id, PodRole::Voter),
            RoleChange::Demote(id) => set(id, PodRole::Standby),
            RoleChange::Swap { learner, voter } => {
                set(learner, PodRole::Voter);
                set(voter, PodRole::Standby);
            }
            RoleChange::Detach(id) => set(id, PodRole::Detached),
            RoleChange::Remove(id) => set(id, PodRole::Client),
            RoleChange::Transfer(id) => self.make_leader(position_of(id)),
            RoleChange::Move(_) => unreachable!("no pod moves"),
        }
    }

    fn make_leader(&mut self, position: usize) {
        for pod in self.pods.iter_mut().filter(|pod| pod.role == PodRole::Leader) {
            pod.role = PodRole::Voter;
        }
        self.pods[position].role = PodRole::Leader;
        self.is_leader_new = true;
    }

    /// Drops what no rule reads any more, so that equal situations are one state.
    fn forget_irrelevant(&mut self) {
        for pod in &mut self.pods {
            if !pod.votes() || !pod.runs() {
                pod.stop = pod.stop.min(PodStop::Signalled);
            }
            if pod.stop == PodStop::Unaware && !pod.runs() {
                pod.stop = PodStop::Stays;
            }
        }
        // A learner that never returns is only waited for until it is removed.
        let has_left = |pod: &Pod| !pod.votes() && !pod.runs() && !pod.will_restart();
        while let Some(position) = self.pods.iter().position(has_left) {
            self.remove(position);
        }
    }

    fn remove(&mut self, position: usize) -> Pod {
        for pod in &mut self.pods {
            if let PodService::Ready(started) | PodService::Proven(started) = &mut pod.service
                && *started > position
            {
                *started -= 1;
            }
        }
        self.pods.remove(position)
    }
}

fn position_of(id: u64) -> usize {
    id as usize - 1
}
