//! Actors that add items to queues and take them.

use std::time::Duration;

use bytes::Bytes;
use quorate::recipes::{PriorityQueue, Queue};
use quorate::{Client, Error, Range};
use quorate_types::Instant;

use crate::actors::actor::{Actor, ActorError};
use crate::actors::record::RunHistory;
use crate::plan::Faults;
use crate::sim::{Sim, millis, secs};
use crate::{check, ensure};

/// Returns a simulation in which actors add to a queue and to a priority queue, and others take
/// from them. Every item must be taken once. Once faults are over, two actors pass items to each
/// other, and neither may keep sleeping while there is one for it.
pub fn queues() -> Sim {
    let sim = Sim::new("queues").nodes(1..=5).run_for(secs(12)).faults(Faults::swarm());
    let sim = sim.actors(ADDERS, add).actors(TAKERS, take).actors(1, empty).actors(2, pass_on);
    sim.check(check::queue()).check_end(|history, _| no_taker_slept(history))
}

/// The queues through one client.
struct Queues {
    plain: Queue,
    by_priority: PriorityQueue,
}

impl Queues {
    fn of(db: &Client) -> Self {
        let plain = Queue::new(db, "queues/plain");
        Self { plain, by_priority: PriorityQueue::new(db, "queues/by-priority") }
    }
}

/// Adds items until all takers are done, so that none waits for ever.
fn add(me: &Actor) -> Result<(), ActorError> {
    loop {
        let db = me.db();
        let gone = db.range(Range::prefix(GONE).count_only()).wait()?.count;
        if gone == TAKERS as i64 {
            db.put(format!("{DONE}{}", me.number()), "").wait()?;
            return Ok(());
        }
        add_one(me)?;
        me.sleep(millis(me.random(0..500)));
    }
}

pub(super) fn add_one(me: &Actor) -> Result<(), ActorError> {
    let queues = Queues::of(&me.db());
    let item = format!("{}-{}", me.number(), me.now().as_nanos());
    let added = match me.random(0..2) {
        0 => queues.plain.add(item.clone()).wait(),
        _ => {
            let priority = u32::try_from(me.random(0..3)).unwrap_or(0);
            queues.by_priority.add(priority, item.clone()).wait()
        }
    };
    match added {
        Ok(()) => me.note("added", item),
        Err(error) => {
            if error.is_outcome_unknown() {
                me.note("maybe added", item);
            }
            return Err(error.into());
        }
    }
    Ok(())
}

/// Takes items, waiting for them, until faults are over.
fn take(me: &Actor) -> Result<(), ActorError> {
    while !me.faults_over() {
        take_one(me, &[0, 1, 2, 3, 4, 5])?;
        me.sleep(millis(me.random(0..200)));
    }
    me.db().put(format!("{GONE}{}", me.number()), "").wait()?;
    Ok(())
}

/// Tries to take an item in one of these ways.
pub(super) fn take_one(me: &Actor, ways: &[u8]) -> Result<(), ActorError> {
    let db = me.db();
    let queues = Queues::of(&db);
    let timeout = millis([0, 1, 10, me.random(0..2_000)][me.random(0..4) as usize]);
    let taken = match ways[me.random(0..ways.len() as u64) as usize] {
        0 => queues.plain.try_take().wait(),
        1 => queues.by_priority.try_take().wait(),
        3 => queues.plain.take_timeout(timeout).wait(),
        4 => queues.by_priority.take_timeout(timeout).wait(),
        2 => queues.plain.take().wait().map(Some),
        _ => queues.by_priority.take().wait().map(Some),
    };
    note_taken(me, taken).map(drop)
}

pub(super) fn take_all(me: &Actor, db: &Client) -> Result<(), ActorError> {
    let queues = Queues::of(db);
    while note_taken(me, queues.plain.try_take().wait())? {}
    while note_taken(me, queues.by_priority.try_take().wait())? {}
    Ok(())
}

/// Notes a taken item; returns whether there was one.
fn note_taken(me: &Actor, taken: Result<Option<Bytes>, Error>) -> Result<bool, ActorError> {
    match taken {
        Ok(Some(item)) => {
            me.note("taken", String::from_utf8_lossy(&item));
            Ok(true)
        }
        Ok(None) => Ok(false),
        Err(error) => {
            if error.is_outcome_unknown() {
                me.note("maybe taken", &error);
            }
            Err(error.into())
        }
    }
}

/// Takes the remaining items once all other actors are done.
fn empty(me: &Actor) -> Result<(), ActorError> {
    loop {
        let db = me.db();
        if db.range(Range::prefix(DONE).count_only()).wait()?.count == ADDERS as i64 {
            return take_all(me, &db);
        }
        me.sleep(millis(500));
    }
}

/// Waits for an item of the other actor, and responds with the next one. An item may arrive at any
/// moment of the attempt to take it: before the first read, between that and the wait, or later.
fn pass_on(me: &Actor) -> Result<(), ActorError> {
    while !me.faults_over() {
        me.sleep(millis(500));
    }
    let db = me.db();
    let begins = me.number().is_multiple_of(2);
    let (own, others) = if begins { (PASSED[0], PASSED[1]) } else { (PASSED[1], PASSED[0]) };
    for round in 0..PASSES {
        if !begins || round > 0 {
            let taken = Queue::new(&db, own).take_timeout(PASSED_WITHIN).wait();
            // After an error it may have taken an item, too.
            me.note(if matches!(taken, Ok(None)) { "slept" } else { "woken" }, own);
            taken?;
        }
        me.sleep(Duration::from_micros(me.random(0..2_000)));
        Queue::new(&db, others).add("").wait()?;
        me.note("passed", others);
    }
    Ok(())
}

/// Checks that an item which exists for long wakes an actor that waits for it.
fn no_taker_slept(history: &RunHistory) -> Result<(), ActorError> {
    for slept in history.notes.iter().filter(|note| note.name == "slept") {
        let count = |name: &str, until: Instant| {
            let notes = history.notes.iter().filter(|note| note.at <= until);
            notes.filter(|note| note.name == name && note.value == slept.value).count()
        };
        let there = count("passed", slept.at - PASSED_WITHIN / 2);
        let taken = count("woken", slept.at);
        ensure!(there <= taken, "{taken} items of {there} were taken: {slept:?}");
    }
    Ok(())
}

/// Queues in both directions.
const PASSED: [&str; 2] = ["queues/to", "queues/fro"];
const PASSES: usize = 10;
const PASSED_WITHIN: Duration = secs(4);

/// The ways to take that end without an item.
pub(super) const TIMED_WAYS: &[u8] = &[0, 1, 3, 4];

const ADDERS: usize = 2;
const TAKERS: usize = 3;

/// Prefix of the keys of takers that are done.
const GONE: &str = "gone/";

/// Prefix of the keys of adders that are done.
const DONE: &str = "done/";
