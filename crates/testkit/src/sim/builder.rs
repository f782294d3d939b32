//! Configuration of a simulation.

use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate::Client;

use super::traits::{Nemesis, Workload};
use crate::actors::actor::{Actor, ActorError};
use crate::actors::record::RunHistory;
use crate::actors::script::Script;
use crate::check::Checker;
use crate::cluster_size::MembersRange;
use crate::live::Live;
use crate::plan::Faults;

/// A test of application code on simulated clusters under faults.
///
/// Each seed determines a cluster, its limits, noise and faults, and runs the production code of
/// all members, with the application's actors, in virtual time on one thread at a time. The same
/// seed always runs the same way. Every promise of the cluster itself is checked during the run;
/// the checks of the application are added to that.
///
/// The parts of a run: the [`setup`](Self::setup) alone, without faults; then faults, and all
/// [`actors`](Self::actors); after [`run_for`](Self::run_for) everything is healed, actors must end
/// and the members must agree; then the [end check](Self::check_end).
///
/// ```
/// use quorate_testkit::{Sim, check, ensure, millis, secs};
///
/// Sim::new("counter")
///     .nodes(3)
///     .run_for(secs(5))
///     .seeds(0..3)
///     .setup(|db| {
///         db.put("count", "0").wait()?;
///         Ok(())
///     })
///     .actors(2, |me| {
///         let db = me.db();
///         db.put(format!("actor/{}", me.number()), "was here").wait()?;
///         me.sleep(millis(me.random(0..500)));
///         Ok(())
///     })
///     .check(check::all())
///     .check_end(|_, db| {
///         for actor in 0..2 {
///             let found = db.get(format!("actor/{actor}")).wait()?;
///             ensure!(found.is_some(), "actor {actor} is lost");
///         }
///         Ok(())
///     })
///     .run();
/// ```
///
/// Environment variables change a run without a change of code: `QUORATE_SEED=17` runs only that
/// seed, `QUORATE_SEEDS=0..5000` runs a range of seeds, `QUORATE_PLAN=plan.json` runs a saved plan,
/// and `QUORATE_SHRINK=0` reports a failure without shrinking it.
#[must_use = "a simulation does nothing until it is run"]
pub struct Sim {
    pub(crate) name: String,
    pub(crate) nodes: MembersRange,
    pub(crate) run_for: Duration,
    pub(crate) faults: Faults,
    pub(crate) seeds: Range<u64>,
    pub(crate) threads: usize,
    pub(crate) script: Script,
    pub(crate) checkers: Vec<Arc<dyn Checker>>,
    pub(crate) workload: Option<Arc<dyn Workload>>,
    pub(crate) nemeses: Vec<Arc<dyn Nemesis>>,
    pub(crate) export: Option<PathBuf>,
    pub(crate) live: Option<Live>,
}

impl std::fmt::Debug for Sim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sim").finish_non_exhaustive()
    }
}

/// Number of nodes: a fixed one, or a range from which each seed draws.
pub struct Nodes(pub(crate) RangeInclusive<usize>);

impl std::fmt::Debug for Nodes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Nodes").finish_non_exhaustive()
    }
}

impl From<usize> for Nodes {
    fn from(count: usize) -> Self {
        Self(count..=count)
    }
}

impl From<RangeInclusive<usize>> for Nodes {
    fn from(counts: RangeInclusive<usize>) -> Self {
        Self(counts)
    }
}

