//! What the handles of a replica promise from its start to its end, whatever becomes of its role.

use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::task::Poll;

use quorate::monitoring::Problem;
use quorate::replicas::{Readiness, WaitCause};
use quorate::{Client, Error, Replica, Watch};
use quorate_kv_api::Member;
use tokio::time::{sleep, timeout};

use super::conditions::{IDLE_UNTIL, is_calm_since};
use super::invariants::is_orderly;
use super::{pods, roles};
use crate::service::executor::{current, now};
use crate::service::journal::ensure;
use crate::sim::{millis, secs};
use quorate_workloads::caller::{Tried, tolerate, unique};

/// Never ends.
pub(super) async fn check(replica: &Replica) {
    if current().machine >= CHECKED_PODS_MAX {
        return pending().await;
    }
    let watching = async {
        loop {
            rest().await;
            if replica.readiness().is_ready() {
                let _disturbed = follow_key(replica, &replica.client()).await;
            }
        }
    };
    tokio::join!(watching, follow_readiness(replica), follow_members(replica));
}

/// Keeps one watch through all changes of the route.
async fn follow_key(replica: &Replica, db: &Client) -> Tried {
    let key = format!("followed/{}", unique());
    let mut watcher = db.watch(Watch::prefix(key.clone())).await?;
    let mut version = 0;
    let mut revision = 0;
    loop {
        sleep(secs(2)).await;
        rest().await;
        let begun = now();
        if !is_orderly() || !replica.readiness().is_ready() {
            continue;
        }
        let Some(put) = tolerate(db.put(key.clone(), "")).await else { continue };
        while revision < put.header.revision {
            let next = timeout(secs(5), poll_fn(|context| watcher.poll_next(context))).await;
            let holds = match &next {
                Ok(Some(Ok(_) | Err(Error::Refused(_)))) => true,
                _ => !is_calm_since(begun),
            };
            ensure(holds, "a watch outlasts all changes of its replica's role", &next);
            let Ok(next) = next else { break };
            for event in next.ok_or(Error::TimedOut)??.events {
                version += 1;
                revision = event.kv.mod_revision;
                ensure(
                    event.kv.version == version,
                    "a watch has each event once",
                    (version, event),
                );
            }
        }
    }
}

async fn follow_readiness(replica: &Replica) {
    loop {
        rest().await;
        let said = replica.readiness();
        let mut ready = pin!(replica.on_ready());
        let is_complete = matches!(poll_once(ready.as_mut()).await, Poll::Ready(Ok(())));
        ensure(is_complete == said.is_ready(), ON_READY, &said);
        check_problems(replica);
        if !matches!(said, Readiness::Waiting(_)) {
            continue;
        }
        while let Readiness::Waiting(cause) = replica.readiness() {
            if matches!(cause, WaitCause::Diverged { .. }) {
                check_refusal(replica).await;
            }
            sleep(millis(250)).await;
        }
        let begun = now();
        let result = timeout(secs(1), ready).await;
        ensure(result.is_ok() || !is_calm_since(begun), ON_READY, result);
    }
}

async fn check_refusal(replica: &Replica) {
    let said = replica.readiness();
    for _ in 0..3 {
        let read = replica.client().with_timeout(millis(500)).get("any").await;
        sleep(millis(200)).await;
        if read.is_err() || replica.readiness() != said {
            return ensure(true, REFUSES, ());
        }
    }
    ensure(false, REFUSES, said);
}

fn check_problems(replica: &Replica) {
    let said = replica.readiness();
    let problems = replica.problems();
    let waits = problems.iter().any(|it| matches!(it, Problem::Waiting { .. }));
    let mut holds = waits == matches!(said, Readiness::Waiting(_));
    if replica.operator().is_none() && said != Readiness::Stopping {
        let lacks_leader = problems.iter().any(|it| matches!(it, Problem::NoLeader));
        let has_stopped = problems.iter().any(|it| matches!(it, Problem::Stopped(_)));
        holds &= lacks_leader == matches!(said, Readiness::Waiting(WaitCause::NoQuorum { .. }));
        holds &= has_stopped == (said == Readiness::Stopped);
    }
    ensure(holds, "a replica reports its problems in every role", (said, problems));
}

async fn follow_members(replica: &Replica) {
    while !replica.readiness().is_ready() {
        rest().await;
    }
    let votes = |all: &[Member]| {
        std::collections::BTreeMap::from_iter(all.iter().map(|it| (it.id, it.is_learner)))
    };
    let mut changes = replica.member_changes();
    let mut known = Vec::new();
    let mut agreed = now();
    loop {
        let pause = secs(2) + IDLE_UNTIL.get().saturating_sub(now());
        match timeout(pause, poll_fn(|context| changes.poll_next(context))).await {
            Ok(Some(members)) => {
                ensure(members != known, MEMBERS, &members);
                (known, agreed) = (members, now());
            }
            Ok(None) => return ensure(!is_orderly(), MEMBERS, "their end"),
            Err(_) if !is_orderly() || pause > secs(2) => agreed = now(),
            Err(_) if votes(&known) == votes(&roles::recorded()) => agreed = now(),
            Err(_) => ensure(now() < agreed + secs(9), MEMBERS, &known),
        }
    }
}

/// Shuts a replica down, and watches it meanwhile.
pub(super) async fn shut_down(replica: &Replica) -> Tried {
    let first = replica.shutdown();
    // It goes on without its handle, and a further call does not prolong it.
    let repeats = pods::chance(50);
    let kept = repeats.then_some(first);
    let mut ending = pin!(kept.unwrap_or_else(|| replica.on_stop()));
    loop {
        let said = replica.readiness();
        let shows = matches!(said, Readiness::Stopping | Readiness::Stopped);
        ensure(shows, "a shutdown shows from its call on", said);
        let ready = poll_once(pin!(replica.on_ready())).await;
        ensure(!matches!(ready, Poll::Ready(Ok(()))), ON_READY, ready);
        if let Ok(result) = timeout(millis(300), &mut ending).await {
            return result;
        }
        drop(repeats.then(|| replica.shutdown()));
    }
}

/// Checks a replica whose end has had this `result`.
pub(super) async fn check_stopped(replica: &Replica, result: &Tried) {
    let again = replica.shutdown().await;
    let ready = replica.on_ready().await;
    let read = replica.client().get("any").await;
    let holds = again.is_ok() == result.is_ok()
        && ready.is_err()
        && matches!(read, Err(Error::Stopped(_) | Error::Remote(_)))
        && replica.readiness() == Readiness::Stopped
        && replica.operator().is_none();
    ensure(holds, "all handles of a stopped replica say so", (replica, again, ready, read));
    check_problems(replica);
}

async fn poll_once<F: Future>(mut future: Pin<&mut F>) -> Poll<F::Output> {
    poll_fn(|context| Poll::Ready(future.as_mut().poll(context))).await
}

async fn rest() {
    sleep(millis(500) + IDLE_UNTIL.get().saturating_sub(now())).await;
}

/// Further pods have the same roles.
const CHECKED_PODS_MAX: usize = 9;
const ON_READY: &str = "on_ready completes when the replica is ready";
const MEMBERS: &str = "a replica reports each change of the members";
const REFUSES: &str = "a replica that waits for the choice of a history serves nothing";
