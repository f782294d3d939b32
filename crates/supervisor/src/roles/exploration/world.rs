//! The pods of a deployment at one moment, and what their leader sees of them.

use std::fmt;
use std::time::Duration;

use crate::deadlines::{StopDeadlines, StopProgress};
use crate::roles::seat::{Candidate, Seat};
use crate::roles::tenure::Tenure;
use crate::roles::voter_count::StopWait;
use crate::roles::{FinalStops, Situation, Wish, is_quorum};

/// What the platform does, and what may go wrong. All settings of the replicas are the defaults.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deployment {
    pub(super) replicas_before: usize,
    pub(super) replicas: usize,
    /// Whether the pods at the beginning are of an earlier version.
    pub(super) is_update: bool,
    /// How many pods there may be beyond the wanted number.
    pub(super) surge: usize,
    /// How many fewer than the wanted number may be ready.
    pub(super) unavailable: usize,
    /// Whether the names of the pods show their versions.
    pub(super) has_templates: bool,
    pub(super) crashes: u8,
    pub(super) lost_signals: u8,
}

/// The pods in the order of their starts. The position of each is its id, less one.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct World {
    pub(super) pods: Vec<Pod>,
    /// Whether the leader is so new that no replica has reported to it.
    pub(super) is_leader_new: bool,
    /// The worst that has happened so far.
    pub(super) disturbance: Disturbance,
    pub(super) crashes: u8,
    pub(super) lost_signals: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Disturbance {
    None,
    /// The platform has killed a pod whose signal was lost.
    Kill,
    /// A pod has crashed, or a voter has run out of time.
    Failure,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Pod {
    pub(super) is_outdated: bool,
    pub(super) is_restarted: bool,
    pub(super) role: PodRole,
    pub(super) service: PodService,
    pub(super) process: PodProcess,
    pub(super) stop: PodStop,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum PodRole {
    Client,
    Fetching,
    Standby,
    Detached,
    Voter,
    Leader,
}

/// For how long a pod has been ready. The number is that of the pods which had started before.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum PodService {
    Starting,
    Ready(usize),
    Proven(usize),
    /// Since long before the deployment.
    Old,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum PodProcess {
    Runs,
    /// It has only just ended, or has crashed and will restart on its folder.
    Ended {
        restarts: bool,
    },
    /// It has been absent for longer than any replica is awaited.
    Gone {
        restarts: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum PodStop {
    Stays,
    /// The platform will kill it, but its signal is lost.
    Unaware,
    Signalled,
    /// It has waited for longer than a proof takes.
    Waiting,
    Late,
}

impl Pod {
    pub(super) fn starting(is_outdated: bool) -> Self {
        Self {
            is_outdated,
            is_restarted: false,
            role: PodRole::Client,
            service: PodService::Starting,
            process: PodProcess::Runs,
            stop: PodStop::Stays,
        }
    }

    pub(super) fn runs(&self) -> bool {
        self.process == PodProcess::Runs
    }

    pub(super) fn votes(&self) -> bool {
        matches!(self.role, PodRole::Voter | PodRole::Leader)
    }

    pub(super) fn will_restart(&self) -> bool {
        use PodProcess::{Ended, Gone};
        matches!(self.process, Ended { restarts: true } | Gone { restarts: true })
    }

    /// Returns whether the platform counts it among its pods.
    pub(super) fn is_wanted(&self) -> bool {
        self.stop == PodStop::Stays && (self.runs() || self.will_restart())
    }

    /// Returns whether the platform counts it as ready.
    pub(super) fn is_available(&self) -> bool {
        self.is_wanted() && self.runs() && self.service != PodService::Starting
    }

    /// Returns the time since its signal.
    fn stop_time(&self) -> Option<Duration> {
        match self.stop {
            PodStop::Stays | PodStop::Unaware => None,
            PodStop::Signalled => Some(Duration::ZERO),
            PodStop::Waiting => Some(Duration::from_secs(10)),
            PodStop::Late => Some(Duration::from_secs(21)),
        }
    }
}

impl World {
    /// Returns a calm cluster of old pods.
    pub(super) fn before(deployment: &Deployment) -> Self {
        use PodRole::{Client, Leader, Standby, Voter};
        let roles = [Leader, Voter, Voter, Standby, Client];
        let pod = |role: &PodRole| Pod {
            role: *role,
            service: PodService::Old,
            ..Pod::starting(deployment.is_update)
        };
        let pods = roles[..deployment.replicas_before].iter().map(pod).collect();
        Self {
            pods,
            is_leader_new: false,
            disturbance: Disturbance::None,
            crashes: 0,
            lost_signals: 0,
        }
    }

    pub(super) fn count(&self, counts: impl Fn(&Pod) -> bool) -> usize {
        self.pods.iter().filter(|pod| counts(pod)).count()
    }

    pub(super) fn has_quorum(&self) -> bool {
        is_quorum(self.count(|pod| pod.votes() && pod.runs()), self.count(Pod::votes))
    }

    pub(super) fn has_leader(&self) -> bool {
        self.pods.iter().any(|pod| pod.role == PodRole::Leader && pod.runs())
    }

    /// Returns whether fewer than three voters run.
    pub(super) fn lacks_voters(&self) -> bool {
        self.count(|pod| pod.votes() && pod.runs()) < 3
    }

    /// Returns whether only the wanted pods run, all are ready, and as many vote as can.
    pub(super) fn is_complete(&self, deployment: &Deployment) -> bool {
        let is_final = |pod: &Pod| pod.is_available() && !pod.is_outdated;
        self.pods.len() == deployment.replicas
            && self.pods.iter().all(is_final)
            && self.count(Pod::votes) == deployment.replicas.min(3)
    }

    /// Returns how long each pod has run. Only the order of events is known, so the times are made
    /// up to fit that order.
    pub(super) fn tenures(&self, deployment: &Deployment) -> Vec<Tenure> {
        let mut tenures = if deployment.has_templates {
            self.times_by_order_of_starts()
        } else {
            self.times_by_order_of_starts_and_readiness()
        };
        for (pod, tenure) in self.pods.iter().zip(&mut tenures) {
            if pod.service == PodService::Old {
                *tenure = Tenure::default();
            }
            tenure.is_restarted = pod.is_restarted;
            tenure.template = deployment.has_templates.then(|| pod.is_outdated.to_string());
        }
        tenures
    }

    fn times_by_order_of_starts(&self) -> Vec<Tenure> {
        let tenure = |(position, pod): (usize, &Pod)| Tenure {
            age: PROVEN + Duration::from_secs(2) * (self.pods.len() - position) as u32,
            served: match pod.service {
                PodService::Starting | PodService::Old => None,
                PodService::Ready(_) => Some(TICK),
                PodService::Proven(_) => Some(PROVEN),
            },
            ..Tenure::default()
        };
        self.pods.iter().enumerate().map(tenure).collect()
    }

    /// Counts backwards from the last start, and skips ahead at the last pod that is proven.
    fn times_by_order_of_starts_and_readiness(&self) -> Vec<Tenure> {
        let mut tenures = vec![Tenure { served: None, ..Tenure::default() }; self.pods.len()];
        let mut time = Duration::ZERO;
        for started in (1..=self.pods.len()).rev() {
            let readiness =
                [(PodService::Ready(started), TICK), (PodService::Proven(started), PROVEN)];
            for (service, time_min) in readiness {
                for (pod, tenure) in self.pods.iter().zip(&mut tenures) {
                    if pod.service == service {
                        time = time_min.max(time + TICK);
                        tenure.served = Some(time);
                    }
                }
            }
            time += TICK;
            tenures[started - 1].age = time;
        }
        tenures
    }

    /// Asks the rules about the situation that the leader sees.
    pub(super) fn ask<T>(
        &self,
        tenures: &[Tenure],
        question: impl FnOnce(&Situation<'_>) -> T,
    ) -> T {
        let deadlines = StopDeadlines::new(Duration::from_secs(30));
        let mut seats = Vec::new();
        let mut candidates = Vec::new();
        for ((pod, tenure), id) in self.pods.iter().zip(tenures).zip(1..) {
            let tenure = tenure.clone();
            if pod.role != PodRole::Client {
                let left = |time: Duration| deadlines.progress(deadlines.grace_period() - time);
                seats.push(self.seat_of(pod, id, tenure, pod.stop_time().map(left)));
            } else if pod.runs() && !self.is_leader_new {
                let name = id.to_string();
                candidates.push(Candidate {
                    id,
                    name,
                    zone: String::new(),
                    is_blocked: false,
                    tenure,
                });
            }
        }
        let stops = FinalStops { deadlines, voters_max: 3, awaits_proof: true };
        let situation = Situation {
            seats: &seats,
            candidates: &candidates,
            wish: &Wish { final_stops: Some(stops), ..Wish::default() },
            is_informed: !self.is_leader_new,
            awaits_reports: self.is_leader_new,
        };
        let waiting = self.pods.iter().filter(|pod| pod.votes() && pod.runs());
        let wait = StopWait::Lasted(waiting.filter_map(Pod::stop_time).max().unwrap_or_default());
        question(&Situation { wish: &situation.feasible_wish(wait), ..situation })
    }

    fn seat_of(&self, pod: &Pod, id: u64, tenure: Tenure, stop: Option<StopProgress>) -> Seat {
        let is_leader = pod.role == PodRole::Leader;
        let is_unconfirmed = self.is_leader_new && !is_leader;
        let has_reported = pod.runs() && !is_unconfirmed;
        Seat {
            id,
            name: id.to_string(),
            has_reported,
            zone: has_reported.then(String::new),
            is_voter: pod.votes(),
            is_leader,
            absent: match pod.process {
                PodProcess::Runs => None,
                PodProcess::Ended { .. } => Some(Duration::ZERO),
                PodProcess::Gone { .. } => Some(Duration::from_secs(60)),
            },
            is_unconfirmed,
            is_caught_up: pod.runs() && pod.role != PodRole::Fetching,
            stop,
            tenure,
            is_detached: pod.role == PodRole::Detached,
            ..Seat::default()
        }
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for pod in &self.pods {
            let version = if pod.is_outdated { "v1" } else { "v2" };
            write!(f, "[{version} {:?} {:?}", pod.role, pod.service)?;
            if pod.is_restarted {
                f.write_str(" restarted")?;
            }
            if !pod.runs() {
                write!(f, " {:?}", pod.process)?;
            }
            if pod.stop != PodStop::Stays {
                write!(f, " {:?}", pod.stop)?;
            }
            f.write_str("] ")?;
        }
        Ok(())
    }
}

/// The time between two starts or readinesses. All of them together take less than a proof.
const TICK: Duration = Duration::from_millis(100);

/// A time of service that proves a pod.
const PROVEN: Duration = Duration::from_secs(8);
