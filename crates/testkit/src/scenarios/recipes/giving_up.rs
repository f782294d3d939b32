//! Actors that wait for a limited time, give up, end sessions through their clones, and leave while
//! they are isolated: a failed attempt must leave no keys behind.

use std::time::Duration;

use quorate::recipes::{
    DoubleBarrier, Election, Guard, Instance, Leadership, Mutex, Participation, RwLock, Semaphore,
    ServiceRegistry, Session,
};
use quorate::{Client, Error, KeyValue, Range};

use super::{faults, forgive, forgive_failure};
use crate::actors::actor::{Actor, ActorError};
use crate::actors::record::RunHistory;
use crate::ensure;
use crate::plan::FaultClass;
use crate::sim::{Sim, millis, secs};

/// Returns a simulation in which actors contend for one of each thing that sessions hold, with
/// timeouts of every length, and check that no keys remain after a failed attempt. Others register
/// instances, and deregister them whether a member is reachable or not.
pub fn giving_up() -> Sim {
    // Keys must disappear while their long sessions live, so no stall may outlast these.
    let faults = faults().without(FaultClass::ActorStalls);
    let sim = Sim::new("giving-up").nodes(1..=5).run_for(secs(12)).faults(faults);
    sim.actors(4, contend)
        .actors(1, |me| register(me, LONG_SESSION_SECONDS))
        .check_end(rounds_are_full)
}

/// Something that a session holds.
enum HeldResource {
    Guard(Guard),
    Leads(Leadership),
    Inside(Participation),
}

impl HeldResource {
    fn is_lost(&self) -> bool {
        let is_true = |check: quorate::Pending<bool>| matches!(check.wait(), Ok(true));
        match self {
            Self::Guard(guard) => guard.is_lost() && is_true(guard.check_lost()),
            Self::Leads(leadership) => leadership.is_lost() && is_true(leadership.check_lost()),
            Self::Inside(participation) => {
                participation.is_lost() && is_true(participation.check_lost())
            }
        }
    }

    /// Releases it, and waits until that is done.
    fn release(self) -> Result<(), Error> {
        match self {
            Self::Guard(guard) => guard.unlock().wait(),
            Self::Leads(leadership) => leadership.resign().wait(),
            Self::Inside(participation) => participation.leave().wait(),
        }
    }
}

fn contend(me: &Actor) -> Result<(), ActorError> {
    while !me.faults_over() {
        let session =
            Session::start(&me.db(), Duration::from_secs(SESSION_SECONDS.unsigned_abs())).wait()?;
        while !me.faults_over() {
            let name = NAMES[index(me, NAMES.len())];
            let timeout = limit(me);
            let taken = take(me, &session, name, timeout);
            let is_failure = taken.is_err();
            match forgive(&session, taken)?.flatten() {
                Some(held) => {
                    me.sleep(millis(me.random(0..100)));
                    // After a failure the key may exist for a while.
                    if me.random(0..4) == 0 || held.release().is_err() {
                        break;
                    }
                }
                None if is_failure => break,
                None => {}
            }
            nothing_is_left(&session, name)?;
        }
        end(me, session)?;
    }
    Ok(())
}

/// Acquires the thing with a name within a timeout.
fn take(
    me: &Actor,
    session: &Session,
    name: &'static str,
    timeout: Duration,
) -> Result<Option<HeldResource>, Error> {
    let guard = |taken: Option<Guard>| taken.map(HeldResource::Guard);
    match name {
        MUTEX => Mutex::new(session, name).lock_timeout(timeout).wait().map(guard),
        PERMIT => Semaphore::new(session, name, 1).acquire_timeout(timeout).wait().map(guard),
        SHARED if me.random(0..2) == 0 => {
            RwLock::new(session, name).read_timeout(timeout).wait().map(guard)
        }
        SHARED => RwLock::new(session, name).write_timeout(timeout).wait().map(guard),
        ELECTION => {
            let campaign = Election::new(name).campaign_timeout(session, "me", timeout);
            campaign.wait().map(|leads| leads.map(HeldResource::Leads))
        }
        _ => {
            me.note("comes", me.number());
            let inside = DoubleBarrier::new(session, name, 2).enter_timeout(timeout).wait()?;
            match &inside {
                Some(participation) => me.note("entered", participation.round()),
                None => me.note("stayed outside", me.number()),
            }
            Ok(inside.map(HeldResource::Inside))
        }
    }
}

