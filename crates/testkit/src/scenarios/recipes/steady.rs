//! Progress under conditions that are bad but constant. `simulate` uses this module; applications
//! must not.
//!
//! An actor at each member makes every kind of call. Each must succeed within its limit, and no
//! session may end. The world checks that the leader stays.

use std::sync::Arc;
use std::time::Duration;

use quorate::Prefix;
use quorate::history::{At, Keys};
use quorate::limits::PrefixLimits;
use quorate::members::{MemberChange, NewMember};
use quorate::recipes::{Barrier, Election, Mutex, Queue, Semaphore, Session};
use quorate::{ByteSize, Client, Error, MemberId, Range, Watch, put};

use crate::actors::actor::{Actor, ActorError};
use crate::ensure;
use crate::plan::conditions::Conditions;
use crate::plan::{Faults, Limits, Plan, PlannedActors};
use crate::report::{Failure, Report};
use crate::rng::{Purpose, Stream};
use crate::runner::{Options, run_script};
use crate::sim::{Sim, millis, secs};

/// Returns the plan of a seed. It has no faults, the default settings, and lasts until the actors
/// have made their calls.
pub fn plan(seed: u64, options: &Options) -> Plan {
    let drawn = [1, 3, 3, 3, 3, 5][Stream::new(seed, Purpose::Workload, 1, 0).index(6)];
    let sim = Sim::new("steady").nodes(options.members.unwrap_or(drawn));
    let mut plan = sim.run_for(millis(1)).faults(Faults::none()).plan(seed);
    let conditions = Conditions::draw(seed);
    plan.limits = Limits::default();
    plan.joining_members = 1;
    plan.network.bandwidth = conditions.bandwidth;
    plan.network.lost_ppm = conditions.lost_ppm;
    plan.network.queue_size = Conditions::QUEUE_SIZE;
    let numbers = (0..plan.members).collect();
    plan.actors = Some(PlannedActors { numbers, lasting: PlannedActors::TO_THE_END });
    plan
}

/// Returns whether a plan is one of this module.
pub fn is_steady(plan: &Plan) -> bool {
    Conditions::of(plan).is_some()
}

/// Runs a plan of this module.
///
/// # Errors
///
/// Returns the first broken promise.
pub fn run(plan: &Plan, options: &Options) -> Result<Report, Box<Failure>> {
    let conditions = Conditions::draw(plan.origin());
    let limit = conditions.limit(plan);
    let election = plan.limits.election_timeout * ELECTION_TIMEOUTS;
    let of_setup = conditions.clone();
    let mut sim = Sim::new("steady").keep_history(secs(3_600), ByteSize::gib(1));
    sim.script.setup = Some(Arc::new(move |me: &Actor| {
        TimedCaller { me, conditions: &of_setup, limit: limit + election }.await_cluster()
    }));
    sim = sim
        .actors(plan.members, move |me| TimedCaller { me, conditions: &conditions, limit }.all());
    run_script(plan, options, &sim.script, &[]).0
}

type Outcome = Result<(), ActorError>;

/// An actor, and how long one of its requests may take.
struct TimedCaller<'a> {
    me: &'a Actor,
    conditions: &'a Conditions,
    limit: Duration,
}

