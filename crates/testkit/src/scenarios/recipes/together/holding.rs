//! Locks, elections and registrations, whose keys others delete and restore.

use std::collections::{BTreeMap, BTreeSet};

use quorate::history::{At, Keys};
use quorate::recipes::{Election, Instance, Mutex, ServiceRegistry, Session};
use quorate::{Client, KeyValue, Pending, Range, create_revision, delete, put};

use super::tenant::{self, HOME};
use super::{Feature, Outcome, repeat};
use crate::actors::actor::{Actor, ActorError};
use crate::actors::record::{Note, RunHistory};
use crate::check::{self, Checker};
use crate::ensure;
use crate::oracle::facts::Facts;
use crate::recipes::elections::{self, NAME as ELECTION};
use crate::recipes::locks::{self, COUNTER, LOCK, WriteMode};
use crate::recipes::{KNOWN_MAX, eviction_mark, forgive, giving_up, undo};
use crate::sim::{millis, secs};

pub(super) const FEATURE: Feature = Feature {
    actors: &[
        |me| locks::contend(me.through(tenant::user), WriteMode::Fenced),
        |me| locks::contend(me.through(tenant::owner), WriteMode::Fenced),
        |me| locks::contend(me.through(tenant::owner), WriteMode::Fenced),
        |me| elections::stand(me.through(tenant::user)),
        |me| elections::stand(me.through(tenant::owner)),
        |me| elections::observe(me.through(tenant::user)),
        |me| giving_up::register(me.through(tenant::owner), 4),
        |me| repeat(me.through(tenant::owner), 3_000, interfere),
    ],
    trial,
    audit,
    ..Feature::NONE
};

fn interfere(me: &Actor) -> Outcome {
    if me.random(0..3) == 0 { restore_two_entries(&me.db()) } else { break_in(me) }
}

/// Restores a lock to a time with a holder and a waiter, which have both left since. Their keys
/// would return with one create revision, but they must not both get the lock.
fn restore_two_entries(db: &Client) -> Outcome {
    let sessions = [Session::start(db, secs(3)).wait()?, Session::start(db, secs(3)).wait()?];
    let [one, other] = sessions.each_ref().map(|session| Mutex::new(session, PAIR));
    let Some(Some(first)) = forgive(&sessions[0], one.try_lock().wait())? else { return Ok(()) };
    let mut waiting = other.lock();
    if waiting.wait_timeout(millis(50)).is_some() {
        return Ok(());
    }
    let both = db.revision_at(At::Now).wait()?;
    first.unlock().wait()?;
    let Some(second) = forgive(&sessions[1], waiting.wait())? else { return Ok(()) };
    second.unlock().wait()?;
    db.restore(Keys::prefix(format!("{PAIR}/")).including_leased(), both).wait()?;
    if let (Ok(Some(first)), Ok(Some(second))) = (one.try_lock().wait(), other.try_lock().wait()) {
        let both = db
            .txn()
            .when(first.held().as_condition())
            .when(second.held().as_condition())
            .commit()
            .wait()?;
        ensure!(!both.succeeded, "{first:?} and {second:?} hold one lock");
    }
    Ok(())
}

/// Deletes the key of a holder or of a waiter, as an operator does with a lock that seems stuck.
fn break_in(me: &Actor) -> Outcome {
    let db = me.db();
    let name = undo::pick(me, [LOCK, ELECTION]);
    let entries = db.list(Range::prefix(format!("{name}/"))).wait()?;
    let holder = entries.iter().min_by_key(|entry| entry.create_revision);
    let chosen = if me.random(0..4) == 0 { entries.first() } else { holder };
    let Some(KeyValue { key, create_revision: token, lease, .. }) = chosen else { return Ok(()) };
    me.note("evicts", format!("{name} {token}"));
    let txn = db.txn().when(create_revision(key.clone()).equals(*token)).then(delete(key.clone()));
    _ = txn.then(put(eviction_mark(*lease), "").lease(*lease)).commit().wait()?;
    Ok(())
}

