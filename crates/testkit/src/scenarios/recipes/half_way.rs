//! Actors that begin every call of the recipes and drop it half-way: no keys may remain, and no
//! item of a queue may be lost.

use std::time::Duration;

use bytes::Bytes;
use quorate::recipes::{
    Barrier, DoubleBarrier, Election, Guard, Instance, LiveConfig, Mutex, PriorityQueue, Queue,
    RwLock, Semaphore, ServiceRegistry, Session,
};
use quorate::{Client, Error, LazyRequest, Pending, Range};

use super::giving_up::{index, left_at_last, limit};
use super::{faults, forgive};
use crate::actors::actor::{Actor, ActorError};
use crate::plan::FaultClass;
use crate::sim::{Sim, millis, secs};
use crate::{check, ensure};

/// Returns a simulation in which actors begin calls of all kinds, wait for a while, mostly not long
/// enough, and drop them. Everything that a call has written by then must be rolled back, however
/// long no member is reachable; a taken item must be put back.
pub fn half_way() -> Sim {
    // Keys must disappear while their long sessions live, so no stall may outlast these.
    let faults = faults().without(FaultClass::ActorStalls);
    let sim = Sim::new("half-way").nodes(1..=5).run_for(secs(10)).faults(faults);
    sim.actors(DROPPERS, begin).actors(1, empty).check(check::queue())
}

/// Waits for a call for a random time and drops it then.
pub(super) fn half<T>(
    me: &Actor,
    call: &str,
    mut pending: impl DroppableCall<T>,
) -> Option<Result<T, Error>> {
    me.note("half-way", call);
    // Mostly about as long as a request takes.
    let moment = match me.random(0..8) {
        0..6 => Duration::from_micros(me.random(1..4_000)),
        _ => limit(me),
    };
    pending.wait_a_while(moment)
}

/// A call that can be awaited, and dropped.
pub(super) trait DroppableCall<T> {
    fn wait_a_while(&mut self, timeout: Duration) -> Option<Result<T, Error>>;
}

impl<T> DroppableCall<T> for Pending<T> {
    fn wait_a_while(&mut self, timeout: Duration) -> Option<Result<T, Error>> {
        self.wait_timeout(timeout)
    }
}

impl<T> DroppableCall<T> for LazyRequest<T> {
    fn wait_a_while(&mut self, timeout: Duration) -> Option<Result<T, Error>> {
        self.wait_timeout(timeout)
    }
}

fn begin(me: &Actor) -> Result<(), ActorError> {
    while !me.faults_over() {
        // Sometimes a short timeout, so that many requests fail that succeed a little later.
        let db = match me.random(0..2) {
            0 => me.db().with_timeout(millis(200)),
            _ => me.db(),
        };
        let mut dropped = 0;
        let result = drop_calls(me, &db, &mut dropped);
        // The member puts items back while it runs.
        me.sleep(PUT_BACK_WITHIN);
        if !is_alive(me, &db) {
            (0..dropped).for_each(|_| me.note("maybe taken", "the member stopped"));
        }
        result?;
    }
    me.db().put(format!("{GONE}{}", me.number()), "").wait()?;
    Ok(())
}

/// Returns whether a member still runs in the same incarnation.
fn is_alive(me: &Actor, db: &Client) -> bool {
    loop {
        match db.get(GONE).wait() {
            Err(Error::Stopped(_)) => return false,
            Err(_) => me.sleep(millis(100)),
            Ok(_) => return true,
        }
    }
}

/// Begins and drops calls; counts the items that a dropped call may have taken.
fn drop_calls(me: &Actor, db: &Client, dropped: &mut usize) -> Result<(), ActorError> {
    let session = Session::start(db, SESSION_TTL).wait()?;
    while !me.faults_over() && !session.is_lost() {
        match me.random(0..8) {
            0 => mutex_and_permits(me, &session),
            1 => read_write_lock(me, &session),
            2 => election(me, &session),
            3 => barriers(me, &session),
            4 => registry(me, &session),
            5 => configuration_and_sessions(me, db),
            _ => queues(me, db, dropped)?,
        }
    }
    let left = left_at_last(me, &session, PREFIX)?;
    ensure!(left.is_none(), "keys of dropped calls remain: {left:?}");
    forgive(&session, session.clone().close().wait())?;
    Ok(())
}

