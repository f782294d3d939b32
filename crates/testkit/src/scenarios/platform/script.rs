//! Draws the episodes and faults of a seed, and plays them in their order.

use std::collections::BTreeSet;

use super::conditions::{self, CALM_SINCE, Harm, IS_COMPACTED, IS_WORKING, READY_UNTIL};
use super::episodes::{EPISODES, deal_load};
use super::ledger::{self, ledger};
use super::nights;
use super::roles::{self, reaches};
use super::rooms::{self, RoomShape};
use super::shape::{PlatformShape, SHAPE, WORKLOADS_EVERY, draw_count};
use super::{
    by_hand, early_loss, invariants, on_call, pods, processes, skipped_release, stateless,
};
use crate::plan::FaultClass;
use crate::rng::{Purpose, Stream, split_mix};
use crate::service::builder::{Scenario, Script};
use crate::service::executor::{self, LocalFuture, SIMULATION, now, sleep};
use crate::service::journal::ensure;
use crate::service::machines::{self, MachineKind};
use crate::service::plan::{Episode, FaultAction, PlannedFault, ServicePlan};
use crate::service::planning::{draw_action, draw_lasting};
use crate::service::{devices, links, nemesis, platform};
use crate::sim::{millis, secs};

/// With the only episode that is played, if any.
pub(super) struct Deployments(pub(super) Option<Selection>);

/// One episode, and perhaps the only action that it plays.
#[derive(Clone, Copy)]
pub(super) struct Selection {
    pub(super) episode: Episode,
    pub(super) action: Option<&'static str>,
}

impl Script for Deployments {
    fn draw(&self, seed: u64, scenario: &Scenario) -> ServicePlan {
        let random = &mut Stream::new(seed, Purpose::Shape, 0, 0);
        let has_workloads = PlatformShape::of(seed).has_workloads();
        let mut at_ms = 0;
        let mut faults = Vec::new();
        for (name, position) in self.episodes(seed).into_iter().zip(0..) {
            at_ms += if has_workloads { random.between(2_000, 15_000) as u32 } else { 0 };
            let mut noise = random.draw() as u32;
            if self.0.is_none() && stateless::is_due(seed) {
                noise = stateless::deal(seed, name, position / 2, noise);
            }
            if let Some(action) = self.0.and_then(|only| only.action) {
                noise = stateless::select(seed, name, action, noise);
            }
            if name == Episode::FillTheStore {
                let turn = if self.0.is_none() { seed / FILLING_EVERY } else { seed };
                noise = deal_load(turn.wrapping_mul(FILLING_COUNT).wrapping_add(position), noise);
            }
            let action = FaultAction::Episode { name, noise };
            faults.push(PlannedFault { at_ms, lasting_ms: 0, action });
        }
        let count = faults.len();
        // Scaling and rolling are episodes.
        let is_plain =
            |it: &FaultClass| !matches!(it, FaultClass::Memberships | FaultClass::Rollouts);
        let classes = FaultClass::all()
            .take_while(|it| *it <= FaultClass::ClockOffsets)
            .filter(is_plain)
            .filter(|_| has_workloads && self.0.is_none() && count == 1);
        let (from, span) =
            [(at_ms + 5_000, 15_000), (faults[0].at_ms / 2, faults[0].at_ms / 2)][random.index(2)];
        for class in classes.flat_map(|class| [class; 2]) {
            if let Some(action) =
                draw_action(class, scenario, random).filter(|_| random.chance(150_000))
            {
                let at_ms = from + random.below(span.into()) as u32;
                faults.push(PlannedFault {
                    at_ms,
                    lasting_ms: draw_lasting(action, random).min(LASTING_MS_MAX),
                    action,
                });
            }
        }
        faults.sort_by_key(|fault| fault.at_ms);
        ServicePlan {
            outage: None,
            name: scenario.name.clone(),
            seed,
            noise: seed,
            replicas: draw_count(random),
            clients: 0,
            delay_us: random.between(500, 20_000) as u32,
            duration_ms: faults.last().map_or(0, |fault| fault.at_ms),
            faults,
        }
    }

