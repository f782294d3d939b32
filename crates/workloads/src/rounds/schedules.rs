//! Schedules under each rule for missed ticks.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate::recipes::{MissedTicks, RecipeError, Schedule, Tick, WorkFault};
use quorate::{Client, Error, Range, add, create_revision};
use tokio::time::{sleep, timeout};
use tokio::try_join;

use super::runners::{FOR_LONG, all_of, beside, expect_problem};
use crate::caller::{Caller, SLACK, Tried, is_refused, unique};
use crate::platform::{chance, ensure, millis, now, pick, random, secs, up_to};
use crate::unreliable::UnreliableBackend;

pub(super) async fn step_by_step(me: &Caller) -> Tried {
    let rule =
        pick(&[MissedTicks::RunLatest, MissedTicks::RunAll, MissedTicks::SkipAfter(millis(500))]);
    let schedule = Schedule::every(&me.own, "schedule", INTERVAL).missed(rule).claim_ttl(secs(3));
    let mut completed = None;
    let mut former: Option<Tick> = None;
    for _ in 0..5 {
        let asked = SystemTime::now();
        let tick = me.within(INTERVAL * 2 + secs(3), "a schedule ticks", schedule.next()).await?;
        let time = tick.time();
        let is_next = completed.is_none_or(|last| {
            time > last && (rule != MissedTicks::RunAll || time == last + INTERVAL)
        });
        ensure(
            is_next && seconds(&tick).is_multiple_of(INTERVAL.as_secs()),
            "ticks are completed once and in order",
            (&tick, completed),
        );
        let late_max = match rule {
            MissedTicks::RunAll => Duration::MAX,
            MissedTicks::SkipAfter(time) => time + CLOCK_ERROR,
            _ => INTERVAL + CLOCK_ERROR,
        };
        let is_timely = time <= SystemTime::now() + CLOCK_ERROR
            && asked.duration_since(time).unwrap_or_default() <= late_max;
        me.expect(
            is_timely,
            "a tick is not early, and no later than its rule allows",
            (rule, time, asked),
        );
        if let Some(former) = former.take() {
            let passes = complete(&me.own, &former).await?;
            ensure(!passes && former.token() < tick.token(), "a former claim is fenced", former);
        }
        match random(0..5) {
            0 => continue,
            // The claim ends as it does while its process is paused.
            1 => _ = me.own.delete(tick.held().key().to_vec()).await?,
            step => {
                let rival = if step == 2 {
                    timeout(secs(7), schedule.next()).await.ok().transpose()?
                } else {
                    None
                };
                let passes = complete(&me.own, &tick).await?;
                me.expect(
                    passes && rival.is_none(),
                    "a tick stays with the caller that keeps it",
                    rival,
                );
                completed = passes.then_some(time).or(completed);
                sleep(up_to(INTERVAL * pick(&[0, 3]))).await;
            }
        }
        former = Some(tick);
    }
    Ok(())
}

/// Lets a claim arrive after another caller has completed its tick.
pub(super) async fn claim_late(me: &Caller) -> Tried {
    let (distant, _) = UnreliableBackend::at_distance(&me.own, millis(300));
    let run = async |db| {
        let tick = Schedule::every(db, "schedule", INTERVAL).next().await?;
        tick.complete().await.map(|()| tick)
    };
    let both = async { try_join!(run(&me.own), run(&distant)) };
    let (one, other) = me.within(secs(15), "a schedule ticks", both).await?;
    ensure(one.time() != other.time(), "ticks are completed once and in order", other);
    let is_lost = |it: &Error| matches!(it, Error::Recipe(RecipeError::ClaimLost { .. }));
    ensure(is_refused(one.complete().await, is_lost)?, "a former claim is fenced", one);
    Ok(())
}

