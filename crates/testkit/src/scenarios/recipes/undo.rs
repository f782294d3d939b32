//! Actors that change keys, read their history and put them back, under limits that change.

use std::time::SystemTime;

use bytes::Bytes;
use quorate::Prefix;
use quorate::auth::{Access, Permission};
use quorate::error::KvError;
use quorate::history::{At, Change, Keys, Revisions};
use quorate::limits::{LimitKind, PrefixLimits};
use quorate::{ByteSize, Client, Error, Range, Watch, delete_prefix, put};
use quorate_types::Instant;

use super::faults;
use crate::actors::actor::{Actor, ActorError};
use crate::ensure;
use crate::sim::{Sim, millis, secs};

/// Returns a simulation in which users and namespaces write keys, read histories and differences,
/// restore and undo, while limits change and the leader compacts. The model decides each command
/// and each page.
pub fn undo() -> Sim {
    let sim = Sim::new("undo").nodes(1..=5).run_for(secs(10)).faults(faults());
    sim.keep_history(secs(3), ByteSize::gib(1)).setup(set_up).actors(6, |me| {
        while !me.faults_over() {
            let result = match me.number() {
                0 => limit(me, ["", "a", "a/", "b/"]).map_err(Into::into),
                1 => look_back(me),
                2 if me.random(0..2) == 0 => undo_some(me, &handle(me), keys(me)),
                2 => go_back(me),
                3 if me.random(0..10) == 0 => load(me),
                _ => write(me).map_err(Into::into),
            };
            result?;
            me.sleep(millis(me.random(10..200)));
        }
        Ok(())
    })
}

pub(super) fn set_up(db: &Client) -> Result<(), ActorError> {
    let auth = db.auth();
    for (name, prefix) in [("all", ""), ("tenant", "n/")] {
        auth.add_user(name, None).wait()?;
        auth.add_role(name).wait()?;
        auth.grant(name, Permission::prefix(prefix, Access::ReadWrite)).wait()?;
        auth.grant_role(name, name).wait()?;
    }
    Ok(db.set_limits(BUSY, PrefixLimits::default().writes_per_second(5).watches(2)).wait()?)
}

/// Returns a handle of a random caller, half of the time within a namespace.
fn handle(me: &Actor) -> Client {
    let db = match me.random(0..8) {
        0 | 1 => me.db().as_user("all"),
        2 | 3 => me.db().as_user("tenant"),
        4 => me.db().restricted_to(Prefix::partial("n/a"), pick(me, [Access::Read, Access::Write])),
        _ => me.db(),
    };
    if me.random(0..2) == 0 { db.namespaced("n/") } else { db }
}

pub(super) fn write(me: &Actor) -> Result<(), Error> {
    let db = handle(me);
    let key = || format!("{}{}", pick(me, PREFIXES), me.random(0..6));
    let value = || "v".repeat(pick(me, [0, 1, 2, 20]));
    let result = match me.random(0..12) {
        0 => db.delete_prefix(pick(me, PREFIXES)).wait().map(drop),
        1 => db.delete(key()).wait().map(drop),
        2 => db
            .lease(secs(2))
            .wait()
            .and_then(|lease| db.put_with(put(key(), value()).lease(lease.id())).wait().map(drop)),
        3 => {
            let txn = db.txn().then(put(key(), value())).then(delete_prefix("b"));
            txn.commit().wait().map(drop)
        }
        4 => {
            let prefix = pick(me, PREFIXES);
            let many = (10..me.random(11..130)).map(|n| put(format!("{prefix}{n}"), value()));
            many.fold(db.txn(), |txn, put| txn.then(put)).commit().wait().map(drop)
        }
        _ => db.put(key(), value()).wait().map(drop),
    };
    allow_refusal(result).map(drop)
}

