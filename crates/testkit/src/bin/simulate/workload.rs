//! What a seed runs: planned operations, or the actors of all features.

use quorate_testkit::recipes::together;
use quorate_testkit::{Failure, Options, Plan, Report};

/// The value of `--workload`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Workload {
    Mixed,
    Operations,
    Features,
}

impl Workload {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        match name {
            "mixed" => Some(Self::Mixed),
            "operations" => Some(Self::Operations),
            "features" => Some(Self::Features),
            _ => None,
        }
    }

    pub(crate) fn plan(self, seed: u64, options: &Options) -> Plan {
        let has_features = match self {
            Self::Mixed => seed % FEATURES_EVERY == FEATURES_EVERY - 1,
            Self::Operations => false,
            Self::Features => true,
        };
        if has_features { together::plan(seed, options) } else { Plan::from_seed(seed, options) }
    }
}

/// Runs a plan. The actors that it names are those of all features.
pub(crate) fn run_plan(plan: &Plan, options: &Options) -> Result<Report, Box<Failure>> {
    match plan.actors {
        Some(_) => together::run(plan, options),
        None => quorate_testkit::run_plan(plan, options),
    }
}

/// One in so many seeds of the mix runs all features.
const FEATURES_EVERY: u64 = 10;
