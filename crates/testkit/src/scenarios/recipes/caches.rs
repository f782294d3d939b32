//! Actors that read a cached prefix, and keys that may be stale by a stated time.

use std::time::Duration;

use quorate::error::KvError;
use quorate::history::At;
use quorate::{Cached, Client, Error, Range};
use quorate_types::Instant;

use super::faults;
use super::handles::use_handles;
use crate::actors::actor::{Actor, ActorError};
use crate::ensure;
use crate::sim::{Sim, millis, secs};

/// Returns a simulation in which actors write through any member and read through their own one. A
/// cached prefix must equal the store at its revision, and no read may be staler than it says.
/// Other actors use typed values, scans, the handles of leases, and reports about the cluster.
pub fn caches() -> Sim {
    let sim = Sim::new("caches").nodes(1..=5).run_for(secs(10)).faults(faults());
    sim.actors(3, |me| read(me, "cached/")).actors(2, use_handles).actors(1, |me| {
        while !me.faults_over() {
            let db = me.db();
            match db.compact(db.revision_at(At::Now).wait()?).wait() {
                Ok(_) | Err(Error::Refused(KvError::Compacted { .. })) => {}
                Err(error) => return Err(error.into()),
            }
            me.sleep(millis(me.random(0..2_000)));
        }
        Ok(())
    })
}

/// The revisions of an actor's writes, each with the time of its acknowledgement.
struct WriteLog(Vec<(Instant, i64)>);

impl WriteLog {
    /// Checks that a revision includes all writes that were acknowledged `age` before `now`.
    fn check(&self, revision: i64, now: Instant, age: Duration) -> Result<(), ActorError> {
        let missed = self.0.iter().find(|(at, written)| *at + age < now && *written > revision);
        ensure!(missed.is_none(), "revision {revision} of age {age:?} at {now:?} lacks {missed:?}");
        Ok(())
    }
}

pub(super) fn read(me: &Actor, prefix: &'static str) -> Result<(), ActorError> {
    let db = me.db().with_timeout(secs(1));
    let cached = db.cached(prefix).wait()?;
    let mut written = WriteLog(Vec::new());
    while !me.faults_over() {
        let other = me.db_of(me.random(0..me.nodes() as u64) as usize).with_timeout(millis(300));
        let key = format!("{prefix}{}", me.random(0..8));
        let header = match me.random(0..6) {
            0 => other.delete_prefix(prefix).wait().map(|it| it.header),
            1 => other.put("outside", "").wait().map(|it| it.header),
            _ => other.put(key, me.now().as_nanos().to_string()).wait().map(|it| it.header),
        };
        written.0.extend(header.map(|header| (me.now(), header.revision)));
        me.sleep(millis(me.random(0..200)));
        written.check(cached.revision(), me.now(), cached.age())?;
        compare(&db, &cached, prefix)?;
        let asked = me.now();
        if let Ok(found) = db.range(Range::prefix(prefix).max_staleness(STALENESS)).wait() {
            written.check(found.header.revision, asked, STALENESS)?;
        }
    }
    let db = db.with_timeout(secs(30));
    let now = db.revision_at(At::Now).wait()?;
    let deadline = me.now() + secs(30);
    while let Err(error) = cached.at_least(now).wait() {
        ensure!(me.now() < deadline, "{cached:?} does not reach revision {now}");
        cached.failure().map_or(Ok(()), |_| Err(error))?;
    }
    compare(&db, &cached, prefix)
}

fn compare(db: &Client, cached: &Cached, prefix: &'static str) -> Result<(), ActorError> {
    let view = cached.view()?;
    let stored = match db.list(Range::prefix(prefix).revision(view.revision()).local()).wait() {
        Err(Error::Refused(KvError::Compacted { .. })) => return Ok(()),
        other => other?,
    };
    let expected: Vec<_> = stored.iter().map(|kv| (&kv.key[prefix.len()..], &kv.value)).collect();
    let found = view.iter().map(|it| it.map(|(name, value)| (&name[..], value)));
    let found: Vec<_> = found.collect::<Result<_, _>>()?;
    ensure!(found == expected, "{view:?} has {found:?}, expected {expected:?}");
    Ok(())
}

const STALENESS: Duration = Duration::from_millis(500);
