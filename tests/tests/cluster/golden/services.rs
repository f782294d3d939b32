//! Timers, jobs and results of idempotency keys, which a text of the content does not show.

use std::time::Duration;

use quorate::recipes::Jobs;
use quorate::{Client, Error, IdempotencyKey, add};

/// The namespaces of what is in the state, and of what is only in the log.
pub(crate) const PARTS: [&str; 2] = ["state/", "log/"];

/// Sends the idempotent requests, which take effect only the first time. Returns their sums.
pub(crate) fn pay(db: &Client) -> Result<[Option<i64>; 2], Error> {
    let key = |name| IdempotencyKey::new(name).kept_for(Duration::from_secs(1_000_000));
    let txn = db.txn().then(add("sum", 1).at_least(0));
    let first = txn.then_enqueue(&jobs(db), &"payload".into())?.run_once(key("txn")).wait()?;
    let second =
        db.transact_once(key("closure"), 2, async |tx| tx.read_and_add(add("sum", 2)).await);
    Ok([first.number(0), Some(second.wait()?.value)])
}

pub(crate) fn jobs(db: &Client) -> Jobs {
    Jobs::new(db, "jobs").claim_ttl(Duration::from_secs(2))
}

/// Returns a handle whose results lie outside of its namespace, from format 10 on.
pub(crate) fn of_user(db: &Client) -> Client {
    db.namespaced("user/").as_user("root")
}