/// Releases a lock that was acquired in time, also half-way.
fn unlock(me: &Actor, taken: Option<Result<Guard, Error>>) {
    if let Some(Ok(guard)) = taken {
        half(me, "guard::check_lost", guard.check_lost());
        half(me, "guard::lost", guard.lost());
        half(me, "guard::unlock", guard.unlock());
    }
}

fn mutex_and_permits(me: &Actor, session: &Session) {
    let mutex = Mutex::new(session, "half/mutex");
    let permits = Semaphore::new(session, "half/permits", 2);
    match me.random(0..6) {
        0 => unlock(me, half(me, "mutex::lock", mutex.lock())),
        1 => drop(half(me, "mutex::lock_timeout", mutex.lock_timeout(limit(me)))),
        2 => drop(half(me, "mutex::try_lock", mutex.try_lock())),
        3 => unlock(me, half(me, "semaphore::acquire", permits.acquire())),
        4 => drop(half(me, "semaphore::acquire_timeout", permits.acquire_timeout(limit(me)))),
        _ => drop(half(me, "semaphore::try_acquire", permits.try_acquire())),
    }
}

fn read_write_lock(me: &Actor, session: &Session) {
    let lock = RwLock::new(session, "half/shared");
    match me.random(0..6) {
        0 => unlock(me, half(me, "rw_lock::read", lock.read())),
        1 => unlock(me, half(me, "rw_lock::write", lock.write())),
        2 => drop(half(me, "rw_lock::read_timeout", lock.read_timeout(limit(me)))),
        3 => drop(half(me, "rw_lock::write_timeout", lock.write_timeout(limit(me)))),
        4 => drop(half(me, "rw_lock::try_read", lock.try_read())),
        _ => drop(half(me, "rw_lock::try_write", lock.try_write())),
    }
}

fn election(me: &Actor, session: &Session) {
    let election = Election::new("half/election");
    half(me, "election::leader", election.leader(session.client()));
    if me.random(0..2) == 0 {
        let campaign = election.campaign_timeout(session, "me", limit(me));
        drop(half(me, "election::campaign_timeout", campaign));
        return;
    }
    if let Some(Ok(leads)) = half(me, "election::campaign", election.campaign(session, "me")) {
        half(me, "election::check_lost", leads.check_lost());
        half(me, "election::lost", leads.lost());
        half(me, "election::proclaim", leads.proclaim("still me"));
        half(me, "election::resign", leads.resign());
    }
}

fn barriers(me: &Actor, session: &Session) {
    // The barrier stays closed until an actor opens it.
    let barrier = Barrier::new(session.client(), "gate");
    let both = DoubleBarrier::new(session, "half/round", 2);
    match me.random(0..4) {
        0 => {
            half(me, "barrier::hold_with", barrier.hold_with(session));
            half(me, "barrier::wait", barrier.wait());
            half(me, "barrier::release", barrier.release());
        }
        1 => {
            half(me, "barrier::hold", barrier.hold());
            half(me, "barrier::wait_timeout", barrier.wait_timeout(limit(me)));
            half(me, "barrier::release", barrier.release());
        }
        2 => drop(half(me, "double_barrier::enter_timeout", both.enter_timeout(limit(me)))),
        _ => {
            if let Some(Ok(inside)) = half(me, "double_barrier::enter", both.enter()) {
                half(me, "double_barrier::check_lost", inside.check_lost());
                half(me, "double_barrier::lost", inside.lost());
                half(me, "double_barrier::leave", inside.leave());
            }
        }
    }
}

