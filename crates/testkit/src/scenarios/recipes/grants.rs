//! Checks what recipes must grant. The other simulations check what they must refuse, so a lock
//! that is never granted would pass them. Here no fault is in the way: each guarantee is requested,
//! and must be granted.

use std::time::Duration;

use quorate::recipes::{
    Barrier, DoubleBarrier, Election, Instance, InstanceChange, LiveConfig, Mutex, PriorityQueue,
    Queue, RwLock, Semaphore, ServiceRegistry, Session,
};
use quorate::{Client, Error, LazyRequest, Watch, put};

use crate::actors::actor::{Actor, ActorError};
use crate::ensure;
use crate::plan::{FaultClass, Faults, Level};
use crate::sim::{Sim, millis, secs};

/// Returns a simulation in which one actor holds two sessions, mostly at two nodes, and uses every
/// recipe with both: free resources are granted at once, shared ones to several sessions; waiters
/// are woken; queues keep their order; and every node observes changes made at another one.
pub fn grants() -> Sim {
    // Messages are duplicated and reordered. With other faults no result would be certain.
    let faults = Faults::none().with(FaultClass::Duplicates, Level::High);
    let faults = faults.with(FaultClass::Reorder, Level::High);
    // After that time some members are stopped until a quorum has recovered alone. The actor has
    // finished long before.
    let sim = Sim::new("grants").nodes(1..=5).run_for(secs(20)).faults(faults);
    sim.actors(1, |me| {
        let nodes = me.nodes() as u64;
        let handle = || me.db_of(usize::try_from(me.random(0..nodes)).unwrap_or(0));
        let both = SessionPair {
            me,
            one: Session::start(&handle(), SESSION_TTL).wait()?,
            other: Session::start(&handle(), SESSION_TTL).wait()?,
        };
        both.locks()?;
        both.read_locks()?;
        both.permits()?;
        both.elections()?;
        both.barriers()?;
        both.rounds()?;
        both.queues()?;
        both.registrations()?;
        both.configuration()?;
        both.leases()
    })
}

/// Two sessions of one actor.
struct SessionPair<'a> {
    me: &'a Actor,
    one: Session,
    other: Session,
}