pub(super) fn limit<const N: usize>(me: &Actor, prefixes: [&'static str; N]) -> Result<(), Error> {
    let db = handle(me);
    let prefix = pick(me, prefixes);
    let limits = PrefixLimits::default();
    let result = match me.random(0..8) {
        0 | 1 => db.remove_limits(prefix).wait(),
        2 => db.set_limits(Prefix::partial(prefix), limits.keys(pick(me, [3, 10, 200]))).wait(),
        3 => {
            db.set_limits(Prefix::partial(prefix), limits.bytes(pick(me, [40, 300, 5_000]))).wait()
        }
        4 | 5 => db.usage(prefix).wait().map(drop),
        _ => db.list_usage(prefix).wait().map(drop),
    };
    allow_refusal(result).map(drop)
}

/// Reads a history in both orders. The pages must join without gaps or repetitions.
pub(super) fn look_back(me: &Actor) -> Result<(), ActorError> {
    let db = handle(me);
    let keys = keys(me);
    let now = me.db().revision_at(At::Now).wait()?;
    let after = point(me, now);
    let history = || db.history(keys.clone()).after(after).until(now);
    let read = |history: quorate::history::History| -> Result<Option<Vec<(i64, Bytes)>>, Error> {
        let sort_key = |change: Change| (change.revision, change.key);
        allow_refusal(history.map(|change| change.map(sort_key)).collect())
    };
    if let (Some(oldest_first), Some(mut newest_first), At::Revision(_)) =
        (read(history())?, read(history().newest_first())?, after)
    {
        newest_first.reverse();
        ensure!(oldest_first == newest_first, "{oldest_first:?} reversed is {newest_first:?}");
    }
    read(db.history(keys).newest_first())?;
    Ok(())
}

/// Restores keys. A conditional restore must do what the differences have shown.
pub(super) fn go_back(me: &Actor) -> Result<(), ActorError> {
    let db = handle(me);
    let keys = keys(me);
    let now = me.db().revision_at(At::Now).wait()?;
    let Some(at) = allow_refusal(db.revision_at(point(me, now)).wait())? else { return Ok(()) };
    let plan = allow_refusal(db.diff(keys.clone(), now, at).collect::<Result<Vec<_>, _>>())?;
    if me.random(0..2) == 0 {
        allow_refusal(db.restore(keys, at).wait())?;
    } else if let (Some(plan), Some(done)) =
        (plan, allow_refusal(db.restore_if_unchanged(keys, at, now).wait())?)
    {
        let count = done.put + done.deleted + done.skipped;
        ensure!(count == plan.len() as i64, "{done:?} follows the plan {plan:?}");
    }
    Ok(())
}

/// Undoes some recent revisions. If no write comes in between, that must follow its plan.
pub(super) fn undo_some(me: &Actor, db: &Client, keys: Keys) -> Result<(), ActorError> {
    let now = me.db().revision_at(At::Now).wait()?;
    let firsts = (0..me.random(1..6)).map(|_| now - me.random(0..30) as i64);
    let revisions: Revisions = firsts.map(|it| it..=it + pick(me, [0, 0, 1, 5])).collect();
    let undo = db.undo(keys, revisions);
    let plan = allow_refusal(undo.plan().wait())?;
    let named = plan.clone().unwrap_or_default().conflicts;
    let (undo, overwrites) = match me.random(0..5) {
        0 => (undo, false),
        3 => (undo.overwrite(named), true),
        4 => (undo.overwrite(named.into_iter().step_by(2)).skip_conflicts(), true),
        1 => (undo.skip_conflicts(), false),
        _ => (undo.overwrite_conflicts(), true),
    };
    let Some((plan, done)) = plan.zip(allow_refusal(undo.commit().wait())?) else { return Ok(()) };
    let changed = done.put + done.deleted;
    if done.revision == plan.revision + changed.min(1) {
        let conflicts = plan.conflicts.len() as i64;
        let skipped = plan.skipped.len() as i64;
        let planned = plan.put + plan.deleted + conflicts + skipped;
        // A lease without keys ends without a revision, and its former keys are then skipped.
        let skipped_min = skipped + if overwrites { 0 } else { conflicts };
        let follows = changed + done.skipped == planned && done.skipped >= skipped_min;
        ensure!(follows, "{done:?} follows the plan {plan:?}");
    }
    Ok(())
}

/// Sends a burst of writes and opens too many watches. Other keys must be unaffected.
pub(super) fn load(me: &Actor) -> Result<(), ActorError> {
    let db = me.db();
    // The member has applied the limits after this read.
    db.get(Range::key(BUSY)).wait()?;
    let is_limited = |error: &Error, expected: LimitKind| match error {
        Error::Refused(KvError::LimitExceeded { kind, .. }) => *kind == expected,
        _ => false,
    };
    // Each member counts for itself, and a remote client may use all of them.
    let allowed = 2 * if me.is_remote() { me.nodes() } else { 1 };
    let open = |_| db.watch(Watch::prefix(BUSY).from_revision(1)).wait();
    let watches: Vec<_> = (0..=allowed).map(open).collect();
    let opened = watches.iter().flatten().count();
    let refused = watches
        .iter()
        .position(|it| it.as_ref().is_err_and(|it| is_limited(it, LimitKind::Watches)));
    ensure!(
        opened <= allowed && (me.is_remote() || refused == Some(2)),
        "{opened} watches are open, and {refused:?} is refused"
    );
    let begun = me.now();
    let puts = [BUSY; 8].map(|key| db.put(key, ""));
    let other = db.put("calm", "");
    let is_too_fast = |it: &Error| is_limited(it, LimitKind::WritesPerSecond);
    let members = puts.map(|put| put.wait().map(|it| it.header.member_id));
    // The writes of a remote client arrive one after the other.
    let spread = if me.is_remote() { (me.now() - begun).as_millis() as usize } else { 0 };
    let count = |member| members.iter().flatten().filter(|it| *it == member).count();
    let most = members.iter().flatten().map(count).max();
    let are_refused = members[5..].iter().all(|it| it.as_ref().is_err_and(is_too_fast));
    ensure!(
        most <= Some(5 + spread / 100) && (me.is_remote() || are_refused),
        "five writes are allowed at once: {members:?}"
    );
    ensure!(!other.wait().is_err_and(|it| is_too_fast(&it)), "another key is limited");
    Ok(())
}

fn keys(me: &Actor) -> Keys {
    match me.random(0..6) {
        0 => Keys::all(),
        1 => Keys::key(format!("{}{}", pick(me, PREFIXES), me.random(0..6))),
        2 => Keys::prefix(pick(me, PREFIXES)).including_leased(),
        3 => {
            let prefix = pick(me, PREFIXES);
            Keys::between(format!("{prefix}1").into(), format!("{prefix}4").into())
        }
        _ => Keys::prefix(pick(me, PREFIXES)),
    }
}

/// Returns a point that is mostly recent, and sometimes compacted or in the future.
fn point(me: &Actor, now: i64) -> At {
    let time = SystemTime::UNIX_EPOCH + (me.now() - Instant::ZERO);
    match me.random(0..3) {
        0 => At::Time(time - millis(me.random(0..5_000))),
        _ => At::Revision(now + 1 - me.random(0..40) as i64),
    }
}

fn allow_refusal<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Refused(_)) => Ok(None),
        other => other.map(Some),
    }
}

pub(super) fn pick<T: Copy, const N: usize>(me: &Actor, all: [T; N]) -> T {
    all[me.random(0..N as u64) as usize]
}

const PREFIXES: [&str; 4] = ["a", "a/", "b/", "n/a/"];

/// A prefix whose load only one actor makes.
const BUSY: &str = "x/";