/// Runs a task with a long claim. It fails at first, and then its completion does.
pub(super) async fn run_hindered(me: &Caller) -> Tried {
    let (db, backend) = UnreliableBackend::wrap(&me.own);
    let schedule = Schedule::every(&db, "schedule", INTERVAL).missed(MissedTicks::RunAll);
    let ticks = RefCell::new(Vec::new());
    let running = schedule.claim_ttl(secs(20)).runner().run(async |tick| {
        ticks.borrow_mut().push(seconds(tick));
        match (ticks.borrow().len(), random(0..3)) {
            (1, 0) => return Err(Error::NoLeader),
            (1, 1) => std::panic::resume_unwind(Box::new("a bug of the task")),
            (1, _) => drop(tick.completing()),
            _ => backend.cut(millis(500)),
        }
        Ok(())
    });
    let has_run = async || Ok(ticks.borrow().len() >= 3);
    beside(running, me.until(secs(14), "a schedule ticks", has_run)).await?;
    let ticks = ticks.take();
    me.expect(ticks[0] == ticks[1] && ticks[1] < ticks[2], "only a failed tick runs again", ticks);
    Ok(())
}

/// Knows the very tick that is due after an absence, a change of the interval, and failures.
pub(super) async fn keep_time(me: &Caller) -> Tried {
    use MissedTicks::{RunAll, RunLatest, SkipAfter};
    let skip = SkipAfter(millis(2_500));
    let absences = [(RunAll, 8_300, 4), (RunLatest, 8_300, 8), (skip, 8_300, 8), (skip, 6_900, 8)];
    let absences = absences.map(|(rule, away, due)| miss(me, rule, millis(away), secs(due)));
    let failures = [RunAll, RunLatest].map(|rule| back_off(me, rule));
    try_join!(all_of(absences), all_of(failures), change_interval(me), give_up(me)).map(drop)
}

/// Completes the tick that follows `last`, or else this call. Returns its time.
async fn complete_next(
    me: &Caller,
    schedule: &Schedule,
    gap: Duration,
    last: Option<SystemTime>,
) -> Tried<SystemTime> {
    let asked = SystemTime::now();
    let tick = me.within(gap + SLACK, "a schedule ticks", schedule.next()).await?;
    let (after, until) = last.map_or((asked - CLOCK_ERROR, asked + SLACK), |it| (it, it));
    let is_right = after < tick.time() && tick.time() <= until + gap;
    me.expect(is_right, "an interval counts from its first use", (&tick, gap, last, asked));
    tick.complete().await.map(|()| tick.time())
}

/// Stays away after a tick. Both times count from that.
async fn miss(me: &Caller, rule: MissedTicks, away: Duration, due: Duration) -> Tried {
    let name = unique().to_string();
    let schedule = || Schedule::every(&me.own, &name, secs(4)).missed(rule);
    let last = complete_next(me, &schedule(), secs(4), None).await?;
    sleep(away.saturating_sub(last.elapsed().unwrap_or_default())).await;
    let tick = me.within(secs(2), "a schedule ticks", schedule().next()).await?;
    let found = (rule, away, last, &tick);
    me.expect(tick.time() == last + due, "the rule decides which missed tick runs", found);
    Ok(())
}

async fn change_interval(me: &Caller) -> Tried {
    let every = |gap| Schedule::every(&me.own, "changed", gap).missed(MissedTicks::RunAll);
    let old_gap = millis(600);
    let gap = millis(pick(&[300, 700]));
    let old = every(old_gap);
    complete_next(me, &old, old_gap, None).await?;
    sleep(SLACK).await;
    complete_next(me, &every(gap), gap, None).await?;
    // A version is rolled back before its first tick.
    drop(timeout(secs(2), every(FOR_LONG * 100_000).next()).await);
    let last = complete_next(me, &every(gap), gap, None).await?;
    sleep(SLACK).await;
    let last = complete_next(me, &every(gap), gap, Some(last)).await?;
    complete_next(me, &old, old_gap, Some(last)).await?;
    me.own.delete("changed/last").await?;
    complete_next(me, &old, old_gap, None).await.map(drop)
}

