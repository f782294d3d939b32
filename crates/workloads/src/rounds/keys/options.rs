//! The options of scans, reads and watches.

use std::future::poll_fn;

use quorate::api::{RangeParts, Scan, SortOrder, SortTarget};
use quorate::{ByteSize, Client, Error, Event, Range, Watch, Watcher, put};
use quorate_kv_api::KvError;
use tokio::time::{sleep, timeout};
use tokio::try_join;

use super::super::staged_member::{MemberStage, StagedBackend, on_thread, read_around};
use crate::caller::{AT_ONCE, Caller, Tried};
use crate::platform::{chance, ensure, millis, pick, random, secs};

/// Puts keys between which no other one fits. Returns their revision.
async fn fill(db: &Client, count: usize) -> Tried<i64> {
    let puts = (0..count).map(|it| put(format!("k{}", "\0".repeat(it)), "value"));
    Ok(puts.fold(db.txn(), |txn, it| txn.then(it)).commit().await?.header.revision)
}

/// Compares reads in parts with single ones. Parts end after 10 and 30 keys.
pub(in super::super) async fn scan(me: &Caller) -> Tried {
    let db = &me.own;
    let old = fill(db, pick(&[11, 30, 31, 45])).await?;
    for _ in 0..5 {
        let range = Range::prefix("k");
        let range = if chance(33) { range } else { range.limit(pick(&[3, 10, 11, 30, 31, 99])) };
        let range = range.revision(pick(&[0, old]));
        let range = range.sort(SortTarget::Key, pick(&[SortOrder::None, SortOrder::Descend]));
        let range = match random(0..6) {
            0 => range.count_only(),
            1 => range.keys_only(),
            2 => range.at_least(old),
            _ => range,
        };
        let whole = db.range(range.clone()).await?;
        let change = async { fill(db, 35).await.map(drop) };
        let found = if chance(40) {
            read_around(db.scan(range.clone()), Scan::poll_next, change).await?
        } else {
            let parts =
                read_around(db.range_parts(range.clone()), RangeParts::poll_next, change).await?;
            let counts = Vec::from_iter(parts.iter().map(|it| (it.count, it.more)));
            let is_right = counts.split_last().is_some_and(|(last, others)| {
                *last == (whole.count, whole.more) && others.iter().all(|it| *it == (0, true))
            });
            ensure(is_right, "the last part of a range counts all keys", (&range, counts));
            parts.into_iter().flat_map(|it| it.kvs).collect()
        };
        ensure(found == whole.kvs, "a scan reads one revision, up to its limit", (range, found));
    }
    for range in [
        Range::all().sort(SortTarget::Mod, SortOrder::Ascend),
        Range::all().min_mod_revision(old),
        Range::all().max_mod_revision(old),
        Range::all().min_create_revision(old),
        Range::all().max_create_revision(old),
    ] {
        let scan = db.scan(range);
        let items = on_thread(move || Ok(Vec::from_iter(scan.take(2)))).await?;
        let is_refused = matches!(items[..], [Err(Error::Refused(KvError::UnorderedStream))]);
        ensure(is_refused, "a scan refuses other orders and filters", items);
    }
    Ok(())
}

/// Reads at a member that has missed a write, and whose last confirmation may have been slow.
pub(in super::super) async fn read_cut_off(me: &Caller) -> Tried {
    let (db, member) = StagedBackend::wrap(&me.own);
    let key = || Range::key("key");
    let confirming = db.range(key().max_staleness(secs(1)));
    let missed = me.own.put("key", "").await?.header.revision;
    let acknowledged = db.now();
    sleep(millis(pick(&[0, 700]))).await;
    confirming.await?;
    member.enter(MemberStage::CutOff(missed - 1));
    db.range(key().max_staleness(secs(60))).await?;
    let db = db.with_timeout(millis(200));
    for _ in 0..8 {
        let age = db.now().saturating_since(acknowledged);
        let allowed = millis(pick(&[300, 600, 1_200]));
        let before = if chance(50) { key() } else { key().local() };
        let (found, fresh, leased, _, ()) = tokio::join!(
            db.range(before.clone().max_staleness(allowed)),
            db.txn().then(key().at_least(missed)).then(key().at_least(1)).commit(),
            db.range(before.max_staleness(secs(60)).lease_read()),
            db.range(key().max_staleness(AT_ONCE).local()),
            sleep(millis(200)),
        );
        ensure(
            found.is_err() || age <= allowed,
            "a read is no staler than it allows",
            (age, allowed),
        );
        ensure(fresh.is_err(), "a read has at least the revision that it asks for", fresh);
        ensure(leased.is_err(), "a lease read has every acknowledged write", leased);
    }
    Ok(())
}

