//! A Deployment: its pods have random names and no volumes, and may have an archive.

mod abilities;
mod bad_versions;
mod copies;
mod fleet;
mod incidents;
mod leases;
mod losses;
mod restarts;
mod rollouts;
mod saved;
mod series;
mod settings;

use std::cell::Cell;

use quorate::Error;
use quorate::error::{RemoteError, StopCause};

pub(super) use self::copies::{is_copy, run_copy};
pub(super) use self::saved::{backups, keep_awaiting};
use super::conditions::{CALM_SINCE, IS_WORKING};
use super::pods::{self, chance, pick};
use super::script::Selection;
use super::shape::{PlatformShape, SHAPE, StatelessShape};
use crate::rng::{Purpose, Stream, split_mix};
use crate::service::executor::{self, LocalFuture, SIMULATION, now, sleep};
use crate::service::journal::ensure;
use crate::service::plan::{Episode, FaultAction, ServicePlan};
use crate::service::{devices, links, nemesis, platform};
use crate::sim::secs;

thread_local! {
    /// Whether the platform makes it impossible to hand the data over.
    static IS_HOPELESS: Cell<bool> = const { Cell::new(false) };
    /// Whether the data may pass through the archive while some pods run.
    static MAY_RESTORE: Cell<bool> = const { Cell::new(false) };
}

type Action = (&'static str, fn() -> LocalFuture<'static, ()>);

const ROLLOUTS: &[Action] = &[
    ("a rolling update", || Box::pin(rollouts::roll())),
    ("a rolling update", || Box::pin(rollouts::roll())),
    ("a blue-green switch", || Box::pin(rollouts::switch())),
    ("a version that crashes", || Box::pin(bad_versions::crash_unseen())),
    ("a version that crashes after a signal", || Box::pin(bad_versions::crash_after_signals())),
    ("scaling", || Box::pin(rollouts::scale())),
    ("the loss of a machine", || Box::pin(rollouts::lose_machine())),
    ("a quiet time", || Box::pin(settings::rest())),
];

/// They need an archive.
const RESTARTS: &[Action] = &[
    ("scaling to zero and back", || Box::pin(restarts::recreate())),
    ("a crash at a step of the archive", || Box::pin(restarts::crash_at_a_step())),
    ("a stop at a step of the archive", || Box::pin(restarts::stop_at_a_step())),
    ("a start in two groups", || Box::pin(restarts::start_divided())),
    ("a return with folders", || Box::pin(restarts::return_with_folders())),
    ("the deletion of all pods", || Box::pin(restarts::replace_all())),
    ("an unusable archive", || Box::pin(restarts::start_beside_fault())),
    ("a last stop at work", || Box::pin(restarts::stop_at_work())),
    ("a last stop with large data", || Box::pin(restarts::stop_with_large_data())),
    ("a stalled start, and its correction", || Box::pin(abilities::correct_stalled_start())),
    ("another lease", || Box::pin(leases::change_lease())),
    ("pods with volumes", || Box::pin(settings::use_volumes())),
    ("further pods of one version", || Box::pin(settings::add_equal_pods())),
];

/// All but the first four need an archive, too.
const INCIDENTS: &[Action] = &[
    ("a crash of all processes", || Box::pin(incidents::crash_all())),
    ("a stop without a leader", || Box::pin(incidents::stop_without_leader())),
    ("a survivor with old data", || Box::pin(incidents::leave_old_survivor())),
    ("a stop behind a cut", || Box::pin(incidents::stop_cut_off())),
    ("broken downloads", || Box::pin(incidents::break_downloads())),
    ("folders that were given up", || Box::pin(incidents::return_given_up())),
    ("an outage of the archive", || Box::pin(incidents::watch_backups())),
    ("an end without a shutdown", || Box::pin(incidents::drop_replicas())),
    ("another name", || Box::pin(incidents::rename())),
    ("a missing permission", || Box::pin(abilities::deny_new_pod())),
    ("a leader without the archive", || Box::pin(abilities::deny_leader())),
    ("a mistyped prefix", || Box::pin(incidents::hide_archive())),
    ("a last stop without the archive", || Box::pin(losses::miss_last_stop())),
    ("a damaged archive", || Box::pin(losses::damage_archive())),
    ("the loss of most pods", || Box::pin(losses::lose_most_pods())),
    ("the loss of all pods", || Box::pin(losses::lose_all_pods())),
    ("the loss of all pods after an outage", || Box::pin(losses::lose_all_after_outage())),
    ("the loss of all pods at a step", || Box::pin(leases::lose_all_at_a_step())),
    ("starts without a backup", || Box::pin(series::start_without_backups())),
    ("an outage that breaks the chain", || Box::pin(series::break_chain())),
    ("an outage under a lease", || Box::pin(leases::outlast_lease())),
    ("a listed pod that is silent", || Box::pin(leases::keep_silent_pod())),
    ("pods that run on unseen", || Box::pin(leases::lose_sight_of_pods())),
    ("a drill on old copies", || Box::pin(copies::start_old_copy())),
    ("a drill on current copies", || Box::pin(copies::start_current_copy())),
];

const INCIDENTS_WITHOUT_ARCHIVE: &[Action] = &[
    INCIDENTS[0],
    INCIDENTS[1],
    INCIDENTS[2],
    INCIDENTS[3],
    ("scaling to zero", || Box::pin(incidents::stop_without_archive())),
];

/// How many deployments a run has. An incident follows each.
pub(super) const PAIR_COUNT: u64 = 4;

