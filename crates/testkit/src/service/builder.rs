//! The settings of a simulation of services.

use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tracing::Level;

use super::env::{Env, ServiceResult};
use super::executor::LocalFuture;
use super::exits::AllowedEnds;
use super::history::Check;
use super::machines::{MachineKind, Program};
use super::names::ETCD;
use super::phases::PROGRESS_TIME;
use super::plan::ServicePlan;
use super::platform::ReadinessProbe;
use crate::plan::Faults;
use crate::sim::{Nodes, Sim, secs};

/// A test of tokio services, which [`Sim::replicas`] begins. See the [module](super).
#[must_use = "a simulation does nothing until it is run"]
pub struct ServiceSim {
    /// The settings that all simulations have.
    pub(crate) common: Sim,
    pub(crate) scenario: Scenario,
    pub(super) conditions: Vec<String>,
    /// The real time after which shrinking ends.
    pub(super) shrink_timeout: Duration,
}

/// What all runs of a test have in common.
#[derive(Clone)]
pub(crate) struct Scenario {
    pub(crate) name: String,
    pub(super) replica_counts: RangeInclusive<usize>,
    replica: Program,
    /// Whether the replicas stand for etcd.
    pub(super) has_etcd: bool,
    pub(super) workers: Vec<Program>,
    pub(super) servers: Vec<(String, Program)>,
    pub(super) clients: Vec<Program>,
    pub(super) setup: Vec<Program>,
    pub(super) survivor_checks: Vec<Program>,
    pub(super) end: Vec<Program>,
    /// The time for each of those final checks.
    pub(super) check_timeout: Duration,
    pub(super) allowed: AllowedEnds,
    pub(super) checks: Vec<Check>,
    pub(super) probe: Option<ReadinessProbe>,
    /// Since 1970.
    pub(super) start_time: Duration,
    pub(super) log_level: Level,
    /// Replaces the usual plans and phases.
    pub(crate) script: Option<Arc<dyn Script>>,
    /// The seeded bug of the thread that has created the simulation.
    #[cfg(feature = "mutants")]
    pub(super) bug: Option<quorate_types::mutants::SelectionCopy>,
}

/// One of Quorate's own tests. It makes no choice that tokio would have to seed.
pub(crate) trait Script: Send + Sync {
    fn draw(&self, seed: u64, scenario: &Scenario) -> ServicePlan;

    fn play<'a>(&self, scenario: &'a Scenario, plan: &'a ServicePlan) -> LocalFuture<'a, ()>;
}

impl Sim {
    /// Turns this into a [test of tokio services](crate::service). `main` is the process of each
    /// replica, and starts a [`Replica`](quorate::Replica). Each seed draws a count, and scales
    /// within the range. Needs the feature `tokio`.
    ///
    /// The process starts again whenever it ends. A panic fails the test, and so does an error
    /// before the first fault, or one that keeps coming back after the last.
    ///
    /// # Panics
    ///
    /// If the range is empty or not within 1 to 50, or if the simulation has code for actors.
    pub fn replicas(
        self,
        counts: impl Into<Nodes>,
        main: impl AsyncFn(Env) -> ServiceResult + Send + Sync + 'static,
    ) -> ServiceSim {
        let Nodes(counts) = counts.into();
        let is_valid = !counts.is_empty() && *counts.start() > 0 && *counts.end() <= REPLICAS_MAX;
        assert!(is_valid, "a simulation has 1 to {REPLICAS_MAX} replicas, not {counts:?}");
        let script = &self.script;
        let lists = [script.actors.len(), self.checkers.len(), self.nemeses.len()];
        let has_code = script.setup.is_some() || script.end.is_some() || self.workload.is_some();
        let is_plain =
            lists == [0; 3] && !has_code && self.live.is_none() && script.kept_history.is_none();
        assert!(is_plain, "settings for actors do not apply to services: call `replicas` first");
        let scenario = Scenario {
            name: self.name.clone(),
            replica_counts: counts,
            replica: program(main),
            has_etcd: false,
            workers: Vec::new(),
            servers: Vec::new(),
            clients: Vec::new(),
            setup: Vec::new(),
            survivor_checks: Vec::new(),
            end: Vec::new(),
            check_timeout: PROGRESS_TIME,
            allowed: AllowedEnds::default(),
            checks: Vec::new(),
            probe: None,
            start_time: START_TIME,
            log_level: Level::INFO,
            script: None,
            #[cfg(feature = "mutants")]
            bug: quorate_types::mutants::inherit(),
        };
        let shrink_timeout = super::shrink::TIME_MAX;
        ServiceSim { common: self, scenario, conditions: Vec::new(), shrink_timeout }
    }
}

