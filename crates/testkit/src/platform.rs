//! Identical replicas on a platform that scales, rolls, kills, wipes, clones and moves them.
//! Applications must not use this module.
//!
//! Each replica runs the real supervisor, consensus, state machine and maintenance. Disks may be
//! slow, and lose what was not flushed in a crash. The network delays, drops and cuts.

mod checks;
mod episodes;
mod host;
mod member;
mod network;
mod pods;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::Instant;

use self::checks::Ledger;
use self::network::{Event, Network};
use self::pods::Pod;
use crate::report::{Failure, Report};
use crate::rng::{Purpose, Stream};
use crate::trace::Trace;
use crate::violation::Violation;

/// Runs the platform of a seed, and keeps the last `lines_max` lines of its trace.
///
/// # Errors
///
/// The first promise that is broken.
pub fn run(seed: u64, lines_max: usize) -> Result<Report, Box<Failure>> {
    run_episode(seed, None, lines_max)
}

/// Returns the number of the episode with this name, as a trace shows it.
pub fn episode(name: &str) -> Option<usize> {
    episodes::EPISODES.iter().position(|(known, _)| *known == name)
}

/// Runs a platform like [`run`], but with `only` one [`episode`] if that is given.
///
/// # Errors
///
/// The first promise that is broken.
pub fn run_episode(
    seed: u64,
    only: Option<usize>,
    lines_max: usize,
) -> Result<Report, Box<Failure>> {
    let mut platform = Platform::new(seed, lines_max);
    let result = platform.play(only);
    let Surroundings { now, mut trace, .. } = platform.world;
    let lines = trace.take_lines();
    match result {
        Err(violation) => {
            Err(Box::new(Failure { seed, violation, at: now, lines, timeline: None }))
        }
        Ok(()) => Ok(Report {
            seed,
            trace_hash: trace.hash(),
            checkpoints: trace.take_checkpoints(),
            events: trace.events(),
            virtual_time: now - Instant::ZERO,
            counts: Default::default(),
            features: BTreeMap::new(),
            lines,
            timeline: None,
        }),
    }
}

type Checked = Result<(), Violation>;

struct Platform {
    shape: PlatformShape,
    /// By ordinal. Those from `count` on are stopped, but may have a volume.
    pods: Vec<Pod>,
    count: usize,
    /// The number of voters, as configured or as last stored.
    voters: usize,
    /// Until when the replicas remember that all disks were slow.
    slow_until: Instant,
    /// When the last pause of a process ends.
    paused_until: Instant,
    /// The random numbers of the episodes.
    plan: Stream,
    world: Surroundings,
}

/// The one configuration of all replicas, and the kind of platform.
#[derive(Debug)]
struct PlatformShape {
    voters: usize,
    standbys: usize,
    zones: usize,
    has_leader_zone: bool,
    /// Whether addresses are drawn from a small pool at each start, and are listed late.
    has_changing_addresses: bool,
    /// Whether the source states the wanted count.
    states_count: bool,
}

/// What the code of a replica acts on, besides its own pod.
struct Surroundings {
    now: Instant,
    noise: Stream,
    network: Network,
    /// A write to a log takes between half of this and all of it.
    write_time_max: Duration,
    ledger: Ledger,
    trace: Trace,
}

impl Platform {
    fn new(seed: u64, lines_max: usize) -> Self {
        let mut plan = Stream::new(seed, Purpose::Shape, 0, 0);
        let zones = [1, 1, 2, 3, 4][plan.index(5)];
        let shape = PlatformShape {
            voters: [1, 3, 3, 3, 5][plan.index(5)],
            standbys: [0, 1, 1, 2][plan.index(4)],
            zones,
            has_leader_zone: zones > 1 && plan.chance(400_000),
            has_changing_addresses: plan.chance(500_000),
            states_count: plan.chance(300_000),
        };
        let mut world = Surroundings {
            now: Instant::ZERO,
            noise: Stream::new(seed, Purpose::Link, 0, 0),
            network: Network::new(
                plan.duration(Duration::from_millis(1), Duration::from_millis(20)),
            ),
            write_time_max: Duration::ZERO,
            ledger: Ledger::default(),
            trace: Trace::new(lines_max),
        };
        world.trace.line(Instant::ZERO, || format!("{shape:?}"));
        world.network.schedule(Instant::ZERO, Event::Write);
        let pods = (0..PODS_MAX).map(Pod::new).collect();
        Self {
            voters: shape.voters,
            shape,
            pods,
            count: 0,
            slow_until: Instant::ZERO,
            paused_until: Instant::ZERO,
            plan,
            world,
        }
    }

    fn run_for(&mut self, duration: Duration) -> Checked {
        let until = self.world.now + duration;
        while let Some((at, event)) = self.world.network.next_until(until) {
            self.world.now = at;
            self.world.trace.event(at, 0, 0);
            self.handle(event)?;
            self.world.ledger.violation.take().map_or(Ok(()), Err)?;
        }
        self.world.now = until;
        Ok(())
    }

    /// Runs until `is_over` holds, for at most `limit`. Returns whether it does.
    fn run_until(
        &mut self,
        limit: Duration,
        is_over: impl Fn(&Self) -> bool,
    ) -> Result<bool, Violation> {
        let until = self.world.now + limit;
        while !is_over(self) && self.world.now < until {
            self.run_for(Duration::from_millis(100))?;
        }
        Ok(is_over(self))
    }
}

impl Surroundings {
    fn line(&mut self, text: impl FnOnce() -> String) {
        self.trace.line(self.now, text);
    }
}

const PODS_MAX: usize = 50;
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
const REPLACE_AFTER: Duration = Duration::from_secs(10);
const FORGET_AFTER: Duration = Duration::from_secs(20);