/// Fails each call of a task but the third one under `RunAll`.
async fn back_off(me: &Caller, rule: MissedTicks) -> Tried {
    let (db, _) = UnreliableBackend::wrap(&me.own);
    let schedule = Schedule::every(&db, unique().to_string(), INTERVAL).missed(rule);
    let calls = RefCell::new(Vec::new());
    let runs_all = rule == MissedTicks::RunAll;
    let running = schedule.claim_ttl(secs(3)).runner().timeout(millis(500));
    let running = running.run(async |tick: &Tick| {
        calls.borrow_mut().push((seconds(tick), now()));
        let count = calls.borrow().len();
        match count {
            1 if runs_all => db.after(FOR_LONG).await,
            3 if runs_all => Ok(()),
            _ => Err(Error::NoLeader),
        }
    });
    beside(running, async {
        while calls.borrow().len() < 5 && me.is_calm() {
            let count = calls.borrow().len();
            let goes_on = async || Ok(calls.borrow().len() > count || !me.is_calm());
            me.until(secs(5), "a schedule ticks", goes_on).await?;
        }
        if !runs_all {
            expect_problem(me, &db, |it| matches!(it, WorkFault::Failing(1..)));
        }
        Ok(())
    })
    .await?;
    let calls = calls.take();
    let steps = if runs_all { [(0, 2_500), (0, 4_000), (2, 0), (0, 2_000)] } else { [(2, 0); 4] };
    let is_right = calls.windows(2).zip(steps).all(|(pair, (step, wait_ms))| {
        pair[1].0 == pair[0].0 + step && pair[1].1 + CLOCK_ERROR >= pair[0].1 + millis(wait_ms)
    });
    me.expect(is_right, "a failed tick backs off, and delays others only by rule", (rule, calls));
    Ok(())
}

/// Drops a call whose claim is in flight.
async fn give_up(me: &Caller) -> Tried {
    let (distant, backend) = UnreliableBackend::at_distance(&me.own, millis(300));
    let schedule = |db| Schedule::every(db, "dropped", secs(1)).missed(MissedTicks::RunAll);
    let last = complete_next(me, &schedule(&me.own), secs(1), None).await?;
    let mut next = schedule(&distant).next();
    while !backend.has_writes() && timeout(millis(200), &mut next).await.is_err() {}
    drop(next);
    sleep(secs(1)).await;
    complete_next(me, &schedule(&me.own), secs(1), Some(last)).await.map(drop)
}

fn seconds(tick: &Tick) -> u64 {
    tick.time().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// Counts a tick in the transaction that completes it. Returns whether that has passed.
async fn complete(db: &Client, tick: &Tick) -> Tried<bool> {
    let count = || add(format!("ticks/{}", seconds(tick)), 1);
    if chance(50) {
        return Ok(tick.completing().then(count()).commit().await?.succeeded);
    }
    let done = db.transact(async |tx| {
        tx.complete(tick);
        tx.read_and_add(count()).await
    });
    Ok(!is_refused(done.await, |it| {
        matches!(it, Error::Recipe(RecipeError::RequirementFailed { .. }))
    })?)
}

pub(super) async fn contend(me: &Caller) -> Tried {
    let schedule = Schedule::every(&me.db, "schedule", INTERVAL).missed(MissedTicks::RunAll);
    let running = schedule.claim_ttl(secs(3)).runner().run(async |tick| match random(0..8) {
        0 => Err(Error::NoLeader),
        1 => tick.completing().when(create_revision("absent").greater(0)).commit().await.map(drop),
        2 => me.db.put(format!("ran/{}", seconds(tick)), "").await.map(drop),
        _ => complete(&me.db, tick).await.map(drop),
    });
    let error = timeout(secs(15), running).await.ok();
    ensure(error.is_none(), "a schedule outlasts outages", error);
    Ok(())
}

pub(super) async fn audit(me: &Caller) -> Tried {
    let (counted, ran) =
        try_join!(me.db.list(Range::prefix("ticks/")), me.db.list(Range::prefix("ran/")))?;
    let seconds =
        |key: &[u8]| quorate_kv_api::extended::parse_number(key.rsplit(|it| *it == b'/').next()?);
    let all = BTreeSet::from_iter(counted.iter().chain(&ran).filter_map(|it| seconds(&it.key)));
    let has_no_gap =
        all.iter().is_sorted_by(|one, next| **next == **one + INTERVAL.as_secs() as i64);
    ensure(
        has_no_gap && counted.iter().all(|it| it.value == "1"),
        "ticks are completed once and in order",
        (all, counted),
    );
    Ok(())
}

const INTERVAL: Duration = secs(2);

/// The time of the cluster reaches a caller with a response.
const CLOCK_ERROR: Duration = millis(200);
