//! Actors that contend for a lock.

use quorate::api::Condition;
use quorate::api::{RequestOp, TxnResponse};
use quorate::recipes::{Mutex, Session};
use quorate::{Client, Error, Range, put};

use super::{LongPauses, faults, forgive, forgive_failure, goes_on, open_session};
use crate::actors::actor::{Actor, ActorError};
use crate::actors::record::RunHistory;
use crate::sim::{Sim, millis, secs};
use crate::{check, ensure};

/// Returns a simulation in which actors contend for a lock in every possible way, and count in a
/// key that it protects. Holders end sessions of waiters. No step of the count may be lost, and no
/// two actors may hold the lock at once.
pub fn locks() -> Sim {
    let sim = Sim::new("locks").nodes(1..=5).run_for(secs(15)).faults(faults());
    let sim = sim.nemesis(LongPauses).actors(5, |me| contend(me, WriteMode::Fenced));
    sim.check(check::locks()).check(check::leases()).check_end(count_is_exact)
}

/// Returns the same simulation without the condition that the lock is still held. No lock can make
/// that safe; it shows that the check finds it.
pub fn locks_without_fencing() -> Sim {
    let sim = Sim::new("locks-without-fencing").nodes(1..=5).run_for(secs(15)).faults(faults());
    let sim = sim.nemesis(LongPauses).actors(5, |me| contend(me, WriteMode::Plain));
    sim.check(check::locks())
}

/// How the counter is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WriteMode {
    /// Only if the lock is still held.
    Fenced,
    Plain,
}

pub(super) fn contend(me: &Actor, write: WriteMode) -> Result<(), ActorError> {
    while !me.faults_over() {
        let session = open_session(me)?;
        for _ in 0..me.random(1..6) {
            let mutex = Mutex::new(&session, LOCK);
            let timeout = millis(me.random(0..3000));
            let locked = match me.random(0..5) {
                0 => mutex.try_lock().wait(),
                1 => mutex.lock_timeout(timeout).wait(),
                2 => me.block_on(mutex.lock()).map(Some),
                _ => mutex.lock().wait().map(Some),
            };
            let Some(locked) = forgive(&session, locked)? else { continue };
            let Some(guard) = locked else { continue };
            me.note("session", format!("{} {}", session.lease(), guard.token()));
            let holder = Holder { me, session: &session, token: guard.token() };
            let done = holder.hold(&guard.held().as_condition(), write);
            forgive_trouble(done)?;
            match me.random(0..3) {
                0 => drop(guard),
                _ => forgive_failure(&session, guard.unlock().wait())?,
            }
            me.sleep(millis(me.random(0..100)));
        }
        match me.random(0..3) {
            0 => drop(session),
            _ => forgive_trouble(session.close().wait().map_err(ActorError::from))?,
        }
    }
    Ok(())
}

/// Ignores errors that faults cause: they end one use of the lock, not the actor.
fn forgive_trouble(result: Result<(), ActorError>) -> Result<(), ActorError> {
    match result {
        Err(trouble) if trouble.is_fault() => Ok(()),
        // It was lost and revoked before.
        Err(ActorError::Request(Error::Refused(_))) => Ok(()),
        other => other,
    }
}

/// An actor that has acquired the lock.
struct Holder<'a> {
    me: &'a Actor,
    session: &'a Session,
    token: i64,
}

