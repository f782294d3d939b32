//! Chains that have no backup of their own to begin with.

use std::time::Duration;

use super::fleet::{self, PROGRESS_WITHIN, create, draw_count, states};
use super::leases;
use super::losses::{continue_from_archive, kill_all, prepare_loss};
use super::restarts::stop_all;
use super::saved::{await_saved, backups, last_head};
use super::settings::{edit, restart_with};
use crate::scenarios::platform::pods::{self, chance, pick};
use crate::scenarios::platform::roles::reaches;
use crate::service::bucket::bucket;
use crate::service::executor::sleep;
use crate::service::journal::ensure;
use crate::sim::secs;

/// Ends all pods several times, while the store takes segments and no backup.
pub(super) async fn start_without_backups() {
    prepare_loss().await;
    await_saved(secs(10)).await;
    bucket(|it| it.is_full = true);
    for _ in 0..pick(&[1, 2, 4]) {
        if chance(50) {
            stop_all().await;
            create(draw_count());
        } else {
            kill_all().await;
            continue_from_archive(Some(secs(2))).await;
        }
        fleet::settle().await;
        let is_whole = reaches(secs(2), || last_head().is_some_and(|it| it.is_whole())).await;
        ensure(is_whole, "a new generation saves writes before its first backup", states());
        sleep(pods::up_to(secs(3))).await;
    }
    bucket(|it| it.is_full = false);
    let generation = last_head().map_or(0, |head| head.generation);
    let has_own = || backups().last().is_some_and(|it| it.generation == generation);
    let has_own = reaches(PROGRESS_WITHIN * 2, has_own).await;
    ensure(has_own, "a new generation gets a backup of its own", backups());
}

/// Takes the archive away until the log no longer has its next entry, and later loses all pods.
pub(super) async fn break_chain() {
    leases::set_lease(None).await;
    prepare_loss().await;
    restart_with(|_, own| own.has_short_log = true).await;
    await_saved(secs(10)).await;
    let before = last_head().map_or(0, |head| head.last());
    bucket(|it| it.is_down = true);
    sleep(secs(30)).await;
    bucket(|it| (it.is_down, it.transfer_time) = (false, pods::up_to(secs(3))));
    await_saved(secs(20)).await;
    let has_broken =
        last_head().is_some_and(|head| head.unbroken_after > before && head.is_whole());
    ensure(has_broken, "a backup makes a broken chain whole again", last_head());
    bucket(|it| it.transfer_time = Duration::ZERO);
    kill_all().await;
    edit(|_, own| own.has_short_log = false);
    continue_from_archive(None).await;
}
