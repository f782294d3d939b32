//! Consumers that compete for a delivery, crash and stop, while the store is compacted.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{AbortHandle, abortable};
use quorate::error::KvError;
use quorate::history::At;
use quorate::recipes::{Delivery, DeliveryRunner};
use quorate::{ByteSize, Client, Error, Event, Pending, Range, put};

use super::faults;
use super::half_way::half;
use crate::actors::actor::{Actor, ActorError};
use crate::ensure;
use crate::sim::{Sim, millis, secs};

/// Returns a simulation in which consumers record each change of a prefix in the store. In the end
/// every change must be recorded or moved aside, and the first records must be in order.
pub fn deliveries() -> Sim {
    let sim = Sim::new("deliveries").nodes(1..=5).run_for(secs(10)).faults(faults());
    let sim = sim.keep_history(secs(1), ByteSize::gib(1));
    let sim = sim.setup(|db| Ok(delivery(db).create().wait()?));
    let sim = sim.actors(1, produce).actors(3, consume);
    let sim = sim.actors(1, |me| compact(me, 1_000)).actors(1, drop_calls);
    sim.check_end(|history, db| if history.is_cut_short { Ok(()) } else { check(db) })
}

fn delivery(db: &Client) -> Delivery {
    let delivery = Delivery::new(db, "delivery", SOURCE).session_ttl(secs(2));
    delivery.attempts_max(3).backoff(millis(5), millis(20)).held_revisions_max(100_000)
}

/// Creates keys, several in one revision. Each key is written once.
fn produce(me: &Actor) -> Result<(), ActorError> {
    while !me.faults_over() {
        let batch = me.now().as_nanos();
        let value = || if me.random(0..25) == 0 { POISON } else { "fine" };
        let puts = (0..me.random(1..6)).map(|n| put(format!("{SOURCE}{batch}-{n}"), value()));
        puts.fold(me.db().txn(), |txn, put| txn.then(put)).commit().wait()?;
        me.sleep(millis(me.random(0..400)));
    }
    // Writes with an unknown outcome end before the consumers do.
    me.sleep(secs(1));
    me.db().put(DONE, "").wait()?;
    Ok(())
}

fn consume(me: &Actor) -> Result<(), ActorError> {
    loop {
        let db = me.db();
        let delivery = delivery(&db);
        if db.get(DONE).wait()?.is_some() && delivery.lag().wait()?.changes == 0 {
            return Ok(());
        }
        let own = db.clone();
        let runner = delivery.runner().timeout(secs(60));
        let (mut running, stop) = stoppable(&db, runner, move |event| {
            if event.kv.value == POISON {
                return Err("poison".to_owned());
            }
            let record = own.put([SEEN.as_bytes(), &event.kv.key].concat(), "").wait();
            record.map(drop).map_err(|error| error.to_string())
        });
        running.wait_timeout(millis(me.random(0..3_000))).transpose()?;
        // Otherwise it is dropped, like in a crash.
        if me.random(0..2) == 0 {
            stop.abort();
            running.wait()?;
        }
    }
}

/// Returns the call of a runner whose handler blocks, and what stops that runner in order.
pub(super) fn stoppable(
    db: &Client,
    runner: DeliveryRunner,
    handler: impl Fn(&Event) -> Result<(), String> + Send + Sync + 'static,
) -> (Pending<()>, AbortHandle) {
    let (signal, stop) = abortable(pending::<()>());
    let handler = Arc::new(handler);
    let running = runner.until(signal).run(async move |event: &Event| handler(event));
    (Pending::steps(db.runtime(), running), stop)
}

pub(super) fn compact(me: &Actor, pause_ms_max: u64) -> Result<(), ActorError> {
    while !me.faults_over() {
        compact_up_to_holds(&me.db())?;
        me.sleep(millis(me.random(0..pause_ms_max)));
    }
    Ok(())
}

pub(super) fn compact_up_to_holds(db: &Client) -> Result<(), ActorError> {
    let mut revision = db.revision_at(At::Now).wait()?;
    while let Err(error) = db.compact(revision).wait() {
        match error {
            Error::Refused(KvError::HistoryHeld { revision: held, .. }) => revision = held,
            Error::Refused(KvError::Compacted { .. }) => break,
            other => return Err(other.into()),
        }
    }
    Ok(())
}

/// Drops each call of another delivery half-way. That one holds little, and may be overtaken.
fn drop_calls(me: &Actor) -> Result<(), ActorError> {
    while !me.faults_over() {
        let db = me.db();
        let other = Delivery::new(&db, "other", SOURCE).session_ttl(secs(2));
        let other = other.attempts_max(1).held_revisions_max(10);
        half(me, "delivery::create", other.create());
        half(me, "delivery::seek", other.seek(db.revision_at(At::Now).wait()? - 3));
        let (mut refusing, _) = stoppable(&db, other.runner(), |_| Err("refused".to_owned()));
        refusing.wait_timeout(millis(me.random(0..500)));
        drop(refusing);
        // Its timeout, the signal or its own end comes first.
        let handler = async |_: &Event| db.after(millis(me.random(0..400))).await;
        let runner = other.runner().timeout(millis(300)).grace_period(millis(100));
        drop(runner.until(db.after(millis(me.random(0..500)))).run(handler).wait());
        half(me, "delivery::lag", other.lag());
        if let Some(Ok(failed)) = half(me, "delivery::failed", other.failed()) {
            failed.first().and_then(|change| half(me, "delivery::discard", other.discard(change)));
        }
        if me.random(0..4) == 0 {
            half(me, "delivery::remove", other.remove());
        }
        me.sleep(millis(me.random(0..1_000)));
    }
    Ok(())
}

fn check(db: &Client) -> Result<(), ActorError> {
    let delivery = delivery(db);
    let mut aside = Vec::new();
    while let Some(failed) = delivery.failed().wait()?.first() {
        aside.push(failed.event.kv.key.clone());
        delivery.discard(failed).wait()?;
    }
    let seen = db.list(Range::prefix(SEEN)).wait()?.into_iter();
    let seen: BTreeMap<Bytes, i64> =
        seen.map(|kv| (kv.key.slice(SEEN.len()..), kv.create_revision)).collect();
    let done = db.get(DONE).wait()?.map_or(0, |kv| kv.create_revision);
    let mut changes = db.list(Range::prefix(SOURCE).max_mod_revision(done)).wait()?;
    changes.sort_by_key(|kv| kv.mod_revision);
    let mut last = 0;
    for change in changes.iter().filter(|change| !aside.contains(&change.key)) {
        let recorded = seen.get(&change.key).copied();
        ensure!(recorded > Some(last), "{change:?} is recorded at {recorded:?}, after {last}");
        last = recorded.unwrap_or(last);
    }
    Ok(())
}

const SOURCE: &str = "source/";
const SEEN: &str = "seen/";
const DONE: &str = "done";

/// The handler refuses this value.
const POISON: &str = "poison";
