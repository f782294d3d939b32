//! Reads of each kind, the order of writes, and watches, on one counter.

mod options;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::time::Duration;

use quorate::{Error, Range, Watch, add, put};
use quorate_kv_api::KvError;
use tokio::time::{sleep, timeout};

pub(super) use self::options::{notify, read_cut_off, scan};
use super::{number_in, rest_of};
use crate::caller::{AT_ONCE, Caller, Tried, linger, tolerate};
use crate::conditions::{IS_COMPACTED, WORKLOAD_TIMEOUT_MAX};
use crate::platform::{
    Exemption, chance, ensure, millis, now, pick, random, secs, up_to, with_shared,
};

#[derive(Default)]
struct Counter {
    /// The additions that have not failed for certain.
    possible: i64,
    /// The time of each acknowledgement, with the highest value and its revision until then.
    acknowledged: Vec<(Duration, (i64, i64))>,
}

/// Changes two keys in one revision.
async fn increment(me: &Caller) -> Tried {
    with_shared(|it: &mut Counter| it.possible += 1);
    let db = me.db.with_timeout(pick(&[secs(2), secs(7), WORKLOAD_TIMEOUT_MAX]));
    let result = db.txn().then(add("n/count", 1)).then(put("n/other", "")).commit().await;
    let highest = newest(Duration::MAX);
    with_shared(|it: &mut Counter| {
        let done =
            result.inspect_err(|error| it.possible -= i64::from(!error.is_outcome_unknown()))?;
        let count = number_in(done.kv(0));
        ensure(count <= it.possible, "an addition is applied at most once", (count, it.possible));
        it.acknowledged.push((now(), highest.max((count, done.header.revision))));
        Ok(())
    })
}

fn newest(before: Duration) -> (i64, i64) {
    with_shared(|it: &mut Counter| {
        it.acknowledged.iter().rfind(|it| it.0 < before).map_or((0, 0), |it| it.1)
    })
}

pub(super) async fn read(me: &Caller) -> Tried {
    let mut seen = 0;
    for _ in 0..40 {
        if chance(30) {
            let _abandoned = timeout(millis(300), tolerate(increment(me))).await;
        }
        let (count, revision) = newest(Duration::MAX);
        let staleness = millis(pick(&[100, 2_000]));
        let key = Range::key("n/count");
        let (key, least, promise) = match random(0..6) {
            0 => (key, count, "a read has every acknowledged write"),
            1 => (key.lease_read(), count, "a lease read has every acknowledged write"),
            2 => {
                (key.at_least(revision), count, "a read has at least the revision that it asks for")
            }
            3 => (
                key.max_staleness(staleness),
                newest(now().saturating_sub(staleness)).0,
                "a read is no staler than it allows",
            ),
            _ => (key.local(), seen, "local reads never go back"),
        };
        if let Ok(Some(found)) = timeout(secs(pick(&[1, 10])), tolerate(me.db.get(key))).await {
            ensure(number_in(found.as_ref()) >= least, promise, (least, &found));
            seen = seen.max(number_in(found.as_ref()));
        }
        sleep(up_to(millis(pick(&[0, 600])))).await;
    }
    Ok(())
}

pub(super) async fn pipeline(me: &Caller) -> Tried {
    let mut puts = Vec::new();
    for _ in 0..20 {
        puts.push(me.own.put_next("next/", ""));
        sleep(up_to(millis(30))).await;
    }
    // A request goes on without its handle.
    let _dropped = puts.remove(0);
    let mut keys = Vec::new();
    for sent in puts {
        keys.push(sent.await?);
    }
    let stored = me.own.list(Range::prefix("next/")).await?;
    me.expect(stored.iter().skip(1).map(|it| &it.key).eq(&keys), "writes keep their order", keys);
    // The first part of a scan has ten keys.
    let mut scan = me.own.scan(Range::prefix("next/").limit(15));
    let first = poll_fn(|context| scan.poll_next(context)).await.transpose()?;
    me.own.delete_prefix("next/").await?;
    let rest = rest_of(|context| scan.poll_next(context)).await?;
    let is_right = first.iter().chain(&rest).eq(stored.iter().take(15));
    me.expect(is_right, "a scan reads one revision, up to its limit", rest);
    Ok(())
}