    fn play<'a>(&self, scenario: &'a Scenario, plan: &'a ServicePlan) -> LocalFuture<'a, ()> {
        scenario.machines().for_each(|(name, kind, program)| machines::add(name, kind, program));
        match plan.faults.first().map(|fault| fault.action) {
            Some(FaultAction::Episode { name: Episode::LoseDisksEarly, .. }) => {
                Box::pin(early_loss::play())
            }
            Some(FaultAction::Episode { name: Episode::SkipARelease, .. }) => {
                Box::pin(skipped_release::play())
            }
            Some(FaultAction::Episode { name: Episode::StopForTheNight, .. }) => {
                Box::pin(nights::play())
            }
            Some(FaultAction::Episode { name: Episode::RecoverByHand, .. }) => {
                Box::pin(by_hand::play())
            }
            Some(FaultAction::Episode {
                name: Episode::DeployWithoutVolumes | Episode::RecoverWithoutVolumes,
                ..
            }) => Box::pin(stateless::play(plan)),
            _ => Box::pin(play(plan)),
        }
    }
}

impl Deployments {
    fn episodes(&self, seed: u64) -> Vec<Episode> {
        use Episode::{
            DeployWithoutVolumes, DisturbTheStart, FillTheStore, LoseDisksEarly, RecoverByHand,
            RecoverWithoutVolumes, RunForHours, SkipARelease, StopForTheNight,
        };
        let has_workloads = PlatformShape::of(seed).has_workloads();
        let fits = |it: &Episode| !has_workloads || it.harm() < Harm::Loss;
        let choices = match self.0.map(|only| only.episode) {
            Some(
                only @ (DisturbTheStart | LoseDisksEarly | RunForHours | SkipARelease
                | StopForTheNight | RecoverByHand),
            ) => {
                return vec![only];
            }
            Some(only @ (DeployWithoutVolumes | RecoverWithoutVolumes)) => return vec![only; 2],
            None if stateless::is_due(seed) => {
                return [DeployWithoutVolumes, RecoverWithoutVolumes]
                    .repeat(stateless::PAIR_COUNT as usize);
            }
            Some(FillTheStore) => return vec![FillTheStore; FILLING_COUNT as usize],
            Some(only) => vec![only],
            None if seed % FILLING_EVERY == 23 => {
                return vec![FillTheStore; FILLING_COUNT as usize];
            }
            None if seed % 32 == 15 => return vec![SkipARelease],
            None if seed % 64 == 31 => return vec![StopForTheNight],
            None if seed % 64 == 63 => return vec![RecoverByHand],
            None if seed % 8 == 7 => return vec![LoseDisksEarly],
            None if seed % 400 == 100 => return vec![RunForHours],
            None => {
                EPISODES.iter().flat_map(|(it, weight)| vec![*it; *weight]).filter(fits).collect()
            }
        };
        // Neighbouring seeds deal from one shuffled deck, so that no episode stays away for long.
        let deal = |position: u64| {
            let round = position / choices.len() as u64;
            let mut deck = Vec::from_iter(choices.iter().zip(0..));
            deck.sort_by_key(|(_, number)| split_mix(round << 8 | number));
            *deck[position as usize % choices.len()].0
        };
        let turn = seed / WORKLOADS_EVERY;
        let mut orderly = choices.clone();
        orderly.retain(|episode| episode.harm() == Harm::None);
        match self.0 {
            None if has_workloads && turn % 2 == 1 => vec![Episode::FailRequests, deal(turn)],
            _ if has_workloads => vec![deal(turn)],
            _ if seed % ORDERLY_EVERY == 9 && !orderly.is_empty() => {
                let draw = |turn| orderly[split_mix(seed + turn) as usize % orderly.len()];
                (0..4).map(draw).collect()
            }
            _ => [DisturbTheStart]
                .into_iter()
                .chain((0..4).map(|it| deal((seed / 2).wrapping_mul(4) + it)))
                .collect(),
        }
    }
}

