//! What the archive holds, and the promises about the writes that it lacks.

use std::future::pending;
use std::time::Duration;

use quorate::error::StopCause;
use quorate::simulation::machine::{BackupName, SegmentHead, SegmentKind, SegmentName};
use quorate::{Error, Replica};

use crate::exemptions::Exemption;
use crate::scenarios::platform::conditions::is_calm_since;
use crate::scenarios::platform::ledger::{self, ledger};
use crate::scenarios::platform::pods::{self, up_to};
use crate::scenarios::platform::roles::reaches;
use crate::scenarios::platform::shape::SHAPE;
use crate::service::bucket::bucket;
use crate::service::executor::now;
use crate::service::journal::ensure;
use crate::sim::secs;

/// Returns the backups in the archive, from the oldest.
pub(crate) fn backups() -> Vec<BackupName> {
    let mut all =
        bucket(|it| Vec::from_iter(it.objects.keys().filter_map(|it| BackupName::parse(it))));
    all.sort();
    all
}

/// Returns the segments in the archive, from the oldest.
pub(super) fn segments() -> Vec<SegmentName> {
    bucket(|it| it.objects.keys().filter_map(|name| SegmentName::parse(name)).collect())
}

pub(super) fn head_of(name: SegmentName) -> SegmentHead {
    let read = bucket(|it| SegmentHead::read(name, &mut &it.objects[&name.to_string()][..]));
    read.expect("no episode damages a head")
}

pub(super) fn last_head() -> Option<SegmentHead> {
    segments().pop().map(head_of)
}

/// Returns the seals from a generation on.
pub(super) fn seals_from(generation: u64) -> Vec<SegmentName> {
    let all = segments();
    let chains = all.chunk_by(|one, next| one.generation == next.generation);
    let ends = chains.filter_map(|chain| chain.last()).filter(|it| it.generation >= generation);
    ends.copied().filter(|end| head_of(*end).kind() == SegmentKind::Seal).collect()
}

/// Returns the revision of the newest intact backup.
pub(super) fn backed_up_revision() -> i64 {
    let backups = backups();
    bucket(|it| {
        let is_intact = |name: &&BackupName| {
            quorate::backup::verify(&it.objects[&name.to_string()][..]).is_ok()
        };
        backups.iter().rfind(is_intact).map_or(0, |it| it.revision)
    })
}

/// Returns the revision that an archive without damage is said to have. The next restore shows
/// whether that is true.
pub(super) fn saved_revision() -> i64 {
    let Some(newest) = backups().pop() else { return 0 };
    // The first backup of a generation counts before a segment has named it.
    let chain = segments().into_iter().rev().filter(|name| name.generation >= newest.generation);
    let mut shipped = chain.map(|name| head_of(name).saved_revision);
    shipped.find(|revision| *revision > 0).unwrap_or(newest.revision)
}

/// Waits until the archive has all writes so far.
pub(super) async fn await_saved(limit: Duration) {
    let due = ledger(|it| it.revision);
    let is_whole = || last_head().is_some_and(|head| head.is_whole());
    let is_saved = || is_whole() && saved_revision() >= due;
    let found = (due, reaches(limit, is_saved).await, saved_revision());
    ensure(found.1, "writes reach the archive within seconds", found);
}

/// Gives up the writes that the archive lacks. All were acknowledged within `bound`.
pub(super) fn give_up_unsaved(bound: Option<Duration>) {
    give_up_between(saved_revision(), i64::MAX, bound);
}

/// Gives up the writes after the revision `saved`, and before those of a successor.
pub(super) fn give_up_between(saved: i64, successor: i64, bound: Option<Duration>) {
    ledger(|it| {
        let is_lost = |write: &u64| (saved + 1..successor).contains(&it.revisions[write]);
        let lost = Vec::from_iter(it.acknowledged.iter().copied().filter(is_lost));
        let awaited = lost.iter().find(|write| it.awaited.contains(write));
        ensure(awaited.is_none(), "an awaited write survives the loss of all pods", awaited);
        let times = || lost.iter().map(|write| it.times[write]);
        let span = times().max().unwrap_or_default() - times().min().unwrap_or_default();
        let is_bounded = bound.is_none_or(|bound| span <= bound);
        ensure(is_bounded, "the lost writes are within the stated time", (span, bound));
        it.acknowledged.retain(|write| !Exemption::GivenUp.applies(lost.contains(write)));
    });
}

pub(super) fn give_up_after(revision: i64) {
    ledger(|it| {
        it.acknowledged.retain(|write| !Exemption::GivenUp.applies(it.revisions[write] > revision))
    });
}

/// Writes at times, and waits until that is in the archive. It never ends.
pub(crate) async fn keep_awaiting(replica: &Replica) {
    if !SHAPE.get().stateless.is_some_and(|it| it.has_archive) {
        return pending().await;
    }
    let db = replica.client();
    loop {
        tokio::time::sleep(up_to(secs(4) * pods::wanted().len() as u32)).await;
        if !replica.readiness().is_ready() {
            continue;
        }
        let Some((header, number)) = ledger::write(&db, 0, true).await else { continue };
        let begun = now();
        // The leader of the former version may have no archive.
        let was_in_use = !segments().is_empty();
        let result = replica.on_archived(header.revision).expect("it has an archive").await;
        if result.is_ok() {
            let saved = saved_revision();
            ensure(saved >= header.revision, "an awaited revision is in the archive", header);
            ledger(|it| it.awaited.insert(number));
        }
        // Only a handler of HTTP or of a job delays the end of its replica.
        let has_stopped = matches!(result, Err(Error::Stopped(StopCause::Closed)));
        let works = is_calm_since(begun) && bucket(|it| it.last_trouble + secs(5) < begun);
        if was_in_use && works && !has_stopped {
            ensure(result.is_ok(), "a wait for a working archive succeeds", (header, result));
        }
    }
}