impl Holder<'_> {
    fn hold(&self, held: &Condition, write: WriteMode) -> Result<(), ActorError> {
        let me = self.me;
        if !self.note("acquired") {
            return Ok(());
        }
        for _ in 0..me.random(0..3) {
            me.sleep(millis(me.random(0..400)));
            if !self.note("holds") {
                return Ok(());
            }
            self.count(held, write)?;
        }
        if me.random(0..3) == 0 {
            self.evict(held)?;
        }
        self.note("released");
        Ok(())
    }

    /// Notes something unless the session is lost; returns whether it did.
    fn note(&self, word: &str) -> bool {
        let holds = goes_on(self.me, self.session);
        if holds {
            self.me.note(word, format!("{LOCK} {}", self.token));
        }
        holds
    }

    /// Increments the counter.
    fn count(&self, held: &Condition, write: WriteMode) -> Result<(), ActorError> {
        let me = self.me;
        let db = self.session.client();
        let next = value(db)? + 1;
        // Long enough that the check whether the lock is held is sometimes outdated.
        me.sleep(millis(me.random(0..100)));
        if write == WriteMode::Fenced && self.session.is_lost() {
            return Ok(());
        }
        let written = match write {
            WriteMode::Fenced => commit(db, held, Some(put(COUNTER, next.to_string()).into())),
            WriteMode::Plain => commit_plainly(db, next),
        };
        match written {
            Ok(written) if written.succeeded => {
                let revision = written.header.revision;
                me.note("wrote", format!("{LOCK} {} {revision}", self.token));
                me.note("counted", next);
            }
            Ok(_) if self.session.is_lost() => {}
            // Valid only if another holder was about to end this session while it waited.
            Ok(_) => me.note("unheld", format!("{LOCK} {}", self.token)),
            Err(error) => {
                if error.is_outcome_unknown() {
                    me.note("maybe counted", next);
                }
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Ends the session of a waiter. If the lock is still held after that, the other actor was
    /// waiting then. If this is delayed, the other actor may hold the lock by the time its session
    /// ends.
    fn evict(&self, held: &Condition) -> Result<(), ActorError> {
        if self.session.is_lost() {
            // Another actor may hold it by now.
            return Ok(());
        }
        let db = self.session.client();
        let entries = db.range(Range::prefix(format!("{LOCK}/"))).wait()?.kvs;
        let waits = |entry: &&quorate::KeyValue| entry.create_revision > self.token;
        let waiting: Vec<_> = entries.iter().filter(waits).collect();
        let chosen = usize::try_from(self.me.random(0..waiting.len() as u64)).unwrap_or(0);
        let Some(entry) = waiting.get(chosen) else { return Ok(()) };
        let evicted = format!("{LOCK} {}", entry.create_revision);
        self.me.note("evicts", &evicted);
        self.me.note("revokes", entry.lease);
        db.lease_revoke(entry.lease).wait()?;
        if commit(db, held, None)?.succeeded {
            self.me.note("evicted", evicted);
        }
        Ok(())
    }
}

fn commit(db: &Client, held: &Condition, op: Option<RequestOp>) -> Result<TxnResponse, Error> {
    let txn = db.txn().when(held.clone());
    let txn = match op {
        Some(op) => txn.then(op),
        None => txn,
    };
    Ok(txn.commit().wait()?.into_inner())
}

fn commit_plainly(db: &Client, next: u64) -> Result<TxnResponse, Error> {
    db.txn().then(put(COUNTER, next.to_string())).commit().wait()
}

fn value(db: &Client) -> Result<u64, ActorError> {
    let Some(found) = db.get(COUNTER).wait()? else { return Ok(0) };
    let text = std::str::from_utf8(&found.value).unwrap_or_default();
    text.parse().map_err(|_| ActorError::broken(format!("{found:?} is not a number")))
}

/// Checks that each step of the count was made exactly once.
fn count_is_exact(history: &RunHistory, db: &Client) -> Result<(), ActorError> {
    let (counted, maybe) = (history.notes("counted"), history.notes("maybe counted"));
    ensure!(counted.all_unique(), "counted twice: {:?}", counted.duplicates());
    let sure = counted.count() as u64;
    let unsure = maybe.count() as u64;
    let value = value(db)?;
    ensure!(
        (sure..=sure + unsure).contains(&value),
        "the counter is {value} after {sure} steps and {unsure} with an unknown outcome"
    );
    Ok(())
}

/// Name of the lock.
pub(super) const LOCK: &str = "lock";

/// Key that the lock protects.
pub(super) const COUNTER: &str = "counter";