impl SessionPair<'_> {
    fn clients(&self) -> [&Client; 2] {
        [self.one.client(), self.other.client()]
    }

    /// Waits briefly, because effects may follow their cause with a delay.
    fn pause(&self) {
        self.me.sleep(Duration::from_micros(self.me.random(0..3_000)));
    }

    fn locks(&self) -> Result<(), ActorError> {
        let [one, other] = [&self.one, &self.other].map(|session| Mutex::new(session, "lock"));
        let held = one.try_lock().wait()?;
        ensure!(held.is_some(), "a free lock was refused");
        ensure!(other.try_lock().wait()?.is_none(), "a lock was granted twice");
        let mut waiting = other.lock();
        withheld(&mut waiting, "a held lock")?;
        drop(held);
        let guard = given(&mut waiting, "the lock for the waiting session")?;
        guard.unlock().wait()?;
        ensure!(one.try_lock().wait()?.is_some(), "a released lock was refused");
        Ok(())
    }

    fn read_locks(&self) -> Result<(), ActorError> {
        let [one, other] = [&self.one, &self.other].map(|session| RwLock::new(session, "shared"));
        let first = given(&mut one.read(), "a read lock")?;
        self.pause();
        let second = given(&mut other.read(), "a read lock beside another one")?;
        let mut writing = one.write();
        withheld(&mut writing, "a write lock during reads")?;
        let mut late = other.read();
        withheld(&mut late, "a read lock behind a waiting writer")?;
        first.unlock().wait()?;
        second.unlock().wait()?;
        given(&mut writing, "a write lock")?.unlock().wait()?;
        given(&mut late, "a read lock behind a writer")?.unlock().wait()?;
        Ok(())
    }

    fn permits(&self) -> Result<(), ActorError> {
        let permits = |session| Semaphore::new(session, "permits", 3);
        let [one, other] = [&self.one, &self.other].map(permits);
        let first = given(&mut one.acquire(), "the first of three permits")?;
        let _second = given(&mut other.acquire(), "the second of three permits")?;
        let _third = given(&mut other.acquire(), "the third of three permits")?;
        let mut waiting = one.acquire();
        withheld(&mut waiting, "a fourth permit of three")?;
        first.unlock().wait()?;
        given(&mut waiting, "a released permit").map(drop)
    }

    fn elections(&self) -> Result<(), ActorError> {
        let election = Election::new("election");
        let leads = given(&mut election.campaign(&self.one, "one"), "an election without rivals")?;
        let mut next = election.campaign(&self.other, "other");
        withheld(&mut next, "an election that already has a leader")?;
        leads.proclaim("still one").wait()?;
        let reported = election.leader(self.other.client()).wait()?;
        let value = reported.as_ref().map(|leader| &leader.value[..]);
        ensure!(value == Some(b"still one"), "the reported leader is {reported:?}");
        leads.resign().wait()?;
        let next = given(&mut next, "an election after the leader resigned")?;
        let reported = election.leader(self.one.client()).wait()?;
        let token = reported.as_ref().map(|leader| leader.create_revision);
        ensure!(
            token == Some(next.token()),
            "the leader is {next:?}, the reported one {reported:?}"
        );
        Ok(next.resign().wait()?)
    }

    fn barriers(&self) -> Result<(), ActorError> {
        let [one, other] = self.clients().map(|client| Barrier::new(client, "barrier"));
        given(&mut one.wait(), "the way through an open barrier")?;
        ensure!(one.hold().wait()?, "an open barrier was reported as closed");
        let mut waiting = other.wait();
        withheld(&mut waiting, "the way through a closed barrier")?;
        ensure!(one.release().wait()?, "a closed barrier was reported as open");
        self.pause();
        one.hold().wait()?;
        given(&mut waiting, "the way through a barrier that was open for a moment")?;
        one.release().wait()?;
        Ok(())
    }

    fn rounds(&self) -> Result<(), ActorError> {
        let round = |session| DoubleBarrier::new(session, "round", 2);
        let [one, other] = [&self.one, &self.other].map(round);
        let mut first = one.enter();
        withheld(&mut first, "a round of one")?;
        let second = given(&mut other.enter(), "a round of two")?;
        let first = given(&mut first, "a round of two for the one that came first")?;
        ensure!(first.round() == second.round(), "{first:?} and {second:?} are in one round");
        let mut leaving = first.leave();
        withheld(&mut leaving, "the end of a round with another session inside")?;
        given(&mut second.leave(), "the end of a round for the last one")?;
        given(&mut leaving, "the end of a round for the first one")
    }

    /// Checks that items are taken in the order in which they were added, at any member.
    fn queues(&self) -> Result<(), ActorError> {
        let [one, other] = self.clients().map(|client| Queue::new(client, "queue"));
        for item in 0..ITEMS {
            let queue = if self.me.random(0..2) == 0 { &one } else { &other };
            queue.add(item.to_string()).wait()?;
        }
        for item in 0..ITEMS {
            let taken = one.try_take().wait()?;
            ensure!(taken == Some(item.to_string().into()), "{taken:?} was taken for {item}");
        }
        let [one, other] = self.clients().map(|client| PriorityQueue::new(client, "ranks"));
        for item in 0..ITEMS {
            let queue = if self.me.random(0..2) == 0 { &one } else { &other };
            queue.add((item % 2) as u32, item.to_string()).wait()?;
        }
        for item in (0..ITEMS).step_by(2).chain((1..ITEMS).step_by(2)) {
            let taken = other.try_take().wait()?;
            ensure!(taken == Some(item.to_string().into()), "{taken:?} was taken for {item}");
        }
        Ok(())
    }

    fn registrations(&self) -> Result<(), ActorError> {
        let services = ServiceRegistry::new("services");
        let instance = Instance::new("a", "here");
        let mut changes = services.watch(self.other.client(), "search")?;
        let registration = services.register(&self.one, "search", &instance).wait()?;
        let there = services.instances(self.other.client(), "search").wait()?;
        ensure!(
            there == std::slice::from_ref(&instance),
            "{instance:?} is registered, but the registry returned {there:?}"
        );
        let moved = Instance::new("a", "there");
        self.pause();
        registration.update(&moved).wait()?;
        registration.deregister().wait()?;
        let there = services.instances(self.one.client(), "search").wait()?;
        ensure!(there.is_empty(), "no instance is registered, but the registry returned {there:?}");
        let changed = [
            InstanceChange::Joined(instance),
            InstanceChange::Updated(moved.clone()),
            InstanceChange::Left(moved),
        ];
        for expected in changed {
            let reported = changes.next().transpose()?;
            ensure!(
                reported.as_ref() == Some(&expected),
                "the watch returned {reported:?} instead of {expected:?}"
            );
        }
        Ok(())
    }

    fn configuration(&self) -> Result<(), ActorError> {
        let [one, other] = self.clients();
        let workers = LiveConfig::from_text(other, "workers", 4_u64).wait()?;
        ensure!(*workers.get()? == 4, "the default applies, not {:?}", workers.get());
        let mut seen = workers.state()?.revision;
        for count in 5..10 {
            self.pause();
            one.put("workers", count.to_string()).wait()?;
            let mut change = workers.changed(seen);
            let state = given(&mut change, "a changed value")?;
            ensure!(*state.value == count, "the value is {} instead of {count}", state.value);
            seen = state.revision;
        }
        Ok(())
    }

    /// Checks that a lease which is not renewed expires soon after its time to live, and its keys
    /// with it.
    fn leases(&self) -> Result<(), ActorError> {
        let [one, other] = self.clients();
        let ends = Watch::key("leased").without_puts();
        let mut ends = other.watch(ends).wait()?;
        let lease = one.lease(secs(1)).wait()?;
        let granted = self.me.now();
        one.txn().then(put("leased", "").lease(lease.id())).commit().wait()?;
        let ended = ends.next().transpose()?;
        let lived = self.me.now() - granted;
        let time = lease.ttl();
        ensure!(ended.is_some() && lived < time + ENDED_WITHIN, "{lease:?} existed for {lived:?}");
        Ok(())
    }
}

/// Waits for a result that must come soon.
fn given<T>(waiting: &mut LazyRequest<T>, what: &str) -> Result<T, ActorError> {
    let result: Option<Result<T, Error>> = waiting.wait_timeout(SOON);
    match result {
        Some(result) => Ok(result?),
        None => Err(ActorError::broken(format!("{what} was not granted in time"))),
    }
}

/// Checks that a result does not come yet. The call keeps waiting afterwards.
fn withheld<T>(waiting: &mut LazyRequest<T>, what: &str) -> Result<(), ActorError> {
    let result = waiting.wait_timeout(A_WHILE).transpose()?;
    ensure!(result.is_none(), "{what} was granted");
    Ok(())
}

/// Many times longer than any request takes here, and shorter than any timeout.
const SOON: Duration = secs(3);

/// Twice the guaranteed time.
const ENDED_WITHIN: Duration = secs(1);

/// Longer than any response takes here.
const A_WHILE: Duration = millis(300);

/// Long enough that no session expires.
const SESSION_TTL: Duration = Duration::from_mins(2);

const ITEMS: u64 = 8;