fn registry(me: &Actor, session: &Session) {
    let services = ServiceRegistry::new("half/services");
    let instance = Instance::new(format!("{}", me.number()), "host:1");
    half(me, "registry::instances", services.instances(session.client(), "any"));
    let registering = services.register(session, "any", &instance);
    if let Some(Ok(registration)) = half(me, "registry::register", registering) {
        half(me, "registry::check_lost", registration.check_lost());
        half(me, "registry::lost", registration.lost());
        half(me, "registry::update", registration.update(&instance.with("zone", "north")));
        half(me, "registry::deregister", registration.deregister());
    }
}

fn configuration_and_sessions(me: &Actor, db: &Client) {
    let opening = LiveConfig::<u64>::from_text(db, "settings", 7);
    if let Some(Ok(settings)) = half(me, "live_config::from_text", opening) {
        half(me, "live_config::changed", settings.changed(0));
    }
    let parse = |_: &[u8]| Ok::<_, String>(7);
    half(me, "live_config::open", LiveConfig::open(db, "settings", 7, parse));
    if let Some(Ok(session)) = half(me, "session::start", Session::start(db, SESSION_TTL)) {
        half(me, "session::lost", session.lost());
        half(me, "session::close", session.close());
    }
}

fn queues(me: &Actor, db: &Client, dropped: &mut usize) -> Result<(), ActorError> {
    let queue = Queue::new(db, QUEUE);
    let by_priority = PriorityQueue::new(db, QUEUE_BY_PRIORITY);
    if me.random(0..2) == 0 {
        let item = format!("{}-{:x}", me.number(), me.random(0..u64::MAX));
        let adding = match me.random(0..2) {
            0 => queue.add(item.clone()),
            _ => by_priority.add(index(me, 3) as u32, item.clone()),
        };
        match half(me, "queue::add", adding) {
            Some(Ok(())) => me.note("added", item),
            _ => me.note("maybe added", item),
        }
        half(me, "queue::count", queue.count());
        return Ok(());
    }
    let some = |taken: Option<Result<Bytes, Error>>| taken.map(|taken| taken.map(Some));
    let taken = match me.random(0..5) {
        0 => some(half(me, "queue::take", queue.take())),
        1 => some(half(me, "queue::take", by_priority.take())),
        2 => half(me, "queue::take_timeout", queue.take_timeout(limit(me))),
        3 => half(me, "queue::take_timeout", by_priority.take_timeout(limit(me))),
        _ => half(me, "queue::try_take", queue.try_take()),
    };
    match taken {
        Some(Ok(Some(item))) => me.note("taken", String::from_utf8_lossy(&item)),
        Some(Ok(None)) => {}
        Some(Err(error)) => {
            if error.is_outcome_unknown() {
                me.note("maybe taken", &error);
            }
            return Err(error.into());
        }
        None => *dropped += 1,
    }
    Ok(())
}

/// Takes the remaining items of the queues once all other actors are done.
fn empty(me: &Actor) -> Result<(), ActorError> {
    loop {
        let db = me.db();
        if db.range(Range::prefix(GONE).count_only()).wait()?.count == DROPPERS as i64 {
            let queue = Queue::new(&db, QUEUE);
            let by_priority = PriorityQueue::new(&db, QUEUE_BY_PRIORITY);
            while let Some(item) = queue.try_take().wait()? {
                me.note("taken", String::from_utf8_lossy(&item));
            }
            while let Some(item) = by_priority.try_take().wait()? {
                me.note("taken", String::from_utf8_lossy(&item));
            }
            return Ok(());
        }
        me.sleep(millis(500));
    }
}

const DROPPERS: usize = 4;

/// Prefix of all keys that belong to a session.
const PREFIX: &str = "half/";
const QUEUE: &str = "queues/plain";
const QUEUE_BY_PRIORITY: &str = "queues/by-priority";

/// Prefix of the keys of actors that are done.
const GONE: &str = "gone/";

/// Long enough that no session expires within a run.
const SESSION_TTL: Duration = Duration::from_secs(60);

/// Longer than a member tries to find out the outcome of a request.
const PUT_BACK_WITHIN: Duration = Duration::from_secs(30);
