//! Actors that use the handles which are built on plain requests: typed values, scans, leases, and
//! reports about the cluster. They run beside those of the caches, under their compactions.

use std::future::poll_fn;
use std::pin::Pin;
use std::str::from_utf8;
use std::task::{Context, Poll};

use quorate::error::KvError;
use quorate::history::Keys;
use quorate::recipes::{Election, Instance, InstanceChange, Mutex, ServiceRegistry, Session};
use quorate::typed::{Change, Changes, Json, Typed};
use quorate::{Client, Error, Range, delete, put};

use crate::actors::actor::{Actor, ActorError};
use crate::ensure;
use crate::sim::{millis, secs};

pub(super) fn use_handles(me: &Actor) -> Result<(), ActorError> {
    while !me.faults_over() {
        let db = me.db();
        let result = match me.random(0..5) {
            0 => count(me, &db),
            1 => parse(&db).and_then(|revision| poll(me, &db, revision)),
            2 => use_lease(me, &db),
            3 => announce(me, &db),
            _ => inspect(&db),
        };
        match result {
            Err(ActorError::Request(Error::Refused(KvError::Compacted { .. }))) => {}
            other => other?,
        }
        db.sleep(millis(me.random(0..500)));
    }
    Ok(())
}

/// Increments a typed counter, whose value therefore equals the version of its key. Every view of
/// it must show the increment.
fn count(me: &Actor, db: &Client) -> Result<(), ActorError> {
    let counts: Typed<i64> = db.typed("typed/").encoded(Json);
    let cached = counts.cached().wait()?;
    let mut changes: Changes<i64> = counts.watch().wait()?;
    counts.put("note", &0).wait()?;
    let before = counts.get("count").wait()?;
    let unchanged = before.as_ref().map_or(counts.absent("count"), |it| counts.unchanged(it));
    let next = before.as_ref().map_or(1, |entry| entry.value + 1);
    let write = match &before {
        Some(entry) => counts.putting(entry, &next)?,
        None => counts.overwriting("count", &next)?.into(),
    };
    let txn = db.txn().when(unchanged).then(write);
    let done = txn.then(counts.deleting("note")).commit().wait()?;
    if !done.succeeded {
        return Ok(counts.delete("note").wait().map(drop)?);
    }
    let revision = done.header.revision;
    let stored = db.get(Range::key(counts.key("count")).revision(revision)).wait()?;
    ensure!(stored.as_ref().is_some_and(|kv| kv.version == next), "{stored:?} is step {next}");
    let listed = counts.list().wait()?.into_iter().find(|entry| entry.name == "count");
    let in_cache = cached.at_least(revision).wait()?.get("count")?.copied();
    let live = *counts.live("count", 0).wait()?.get()?;
    let seen = [listed.map(|entry| entry.value), in_cache, Some(live)];
    ensure!(seen.iter().all(|value| *value >= Some(next)), "{seen:?} after step {next}");
    while let Some(change) = me.block_on(poll_fn(|context| changes.poll_next(context))) {
        if let Change::Put(entry) = change?
            && entry.revision >= revision
        {
            ensure!((entry.revision, entry.value) == (revision, next), "{entry:?} is step {next}");
            return Ok(());
        }
    }
    Err(ActorError::broken("the changes ended without an error"))
}

/// Caches a prefix with a value that cannot be parsed. Returns the revision of its last put.
fn parse(db: &Client) -> Result<i64, ActorError> {
    db.put("parsed/bad", "seven").wait()?;
    let revision = db.put("parsed/good", "7").wait()?.header.revision;
    let number = |value: &[u8]| from_utf8(value).unwrap_or_default().parse::<u8>();
    let view = db.cached_with("parsed/", number).wait()?.at_least(revision).wait()?;
    let invalid: Vec<_> = view.invalid().map(|(name, _)| name).collect();
    ensure!(view.get("good")? == Some(&7) && invalid == ["bad"], "{view:?} rejects {invalid:?}");
    Ok(revision)
}

/// Checks that the iterators over a revision return the same when they block and when they are
/// polled.
fn poll(me: &Actor, db: &Client, revision: i64) -> Result<(), ActorError> {
    let all = || Range::all().revision(revision);
    let scanned = db.scan(all()).collect::<Result<Vec<_>, _>>()?;
    let listed = db.list(all()).wait()?;
    ensure!(scanned == listed, "a scan has {scanned:?}, expected {listed:?}");
    let mut scan = db.scan(all());
    let mut parts = db.range_parts(all());
    let in_parts = drain(me, |context| parts.poll_next(context))?;
    let in_parts: Vec<_> = in_parts.into_iter().flat_map(|part| part.kvs).collect();
    let polled = drain(me, |context| scan.poll_next(context))?;
    ensure!(polled == listed && in_parts == listed, "{polled:?}, {in_parts:?} are {listed:?}");
    let mut history = db.history(Keys::all()).after(revision - 1).until(revision);
    let mut differences = db.diff(Keys::all(), revision - 1, revision);
    let changes = drain(me, |context| history.poll_next(context))?;
    let differences = drain(me, |context| differences.poll_next(context))?;
    let is_put = matches!(&changes[..], [change] if change.key == "parsed/good");
    let differs_there = differences.iter().all(|difference| difference.key == "parsed/good");
    ensure!(is_put && differs_there, "one put made {changes:?} and {differences:?}");
    Ok(())
}

