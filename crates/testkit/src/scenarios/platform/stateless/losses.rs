//! Incidents after which acknowledged writes are given up.

use std::time::Duration;

use quorate::replicas::{Readiness, WaitCause};

use super::fleet::{
    self, Ending, PROGRESS_WITHIN, create, delete, draw_count, is_ready, live, states,
};
use super::restarts::{await_all, stop_all, stop_with_loss};
use super::saved::{
    await_saved, backed_up_revision, backups, give_up_after, give_up_unsaved, head_of,
    saved_revision, segments,
};
use super::{MAY_RESTORE, leases, rollouts, shape};
use crate::scenarios::platform::conditions::{calm_down, disturb};
use crate::scenarios::platform::ledger::ledger;
use crate::scenarios::platform::pods::{self, chance, pick, readiness};
use crate::scenarios::platform::roles::reaches;
use crate::scenarios::platform::script::end_work;
use crate::service::bucket::bucket;
use crate::service::executor::sleep;
use crate::service::journal::ensure;
use crate::service::{links, machines};
use crate::sim::secs;

pub(super) async fn miss_last_stop() {
    prepare_loss().await;
    bucket(|it| it.is_down = true);
    stop_with_loss().await;
    bucket(|it| it.is_down = false);
    continue_from_archive(shape().loss_max).await;
}

/// Damages the last segment or the newest backup of an archive that is complete.
pub(super) async fn damage_archive() {
    prepare_loss().await;
    stop_all().await;
    let segments = segments();
    let damage = |name: String| {
        bucket(|it| {
            let content = it.objects.get_mut(&name).expect("it is listed");
            let position = content.len() - 2;
            content[position] ^= 1;
        });
    };
    match segments[..] {
        [.., before, last] if before.generation == last.generation && chance(50) => {
            damage(last.to_string());
            give_up_after(head_of(before).saved_revision);
        }
        _ => {
            if let Some(newest) = backups().last() {
                damage(newest.to_string());
            }
            give_up_after(backed_up_revision());
        }
    }
    create(draw_count());
    // The damaged object may be needless.
    let asks = |pod| matches!(readiness(pod), Readiness::Waiting(WaitCause::NoFinalBackup { .. }));
    let has_decided = || live().into_iter().all(asks) || live().into_iter().any(is_ready);
    let is_known = reaches(PROGRESS_WITHIN, has_decided).await;
    ensure(is_known, "pods get past damage, or ask for an order", states());
    if !live().into_iter().any(is_ready) {
        order_until_started().await;
    }
}

pub(super) async fn lose_most_pods() {
    prepare_loss().await;
    lose_quorum(super::settings::redundant_voters().await[0], async {}).await;
}

pub(super) async fn lose_all_pods() {
    prepare_loss().await;
    await_saved(secs(10)).await;
    sleep(pods::up_to(secs(5))).await;
    kill_all().await;
    continue_from_archive(Some(LOSS_MAX)).await;
}

/// Replaces all members while the archive is down, so that no log has what the archive lacks.
pub(super) async fn lose_all_after_outage() {
    leases::set_lease(None).await;
    rollouts::roll_with(true).await;
    fleet::settle().await;
    lose_all_pods().await;
}

pub(super) async fn kill_all() {
    fleet::delete_all(Ending::Kill);
    fleet::await_terminated().await;
}

/// Starts new pods beside an archive whose last generation has no end, and accepts the loss of the
/// writes of so long a time.
pub(super) async fn continue_from_archive(bound: Option<Duration>) {
    give_up_unsaved(bound);
    create(draw_count());
    if shape().loss_max.is_none() {
        await_all(|cause| matches!(cause, WaitCause::NoFinalBackup { .. })).await;
        order_until_started().await;
    }
}

/// The backup before a damaged one may be damaged, too.
async fn order_until_started() {
    let pod = pick(&live());
    for _ in 0..8 {
        pods::order_to_continue(pod);
        if reaches(secs(5), || pods::member(pod).is_some()).await {
            break;
        }
    }
}

/// Deletes all pods with data but one, which may fall behind `before` that.
pub(super) async fn lose_quorum(survivor: usize, before: impl Future<Output = ()>) {
    MAY_RESTORE.set(true);
    let known = ledger(|it| it.acknowledged.last().map_or(0, |last| it.revisions[last]));
    sleep(secs(1)).await;
    before.await;
    let stays = |pod| pod == survivor || (pods::owner(pod).is_none() && chance(50));
    live().into_iter().filter(|pod| !stays(*pod)).for_each(|pod| delete(pod, Ending::Kill));
    create(2);
    sleep(secs(1)).await;
    links::heal();
    let process = machines::process(survivor);
    if shape().loss_max.is_some() && !shape().has_volumes {
        give_up_after(known.max(saved_revision()));
    } else {
        await_all(|cause| matches!(cause, WaitCause::NoQuorum { survivor: Some(_), .. })).await;
        give_up_after(known.max(saved_revision()));
        pods::order_to_continue(survivor);
    }
    // Its client ends, and some platforms replace a pod whose process has ended.
    if chance(50) && reaches(secs(40), || machines::process(survivor) != process).await {
        delete(survivor, Ending::Kill);
        create(1);
    }
}

/// Ends the workloads, which would miss their writes.
pub(super) async fn prepare_loss() {
    calm_down();
    end_work().await;
    disturb();
}

/// What the loss of all pods costs beside an archive that works.
const LOSS_MAX: Duration = secs(2);
