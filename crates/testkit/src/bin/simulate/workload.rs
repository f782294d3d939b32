//! What a seed runs: planned operations, the actors of all features, or calls under steady
//! conditions.

use quorate_testkit::recipes::{steady, together};
use quorate_testkit::{Failure, Faults, Options, Plan, Report};

/// The value of `--workload`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WorkloadArg {
    Mixed,
    Operations,
    Features,
    Steady,
}

impl WorkloadArg {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        match name {
            "mixed" => Some(Self::Mixed),
            "operations" => Some(Self::Operations),
            "features" => Some(Self::Features),
            "steady" => Some(Self::Steady),
            _ => None,
        }
    }

    pub(crate) fn plan(self, seed: u64, options: &Options) -> Plan {
        let is_steady =
            seed % STEADY_EVERY == STEADY_EVERY - 2 && options.faults == Faults::swarm();
        match self {
            Self::Mixed if is_steady => steady::plan(seed, options),
            Self::Mixed if seed % FEATURES_EVERY == FEATURES_EVERY - 1 => {
                together::plan(seed, options)
            }
            Self::Mixed | Self::Operations => Plan::from_seed(seed, options),
            Self::Features => together::plan(seed, options),
            Self::Steady => steady::plan(seed, options),
        }
    }
}

/// Runs a plan. The actors that it names are those of all features, unless it is steady.
pub(crate) fn run_plan(plan: &Plan, options: &Options) -> Result<Report, Box<Failure>> {
    match plan.actors {
        Some(_) if steady::is_steady(plan) => steady::run(plan, options),
        Some(_) => together::run(plan, options),
        None => quorate_testkit::run_plan(plan, options),
    }
}

/// One in so many seeds of the mix runs all features.
const FEATURES_EVERY: u64 = 10;

/// One in so many is steady, unless the faults are chosen.
const STEADY_EVERY: u64 = 40;