async fn play(plan: &ServicePlan) {
    let fills = |it: &PlannedFault| {
        matches!(it.action, FaultAction::Episode { name: Episode::FillTheStore, .. })
    };
    let rooms = plan.faults.iter().any(fills).then(|| RoomShape::of(plan.seed));
    let shape = PlatformShape { rooms, ..PlatformShape::of(plan.seed) };
    begin(shape, plan.replicas).await;
    let is_start = |it: &&PlannedFault| {
        matches!(it.action, FaultAction::Episode { name: Episode::DisturbTheStart, .. })
    };
    let mut faults = plan.faults.iter().peekable();
    match faults.next_if(is_start).map(|fault| fault.action) {
        Some(FaultAction::Episode { name, noise }) => name.play(noise).await,
        _ => {
            roles::settle().await;
            CALM_SINCE.set(now());
        }
    }
    conditions::calm_down();
    IS_WORKING.set(shape.has_workloads());
    machines::of_kind(MachineKind::Worker).into_iter().for_each(machines::start);
    sleep(millis(500)).await;
    let mut at_ms = 0;
    for fault in faults {
        sleep(millis(
            fault.at_ms.saturating_sub(std::mem::replace(&mut at_ms, fault.at_ms)).into(),
        ))
        .await;
        let FaultAction::Episode { name, noise } = fault.action else {
            conditions::disturb();
            IS_COMPACTED.set(IS_COMPACTED.get() || fault.action == FaultAction::Compact);
            // Its member starts again, and has to catch up.
            if matches!(fault.action, FaultAction::DiskFailure { .. }) {
                READY_UNTIL.set(now());
            }
            nemesis::schedule(PlannedFault { at_ms: 0, ..*fault });
            continue;
        };
        end_faults().await;
        if name.harm() == Harm::Loss {
            end_work().await;
        }
        name.play(noise).await;
    }
    sleep(millis(plan.duration_ms.saturating_sub(at_ms).into())).await;
    end_faults().await;
    end_work().await;
    // The default time passes only in a run of hours.
    if now() > shape.forget_after() * 2 || !shape.has_defaults {
        let is_done =
            reaches(shape.forget_after() * 2, || roles::recorded().len() == pods::members().len())
                .await;
        ensure(is_done, "absent members are removed", roles::recorded());
    }
}

async fn begin(shape: PlatformShape, count: usize) {
    SHAPE.set(shape);
    roles::VOTERS.set(shape.voters);
    devices::SOURCE.set(pods::listing);
    links::LINKS.with_borrow_mut(|links| {
        links.bulk_time = links.delay_max / 20;
        links.lag = shape.lag;
    });
    nemesis::during(format!("{shape:?}"), async {}).await;
    if let Some(limits) = shape.rooms {
        limits.install();
        executor::spawn(SIMULATION, rooms::observe(limits));
    }
    (0..count.max(if shape.states_count { 1 } else { shape.voters })).for_each(pods::start);
    executor::spawn(SIMULATION, platform::observe_roles());
    executor::spawn(SIMULATION, invariants::observe());
    executor::spawn(SIMULATION, on_call::observe());
    executor::spawn(SIMULATION, async {
        let mut have_served = BTreeSet::new();
        loop {
            ledger(ledger::observe);
            roles::check_new_replicas(&mut have_served);
            roles::check_serving_replicas(&have_served);
            sleep(millis(100)).await;
        }
    });
}

async fn end_faults() {
    if CALM_SINCE.get() == std::time::Duration::MAX {
        executor::until(nemesis::has_finished).await;
        roles::settle().await;
        conditions::calm_down();
    }
}

/// Lets the callers work for a calm while, and then audits what they have left.
pub(super) async fn end_work() {
    if !IS_WORKING.get() {
        return;
    }
    sleep(CALM_SINCE.get().saturating_sub(now()) + secs(10)).await;
    IS_WORKING.set(false);
    let have_ended = reaches(secs(300), || processes::busy().is_empty()).await;
    ensure(have_ended, "all calls end on a healthy cluster", processes::busy());
    let checker = machines::of_kind(MachineKind::Checker)[0];
    machines::start(checker);
    ensure(
        reaches(secs(300), || !pods::runs(checker)).await,
        "all calls end on a healthy cluster",
        "an audit",
    );
}

/// One of so many seeds has only orderly actions.
const ORDERLY_EVERY: u64 = 16;

/// One of so many seeds fills its store, and does that so often.
const FILLING_EVERY: u64 = 32;
const FILLING_COUNT: u64 = 2;

/// Beyond the default times after which a voter is replaced and a claim ends.
const LASTING_MS_MAX: u32 = 40_000;