/// Returns a timeout: zero, shorter than a request takes, or longer than others hold something.
pub(super) fn limit(me: &Actor) -> Duration {
    match me.random(0..4) {
        0 => Duration::ZERO,
        1 => Duration::from_micros(me.random(1..2_000)),
        2 => millis(me.random(1..100)),
        _ => millis(me.random(100..2_000)),
    }
}

fn nothing_is_left(session: &Session, name: &str) -> Result<(), ActorError> {
    let found = session.client().range(Range::prefix(format!("{name}/"))).wait();
    let Some(found) = forgive(session, found)? else { return Ok(()) };
    let own = found.kvs.iter().find(|kv| kv.lease == session.lease());
    ensure!(own.is_none(), "a key remains after a failed attempt: {own:?}");
    Ok(())
}

/// Ends a session in one of the possible ways. The session must report its end at once.
fn end(me: &Actor, session: Session) -> Result<(), ActorError> {
    match me.random(0..3) {
        0 => drop(session),
        1 => drop(session.close()),
        _ => {
            let taken = take(me, &session, MUTEX, millis(100));
            let closing = session.clone().close();
            if let Ok(Some(held)) = &taken {
                ensure!(held.is_lost(), "the session was closed, but does not report it");
            }
            // It may have ended already, or no member is reachable.
            let _ended = closing.wait();
        }
    }
    Ok(())
}

/// Registers and deregisters instances, mostly ignoring the results. Once all members are
/// reachable, no key may remain, although the session lives on.
pub(super) fn register(me: &Actor, session_seconds: i64) -> Result<(), ActorError> {
    // A short timeout, so that many requests fail that succeed a little later.
    let db = me.db().with_timeout(millis(200));
    let session =
        Session::start(&db, Duration::from_secs(session_seconds.unsigned_abs())).wait()?;
    let services = ServiceRegistry::new(SERVICES);
    while !me.faults_over() {
        let instance = Instance::new(format!("{}", me.number()), "host:1");
        let registered = services.register(&session, "any", &instance).wait();
        let Some(registration) = forgive(&session, registered)? else {
            if session.is_lost() {
                return Ok(());
            }
            me.sleep(millis(100));
            continue;
        };
        forgive_failure(&session, registration.update(&instance.with("zone", "north")).wait())?;
        me.sleep(millis(me.random(0..300)));
        match me.random(0..2) {
            0 => drop(registration),
            _ => drop(registration.deregister().wait()),
        }
    }
    let left = left_at_last(me, &session, SERVICES)?;
    ensure!(left.is_none(), "a deregistered instance is still registered: {left:?}");
    Ok(())
}

/// Returns a key of a session that still exists under a prefix after requests in flight had time to
/// finish.
pub(super) fn left_at_last(
    me: &Actor,
    session: &Session,
    prefix: &'static str,
) -> Result<Option<KeyValue>, ActorError> {
    let until = me.now() + GONE_WITHIN;
    loop {
        let found = session.client().range(Range::prefix(prefix)).wait()?.kvs;
        let own = found.into_iter().find(|kv| kv.lease == session.lease());
        if own.is_none() || session.is_lost() {
            return Ok(None);
        }
        if me.now() >= until {
            return Ok(own);
        }
        me.sleep(millis(100));
    }
}

/// Checks that no actor passes a double barrier for two alone. Actors with an unknown outcome may
/// have been inside.
fn rounds_are_full(history: &RunHistory, _: &Client) -> Result<(), ActorError> {
    let count = |name: &str| history.notes(name).count();
    let unknown = count("comes") - count("entered") - count("stayed outside");
    let entered: Vec<&str> = history.notes("entered").iter().collect();
    let alone = |round: &&&str| entered.iter().filter(|other| *other == *round).count() == 1;
    let alone = entered.iter().filter(alone).count();
    ensure!(
        alone <= unknown,
        "{alone} passed alone, and at most {unknown} others may have been inside"
    );
    Ok(())
}

pub(super) fn index(me: &Actor, count: usize) -> usize {
    usize::try_from(me.random(0..count as u64)).unwrap_or(0)
}

const MUTEX: &str = "mutex";
const PERMIT: &str = "permit";
const SHARED: &str = "shared";
const ELECTION: &str = "election";
const NAMES: [&str; 5] = [MUTEX, PERMIT, SHARED, ELECTION, "barrier"];
pub(super) const SERVICES: &str = "services";

const SESSION_SECONDS: i64 = 3;

/// Long enough that no session expires within a run.
const LONG_SESSION_SECONDS: i64 = 60;

/// Once all members are reachable, pending removals are retried within this time.
const GONE_WITHIN: Duration = Duration::from_secs(10);
