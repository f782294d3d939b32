//! The stores that are compared, and what a load uses on them.

use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use quorate_benches::error::Outcome;

use crate::distance::Distance;
use crate::replicas::ReplicaSet;
use crate::server::Postgres;
use crate::statements;
use crate::workloads::Workload;

/// The load of one measurement.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) workload: Workload,
    pub(crate) callers: u64,
    pub(crate) time: Duration,
    /// The time to live of idempotency keys.
    pub(crate) kept_for: Duration,
}

/// A way to carry out a workload.
#[derive(Clone, PartialEq)]
pub(crate) enum Form {
    Quorate,
    OneCommand,
    /// The replicas are another build of this benchmark.
    Other(PathBuf),
    Postgres,
    OneStatement,
}

/// Three machines with their callers.
pub(crate) enum Store {
    Replicas(ReplicaSet, Load),
    Postgres(Postgres, &'static str, Load),
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    calls: f64,
    time: Duration,
    /// The processor time of each machine. That of a replica includes its callers. The callers of
    /// Postgres do not count.
    machines: [Duration; 3],
}

impl Form {
    pub(crate) fn all_of(workload: Workload, other: Option<&PathBuf>) -> Vec<Self> {
        let mut forms = vec![Self::Quorate];
        forms.extend(matches!(workload, Workload::Order(_)).then_some(Self::OneCommand));
        if statements::usual(workload).is_some() {
            forms.extend(other.cloned().map(Self::Other));
            forms.push(Self::Postgres);
        }
        forms.extend(statements::in_one(workload).map(|_| Self::OneStatement));
        forms
    }

    pub(crate) fn start(&self, mut load: Load, distance: Distance) -> Outcome<Store> {
        let script = match self {
            Self::Postgres => statements::usual(load.workload),
            Self::OneStatement => statements::in_one(load.workload),
            Self::Quorate | Self::OneCommand | Self::Other(_) => None,
        };
        if let Some(script) = script {
            let postgres = Postgres::start(distance)?;
            load.callers = postgres.best_connections(script, load)?;
            postgres.prepare_expiry(load)?;
            return Ok(Store::Postgres(postgres, script, load));
        }
        if let (Self::OneCommand, Workload::Order(counters)) = (self, load.workload) {
            load.workload = Workload::CommandOrder(counters);
        }
        let program = match self {
            Self::Other(program) => program.clone(),
            _ => std::env::current_exe()?,
        };
        Ok(Store::Replicas(ReplicaSet::start(&program, distance)?, load))
    }
}

impl Store {
    /// Makes calls for some time. A failed call is an error.
    pub(crate) fn run(&mut self, time: Duration) -> Outcome<Usage> {
        let before = self.used()?;
        let begun = Instant::now();
        let (calls, time) = match self {
            Self::Replicas(replicas, load) => {
                (replicas.call(Load { time, ..*load })?.into(), begun.elapsed())
            }
            Self::Postgres(postgres, script, load) => {
                (postgres.rate(script, Load { time, ..*load })? * time.as_secs_f64(), time)
            }
        };
        Ok(Usage { calls, time, machines: since(before, self.used()?) })
    }

    /// Does the same, and also counts the processor time of the work that follows, such as merges.
    pub(crate) fn run_to_rest(&mut self, time: Duration) -> Outcome<Usage> {
        let before = self.used()?;
        let usage = self.run(time)?;
        for _ in 0..LOOKS_MAX {
            let seen = self.used()?;
            std::thread::sleep(LOOK_INTERVAL);
            if since(seen, self.used()?).iter().sum::<Duration>() < LOOK_INTERVAL / 4 {
                return Ok(Usage { machines: since(before, seen), ..usage });
            }
        }
        Err("the store does not come to rest".into())
    }

    fn used(&self) -> Outcome<[Duration; 3]> {
        let used = match self {
            Self::Replicas(replicas, _) => replicas.used(),
            Self::Postgres(postgres, ..) => postgres.used(),
        };
        Ok(used.ok_or("the processor time is unknown")?)
    }
}

fn since(before: [Duration; 3], now: [Duration; 3]) -> [Duration; 3] {
    [0, 1, 2].map(|machine| now[machine].saturating_sub(before[machine]))
}

impl Usage {
    pub(crate) fn add(&mut self, mut other: Self) {
        self.calls += other.calls;
        self.time += other.time;
        // Another machine may lead in the next run.
        other.machines.sort();
        self.machines = [0, 1, 2].map(|rank| self.machines[rank] + other.machines[rank]);
    }

    pub(crate) fn rate(&self) -> f64 {
        self.calls / self.time.as_secs_f64()
    }

    /// Returns the processor time of a call on all machines, and on the busiest one.
    pub(crate) fn per_call(&self) -> [Duration; 2] {
        let busiest = self.machines.into_iter().max().unwrap_or_default();
        [self.machines.iter().sum(), busiest].map(|time| time.div_f64(self.calls))
    }
}

impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Quorate => "Quorate",
            Self::OneCommand => "Quorate, one command",
            Self::Other(_) => "the other Quorate",
            Self::Postgres => "Postgres",
            Self::OneStatement => "Postgres, one statement",
        })
    }
}

const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// Two minutes are longer than any merge of these data takes.
const LOOKS_MAX: u32 = 480;
