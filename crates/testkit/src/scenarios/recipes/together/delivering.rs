//! Deliveries of the keys of all features: one of the tenant, and one of the whole store.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::AbortHandle;
use quorate::error::KvError;
use quorate::history::At;
use quorate::recipes::Delivery;
use quorate::{Client, Error, Event, Pending};

use super::tenant::{self, HOME};
use super::{Feature, Outcome, repeat};
use crate::actors::actor::{Actor, ActorError};
use crate::actors::record::RunHistory;
use crate::ensure;
use crate::oracle::facts::Facts;
use crate::scenarios::recipes::deliveries::stoppable;
use crate::sim::{millis, secs};

pub(super) const FEATURE: Feature = Feature {
    setup: |db| FEEDS.iter().try_for_each(|feed| Ok(feed.of(db).create().wait()?)),
    actors: &[
        |me| repeat(me, 1_000, |me| OF_TENANT.consume(me)),
        |me| repeat(me, 2_000, |me| FEEDS[me.random(0..2) as usize].consume(me)),
    ],
    trial,
    audit: |history, facts| FEEDS.iter().try_for_each(|feed| feed.audit(history, facts)),
};

pub(super) const OF_TENANT: Feed = Feed { name: "feed", home: HOME, handle: tenant::user };
pub(super) const FEEDS: [Feed; 2] = [OF_TENANT, Feed { name: "mirror", home: "", handle: |db| db }];

/// A delivery of all keys of a handle.
#[derive(Clone, Copy)]
pub(super) struct Feed {
    name: &'static str,
    /// The namespace of the handle.
    home: &'static str,
    handle: fn(Client) -> Client,
}

impl Feed {
    pub(super) fn of(self, db: &Client) -> Delivery {
        let delivery =
            Delivery::new(&(self.handle)(db.clone()), self.name, "").session_ttl(secs(2));
        delivery.attempts_max(2).backoff(millis(1), millis(1))
    }

    /// Returns a consumer that notes each change. Its handler fails at some, and panics at others.
    fn run(self, me: &Actor, db: &Client) -> (Pending<()>, AbortHandle) {
        let note = me.noting();
        stoppable(db, self.of(db).runner(), move |event: &Event| {
            let key = String::from_utf8_lossy(&event.kv.key);
            note(self.name, format!("{} {}{key}", event.revision(), self.home));
            match &*key {
                REFUSED if !event.is_delete() => Err("refused".to_owned()),
                FATAL if !event.is_delete() => std::panic::resume_unwind(Box::new("fatal")),
                _ => Ok(()),
            }
        })
    }

    /// Consumes for a while, and then stops or crashes.
    fn consume(self, me: &Actor) -> Outcome {
        let db = me.db();
        if me.random(0..3) == 0 {
            (self.handle)(db.clone()).put([REFUSED, FATAL][me.random(0..2) as usize], "").wait()?;
        }
        let (mut running, stop) = self.run(me, &db);
        let mut end = running.wait_timeout(millis(me.random(0..3_000)));
        if end.is_none() && me.random(0..3) > 0 {
            stop.abort();
            end = Some(running.wait());
        }
        end.map_or(Ok(()), |end| self.go_on(me, &db, end))
    }

    /// Checks why a consumer has ended. After a gap it moves the position to the present.
    fn go_on(self, me: &Actor, db: &Client, end: Result<(), Error>) -> Outcome {
        match end {
            Err(Error::Refused(KvError::Compacted { requested, .. })) => {
                ensure!(me.space().quota > 0, "{} has a gap without lack of space", self.name);
                let now = db.revision_at(At::Now).wait()?;
                me.note("gap", format!("{} {requested} {now}", self.name));
                match self.of(db).seek(now).wait() {
                    // The next consumer finds the same gap, which has grown.
                    Err(Error::Refused(KvError::Compacted { .. })) => Ok(()),
                    other => Ok(other?),
                }
            }
            Err(error @ Error::Refused(KvError::NoSpace | KvError::LimitExceeded { .. })) => {
                Err(ActorError::broken(format!("the consumer of {} ends: {error}", self.name)))
            }
            other => Ok(other?),
        }
    }

    /// Consumes until no change waits.
    pub(super) fn catch_up(self, me: &Actor) -> Outcome {
        let db = me.db();
        let delivery = self.of(&db);
        let now = db.revision_at(At::Now).wait()?;
        let deadline = me.now() + CAUGHT_UP_WITHIN;
        let (mut running, mut stop) = self.run(me, &db);
        loop {
            if let Some(end) = running.wait_timeout(millis(250)) {
                self.go_on(me, &db, end)?;
                (running, stop) = self.run(me, &db);
            }
            let lag = delivery.lag().wait();
            if lag.as_ref().is_ok_and(|lag| lag.changes == 0) {
                break;
            }
            ensure!(me.now() < deadline, "{} does not catch up: {lag:?}", self.name);
        }
        me.note("caught up", format!("{} {now}", self.name));
        stop.abort();
        self.go_on(me, &db, running.wait())
    }

