//! Contended transactions as their callers see them, against the same calls one after the other.
//!
//! Each caller notes what its closure has read and written, and the revision that it got. The model
//! must have those reads just before that revision, and exactly those writes in it.

use std::cell::Cell;
use std::collections::BTreeMap;

use bytes::Bytes;
use quorate::error::KvError;
use quorate::recipes::{AsyncTransaction, RecipeError};
use quorate::{Client, Error, add, delete, put, version};
use quorate_kv_api::bookkeeping;
use quorate_kv_api::extended::parse_number;
use serde::{Deserialize, Serialize};

use super::transacting::run_all;
use super::{Feature, Outcome, repeat};
use crate::actors::actor::Actor;
use crate::actors::record::RunHistory;
use crate::ensure;
use crate::oracle::facts::Facts;
use crate::sim::millis;

pub(super) const FEATURE: Feature =
    Feature { actors: &[|me| repeat(me, 2_500, step)], trial: step, audit, ..Feature::NONE };

/// Keys with their numbers; `None` for a missing key or a deletion.
type Numbers = BTreeMap<String, Option<i64>>;

/// What one run of a closure has done.
#[derive(Debug, Default, Serialize, Deserialize)]
struct ClosureRun {
    reads: Numbers,
    writes: Numbers,
}

fn step(me: &Actor) -> Outcome {
    let db = me.db().namespaced(HOME);
    run_all(me, [0, 1, 2, 3, 4, 5].map(|number| call(me, &db, number)))
}

async fn call(me: &Actor, db: &Client, number: u64) -> Outcome {
    // Some come while the others queue, and have written before.
    let own = (number >= 4).then(|| format!("{OWN}{:x}", me.random(0..1 << 40)));
    if let Some(own) = &own {
        db.after(millis(me.random(0..80))).await?;
        db.put(own.clone(), bookkeeping::marked("")).await?;
    }
    let is_refused = me.random(0..10) == 0;
    // Runs that do not count must not see an impossible state either.
    let flaw = Cell::new(None);
    let ended = db.transact(async |tx| {
        let mut run = ClosureRun::default();
        let count = run.read(tx, COUNT).await?;
        if let Some(own) = &own {
            if tx.read(own).await?.is_none() {
                flaw.set(Some("misses an acknowledged write of its caller"));
            }
            tx.write(delete(own.clone()));
        }
        if me.random(0..4) == 0 && run.read(tx, MIRROR).await? != count {
            flaw.set(Some("sees a part of another transaction"));
        }
        run.read_cells(me, tx).await?;
        run.write(me, tx, count.unwrap_or(0) + 1);
        match number % 2 {
            0 if is_refused => tx.require(version("never").equals(1)),
            _ if is_refused => tx.write(put("never", "").lease(7)),
            _ => {}
        }
        db.after(millis(me.random(0..15))).await?;
        Ok(run)
    });
    let ended = ended.await;
    ensure!(flaw.get().is_none(), "a closure {}", flaw.get().unwrap_or_default());
    match ended {
        Err(
            Error::Recipe(RecipeError::RequirementFailed { index: 0, .. })
            | Error::Refused(KvError::LeaseNotFound { lease: 7 }),
        ) if is_refused => {}
        other => {
            let done = other?;
            ensure!(!is_refused, "{done:?} was not refused");
            me.note(NOTE, serde_json::json!([done.revision, done.value]).to_string());
        }
    }
    Ok(())
}

impl ClosureRun {
    async fn read(&mut self, tx: &mut AsyncTransaction, key: &str) -> Result<Option<i64>, Error> {
        let number = tx.read(key).await?.and_then(|value| parse_number(&value));
        self.reads.insert(key.to_owned(), number);
        Ok(number)
    }

    async fn read_cells(&mut self, me: &Actor, tx: &mut AsyncTransaction) -> Result<(), Error> {
        if let Some(cell) = CELLS.get(me.random(0..5) as usize) {
            return self.read(tx, cell).await.map(drop);
        }
        self.reads.extend(CELLS.map(|cell| (cell.to_owned(), None)));
        let found = tx.read_prefix("cell/").await?;
        self.reads.extend(found.iter().map(|(key, value)| (name(key), parse_number(value))));
        Ok(())
    }

    fn write(&mut self, me: &Actor, tx: &mut AsyncTransaction, count: i64) {
        let cell = CELLS[me.random(0..3) as usize];
        let content = (me.random(0..2) == 0).then_some(count);
        for (key, number) in [(COUNT, Some(count)), (MIRROR, Some(count)), (cell, content)] {
            match number {
                Some(_) if key == MIRROR && me.random(0..3) == 0 => tx.write(add(key, 1)),
                Some(number) => tx.write(put(key, number.to_string())),
                None => tx.write(delete(key)),
            }
            self.writes.insert(key.to_owned(), number);
        }
    }
}

fn audit(history: &RunHistory, facts: &Facts<'_>) -> Outcome {
    let changed_in = |first: i64, last: i64| -> Numbers {
        let changes = facts.changes_of(HOME).filter(|it| (first..=last).contains(&it.at.0));
        let number = |kv: &quorate::KeyValue| parse_number(&kv.value);
        changes
            .map(|it| (name(&it.key.slice(HOME.len()..)), it.now.as_ref().and_then(number)))
            .collect()
    };
    let mut runs: BTreeMap<i64, ClosureRun> = BTreeMap::new();
    for note in history.notes(NOTE).iter() {
        let (revision, run) = serde_json::from_str(note).expect("this file has written the note");
        ensure!(runs.insert(revision, run).is_none(), "two transactions got revision {revision}");
    }
    for (revision, ClosureRun { reads, mut writes }) in runs {
        let before = changed_in(0, revision - 1);
        let former = |key: &String| before.get(key).copied().flatten();
        let is_current = reads.iter().all(|(key, number)| former(key) == *number);
        ensure!(is_current, "revision {revision} has read {reads:?} in {before:?}");
        writes.retain(|key, number| number.or(former(key)).is_some());
        let mut changes = changed_in(revision, revision);
        changes.retain(|key, _| !key.starts_with(OWN));
        ensure!(changes == writes, "revision {revision} has {changes:?} instead of {writes:?}");
    }
    Ok(())
}

fn name(key: &Bytes) -> String {
    key.escape_ascii().to_string()
}

const HOME: &str = "serial/";
const COUNT: &str = "count";
/// Each transaction keeps it equal to the count.
const MIRROR: &str = "mirror";
/// These keys are marked, so that no restore removes them.
const OWN: &str = "own/";
const CELLS: [&str; 3] = ["cell/a", "cell/b", "cell/c"];
const NOTE: &str = "serialized";
