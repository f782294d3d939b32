//! Streams of small commands that a full store takes from its reserve, and that make no room.

use quorate::recipes::{Mutex, Schedule, Session};
use quorate::{Client, delete, put};
use quorate_kv_api::KvError;
use tokio::time::{sleep, timeout};

use super::{TurnPhase, lacks_room, phase, turn, until};
use crate::caller::{Tried, unique};
use crate::platform::{chance, ensure, millis, pick, secs};

/// Work that must go on while the store is full.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Nuisance {
    /// Sessions with a lock, which end in order or expire.
    Sessions,
    /// New schedules, whose records stay.
    Schedules,
    /// Locks that are released with an idempotency key, whose result stays.
    Results,
    /// Locks that are released together with a smaller put.
    Trades,
}

/// Calls from the time when the store is full, until the program has begun to make room.
pub(super) async fn keep_calling(db: &Client, nuisances: &[Nuisance]) {
    until(|| phase() >= TurnPhase::Full).await;
    while !nuisances.is_empty() && !turn(|it| it.has_made_room) {
        let pause = sleep(millis(50) * turn(|it| it.writer_count).max(1));
        let nuisance = pick(nuisances);
        turn(|it| it.lasting_count += u32::from(nuisance != Nuisance::Sessions));
        if nuisance == Nuisance::Sessions || turn(|it| it.lasting_count) < LASTING_COUNT_MAX {
            let result = call(db, nuisance).await;
            let has_cause = result.as_ref().err().is_none_or(|error| {
                lacks_room(&result)
                    || error.is_retryable()
                    || error.is_outcome_unknown()
                    || matches!(error, quorate::Error::Recipe(_))
                    || matches!(error, quorate::Error::Refused(KvError::LeaseNotFound { .. }))
            });
            ensure(has_cause, "calls fail only for a cause", (nuisance, result));
        }
        pause.await;
    }
}

async fn call(db: &Client, nuisance: Nuisance) -> Tried {
    // Long names use the reserve up with few calls.
    let name = |size: usize| format!("nuisances/{:0size$}", unique());
    match nuisance {
        Nuisance::Sessions => {
            let session = Session::start(db, secs(3)).await?;
            let guard = Mutex::new(&session, name(800)).lock().await?;
            if chance(50) {
                guard.unlock().await?;
            }
            session.close().await
        }
        Nuisance::Schedules => {
            let schedule = Schedule::every(db, name(200), secs(3_600));
            timeout(millis(200), schedule.next()).await.ok().transpose().map(drop)
        }
        Nuisance::Results | Nuisance::Trades => {
            let session = Session::start(db, secs(3)).await?;
            let guard = Mutex::new(&session, name(800)).lock().await?;
            let release = db.txn().then(delete(guard.key().to_owned()));
            if nuisance == Nuisance::Results {
                release.run_once(name(200)).await.map(drop)
            } else {
                release.then(put(name(20), vec![0; 500])).commit().await.map(drop)
            }
        }
    }
}

/// More than use up a reserve. Further ones would fill a store that has room for a while.
const LASTING_COUNT_MAX: u32 = 200;