impl ServiceSim {
    /// Adds processes without a volume, which use [`Env::connect`]. They start after the setup,
    /// and suffer faults and restart as those do.
    pub fn workers(
        mut self,
        count: usize,
        main: impl AsyncFn(Env) -> ServiceResult + Send + Sync + 'static,
    ) -> Self {
        self.scenario.workers.extend(vec![program(main); count]);
        self
    }

    /// Adds a machine with this host name, such as a mock of another company's API. It starts
    /// first and never crashes, but for replicas and workers it is at times down, late or hung.
    pub fn server(
        mut self,
        name: impl Into<String>,
        main: impl AsyncFn(Env) -> ServiceResult + Send + Sync + 'static,
    ) -> Self {
        self.scenario.servers.push((name.into(), program(main)));
        self
    }

    /// Adds clients, which run until [`Env::faults_over`]. They suffer only the faults of the
    /// network. An error or a panic fails the test.
    pub fn clients(
        mut self,
        count: usize,
        main: impl AsyncFn(Env) -> ServiceResult + Send + Sync + 'static,
    ) -> Self {
        self.scenario.clients.extend(vec![program(main); count]);
        self
    }

    /// Adds a client that runs alone, before the workers, the other clients and the faults.
    pub fn setup(
        mut self,
        main: impl AsyncFn(Env) -> ServiceResult + Send + Sync + 'static,
    ) -> Self {
        self.scenario.setup.push(program(main));
        self
    }

    /// Adds a client that runs alone after the others and the faults, when all machines are back.
    /// Unless the service needs all of them, [`Self::check_survivors`] finds more.
    pub fn check_end(
        mut self,
        main: impl AsyncFn(Env) -> ServiceResult + Send + Sync + 'static,
    ) -> Self {
        self.scenario.end.push(program(main));
        self
    }

    /// Adds a final check that the service must pass without one of its machines. It runs in every
    /// seed, before those of [`Self::check_end`]. If the seed has an [outage](super#outages), that
    /// lasts until it has ended, and [`Env::missing`] names the machine.
    pub fn check_survivors(
        mut self,
        main: impl AsyncFn(Env) -> ServiceResult + Send + Sync + 'static,
    ) -> Self {
        self.scenario.survivor_checks.push(program(main));
        self
    }

    /// Sets the virtual time after which a final check fails; by default five minutes.
    pub fn check_timeout(mut self, timeout: Duration) -> Self {
        self.scenario.check_timeout = timeout;
        self
    }

    /// Lets replicas and workers call [`std::process::exit`] with this status. That ends only the
    /// calling process, which then starts again. [`std::process::abort`] has the status 134. Any
    /// other exit fails the test, and so does a failure that keeps coming back after the faults.
    pub fn allow_exit(mut self, status: i32) -> Self {
        // The system keeps only the lowest byte.
        self.scenario.allowed.statuses.push(status as u8);
        self
    }

    /// Lets replicas and workers panic with a message that contains this text. As in production,
    /// that ends only the task or the thread. If it is the main task, the process starts again.
    pub fn allow_panic(mut self, text: impl Into<String>) -> Self {
        self.scenario.allowed.panics.push(text.into());
        self
    }

    /// Adds a check of each run.
    pub fn check(mut self, check: Check) -> Self {
        self.scenario.checks.push(check);
        self
    }