/// Follows two watches from their start, through a silence and fragments, to their end.
pub(in super::super) async fn notify(me: &Caller) -> Tried {
    let (db, member) = StagedBackend::wrap(&me.without_gaps());
    let before = fill(&db, 1).await?;
    let interval = millis(pick(&[500, 500, 3_500, 6_500]));
    member.enter(MemberStage::CutOff(before - 1));
    let recovering = async {
        sleep(millis(100)).await;
        member.enter(MemberStage::Serving);
        Ok(())
    };
    let (mut plain, mut split, future, ()) = try_join!(
        db.watch(Watch::all().from_revision(0)),
        db.watch(Watch::all().fragmented(ByteSize::kib(1)).progress_notify(interval)),
        db.watch(Watch::all().from_revision(before + (1 << 40))),
        recovering,
    )?;
    let progress = future.progress().await?;
    ensure(progress.is_none(), "a watch reports no progress beyond its events", progress);
    let begun = db.now();
    let promise = "an idle watch reports its progress at its interval";
    let notified = async {
        let next = poll_fn(|context| split.poll_next(context));
        (me.within(interval * 2, promise, next).await, db.now().saturating_since(begun))
    };
    let ((next, waited), early) =
        tokio::join!(notified, timeout(interval, poll_fn(|context| plain.poll_next(context))));
    let early = early.ok().flatten().transpose()?;
    ensure(early.is_none(), "a watch begins with the next change", early);
    let is_right =
        next.transpose()?.is_some_and(|it| it.is_progress() && it.header.revision >= before);
    me.expect(is_right && waited + millis(100) >= interval, promise, (waited, interval));
    let revision = fill(&db, 9).await?;
    let stored = db.list(Range::all()).await?;
    for mut watcher in [plain, split] {
        let mut found = Vec::new();
        while found.len() < stored.len() {
            let way = random(0..3);
            let reading = on_thread(move || Ok((block_on_next(&mut watcher, way)?, watcher)));
            let ((events, fragment), same) =
                me.within(AT_ONCE, "a watch delivers a change at once", reading).await?;
            watcher = same;
            found.extend(events.into_iter().map(|it| it.kv));
            let has_more = found.len() < stored.len();
            let is_right = stored.starts_with(&found)
                && fragment.is_none_or(|it| it == has_more)
                && (watcher.next_revision() <= revision) == has_more;
            ensure(
                is_right,
                "a watch says whether a revision has more events",
                (&watcher, fragment, &found),
            );
        }
        member.enter(MemberStage::Compacted(1 << 60));
        let items = on_thread(move || Ok(Vec::from_iter(watcher.take(2))));
        let items = me.within(AT_ONCE, "a watch ends with its first error", items).await?;
        ensure(matches!(items[..], [Err(_)]), "a watch ends with its first error", items);
        member.enter(MemberStage::Serving);
    }
    Ok(())
}

/// Returns some events, and for a whole response whether it is a fragment.
fn block_on_next(watcher: &mut Watcher, way: u64) -> Tried<(Vec<Event>, Option<bool>)> {
    let response = match way {
        0 => return Ok((Vec::from_iter(watcher.events().next().transpose()?), None)),
        1 => watcher.next(),
        _ => watcher.next_timeout(millis(20)),
    };
    let response = response.transpose()?.filter(|it| !it.is_progress());
    Ok(response.map_or((Vec::new(), None), |it| (it.events, Some(it.fragment))))
}
