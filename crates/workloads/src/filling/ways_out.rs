//! The calls by which the program makes room.

use quorate::recipes::{Job, Jobs, Mutex, Schedule, Session, Tick};
use quorate::{Client, add, delete_prefix};
use quorate_kv_api::extended::parse_number;
use tokio::time::sleep;

use super::loads::{KEEPS, REFUSES};
use super::{
    ITEMS, Load, NAMESPACE, QUEUE, TurnPhase, TurnShape, lacks_room, phase, stored_items, turn,
    until,
};
use crate::caller::Tried;
use crate::platform::{ensure, secs};

pub(super) async fn make_room(db: &Client, shape: TurnShape) {
    if shape.load != Load::Values || shape.is_schedule_late {
        until(|| phase() == TurnPhase::Emptying).await;
    }
    let ended = match shape.load {
        Load::Values => {
            let schedule = Schedule::every(db, "nightly", secs(2)).claim_ttl(secs(3));
            let task = async |tick: &Tick| noted(delete_items(db, tick).await);
            schedule.runner().run(task).await
        }
        Load::Jobs => {
            let jobs = Jobs::<String>::json(db, QUEUE).claim_ttl(secs(5));
            jobs.runner().concurrency(16).run(async |job| noted(acknowledge(job).await)).await
        }
        Load::ExpiringKeys | Load::LeasedKeys | Load::Overwrites => {
            return turn(|it| it.has_made_room = true);
        }
    };
    // A replica that has stopped ends its process.
    sleep(secs(30)).await;
    ensure(false, "a program makes room in a full store", ended);
}

async fn delete_items(db: &Client, tick: &Tick) -> Tried {
    if phase() != TurnPhase::Emptying {
        return Ok(());
    }
    let session = Session::start(db, secs(5)).await?;
    let guard = Mutex::new(&session, "locks/cleanup").lock().await?;
    let done = tick
        .completing()
        .when(guard.held().as_condition())
        .then(delete_prefix(ITEMS))
        .commit()
        .await?;
    turn(|it| it.has_made_room |= done.succeeded);
    session.close().await
}

async fn acknowledge(job: &Job<String>) -> Tried {
    let item = job.payload().parse().expect("a payload is the number of its item");
    turn(|it| it.handled.insert(item));
    let result = job.acknowledging().then(add(COUNTER, 1)).commit().await;
    // A short job does not pay for the history of the counter, and may have to wait.
    let is_long = job.payload().len() >= 1_000;
    ensure(!is_long || !lacks_room(&result), "a full store takes what frees more", &result);
    turn(|it| it.has_made_room |= result.is_ok());
    result.map(drop)
}

fn noted(result: Tried) -> Tried {
    if let Err(error) = &result {
        turn(|it| it.last_error = Some(error.to_string()));
    }
    result
}

/// Returns whether all items are gone that the program was to remove. It checks the jobs then.
pub async fn is_emptied(db: Client) -> Tried<bool> {
    let db = db.namespaced(NAMESPACE);
    match turn(|it| it.shape).expect("a turn has begun").load {
        Load::Overwrites => Ok(true),
        Load::Values | Load::ExpiringKeys | Load::LeasedKeys => {
            Ok(stored_items(&db).await?.is_empty())
        }
        Load::Jobs => {
            let counts = Jobs::<String>::json(&db, QUEUE).counts().await?;
            if counts.ready + counts.claimed + counts.delayed + counts.dead > 0 {
                return Ok(false);
            }
            let count = db.get(COUNTER).await?.and_then(|it| parse_number(&it.value));
            check_jobs(count.unwrap_or(0));
            Ok(true)
        }
    }
}

fn check_jobs(count: i64) {
    turn(|it| {
        let lost = it.acknowledged.keys().find(|item| !it.handled.contains(item));
        ensure(lost.is_none(), KEEPS, lost);
        let invented = it.refused.intersection(&it.handled).next();
        ensure(invented.is_none(), REFUSES, invented);
        let is_exact = count == it.handled.len() as i64;
        let found = (count, it.handled.len());
        ensure(is_exact, "the writes of an acknowledgement take effect once", found);
    });
}

const COUNTER: &str = "sent";