/// Checks that nothing is left in the way of a new holder, and that each kind of holder notices
/// when its key is deleted.
fn trial(me: &Actor) -> Outcome {
    let db = tenant::user(me.db());
    restore_two_entries(&db)?;
    let session = Session::start(&db, secs(3)).wait()?;
    let notices = |key: &str, mut lost: Pending<()>, is_lost: &dyn Fn() -> bool| {
        ensure!(!is_lost(), "the holder of {key} reports a loss too early");
        db.delete(key.to_owned()).wait()?;
        let has_noticed = is_lost() && lost.wait_timeout(KNOWN_MAX).is_some();
        ensure!(has_noticed, "the holder of {key} misses its deletion");
        Ok(())
    };
    let stuck = |name| ActorError::broken(format!("the {name} is not free without any holder"));
    match me.random(0..3) {
        0 => {
            let guard = Mutex::new(&session, LOCK).lock_timeout(FREE_WITHIN).wait()?;
            let guard = guard.ok_or_else(|| stuck(LOCK))?;
            notices(guard.key(), guard.lost(), &|| guard.is_lost())
        }
        1 => {
            let leads = Election::new(ELECTION).campaign_timeout(&session, "", FREE_WITHIN);
            let leads = leads.wait()?.ok_or_else(|| stuck(ELECTION))?;
            notices(leads.key(), leads.lost(), &|| leads.is_lost())
        }
        _ => {
            let instance = Instance::new("last", "host:1");
            let registry = ServiceRegistry::new(giving_up::SERVICES);
            let registration = registry.register(&session, "any", &instance).wait()?;
            notices(registration.key(), registration.lost(), &|| registration.is_lost())?;
            ensure!(registration.check_lost().wait()?, "the loss of {registration:?} is forgotten");
            Ok(())
        }
    }
}

fn audit(history: &RunHistory, facts: &Facts<'_>) -> Outcome {
    check::leases().check(history).map_err(|it| ActorError::broken(format!("leases: {it}")))?;
    let history = RunHistory { notes: explained(history, facts), ..RunHistory::default() };
    check::locks().check(&history).map_err(|it| ActorError::broken(format!("locks: {it}")))?;
    check::elections()
        .check(&history)
        .map_err(|it| ActorError::broken(format!("leaders: {it}")))?;
    no_step_is_lost(facts)
}

/// Returns the notes, corrected for what deletions and compactions have done to holders and
/// observers.
fn explained(history: &RunHistory, facts: &Facts<'_>) -> Vec<Note> {
    let mut notes = Vec::new();
    let mut newest: BTreeMap<&str, i64> = BTreeMap::new();
    let mut observed: BTreeMap<usize, i64> = BTreeMap::new();
    for note in &with_evictions_of_sessions(&history.notes) {
        let mut words = note.value.split(' ');
        let name = words.next().unwrap_or_default();
        let mut number = || words.next().and_then(|word| word.parse().ok()).unwrap_or(0);
        match note.name.as_str() {
            "acquired" | "elected" => {
                let token = number();
                let newest = newest.entry(name).or_default();
                let evicts = |it: &Note| it.name == "evicts" && it.value == note.value;
                // The key was deleted while the response was in flight.
                if token < *newest && notes.iter().any(evicts) {
                    continue;
                }
                *newest = token;
            }
            "observed" => {
                let _token = number();
                let before = observed.insert(note.actor, number()).unwrap_or(0);
                // An observer that a compaction overtakes goes on with the latest proclamation.
                if facts.compact_revision_at(note.at) > before {
                    let value = name.to_owned();
                    notes.push(Note { name: "observes".to_owned(), value, ..note.clone() });
                }
            }
            _ => {}
        }
        notes.push(note.clone());
    }
    notes
}

/// Adds an eviction for each token that a revocation may hit. A stalled actor revokes the session
/// of a waiter so late that the session has taken the lock again, with another token.
fn with_evictions_of_sessions(notes: &[Note]) -> Vec<Note> {
    let mut all = Vec::new();
    let mut tokens: BTreeMap<&str, &str> = BTreeMap::new();
    let mut revoked = BTreeSet::new();
    for note in notes {
        all.push(note.clone());
        let (lease, token) = note.value.split_once(' ').unwrap_or((&note.value, ""));
        match note.name.as_str() {
            "session" => _ = tokens.insert(lease, token),
            "revokes" => _ = revoked.insert(lease),
            _ => continue,
        }
        if let Some(token) = tokens.get(lease).filter(|_| revoked.contains(lease)) {
            let value = format!("{LOCK} {token}");
            all.push(Note { name: "evicts".to_owned(), value, ..note.clone() });
        }
    }
    all
}

/// Checks that each holder has counted on from the last holder, or from a restore since then.
fn no_step_is_lost(facts: &Facts<'_>) -> Outcome {
    let key = format!("{HOME}{COUNTER}");
    let mut readable = vec![0];
    for change in facts.changes_of(&key) {
        let text = change.now.as_ref().and_then(|kv| str::from_utf8(&kv.value).ok());
        let count: i64 = text.and_then(|text| text.parse().ok()).unwrap_or(0);
        if !facts.is_of_restore(change) {
            ensure!(readable.contains(&(count - 1)), "counted from {readable:?}: {change:?}");
            readable.clear();
        }
        readable.push(count);
    }
    Ok(())
}

/// The name of a lock for two sessions of one actor.
const PAIR: &str = "pair";

/// The sessions of the actors have ended by then.
const FREE_WITHIN: std::time::Duration = secs(15);