fn drain<T>(
    me: &Actor,
    mut poll_next: impl FnMut(&mut Context<'_>) -> Poll<Option<Result<T, Error>>>,
) -> Result<Vec<T>, Error> {
    std::iter::from_fn(|| me.block_on(poll_fn(&mut poll_next))).collect()
}

/// Checks that the keys of a leader and of a registration belong to their session.
fn announce(me: &Actor, db: &Client) -> Result<(), ActorError> {
    let session = Session::start(db, secs(3)).wait()?;
    let name = format!("announced-{}", session.lease());
    let leadership = Election::new(&name).campaign(&session, "me").wait()?;
    let services = ServiceRegistry::new("services");
    let instance = Instance::new("me", "here");
    let registration = services.register(&session, &name, &instance).wait()?;
    let mut instances = services.watch(db, &name)?;
    let found = db.lease_time_to_live(session.lease(), true).wait()?;
    let is_own = found.ttl < 0 || found.keys == [leadership.key(), registration.key()];
    ensure!(is_own, "{found:?} lacks the keys of {leadership:?} and {registration:?}");
    // It would wait for ever if the session has ended.
    let mut timeout = db.after(secs(2));
    let first = me.block_on(poll_fn(|context| match Pin::new(&mut timeout).poll(context) {
        Poll::Ready(_) => Poll::Ready(None),
        Poll::Pending => instances.poll_next(context),
    }));
    let first = first.transpose()?;
    ensure!(first.iter().all(|it| *it == InstanceChange::Joined(instance.clone())), "{first:?}");
    Ok(())
}

/// Uses a lease through its handle and through a session that has adopted it.
fn use_lease(me: &Actor, db: &Client) -> Result<(), ActorError> {
    let lease = db.lease(millis(2_500)).wait()?;
    ensure!(lease.ttl() == secs(3), "{lease:?} was not rounded up");
    let keeper = lease.keep();
    let session = Session::resume(db, keeper.lease(), secs(3));
    let name = format!("leased/{:020}", lease.id());
    let guard = Mutex::new(&session, &name).lock().wait()?;
    db.put(format!("{name}-draft"), "").wait()?;
    let publishing = db.transact(async |tx| {
        for (key, _) in tx.read_between(format!("{name}-"), format!("{name}.")).await? {
            tx.write(delete(key));
        }
        tx.write(put(name.clone(), "").lease(guard.session().lease()));
        Ok::<_, Error>(())
    });
    publishing.wait()?;
    me.sleep(millis(me.random(0..500)));
    let keys = lease.keys().wait()?;
    let left = lease.time_left().wait()?;
    // So the lease existed during both calls.
    lease.renew().wait()?;
    ensure!(keys == [name.as_str(), guard.key()] && left.is_some(), "{keys:?} live for {left:?}");
    lease.revoke().wait()?;
    let left = (lease.time_left().wait()?, db.list(Range::prefix(name)).wait()?);
    ensure!(left == (None, Vec::new()), "{left:?} remains of {lease:?}");
    Ok(())
}

/// Compares the reports about the cluster with each other, and with a write before them.
fn inspect(db: &Client) -> Result<(), ActorError> {
    let written = db.put("inspected", db.now().as_nanos().to_string()).wait()?.header.revision;
    let members = db.known_members().wait()?;
    let alarms = db.known_alarms().wait()?;
    let caught_up = db.catch_up().wait()?;
    let status = db.status().wait()?;
    let health = db.health().wait()?;
    let seen = [members.header.revision, alarms.header.revision, caught_up.revision];
    let seen = [seen[0], seen[1], seen[2], status.revision];
    ensure!(seen.iter().all(|seen| *seen >= written), "{seen:?} after revision {written}");
    ensure!(alarms.alarms.is_empty(), "{alarms:?} without a cause");
    let has_health = |id: u64| health.iter().any(|it| it.member.id == id);
    ensure!(members.members.iter().all(|it| has_health(it.id)), "{health:?} of {members:?}");
    let own = health.iter().find(|it| it.member.id == status.member_id.get());
    ensure!(own.is_none_or(|own| own.is_alive), "the member that responds is {own:?}");
    Ok(())
}