    /// Checks that each change was first delivered after all earlier ones, and that none is
    /// missing, except in the gaps that were reported.
    fn audit(self, history: &RunHistory, facts: &Facts<'_>) -> Outcome {
        let numbers = |note: &str| -> Vec<Vec<i64>> {
            let notes = history.notes(note);
            let own = notes.iter().filter_map(|it| it.strip_prefix(self.name));
            own.map(|it| it.split(' ').flat_map(str::parse).collect()).collect()
        };
        let gaps = numbers("gap");
        let last = numbers("caught up").concat().into_iter().max().unwrap_or(0);
        let position = format!("{}{}/position", self.home, self.name);
        let first = facts.changes_of(&position).next().map_or(0, |change| change.at.0);
        let mut due = Vec::new();
        for change in facts.changes_of(self.home) {
            let revision = change.at.0;
            let key = String::from_utf8_lossy(&change.key);
            let is_in_gap = gaps.iter().any(|gap| (gap[0]..=gap[1]).contains(&revision));
            if (first..=last).contains(&revision) && !is_in_gap && !is_bookkeeping(&key) {
                due.push(format!("{revision} {key}"));
            }
        }
        let is_due: BTreeSet<&str> = due.iter().map(String::as_str).collect();
        let mut seen = BTreeSet::new();
        let notes = history.notes(self.name);
        let mut delivered = notes.iter().filter(|it| is_due.contains(it) && seen.insert(*it));
        for change in &due {
            let next = delivered.next();
            ensure!(next == Some(change), "{} delivers {next:?} instead of {change}", self.name);
        }
        Ok(())
    }
}

fn is_bookkeeping(key: &str) -> bool {
    ["n/feed/", "mirror/", IDLE].iter().any(|folder| key.starts_with(folder))
}

/// Checks that the deliveries catch up, also at the tenant's limit, and then stand in no way.
fn trial(me: &Actor) -> Outcome {
    let db = me.db();
    tenant::user(db.clone()).put(REFUSED, "").wait()?;
    tenant::allow_no_key(&db)?;
    OF_TENANT.catch_up(me)?;
    tenant::relent(&db)?;
    FEEDS.iter().try_for_each(|feed| feed.catch_up(me))?;
    if me.random(0..2) == 0 { rest(me) } else { compact_all(me) }
}

/// Checks that a compaction at the current revision succeeds while no change waits.
fn compact_all(me: &Actor) -> Outcome {
    let db = me.db();
    let deadline = me.now() + CAUGHT_UP_WITHIN;
    loop {
        let now = db.revision_at(At::Now).wait()?;
        let mut lags = FEEDS.iter().map(|feed| feed.of(&db).lag().wait());
        if lags.all(|lag| lag.is_ok_and(|lag| lag.changes == 0)) {
            let compacted = db.compact(now).wait();
            let is_held = matches!(compacted, Err(Error::Refused(KvError::HistoryHeld { .. })));
            ensure!(!is_held, "no delivery lags, but a compaction is refused: {compacted:?}");
            return FEEDS.iter().try_for_each(|feed| feed.catch_up(me));
        }
        // A session of an actor has expired meanwhile.
        ensure!(me.now() < deadline, "the deliveries keep lagging without a writer");
        FEEDS.iter().try_for_each(|feed| feed.catch_up(me))?;
    }
}

/// Checks that consumers stop writing when nothing else is written.
fn rest(me: &Actor) -> Outcome {
    let db = me.db();
    let idle = |number| Delivery::new(&db, format!("{IDLE}{number}"), "quiet/");
    let idle = [0, 1, 2, 3].map(|number| idle(number).held_revisions_max(4).session_ttl(secs(60)));
    let mut running =
        Vec::from_iter(idle.iter().map(|it| it.runner().run(async |_| Ok::<(), Error>(()))));
    let deadline = me.now() + CAUGHT_UP_WITHIN;
    let mut before = 0;
    loop {
        let mut pause = db.after(QUIET);
        me.block_on(std::future::poll_fn(|context| {
            running.retain_mut(|it| std::pin::Pin::new(it).poll(context).is_pending());
            std::pin::Pin::new(&mut pause).poll(context)
        }))?;
        let now = db.revision_at(At::Now).wait()?;
        if std::mem::replace(&mut before, now) == now {
            break;
        }
        ensure!(me.now() < deadline, "idle deliveries keep writing, now at revision {now}");
    }
    drop(running);
    idle.iter().try_for_each(|delivery| Ok(delivery.remove().wait()?))
}

/// The handler fails at a put of this key.
const REFUSED: &str = "refused";

/// The handler panics at a put of this key.
const FATAL: &str = "fatal";

/// The folder of deliveries whose keys nothing writes.
const IDLE: &str = "idle/";

/// Longer than the interval at which a consumer learns of the revision.
const QUIET: Duration = millis(1_500);

/// The sessions of the actors end within this time, and their keys are deleted.
const CAUGHT_UP_WITHIN: Duration = secs(20);