/// Returns whether the pods of a seed have no volumes.
pub(super) fn is_due(seed: u64) -> bool {
    matches!(seed % 16, 3 | 11 | 15)
}

/// Returns whether such a seed has an archive, and how many earlier ones are like it.
fn turn_of(seed: u64) -> (bool, u64) {
    let turn = seed / 16 * 3 + seed % 16 / 6;
    if turn % 5 == 4 { (false, turn / 5) } else { (true, turn - turn / 5) }
}

fn actions_of(episode: Episode, has_archive: bool) -> Vec<Action> {
    match (episode, has_archive) {
        (Episode::DeployWithoutVolumes, true) => [ROLLOUTS, RESTARTS].concat(),
        (Episode::DeployWithoutVolumes, false) => ROLLOUTS.to_vec(),
        (_, true) => INCIDENTS.to_vec(),
        (_, false) => INCIDENTS_WITHOUT_ARCHIVE.to_vec(),
    }
}

/// Returns a noise that selects the next action of a deck, which neighbouring seeds share.
pub(super) fn deal(seed: u64, episode: Episode, pair: u64, noise: u32) -> u32 {
    let (has_archive, turn) = turn_of(seed);
    let count = actions_of(episode, has_archive).len() as u64;
    let position = turn * PAIR_COUNT + pair;
    let mut deck = Vec::from_iter(0..count);
    deck.sort_by_key(|number| split_mix((position / count) << 16 | count << 8 | number));
    noise_for(deck[(position % count) as usize], count, noise)
}

/// Returns a noise that selects an action, unless that needs an archive which the seed lacks.
pub(super) fn select(seed: u64, episode: Episode, name: &str, noise: u32) -> u32 {
    let actions = actions_of(episode, turn_of(seed).0);
    let position = actions.iter().position(|action| action.0 == name);
    position.map_or(noise, |position| noise_for(position as u64, actions.len() as u64, noise))
}

fn noise_for(action: u64, count: u64, noise: u32) -> u32 {
    (u64::from(noise >> 8) * count + action) as u32
}

/// Returns all actions, each with its episode.
pub(super) fn selections() -> impl Iterator<Item = Selection> {
    [Episode::DeployWithoutVolumes, Episode::RecoverWithoutVolumes].into_iter().flat_map(
        |episode| {
            let actions = actions_of(episode, true).into_iter();
            actions.map(move |(name, _)| Selection { episode, action: Some(name) })
        },
    )
}

pub(super) async fn play(plan: &ServicePlan) {
    pods::random(|random| *random = Stream::new(plan.seed, Purpose::Shape, 2, 0));
    let has_archive = turn_of(plan.seed).0;
    let own = StatelessShape {
        grace_period: secs(pick(&[10, 30, 30])),
        has_archive,
        has_volumes: false,
        has_templates: chance(30),
        has_short_log: false,
        loss_max: (has_archive && chance(30)).then(leases::draw_lease),
    };
    let shape = PlatformShape { stateless: Some(own), ..PlatformShape::of(plan.seed) };
    SHAPE.set(shape);
    devices::SOURCE.set(fleet::listing);
    links::LINKS.with_borrow_mut(|links| links.bulk_time = links.delay_max / 10);
    nemesis::during(format!("{shape:?}"), async {}).await;
    executor::spawn(SIMULATION, platform::observe_roles());
    executor::spawn(SIMULATION, super::invariants::observe());
    executor::spawn(SIMULATION, super::on_call::observe());
    let count = if plan.seed % 500 == 499 { 50 } else { fleet::draw_count() };
    fleet::create(count.max(if own.has_archive { 1 } else { shape.voters }));
    fleet::settle().await;
    IS_WORKING.set(shape.has_workloads());
    for fault in &plan.faults {
        let FaultAction::Episode { name, noise } = fault.action else { continue };
        pods::random(|random| *random = Stream::new(noise.into(), Purpose::Nemesis, 0, 0));
        // Some updates follow each other closely, and others meet replicas that have settled.
        if chance(3) {
            settings::rest().await;
        } else {
            sleep(secs(pick(&[1, 5]))).await;
        }
        // A client needs up to three seconds to leave a member that was killed.
        CALM_SINCE.set(CALM_SINCE.get().min(now().max(fleet::last_kill() + secs(3))));
        let actions = actions_of(name, own.has_archive);
        let (name, action) = actions[noise as usize % actions.len()];
        nemesis::during(name.to_owned(), action()).await;
        fleet::settle().await;
        IS_HOPELESS.set(false);
        MAY_RESTORE.set(false);
    }
    // The other actions would not expect what these leave behind.
    if !own.has_archive {
        sleep(secs(1)).await;
        nemesis::during("a first archive".to_owned(), settings::add_archive()).await;
    } else if chance(50) {
        nemesis::during("another number of voters".to_owned(), settings::change_voters()).await;
    }
    super::conditions::calm_down();
    super::script::end_work().await;
}

/// Checks the error with which a replica has stopped.
pub(super) fn check_end(error: &Error) {
    let is_due = match error {
        Error::Stopped(StopCause::NotHandedOver { .. }) => IS_HOPELESS.get(),
        Error::Remote(RemoteError::HistoryLost) => MAY_RESTORE.get(),
        _ => false,
    };
    ensure(is_due, "a replica stops with an error only if it must", error);
    fleet::note_error();
}

fn shape() -> StatelessShape {
    SHAPE.get().stateless.expect("the run has no volumes")
}
