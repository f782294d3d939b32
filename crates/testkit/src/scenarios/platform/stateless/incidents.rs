//! Crashes, outages and wrong settings of a service without volumes.

use quorate::monitoring::Problem;
use quorate::replicas::WaitCause;

use super::fleet::{self, Ending, create, delete, draw_count, live, states};
use super::losses::{continue_from_archive, kill_all, lose_quorum, prepare_loss};
use super::restarts::{await_all, recreate, stop_all, stop_with_loss};
use super::saved::{await_saved, backups, give_up_after, last_head, saved_revision};
use super::settings::{redundant_voters, restart_with};
use super::{IS_HOPELESS, MAY_RESTORE, leases, rollouts, shape};
use crate::scenarios::platform::conditions::DROPS_REPLICA;
use crate::scenarios::platform::conditions::{allow_warnings, disturb};
use crate::scenarios::platform::ledger::{self, ledger};
use crate::scenarios::platform::pods::{self, chance, pick};
use crate::scenarios::platform::roles::reaches;
use crate::scenarios::platform::shape::{PlatformShape, SHAPE, SHORT_INTERVAL};
use crate::service::bucket::bucket;
use crate::service::devices::{DECISIONS, Decision};
use crate::service::executor::{now, sleep};
use crate::service::journal::ensure;
use crate::service::machines::{self, Volume};
use crate::sim::{millis, secs};

/// Restarts all processes on their folders.
pub(super) async fn crash_all() {
    disturb();
    live().into_iter().for_each(pods::kill);
    for pod in live() {
        sleep(pods::up_to(secs(8)) / live().len() as u32).await;
        machines::start(pod);
    }
}

/// Stops most voters while none reaches another. They must wait until they can hand over.
pub(super) async fn stop_without_leader() {
    if shape().has_archive && shape().grace_period < secs(30) {
        restart_with(|_, own| own.grace_period = secs(30)).await;
    }
    let voters = redundant_voters().await;
    if voters.len() < 3 || shape().grace_period < secs(30) {
        return;
    }
    disturb();
    voters.iter().copied().for_each(pods::isolate);
    sleep(secs(2)).await;
    voters[1..].iter().for_each(|pod| delete(*pod, Ending::Signal));
    let has_left = reaches(secs(10), || !voters.iter().copied().all(pods::runs)).await;
    ensure(!has_left, "a missing leader is no reason to leave", states());
}

/// Stops a voter that reaches only the archive. It cannot know that the others go on.
pub(super) async fn stop_cut_off() {
    if redundant_voters().await.len() < 3 {
        return;
    }
    disturb();
    let errors = fleet::error_count();
    let known = ledger(|it| it.revision);
    sleep(secs(2)).await;
    fleet::settle().await;
    let pod = pick(&fleet::voters());
    pods::isolate(pod);
    IS_HOPELESS.set(true);
    delete(pod, Ending::Signal);
    fleet::await_terminated().await;
    ensure(fleet::error_count() > errors, "a shutdown that loses data returns an error", errors);
    let is_final = last_head().is_some_and(|head| !head.is_open());
    let is_saved = !shape().has_archive || saved_revision() >= known;
    ensure(
        is_saved && !is_final,
        "a stop without a leader saves the writes, and ends no generation",
        (known, last_head()),
    );
    crate::service::links::heal();
    create(1);
}

/// Lets the first attempts to restore fail, although the backup is intact.
pub(super) async fn break_downloads() {
    disturb();
    stop_all().await;
    bucket(|it| it.broken_downloads = 2);
    create(pick(&[1, 2]));
}

/// Loses all data, and begins again.
pub(super) async fn stop_without_archive() {
    prepare_loss().await;
    stop_with_loss().await;
    give_up_after(0);
    ledger(|it| {
        it.revision = 0;
        it.issuers.clear();
    });
    create(SHAPE.get().voters);
}

/// Loses all pods but one, which has been cut off since before the last segment.
pub(super) async fn leave_old_survivor() {
    let voters = redundant_voters().await;
    if voters.len() < 3 {
        return;
    }
    prepare_loss().await;
    let survivor = pick(&voters);
    let falling_behind = async {
        pods::isolate(survivor);
        sleep(secs(4)).await;
        if shape().has_archive {
            await_saved(secs(10)).await;
        }
    };
    lose_quorum(survivor, falling_behind).await;
}

/// Gives a crashed cluster up, and then starts pods on its folders.
pub(super) async fn return_given_up() {
    prepare_loss().await;
    let holders = Vec::from_iter(pods::members().iter().map(|it| it.pod));
    kill_all().await;
    let mut missing = ledger(|it| it.acknowledged.clone());
    let folders = Vec::from_iter(holders.into_iter().map(pods::copy));
    continue_from_archive(shape().loss_max).await;
    fleet::settle().await;
    if chance(50) {
        recreate().await;
    }
    if chance(50) {
        return return_after_last_stop(folders).await;
    }
    MAY_RESTORE.set(true);
    DECISIONS.set(Some(Vec::new()));
    for (pod, folder) in create(folders.len()).into_iter().zip(folders) {
        pods::mount(pod, folder, "a folder that was given up");
        machines::start(pod);
    }
    fleet::settle().await;
    for (_, decision) in DECISIONS.take().into_iter().flatten() {
        if let Decision::PutAside { data, is_kept: true } = decision {
            missing = &missing - &ledger::writes_in(&data).unwrap_or_default();
        }
    }
    ensure(missing.is_empty(), "writes that were given up are kept aside", missing);
}

