//! A singleton whose handler fails, and whose process is cut off or stops.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::abortable;
use parking_lot::Mutex;
use quorate::recipes::{Assignment, Shard, WorkFault};
use quorate::{Client, put};
use tokio::time::sleep;

use super::super::fences::is_fence_lost;
use super::super::runners::{beside, expect_problem};
use crate::caller::{Caller, Tried, is_refused};
use crate::platform::{chance, ensure, millis, secs};
use crate::unreliable::UnreliableBackend;

/// What the handlers of all processes have done, and have to do.
#[derive(Default)]
struct HandlerLog {
    /// The revision, the token and the process of each acknowledged write.
    writes: Vec<(i64, i64, &'static str)>,
    /// The next so many handlers of the first process end after their write.
    failure_count: u32,
    /// Whether the next handler leaves a clone of its shard behind.
    leaks: bool,
    leaked: Option<Shard>,
}

async fn work(log: &Mutex<HandlerLog>, process: &'static str, lead: &Shard) -> Result<(), String> {
    loop {
        let write = lead.txn().then(put("token", lead.token().to_string())).commit();
        if let Ok(outcome) = write.await {
            let mut log = log.lock();
            log.writes.push((outcome.header.revision, lead.token(), process));
            if std::mem::take(&mut log.leaks) {
                log.leaked = Some(lead.clone());
            }
            if process == "first" && log.failure_count > 0 {
                log.failure_count -= 1;
                drop(log);
                return match chance(30) {
                    true => std::panic::resume_unwind(Box::new("a bug")),
                    false => Err("the feed is down".to_owned()),
                };
            }
        }
        sleep(millis(200)).await;
    }
}

pub(in super::super) async fn lead(me: &Caller) -> Tried {
    let log = Arc::new(Mutex::new(HandlerLog::default()));
    let runner = |db: &Client| Assignment::singleton(db, "lead").session_ttl(secs(3)).runner();
    let (db, backend) = UnreliableBackend::wrap(&me.own);
    let writes = async |process: &'static str, limit: Duration| {
        let count = log.lock().writes.len();
        let has_written = async || Ok(log.lock().writes[count..].iter().any(|it| it.2 == process));
        me.until(limit, "a singleton always runs again", has_written).await
    };
    backend.cut(secs(2));
    let first = runner(&db).run(async |lead| work(&log, "first", lead).await);
    beside(first, async {
        writes("first", secs(3)).await?;
        log.lock().failure_count = 1;
        me.until(secs(4), "a singleton always runs again", async || {
            Ok(log.lock().failure_count == 0)
        })
        .await?;
        writes("first", secs(1)).await?;
        let (signal, stop) = abortable(pending::<()>());
        let second = runner(&me.own).until(signal).grace_period(millis(50));
        let second = second.run(async |lead| work(&log, "second", lead).await);
        let disturbing = async {
            if chance(50) {
                sleep(millis(500)).await;
                // Other faults may take up any number of these.
                log.lock().failure_count = u32::MAX;
                writes("second", secs(4)).await?;
                log.lock().failure_count = 0;
                expect_problem(me, &db, |it| matches!(it, WorkFault::HandlerFailing(3)));
            } else {
                log.lock().leaks = true;
                sleep(millis(500)).await;
                let cutting = async {
                    loop {
                        backend.cut(secs(2));
                        sleep(secs(1)).await;
                    }
                };
                tokio::select! {
                    written = writes("second", secs(5)) => written?,
                    () = cutting => {}
                }
                sleep(secs(3)).await;
            }
            stop.abort();
            Ok(())
        };
        tokio::try_join!(second, disturbing)?;
        let leaked = log.lock().leaked.take();
        writes("first", secs(if leaked.is_some() { 2 } else { 5 })).await?;
        if let Some(former) = leaked.filter(Shard::is_revoked) {
            let is_fenced =
                is_refused(former.txn().then(put("token", "")).commit().await, is_fence_lost)?;
            me.expect(is_fenced, "a former owner is fenced", former);
        }
        Ok(())
    })
    .await?;
    let mut writes = std::mem::take(&mut log.lock().writes);
    writes.sort_unstable();
    let is_ordered = writes.is_sorted_by_key(|(_, token, _)| *token);
    ensure(is_ordered, "the fenced writes of two holders never interleave", writes);
    let is_gone = async || Ok(me.own.get("lead/owners/0").await?.is_none());
    me.until(secs(1), "a runner that is dropped hands over", is_gone).await
}
