//! Changes of the settings, and what the pods do while nothing changes.

use super::fleet::{self, PROGRESS_WITHIN, create, live, states};
use super::restarts::{recreate, stop_all};
use super::saved::{last_head, segments};
use super::{backups, rollouts, shape};
use crate::scenarios::platform::conditions::disturb;
use crate::scenarios::platform::pods::{self, chance};
use crate::scenarios::platform::roles::{self, reaches};
use crate::scenarios::platform::shape::{
    LEADER_ZONE, PlatformShape, SHAPE, SHORT_INTERVAL, StatelessShape,
};
use crate::service::executor::sleep;
use crate::service::journal::ensure;
use crate::service::platform::leader;
use crate::sim::secs;

pub(super) fn edit(change: impl FnOnce(&mut PlatformShape, &mut StatelessShape)) {
    let mut all = SHAPE.get();
    let mut own = shape();
    change(&mut all, &mut own);
    SHAPE.set(PlatformShape { stateless: Some(own), ..all });
}

/// Replaces all pods by ones with other settings. It needs an archive.
pub(super) async fn restart_with(change: fn(&mut PlatformShape, &mut StatelessShape)) {
    disturb();
    stop_all().await;
    edit(change);
    create(SHAPE.get().voters);
    fleet::settle().await;
}

/// Returns the voters. First it makes them three, if that is possible.
pub(super) async fn redundant_voters() -> Vec<usize> {
    if SHAPE.get().voters < 3 && shape().has_archive {
        restart_with(|all, _| all.voters = 3).await;
    }
    create(3_usize.saturating_sub(live().len()));
    fleet::settle().await;
    fleet::voters()
}

pub(super) async fn change_voters() {
    let voters = if SHAPE.get().voters == 3 { pods::pick(&[1, 5]) } else { 3 };
    create(usize::saturating_sub(voters, live().len()));
    fleet::settle().await;
    roles::store_voters(voters).await;
    edit(|all, _| all.voters = voters);
    fleet::settle().await;
}

pub(super) async fn add_archive() {
    edit(|_, own| own.has_archive = true);
    rollouts::roll().await;
    fleet::settle().await;
    recreate().await;
}

/// Stops pods that have volumes and an archive. Later an update turns `without_volumes` on.
pub(super) async fn use_volumes() {
    restart_with(|_, own| (own.has_volumes, own.grace_period) = (true, secs(30))).await;
    live().into_iter().for_each(pods::signal);
    reaches(PROGRESS_WITHIN, || !live().into_iter().any(pods::runs)).await;
    if chance(50) {
        restart_with(|_, _| ()).await;
    } else {
        live().into_iter().for_each(crate::service::machines::start);
        fleet::settle().await;
    }
    sleep(secs(6)).await;
    edit(|_, own| own.has_volumes = false);
    rollouts::roll().await;
}

pub(super) async fn add_equal_pods() {
    restart_with(|all, own| (all.zones, own.has_templates) = (1, true)).await;
    sleep(secs(6)).await;
    let before = fleet::voters();
    create(2);
    let has_moved =
        reaches(secs(10), || fleet::voters().iter().any(|it| !before.contains(it))).await;
    ensure(!has_moved, "further pods of one version take no vote", states());
}

/// Waits until the last update is long over.
pub(super) async fn rest() {
    let all = SHAPE.get();
    sleep(shape().grace_period * 2).await;
    fleet::check_copies().await;
    let is_preferred =
        |pod: usize| crate::service::machines::with(pod, |it| it.number) % all.zones == LEADER_ZONE;
    let prefers = all.has_leader_zone && fleet::voters().into_iter().any(is_preferred);
    let has_roles = || {
        let recorded = roles::recorded();
        let running = pods::members().len();
        // An absent voter stays until another pod can take its vote.
        let lacks_pods = running == live().len()
            && (running..=all.voters).contains(&recorded.len())
            && recorded.iter().all(|it| !it.is_learner);
        (recorded.len() == running || lacks_pods)
            && (!prefers || leader().is_some_and(is_preferred))
    };
    ensure(reaches(PROGRESS_WITHIN * 2, has_roles).await, "replicas reach their roles", states());
    let before = backups();
    let leading = leader();
    let shipped = last_head();
    sleep(SHORT_INTERVAL - secs(5)).await;
    let new = Vec::from_iter(backups().into_iter().filter(|it| !before.contains(it)));
    ensure(new.len() <= 1 || leader() != leading, "a leader writes no backup before its time", new);
    if let Some(shipped) = shipped {
        let count = segments().iter().filter(|name| **name > shipped.name()).count();
        ensure(count <= 14 || leader() != leading, "a leader ships about once a second", count);
    }
}
