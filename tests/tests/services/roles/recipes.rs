//! One use of each recipe. It holds its handles and waits for something while the roles change.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{LocalBoxFuture, try_join, try_join_all};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use quorate::recipes::{
    Assignment, Barrier, Delivery, DoubleBarrier, Election, Guard, Instance, InstanceChange, Jobs,
    LiveConfig, Mutex, PriorityQueue, Queue, RateLimit, RwLock, Schedule, Semaphore,
    ServiceRegistry, Session,
};
use quorate::{Error, LazyRequest, Watch, add};
use quorate_testkit::{millis, secs};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::Trial;

type Tried = Result<(), Error>;

pub(super) const ALL: [fn(&Trial) -> LocalBoxFuture<'_, Tried>; 16] = [
    |it| lock(it, |session| Mutex::new(session, "mutex").lock()).boxed_local(),
    |it| lock(it, |session| RwLock::new(session, "rw").write()).boxed_local(),
    |it| lock(it, |session| Semaphore::new(session, "permits", 1).acquire()).boxed_local(),
    |it| election(it).boxed_local(),
    |it| barriers(it).boxed_local(),
    |it| queues(it).boxed_local(),
    |it| jobs(it).boxed_local(),
    |it| schedule(it).boxed_local(),
    |it| assignment(it).boxed_local(),
    |it| delivery(it).boxed_local(),
    |it| rate_limit(it).boxed_local(),
    |it| registry(it).boxed_local(),
    |it| live_config(it).boxed_local(),
    |it| cache(it).boxed_local(),
    |it| watch(it).boxed_local(),
    |it| transactions(it).boxed_local(),
];

impl Trial {
    async fn sessions(&self) -> Result<(Session, Session), Error> {
        try_join(Session::start(&self.db, secs(10)), Session::start(&self.db, secs(10))).await
    }

    /// Awaits `wait` through the change of roles, after which `cause` lets it end.
    async fn across<T, U>(
        &self,
        wait: impl Future<Output = Result<T, Error>>,
        cause: impl AsyncFnOnce() -> Result<U, Error>,
    ) -> Result<T, Error> {
        let mut wait = std::pin::pin!(wait);
        tokio::select! {
            early = &mut wait => early.map(|_| panic!("a wait has ended without its cause")),
            () = self.roles_change() => Ok(try_join(wait, cause()).await?.0),
        }
    }

    /// Repeats `work` until the roles have changed, and returns how often.
    async fn throughout(&self, work: impl AsyncFn() -> Tried) -> Result<i64, Error> {
        let mut changed = std::pin::pin!(self.roles_change());
        let mut count = 0;
        while (&mut changed).now_or_never().is_none() {
            work().await?;
            count += 1;
            sleep(millis(self.env.random(0..1_000))).await;
        }
        Ok(count)
    }
}

async fn lock(trial: &Trial, take: fn(&Session) -> LazyRequest<Guard>) -> Tried {
    let (one, other) = trial.sessions().await?;
    let first = take(&one).await?;
    let token = first.token();
    let release = async move || {
        assert!(!first.check_lost().await?);
        drop(first);
        Ok(())
    };
    let second = trial.across(take(&other), release).await?;
    assert!(second.token() > token);
    trial.db.delete(second.key().to_owned()).await?;
    assert!(second.check_lost().await?);
    second.lost().await
}

async fn election(trial: &Trial) -> Tried {
    let (one, other) = trial.sessions().await?;
    let election = Election::new("election");
    let first = election.campaign(&one, "one").await?;
    let mut leaders = election.observe(&trial.db).stream().map_ok(|leader| leader.value);
    assert_eq!(leaders.try_next().await?, Some("one".into()));
    let next = try_join(election.campaign(&other, "other"), leaders.try_next());
    let (second, seen) = trial.across(next, async || first.resign().await).await?;
    assert_eq!((second.check_lost().await?, seen), (false, Some("other".into())));
    Ok(())
}

async fn barriers(trial: &Trial) -> Tried {
    let (one, other) = trial.sessions().await?;
    let barrier = Barrier::new(&trial.db, "barrier");
    assert!(barrier.hold().await?);
    let meet = async |session: &Session| {
        let round = DoubleBarrier::new(session, "double", 2).enter().await?;
        assert!(!round.check_lost().await?);
        round.leave().await
    };
    let open = async || try_join(barrier.release(), meet(&other)).await;
    trial.across(try_join(barrier.wait(), meet(&one)), open).await.map(drop)
}

async fn queues(trial: &Trial) -> Tried {
    let plain = Queue::new(&trial.db, "queue");
    let sorted = PriorityQueue::new(&trial.db, "sorted");
    let fill = async || try_join(plain.add("a"), sorted.add(1, "b")).await;
    let taken = trial.across(try_join(plain.take(), sorted.take()), fill).await?;
    assert_eq!(taken, ("a".into(), "b".into()));
    Ok(())
}