pub(super) async fn watch(me: &Caller) -> Tried {
    let first = me.db.range(Range::key("n/count")).await?;
    let mut count = number_in(first.kvs.first());
    let mut from = first.header.revision + 1;
    for _ in 0..3 {
        let keys = Watch::prefix("n/").prev_kv().from_revision(from);
        let keys = if chance(50) { keys.progress_notify(millis(300)) } else { keys };
        let mut watcher = me.db.watch(keys).await?;
        for _ in 0..8 {
            let writing = async {
                linger().await;
                while tolerate(increment(me)).await.is_none() {
                    linger().await;
                }
            };
            let mut next = poll_fn(|context| watcher.poll_next(context));
            let response = tokio::select! {
                biased;
                response = &mut next => response,
                () = writing => me.within(AT_ONCE, "a watch delivers a change at once", next).await,
            };
            let goes_on =
                matches!(response, Some(Ok(_) | Err(Error::Refused(KvError::Compacted { .. }))));
            ensure(goes_on, "a watch outlasts outages and changes of role", &response);
            for events in response.transpose()?.iter().flat_map(|it| it.events.chunks(2)) {
                let has_previous = number_in(events[0].prev_kv.as_ref()) == count
                    || Exemption::Compacted
                        .applies(IS_COMPACTED.get() && events[0].prev_kv.is_none());
                count += 1;
                let is_next =
                    events.len() == 2 && number_in(Some(&events[0].kv)) == count && has_previous;
                ensure(
                    is_next,
                    "a watch delivers each revision once and in order",
                    (count, events),
                );
            }
            linger().await;
        }
        from = watcher.next_revision();
    }
    Ok(())
}

/// Reads past events one by one, and goes on from anywhere with the same watcher or a new one.
pub(super) async fn resume(me: &Caller) -> Tried {
    let mut expected = VecDeque::new();
    for _ in 0..4 {
        let txn = me.own.txn().then(put("a", "")).then(put("b", ""));
        let written = txn.commit().await?.header.revision;
        let deleted = me.own.delete("a").await?.header.revision;
        expected.extend([(written, "a", true), (written, "b", true), (deleted, "a", false)]);
    }
    let (keys, omitted) = match random(0..4) {
        0 => (Watch::all().without_puts(), Some(true)),
        1 => (Watch::all().without_deletes(), Some(false)),
        _ => (Watch::all(), None),
    };
    let mut watcher = me.own.watch(keys.clone().from_revision(expected[0].0)).await?;
    expected.retain(|it| Some(it.2) != omitted);
    while !expected.is_empty() {
        let progress = watcher.progress().await?;
        ensure(
            progress < Some(expected[0].0),
            "a watch reports no progress beyond its events",
            progress,
        );
        let is_single = chance(80);
        let next = poll_fn(|context| match is_single {
            true => watcher.events().poll_next(context).map_ok(|event| vec![event]),
            false => watcher.poll_next(context).map_ok(|response| response.events),
        });
        let events = me.within(AT_ONCE, "a watch delivers a change at once", next).await;
        let events = events.transpose()?.unwrap_or_default();
        for event in &events {
            let due = expected.pop_front();
            let is_due = due.is_some_and(|it| event.revision() == it.0 && event.kv.key == it.1);
            ensure(is_due, "a watch delivers each revision once and in order", (due, event));
        }
        let from = watcher.next_revision();
        let Some(&(due, key, _)) = expected.front() else { break };
        ensure(from <= due, "a watch resumes without a gap", (from, due));
        if key == "a" && chance(30) {
            watcher = me.own.watch(keys.clone().from_revision(from)).await?;
        }
    }
    Ok(())
}
