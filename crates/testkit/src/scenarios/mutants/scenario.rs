//! Scenarios that are run to find a bug.

use crate::mutants::Mutant;
use crate::plan::{FaultClass, Level, Plan};
use crate::report::{Failure, Report};
use crate::runner::{Options, run_plan};
use crate::sim::Sim;
use crate::{platform, recipes};

/// Scenario that is run to find a bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scenario {
    /// The usual plan of a seed.
    Plan,
    /// The usual plan, with membership changes and lost disks.
    Members,
    /// Actors that contend for a lock.
    Locks,
    /// Actors that lead one after the other.
    Elections,
    /// Actors that add items to queues and take them.
    Queues,
    /// Actors that time out, give up and close sessions.
    GivingUp,
    /// An actor that checks all guarantees of the recipes.
    Grants,
    /// Actors that begin calls and drop their futures half-way.
    HalfWay,
    /// Actors that share the permits of a semaphore.
    Semaphores,
    /// Actors that keep sessions and ask whether they live.
    Sessions,
    /// Actors that read and write under a lock for both.
    ReadLocks,
    /// Actors that transfer money between accounts.
    Transactions,
    /// Actors whose users and roles change.
    Permissions,
    /// Actors that read histories and restore keys, under limits.
    Undo,
    /// Actors that read cached and stale keys.
    Caches,
    /// Actors that consume a delivery.
    Deliveries,
    /// The actors of all features at once.
    Together,
    /// Calls under conditions that are bad but constant.
    Steady,
    /// Actors that keep sessions while others delete many keys.
    LongCommands,
    /// Identical replicas on a platform.
    Platform,
}

/// A run that has not begun.
pub(super) struct PreparedRun {
    plan: Plan,
    sim: Option<Sim>,
    /// Whether the platform of the plan's seed runs instead.
    is_platform: bool,
}

impl Scenario {
    /// Prepares the run of a seed. The simulations of single recipes ignore the options.
    pub(super) fn prepare(self, seed: u64, options: &Options) -> PreparedRun {
        let sim = match self {
            Self::Plan => return PreparedRun::of(Plan::from_seed(seed, options)),
            Self::Members => {
                let faults = options.faults.clone().with(FaultClass::Memberships, Level::High);
                let faults = faults.with(FaultClass::LostDisks, Level::High);
                let options = Options { faults, ..options.clone() };
                return PreparedRun::of(Plan::from_seed(seed, &options));
            }
            Self::Together => {
                return PreparedRun::of(recipes::together::plan(seed, options));
            }
            Self::Steady => {
                return PreparedRun::of(recipes::steady::plan(seed, options));
            }
            Self::Platform => {
                let plan = Plan::from_seed(seed, options);
                return PreparedRun { is_platform: true, ..PreparedRun::of(plan) };
            }
            Self::Permissions => recipes::permissions(),
            Self::Undo => recipes::undo(),
            Self::Caches => recipes::caches(),
            Self::Deliveries => recipes::deliveries(),
            Self::Locks => recipes::locks(),
            Self::Elections => recipes::elections(),
            Self::Queues => recipes::queues(),
            Self::GivingUp => recipes::giving_up(),
            Self::Grants => recipes::grants(),
            Self::HalfWay => recipes::half_way(),
            Self::Semaphores => recipes::semaphores(),
            Self::Sessions => recipes::sessions(),
            Self::LongCommands => recipes::long_commands(),
            Self::ReadLocks => recipes::read_locks(),
            Self::Transactions => recipes::transactions(),
        };
        PreparedRun { plan: sim.plan(seed), sim: Some(sim), is_platform: false }
    }
}

impl PreparedRun {
    fn of(plan: Plan) -> Self {
        Self { plan, sim: None, is_platform: false }
    }

    pub(super) fn members(&self) -> usize {
        self.plan.members
    }

    pub(super) fn run(&self, mutant: Mutant, options: &Options) -> Result<Report, Box<Failure>> {
        match &self.sim {
            None if self.is_platform => {
                platform::run(self.plan.seed, platform::episode_for(mutant), options.lines_max)
            }
            None if recipes::steady::is_steady(&self.plan) => {
                recipes::steady::run(&self.plan, options)
            }
            None if self.plan.actors.is_some() => recipes::together::run(&self.plan, options),
            None => run_plan(&self.plan, options),
            Some(sim) => sim.play(&self.plan, false).0,
        }
    }
}
