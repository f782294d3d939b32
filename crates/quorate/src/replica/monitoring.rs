//! The metrics, problems and notifications of a replica, in every role.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use quorate_client::monitoring::{MetricSet, ProblemKind};
use quorate_kv_api::{AlarmMember, Member as MemberRecord};
use quorate_supervisor::{Readiness, ReplicaRole, WaitCause};

use super::Replica;
use super::process::Shared;
use crate::client::Client;
use crate::client::base::pending::Pending;
use crate::client::base::work_report::WorkReport;
use crate::error::{Error, StopCause};
use crate::member::monitoring::audit::{Audit, AuditOwner};
use crate::member::monitoring::change_stream::ChangeStream;
use crate::member::monitoring::metrics::Metrics;
use crate::member::monitoring::metrics::margins::add_problems;
use crate::member::monitoring::problems::Problem;
use crate::member::operator::Operator;

impl Replica {
    /// Returns its readiness, role, requests, conflicts and runners, and the metrics of its member
    /// while it holds data. It does not wait for other replicas.
    ///
    /// ```
    /// # fn page(replica: &quorate::Replica) -> String {
    /// replica.metrics().render_prometheus()
    /// # }
    /// ```
    pub fn metrics(&self) -> MetricSet {
        self.shared().metrics().into_set()
    }

    /// Returns what needs attention, as [`Node::problems`](crate::Node::problems) does. While it
    /// is not ready, [`Problem::Waiting`] comes first. A replica without data has no problems of a
    /// member, except [`Problem::NoLeader`], but those of its own folder.
    ///
    /// ```
    /// # fn log(replica: &quorate::Replica) {
    /// replica.problems().iter().for_each(|problem| eprintln!("{problem}"));
    /// # }
    /// ```
    pub fn problems(&self) -> Vec<Problem> {
        self.shared().problems()
    }

    /// Returns the records of [`Node::audit`](crate::Node::audit) from each member that the replica
    /// has from now on, until it stops. While it holds no data there are none: those of its callers
    /// are at the members that serve them. So collect the audit of all replicas.
    ///
    /// ```
    /// # fn log(replica: &quorate::Replica) {
    /// let audit = replica.audit();
    /// std::thread::spawn(move || audit.for_each(|record| println!("{record:?}")));
    /// # }
    /// ```
    pub fn audit(&self) -> Audit {
        Audit::new(&self.shared().audit, AuditOwner::Replica(self.client()))
    }

    /// Returns the members of the cluster, now and each time they change, until the replica stops.
    /// A replica without data asks for them once a second.
    ///
    /// ```
    /// # fn log(replica: &quorate::Replica) {
    /// for members in replica.member_changes() {
    ///     println!("{} replicas hold the data", members.len());
    /// }
    /// # }
    /// ```
    pub fn member_changes(&self) -> ChangeStream<Vec<MemberRecord>> {
        self.changes(Operator::member_changes, |db| async move { Ok(db.members().await?.members) })
    }

    /// Does the same for the active alarms.
    pub fn alarm_changes(&self) -> ChangeStream<Vec<AlarmMember>> {
        self.changes(Operator::alarm_changes, |db| async move { Ok(db.alarms().await?.alarms) })
    }

    fn changes<T, F>(
        &self,
        watch: fn(&Operator) -> ChangeStream<T>,
        ask: fn(Client) -> F,
    ) -> ChangeStream<T>
    where
        T: Clone + PartialEq + Send + Unpin + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let shared = self.0.0.clone();
        ChangeStream::new(move |known: Option<T>| {
            let shared = shared.clone();
            Pending::steps(shared.client.runtime(), async move {
                loop {
                    let mut pause = shared.client.after(LOOK_INTERVAL);
                    let found = match shared.serving_member() {
                        Some(member) => {
                            let mut change = watch(&member).other_than(known.clone());
                            let either = poll_fn(|context| match change.poll_result(context) {
                                Poll::Pending => pause.poll_result(context).map_ok(|()| None),
                                ended => ended.map(|found| Ok(Some(found))),
                            });
                            let Some(found) = either.await? else { continue };
                            found
                        }
                        None => ask(shared.client.clone()).await,
                    };
                    match found {
                        Ok(found) if known.as_ref() != Some(&found) => return Ok(found),
                        _ => pause.await?,
                    }
                }
            })
        })
    }
}