    /// Fails the test unless some seed has a `tracing` event or an [`Env::reached`] that contains
    /// this text. It does not apply if the environment selects one seed or plan.
    pub fn must_reach(mut self, condition: impl Into<String>) -> Self {
        self.conditions.push(condition.into());
        self
    }

    /// Lets the platform ask each replica with `GET` every second whether it is ready. By default
    /// it uses [`Replica::readiness`](quorate::Replica::readiness).
    pub fn readiness_probe(mut self, port: u16, path: impl Into<String>) -> Self {
        self.scenario.probe = Some((port, path.into()));
        self
    }

    /// Sets the time of day at the start of each run; by default 2030-01-01 00:00 UTC.
    ///
    /// # Panics
    ///
    /// If it is before 1970.
    pub fn starting_at(mut self, time: SystemTime) -> Self {
        let since = time.duration_since(SystemTime::UNIX_EPOCH);
        self.scenario.start_time = since.unwrap_or_else(|_| panic!("a run starts after 1970"));
        self
    }

    /// Sets the most verbose level of the `tracing` events in the timeline; by default `INFO`.
    pub fn log_level(mut self, level: Level) -> Self {
        self.scenario.log_level = level;
        self
    }

    /// Sets the virtual time within which faults begin; by default 20 s.
    pub fn run_for(self, duration: Duration) -> Self {
        Self { common: self.common.run_for(duration), ..self }
    }

    /// Sets the faults; the [module](super#faults) lists their classes.
    pub fn faults(self, faults: Faults) -> Self {
        Self { common: self.common.faults(faults), ..self }
    }

    /// Sets the seeds; by default `0..100`.
    pub fn seeds(self, seeds: Range<u64>) -> Self {
        Self { common: self.common.seeds(seeds), ..self }
    }

    /// Sets the number of seeds that run in parallel; by default the number of cores.
    pub fn threads(self, threads: usize) -> Self {
        Self { common: self.common.threads(threads), ..self }
    }

    /// Sets the folder for the plan and the timeline of a failing seed; by default there is none.
    pub fn export(self, folder: impl Into<PathBuf>) -> Self {
        Self { common: self.common.export(folder), ..self }
    }

    /// Sets the real time after which shrinking ends. With [`Duration::MAX`] only the number of
    /// runs limits it, so its result does not depend on the speed of the machine.
    #[doc(hidden)]
    pub fn shrink_timeout(self, shrink_timeout: Duration) -> Self {
        Self { shrink_timeout, ..self }
    }
}

impl Scenario {
    /// Returns all machines with their names, the replicas first.
    pub(crate) fn machines(&self) -> impl Iterator<Item = (String, MachineKind, Program)> {
        let numbered = |name: &'static str, kind: MachineKind, programs: Vec<Program>| {
            (0..).zip(programs).map(move |(number, main)| (format!("{name}-{number}"), kind, main))
        };
        let replicas = vec![self.replica.clone(); *self.replica_counts.end()];
        let checker =
            self.setup.iter().chain(&self.survivor_checks).chain(&self.end).next().cloned();
        numbered(if self.has_etcd { ETCD } else { "replica" }, MachineKind::Replica, replicas)
            .chain(numbered("worker", MachineKind::Worker, self.workers.clone()))
            .chain(
                self.servers.iter().cloned().map(|(name, main)| (name, MachineKind::Server, main)),
            )
            .chain(numbered("client", MachineKind::Client, self.clients.clone()))
            .chain(checker.map(|main| ("checker".to_owned(), MachineKind::Checker, main)))
    }
}

impl std::fmt::Debug for ServiceSim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServiceSim").finish_non_exhaustive()
    }
}

fn program(main: impl AsyncFn(Env) -> ServiceResult + Send + Sync + 'static) -> Program {
    let main = Arc::new(main);
    Arc::new(move |env| {
        let main = main.clone();
        Box::pin(async move { main(env).await })
    })
}

const REPLICAS_MAX: usize = 50;

const START_TIME: Duration = secs(1_893_456_000);