impl Sim {
    /// Creates a simulation of 3 to 5 nodes for 20 seconds, with faults drawn by the seed and 100
    /// seeds. The name is used in reports and in the names of files.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            nodes: MembersRange::new(3, 5).expect("3 to 5 are allowed"),
            run_for: secs(20),
            faults: Faults::swarm(),
            seeds: 0..100,
            threads: std::thread::available_parallelism().map_or(1, usize::from),
            script: Script::default(),
            checkers: Vec::new(),
            workload: None,
            nemeses: Vec::new(),
            export: None,
            live: None,
        }
    }

    /// Sets the number of nodes: `3`, or `3..=5` for a random number that depends on the seed.
    ///
    /// # Panics
    ///
    /// Panics if the range is empty or not within 1 to 7.
    pub fn nodes(mut self, nodes: impl Into<Nodes>) -> Self {
        let Nodes(nodes) = nodes.into();
        match MembersRange::new(*nodes.start(), *nodes.end()) {
            Some(range) => self.nodes = range,
            None => panic!("a simulation has 1 to 7 nodes, not {nodes:?}"),
        }
        self
    }

    /// Sets the duration of the faults, in virtual time.
    pub fn run_for(mut self, duration: Duration) -> Self {
        self.run_for = duration;
        self
    }

    /// Sets the faults.
    pub fn faults(mut self, faults: Faults) -> Self {
        self.faults = faults;
        self
    }

    /// Sets the seeds to run.
    pub fn seeds(mut self, seeds: Range<u64>) -> Self {
        self.seeds = seeds;
        self
    }

    /// Sets the number of seeds that run in parallel; by default the number of cores of the
    /// machine.
    pub fn threads(mut self, threads: usize) -> Self {
        self.threads = threads.max(1);
        self
    }

    /// Sets the code that runs before faults begin. It must not fail.
    pub fn setup(
        mut self,
        body: impl Fn(&Client) -> Result<(), ActorError> + Send + Sync + 'static,
    ) -> Self {
        self.script.setup = Some(Arc::new(move |actor: &Actor| body(&actor.db())));
        self
    }

    /// Adds application code, run by this number of actors in parallel. Actors are assigned to the
    /// nodes in turn. An actor that returns an error caused by faults only is restarted; one that
    /// returns another error or panics fails the run. Further calls add more actors.
    pub fn actors(
        mut self,
        count: usize,
        body: impl Fn(&Actor) -> Result<(), ActorError> + Send + Sync + 'static,
    ) -> Self {
        let body = Arc::new(body);
        for _ in 0..count {
            self.script.actors.push(body.clone());
        }
        self
    }

    /// Selects actors, by their [numbers](Actor::number), that run like workers: in a process of
    /// their own, with one remote client for all nodes. Its connections suffer the faults of the
    /// network. Such an actor outlives all members, is never stalled, and ends only when its client
    /// works again after the faults. With [`Self::real`], this has no effect.
    pub fn remote_actors(
        mut self,
        is_remote: impl Fn(usize) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.script.remote = Some(Arc::new(is_remote));
        self
    }

    /// Adds operations of a plan: cheaper than actors, for bulk load.
    pub fn workload(mut self, workload: impl Workload + 'static) -> Self {
        self.workload = Some(Arc::new(workload));
        self
    }

    /// Adds custom faults to those of [`Self::faults`].
    pub fn nemesis(mut self, nemesis: impl Nemesis + 'static) -> Self {
        self.nemeses.push(Arc::new(nemesis));
        self
    }

    /// Adds a check of what the actors observed.
    pub fn check(mut self, checker: impl Checker + 'static) -> Self {
        self.checkers.push(Arc::new(checker));
        self
    }

    /// Makes simulated members note the times of revisions, and compact as with
    /// [`Config::keep_history`](quorate::Config::keep_history). The time of day is 1970 plus
    /// [`Actor::now`](crate::Actor::now). Without this call, changes have no time.
    pub fn keep_history(mut self, duration: Duration, size: quorate::ByteSize) -> Self {
        self.script.kept_history = Some(quorate::simulation::KeptHistory { duration, size });
        self
    }

    /// Sets a check at the end, on the healed cluster. It may write.
    pub fn check_end(
        mut self,
        body: impl Fn(&RunHistory, &Client) -> Result<(), ActorError> + Send + Sync + 'static,
    ) -> Self {
        self.script.end = Some(Arc::new(body));
        self
    }

    /// Runs the same test on live members instead: with their own threads, the real clock, and the
    /// network and process faults of the same plans, in real time. Seeds run one after another.
    pub fn real(mut self, live: Live) -> Self {
        self.live = Some(live);
        self
    }

    /// Sets the folder for the history, the plan and the timeline of a failing seed; by default
    /// nothing is written.
    pub fn export(mut self, folder: impl Into<PathBuf>) -> Self {
        self.export = Some(folder.into());
        self
    }
}

/// Returns a duration of this many seconds.
pub const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Returns a duration of this many milliseconds.
pub const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}