impl TimedCaller<'_> {
    /// Makes a call that needs so many requests in a row. No error is forgiven.
    fn call<T>(
        &self,
        what: &str,
        requests: u32,
        call: impl FnOnce(&Client) -> Result<T, Error>,
    ) -> Result<T, ActorError> {
        let limit = self.limit * requests;
        let begun = self.me.now();
        let result = call(&self.me.db().with_timeout(limit));
        let took = self.me.now() - begun;
        let problem = match result {
            Ok(value) if took <= limit => return Ok(value),
            Ok(_) => "it was late".to_owned(),
            Err(error) => error.to_string(),
        };
        let conditions = self.conditions;
        Err(ActorError::broken(format!(
            "{what} took {took:?} of {limit:?}: {problem}; {conditions:?}"
        )))
    }

    fn key(&self, name: &str) -> String {
        format!("{}/{name}", self.me.number())
    }

    /// Waits for the first election, and until all members support all commands.
    fn await_cluster(&self) -> Outcome {
        self.call("the first write", 3, |db| db.put("first", "").wait())?;
        self.call("the registration", 3, |db| {
            while db.members().wait()?.version < quorate_kv_api::COMMANDS_VERSION {
                db.sleep(millis(100));
            }
            Ok(())
        })?;
        // Commands that the other members have proposed at their start end meanwhile.
        self.call("a write", 1, |db| db.put("first", "").wait()).map(drop)
    }

    /// Makes all calls while it holds a session, beginning with another kind at each member.
    fn all(&self) -> Outcome {
        // The grant and the first renewal must fit into the time to live.
        let ttl = (self.limit * 2).as_secs() + 1;
        let session =
            self.call("a session", 1, |db| Session::start(db, Duration::from_secs(ttl)).wait())?;
        let opened = self.me.now();
        let kinds: [&dyn Fn() -> Outcome; 6] = [
            &|| self.keys(),
            &|| self.leases(),
            &|| self.history(),
            &|| self.recipes(&session),
            &|| self.cluster(),
            &|| self.changes(),
        ];
        for kind in kinds.iter().cycle().skip(self.me.number()).take(kinds.len()) {
            let size = self.conditions.large_size();
            self.call("a large put", 2, |db| db.put(self.key("large"), vec![7; size]).wait())?;
            kind()?;
        }
        self.me.sleep((opened + secs(ttl * 2)).saturating_since(self.me.now()));
        ensure!(!session.is_lost(), "a session of {ttl} s has ended: {:?}", self.conditions);
        self.call("closing a session", 1, |_| session.close().wait())
    }

    fn keys(&self) -> Outcome {
        let key = || self.key("key");
        self.call("a put", 1, |db| db.put(key(), "").wait())?;
        self.call("a get", 1, |db| db.get(key()).wait())?;
        self.call("a lease read", 1, |db| db.get(Range::key(key()).lease_read()).wait())?;
        self.call("a stale read", 1, |db| db.get(Range::key(key()).max_staleness(secs(1))).wait())?;
        self.call("a scan", 1, |db| db.scan(Range::prefix(key())).try_for_each(|it| it.map(drop)))?;
        self.call("a transaction", 1, |db| db.txn().then(put(key(), "")).commit().wait())?;
        self.call("a deletion", 1, |db| db.delete(key()).wait())?;
        self.call("a v2 write", 1, |db| db.v2().set(&key(), "").wait())?;
        self.call("a v2 read", 1, |db| db.v2().get(&key()).wait()).map(drop)
    }

    fn leases(&self) -> Outcome {
        let lease = self.call("a grant", 1, |db| db.lease(secs(3_600)).wait())?.id();
        self.call("a renewal", 1, |db| db.lease_keep_alive(lease).wait())?;
        self.call("a time to live", 1, |db| db.lease_time_to_live(lease, true).wait())?;
        self.call("a list of leases", 1, |db| db.leases().wait())?;
        self.call("a revocation", 1, |db| db.lease_revoke(lease).wait()).map(drop)
    }

    fn history(&self) -> Outcome {
        let key = || self.key("past");
        let keys = || Keys::prefix(key());
        let before = self.call("a revision", 1, |db| db.revision_at(At::Now).wait())?;
        self.call("a put", 1, |db| db.put(key(), "").wait())?;
        self.call("a history", 1, |db| db.history(keys()).try_for_each(|it| it.map(drop)))?;
        let restored = self.call("a restore", 2, |db| db.restore(keys(), before).wait())?;
        self.call("an undo", 2, |db| db.undo(keys(), restored.revision).commit().wait())?;
        let limits = PrefixLimits::default().keys(10);
        self.call("a limit", 1, |db| db.set_limits(Prefix::partial(key()), limits).wait())?;
        self.call("a usage", 1, |db| db.usage(key()).wait())?;
        self.call("a hash", 1, |db| db.hash(0).wait()).map(drop)
    }

    fn changes(&self) -> Outcome {
        let key = || self.key("watched");
        let mut watcher = self.call("a watch", 1, |db| db.watch(Watch::key(key())).wait())?;
        let cached = self.call("a cache", 2, |db| db.cached(key()).wait())?;
        let other = self.me.db_of((self.me.node() + 1) % self.me.nodes()).with_timeout(self.limit);
        let written = self.call("a put", 1, |_| other.put(key(), "").wait())?.header.revision;
        self.call("an event", 1, |_| watcher.next().transpose())?;
        self.call("a cached change", 1, |_| cached.at_least(written).wait()).map(drop)
    }

    fn recipes(&self, session: &Session) -> Outcome {
        let lock =
            self.call("a lock", 2, |_| Mutex::new(session, self.key("lock")).lock().wait())?;
        self.call("an unlock", 1, |_| lock.unlock().wait())?;
        let permits = Semaphore::new(session, self.key("permits"), 2);
        let _permit = self.call("a permit", 2, |_| permits.acquire().wait())?;
        let election = Election::new(self.key("election"));
        let _leads = self.call("a campaign", 2, |_| election.campaign(session, "").wait())?;
        self.call("a barrier", 1, |db| Barrier::new(db, self.key("barrier")).wait().wait())?;
        self.call("a job", 2, |db| Queue::new(db, self.key("jobs")).add("").wait())?;
        self.call("taking a job", 2, |db| Queue::new(db, self.key("jobs")).try_take().wait())?;
        self.call("an optimistic transaction", 2, |db| {
            let transaction = db.transact(async |tx| {
                let value = tx.read(self.key("count")).await?;
                tx.write(put(self.key("count"), value.unwrap_or_default()));
                Ok::<_, Error>(())
            });
            transaction.wait()
        })
        .map(drop)
    }

    fn cluster(&self) -> Outcome {
        self.call("the health", 1, |db| db.health().wait())?;
        self.call("a role", 2, |db| db.auth().add_role(&self.key("role")).wait())?;
        if self.me.number() > 0 {
            return Ok(());
        }
        let new = NewMember::at("newcomer:2380").learner();
        self.call("adding a member", 4, |db| db.change_members([MemberChange::Add(new)]).wait())?;
        let added = MemberId::new(self.me.nodes() as u64 + 1);
        self.call("removing a member", 4, |db| db.remove_member(added).wait()).map(drop)
    }
}

/// The requests of the setup may take so many election timeouts longer.
const ELECTION_TIMEOUTS: u32 = 4;