/// Lets one given-up folder find no cluster, but the end of a later generation. The
/// archive responds only after a moment, so its listing is newer than all that the member has seen.
async fn return_after_last_stop(mut folders: Vec<Volume>) {
    disturb();
    stop_all().await;
    MAY_RESTORE.set(true);
    DECISIONS.set(Some(Vec::new()));
    bucket(|store| store.is_down = true);
    let pod = create(1)[0];
    pods::mount(pod, folders.swap_remove(0), "a folder that was given up");
    machines::start(pod);
    sleep(millis(500)).await;
    bucket(|store| store.is_down = false);
    fleet::settle().await;
    let decisions = DECISIONS.take().unwrap_or_default();
    let is_kept = decisions
        .iter()
        .any(|(_, decision)| matches!(decision, Decision::PutAside { is_kept: true, .. }));
    ensure(is_kept, "a given-up folder is kept beside a later last stop", states());
}

/// Takes the archive away from a running cluster, which no caller may notice.
pub(super) async fn watch_backups() {
    if SHAPE.get().has_defaults {
        restart_with(|all, _| all.has_defaults = false).await;
    }
    leases::set_lease(None).await;
    allow_warnings();
    let lists = chance(50);
    for is_down in [true, false] {
        bucket(|it| (it.is_down, it.is_full) = (is_down && !lists, is_down));
        let says_so = |pod| is_down == archive_problems(pod).contains(&"archive_behind");
        let is_known =
            reaches(SHORT_INTERVAL * 2, || fleet::voters().into_iter().all(says_so)).await;
        ensure(is_known, "members report a problem while their archive fails", is_down);
    }
    await_saved(secs(10)).await;
    let before = backups().pop();
    let has_new = reaches(SHORT_INTERVAL + secs(5), || backups().pop() > before).await;
    ensure(has_new, "a leader writes a backup at each interval", before);
    lock_backups().await;
    // Two recent ones, and the first of each ten minutes.
    let count_max = 4 + now().as_secs() as usize / 600;
    let is_thinned = reaches(secs(5), || (2..=count_max).contains(&backups().len())).await;
    ensure(is_thinned, "an archive keeps its last backups", backups());
}

/// Keeps old backups from being deleted. That loses no write, and must hide no fault that does.
async fn lock_backups() {
    let all_report = async |expected: &[&str], rule: &'static str| {
        let reported = || Vec::from_iter(fleet::voters().into_iter().map(archive_problems));
        let holds = || reported().iter().all(|names| names == expected);
        ensure(reaches(SHORT_INTERVAL * 5, holds).await, rule, reported());
    };
    bucket(|it| it.locks_backups = true);
    all_report(&["archive_grows"], "members report old backups that stay, and no loss").await;
    await_saved(secs(10)).await;
    bucket(|it| it.is_full = true);
    all_report(&["archive_behind"], "old backups that stay hide no failure of the archive").await;
    bucket(|it| (it.is_full, it.locks_backups) = (false, false));
    all_report(&[], "the problems of the archive end with their causes").await;
}

/// Returns the names of the problems that a pod has with the archive.
fn archive_problems(pod: usize) -> Vec<&'static str> {
    let problems = machines::replica(pod).and_then(|it| Some(it.operator()?.problems()));
    let names = problems.iter().flatten().map(Problem::name);
    names.filter(|name| name.starts_with("archive_")).collect()
}

/// Lets `main` return in all pods.
pub(super) async fn drop_replicas() {
    disturb();
    DROPS_REPLICA.set(true);
    stop_all().await;
    DROPS_REPLICA.set(false);
    create(draw_count());
}

/// Changes the name of the service in one update, and omits the former one from then on.
pub(super) async fn rename() {
    let former = SHAPE.get().names.0;
    let name = if former == "shop" { "store" } else { "market" };
    let set_former = |former| SHAPE.set(PlatformShape { names: (name, former), ..SHAPE.get() });
    if name == former || chance(50) {
        set_former(Some(former));
        rollouts::roll().await;
    } else {
        disturb();
        stop_all().await;
        set_former(None);
        create(draw_count());
        await_all(|cause| cause.to_string().contains("belongs to the service")).await;
        stop_all().await;
        set_former(Some(former));
        create(draw_count());
    }
    fleet::settle().await;
    disturb();
    stop_all().await;
    set_former(None);
    create(draw_count());
}

/// Starts pods that may create no cluster beside an empty archive.
pub(super) async fn hide_archive() {
    disturb();
    stop_all().await;
    SHAPE.set(PlatformShape { may_create: false, ..SHAPE.get() });
    let objects = bucket(|it| std::mem::take(&mut it.objects));
    create(draw_count());
    await_all(|cause| *cause == WaitCause::CreationForbidden).await;
    bucket(|it| it.objects = objects);
}