async fn jobs(trial: &Trial) -> Tried {
    let jobs = Jobs::new(&trial.db, "jobs").claim_ttl(secs(10));
    jobs.enqueue(&Bytes::new()).await?;
    let work = jobs.runner().run(async |job| {
        assert_eq!(job.attempt(), 1, "the claim was not renewed");
        trial.roles_change().await;
        trial.db.txn().fenced(job).then(add("done", 1)).commit().await.map(drop)
    });
    let mut done = trial.db.watch(Watch::key("done")).await?.stream();
    tokio::select! {
        ended = work => ended.and(Err(quorate::Error::TimedOut)),
        done = done.try_next() => done.map(drop),
    }
}

async fn schedule(trial: &Trial) -> Tried {
    let schedule = Schedule::every(&trial.db, "schedule", secs(5));
    let ticks = trial.throughout(async || schedule.next().await?.complete().await).await?;
    assert!(ticks >= 9, "{ticks}");
    Ok(())
}

async fn assignment(trial: &Trial) -> Tried {
    let assignment = Assignment::singleton(&trial.db, "shards");
    let one = assignment.join("one").await?;
    let shard = one.next().await?.expect("it is alone");
    let first = shard.token();
    let other = assignment.join("other").await?;
    let work = async move {
        shard.revoked().await?;
        sleep(secs(1)).await;
        Ok(())
    };
    let second = trial.across(other.next(), async || try_join(one.leave(), work).await).await?;
    assert!(second.is_some_and(|shard| shard.token() > first));
    Ok(())
}

async fn delivery(trial: &Trial) -> Tried {
    let delivery = Delivery::new(&trial.db, "delivery", "orders/");
    delivery.create().await?;
    let delivered = Arc::new(Notify::new());
    let run = delivery.runner().until(delivered.clone().notified_owned()).run(async |event| {
        delivered.notify_one();
        (event.kv.key == "orders/1").then_some(()).ok_or("another key")
    });
    trial.across(run, async || trial.db.put("orders/1", "").await).await
}

async fn rate_limit(trial: &Trial) -> Tried {
    let limit = RateLimit::new(&trial.db, "rate", 1, secs(3_600));
    assert!(limit.acquire("user", 1).await?.is_allowed);
    trial.roles_change().await;
    assert!(!limit.acquire("user", 1).await?.is_allowed);
    Ok(())
}

async fn registry(trial: &Trial) -> Tried {
    let session = Session::start(&trial.db, secs(10)).await?;
    let registry = ServiceRegistry::new("services");
    let instance = Instance::new("a", "host:80");
    let registration = registry.register(&session, "web", &instance).await?;
    let mut changes = registry.watch(&trial.db, "web")?.stream();
    assert_eq!(changes.try_next().await?, Some(InstanceChange::Joined(instance.clone())));
    assert!(!registration.check_lost().await?);
    let change = trial.across(changes.try_next(), async || registration.deregister().await);
    assert_eq!(change.await?, Some(InstanceChange::Left(instance)));
    Ok(())
}

async fn live_config(trial: &Trial) -> Tried {
    let config = LiveConfig::from_text(&trial.db, "config", 1).await?;
    let changed = config.changed(config.state()?.revision);
    assert_eq!(*trial.across(changed, async || trial.db.put("config", "2").await).await?.value, 2);
    Ok(())
}

async fn cache(trial: &Trial) -> Tried {
    let (busy, idle) = try_join(trial.db.cached("busy/"), trial.db.cached("idle/")).await?;
    let write = async || {
        let value = Bytes::from(trial.env.random(0..1 << 60).to_string());
        let revision = trial.db.put("busy/key", value.clone()).await?.header.revision;
        assert_eq!(busy.at_least(revision).await?.get("key")?, Some(&value));
        assert!(idle.age() < secs(3), "{:?}", idle.age());
        Ok(())
    };
    trial.throughout(write).await.map(drop)
}

async fn watch(trial: &Trial) -> Tried {
    let events = trial.db.watch(Watch::key("watched")).await?.into_events().stream();
    let versions = events.map_ok(|event| event.kv.version);
    let versions = versions.take_while(|it| std::future::ready(!matches!(it, Ok(0))));
    let writes = async {
        let count = trial.throughout(async || trial.db.put("watched", "").await.map(drop)).await?;
        trial.db.delete("watched").await.map(|_| count)
    };
    let (seen, count): (Vec<i64>, i64) = try_join(versions.try_collect(), writes).await?;
    assert_eq!(seen, Vec::from_iter(1..=count));
    Ok(())
}

async fn transactions(trial: &Trial) -> Tried {
    let increment = |_| trial.db.transact(async |tx| tx.read_and_add(add("count", 1)).await);
    let contend = async || try_join_all((0..3).map(increment)).await.map(drop);
    let rounds = trial.throughout(contend).await?;
    assert_eq!(trial.db.add("count", 0).await?, 3 * rounds);
    Ok(())
}
