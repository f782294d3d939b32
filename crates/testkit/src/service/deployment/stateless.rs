//! A Deployment: its pods have random names and no volumes, and may have an archive.

mod bad_versions;
mod fleet;
mod incidents;
mod restarts;
mod rollouts;

use std::cell::Cell;

use quorate::Error;
use quorate::error::{RemoteError, StopCause};

use super::conditions::{CALM_SINCE, IS_WORKING};
use super::pods::{self, chance, pick};
use super::shape::{PlatformShape, SHAPE, StatelessShape};
use crate::rng::{Purpose, Stream};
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
    ("an end without a final backup", || Box::pin(restarts::lose_final_backup())),
];

/// All but the first three need an archive, too.
const INCIDENTS: &[Action] = &[
    ("a crash of all processes", || Box::pin(incidents::crash_all())),
    ("a stop without a leader", || Box::pin(incidents::stop_without_leader())),
    ("a survivor with old data", || Box::pin(incidents::leave_old_survivor())),
    ("broken downloads", || Box::pin(incidents::break_downloads())),
    ("folders that were given up", || Box::pin(incidents::return_given_up())),
    ("an outage of the archive", || Box::pin(incidents::watch_backups())),
    ("an end without a shutdown", || Box::pin(incidents::drop_replicas())),
    ("another name", || Box::pin(incidents::rename())),
    ("a missing permission", || Box::pin(incidents::deny_new_pod())),
    ("a mistyped prefix", || Box::pin(incidents::hide_archive())),
];

const INCIDENTS_WITHOUT_ARCHIVE: &[Action] = &[
    INCIDENTS[0],
    INCIDENTS[1],
    INCIDENTS[2],
    ("scaling to zero", || Box::pin(incidents::stop_without_archive())),
];

pub(super) async fn play(plan: &ServicePlan) {
    pods::random(|random| *random = Stream::new(plan.seed, Purpose::Shape, 2, 0));
    let own = StatelessShape {
        grace_period: secs(pick(&[10, 30, 30])),
        has_archive: chance(80),
        has_templates: chance(30),
    };
    let shape = PlatformShape { stateless: Some(own), ..PlatformShape::of(plan.seed) };
    SHAPE.set(shape);
    devices::SOURCE.set(fleet::listing);
    links::LINKS.with_borrow_mut(|links| links.bulk_time = links.delay_max / 10);
    nemesis::during(format!("{shape:?}"), async {}).await;
    executor::spawn(SIMULATION, platform::observe_roles());
    let count = if plan.seed % 500 == 499 { 50 } else { fleet::draw_count() };
    fleet::create(count.max(if own.has_archive { 1 } else { shape.voters }));
    fleet::settle().await;
    IS_WORKING.set(shape.has_workloads());
    let actions = if own.has_archive { [ROLLOUTS, RESTARTS].concat() } else { ROLLOUTS.to_vec() };
    for fault in &plan.faults {
        let FaultAction::Episode { name, noise } = fault.action else { continue };
        pods::random(|random| *random = Stream::new(noise.into(), Purpose::Nemesis, 0, 0));
        // Some updates follow each other closely, and others meet replicas that have settled.
        if chance(8) {
            sleep(own.grace_period * 2).await;
            fleet::check_copies().await;
        } else {
            sleep(secs(pick(&[1, 5]))).await;
        }
        // A client needs up to three seconds to leave a member that was killed.
        CALM_SINCE.set(CALM_SINCE.get().min(now().max(fleet::last_kill() + secs(3))));
        let (name, action) = match name {
            Episode::DeployWithoutVolumes => pick(&actions),
            _ => pick(if own.has_archive { INCIDENTS } else { INCIDENTS_WITHOUT_ARCHIVE }),
        };
        nemesis::during(name.to_owned(), action()).await;
        fleet::settle().await;
        IS_HOPELESS.set(false);
        MAY_RESTORE.set(false);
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