/// The metrics of a member or of a replica, by their sources. Not for applications.
#[derive(Debug)]
pub struct ProcessMetrics {
    member: Option<Metrics>,
    runners: WorkReport,
    own: MetricSet,
    problems: Vec<ProblemKind>,
}

impl ProcessMetrics {
    pub(super) fn of_member(operator: &Operator) -> Self {
        let mut metrics = operator.metrics();
        Self {
            runners: std::mem::take(&mut metrics.runners),
            problems: std::mem::take(&mut metrics.problems),
            member: Some(metrics),
            own: MetricSet::default(),
        }
    }

    /// Returns whether some labels name keys.
    pub fn has_keys(&self) -> bool {
        self.member.iter().any(|member| !member.prefixes.is_empty()) || !self.runners.is_empty()
    }

    /// Removes the metrics whose labels name keys.
    pub fn hide_keys(&mut self) {
        if let Some(member) = &mut self.member {
            member.prefixes.clear();
        }
        self.runners = WorkReport::default();
    }

    /// Returns all metrics as one list.
    pub fn into_set(self) -> MetricSet {
        let mut set = self.own;
        add_problems(&self.problems, &mut set);
        if let Some(member) = &self.member {
            member.add_to(&mut set);
        }
        self.runners.add_to(&mut set);
        set
    }
}

impl Shared {
    pub(super) fn metrics(&self) -> ProcessMetrics {
        let state = self.state.lock();
        let operator = state.operator.clone();
        let role = match state.readiness {
            Readiness::Ready(ReplicaRole::Voter) => Some("voter"),
            Readiness::Ready(ReplicaRole::Standby) => Some("standby"),
            Readiness::Ready(ReplicaRole::Client) => Some("client"),
            _ => None,
        };
        drop(state);
        let mut own = self.client.request_metrics();
        own.add_role(role, &["voter", "standby", "client"]);
        let problems = self.problems().iter().map(Problem::kind).collect();
        let Some(operator) = operator else {
            return ProcessMetrics {
                own,
                problems,
                member: None,
                runners: self.client.work_report(),
            };
        };
        ProcessMetrics { own, problems, ..ProcessMetrics::of_member(&operator) }
    }

    pub(super) fn problems(&self) -> Vec<Problem> {
        let state = self.state.lock();
        let operator = state.operator.clone();
        let mut problems = Vec::new();
        match (&state.outcome, &state.readiness) {
            (Some(Err(Error::Stopped(cause))), _) => problems.push(Problem::Stopped(cause.clone())),
            (Some(Err(error)), _) => {
                problems.push(Problem::Stopped(StopCause::Client { detail: error.to_string() }));
            }
            (Some(Ok(())), _) => problems.push(Problem::Stopped(StopCause::Closed)),
            (None, Readiness::Waiting(cause)) => {
                problems.push(Problem::of_wait(cause));
                let lacks_leader =
                    matches!(cause, WaitCause::NoQuorum { .. } | WaitCause::Recovering { .. });
                problems.extend((lacks_leader && operator.is_none()).then_some(Problem::NoLeader));
            }
            (None, _) => {}
        }
        if operator.is_none() {
            problems.extend_from_slice(&state.folder_problems);
        }
        drop(state);
        match operator {
            Some(operator) => problems.extend(operator.problems()),
            None => {
                problems.extend(self.client.work_report().problems().into_iter().map(Problem::Work))
            }
        }
        // The others may well have a leader, and their voters need no start.
        if problems.iter().any(|problem| problem.kind() == ProblemKind::CannotReach) {
            problems.retain(|problem| !matches!(problem, Problem::NoLeader));
        }
        problems
    }
}

/// How often a stream of changes asks a remote member, or looks whether the own one still serves.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
