//! Schedules under each rule for missed ticks.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate::recipes::{MissedTicks, RecipeError, Schedule, Tick};
use quorate::{Client, Error, Range, add, create_revision};
use tokio::time::{sleep, timeout};
use tokio::try_join;

use crate::service::deployment::caller::{Caller, Tried, is_refused};
use crate::service::deployment::pods::{chance, pick, up_to};
use crate::service::deployment::unreliable::UnreliableBackend;
use crate::service::journal::ensure;
use crate::sim::{millis, secs};

pub(super) async fn step_by_step(me: &Caller) -> Tried {
    let rule =
        pick(&[MissedTicks::RunLatest, MissedTicks::RunAll, MissedTicks::SkipAfter(millis(500))]);
    let schedule =
        Schedule::every(&me.own, "schedule", INTERVAL).missed(rule).claim_timeout(secs(3));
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
        match me.env.random(0..5) {
            0 => continue,
            // The claim ends as it does while its process is paused.
            1 => _ = me.own.delete(tick.held().key).await?,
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
    let running = schedule.claim_timeout(secs(20)).run(async |tick| {
        ticks.borrow_mut().push(seconds(tick));
        match (ticks.borrow().len(), me.env.random(0..3)) {
            (1, 0) => return Err(Error::NoLeader),
            (1, 1) => std::panic::resume_unwind(Box::new("a bug of the task")),
            (1, _) => drop(tick.completing()),
            _ => backend.cut(millis(500)),
        }
        Ok(())
    });
    let has_run = async || Ok(ticks.borrow().len() >= 3);
    tokio::select! {
        biased;
        error = running => return Err(error),
        result = me.until(secs(14), "a schedule ticks", has_run) => result?,
    }
    let ticks = ticks.take();
    me.expect(ticks[0] == ticks[1] && ticks[1] < ticks[2], "only a failed tick runs again", ticks);
    Ok(())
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
        tx.add(count()).await
    });
    Ok(!is_refused(done.await, |it| {
        matches!(it, Error::Recipe(RecipeError::RequirementFailed { .. }))
    })?)
}

pub(super) async fn contend(me: &Caller) -> Tried {
    let schedule = Schedule::every(&me.db, "schedule", INTERVAL).missed(MissedTicks::RunAll);
    let running = schedule.claim_timeout(secs(3)).run(async |tick| match me.env.random(0..8) {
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
