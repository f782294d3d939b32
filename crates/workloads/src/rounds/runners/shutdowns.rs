//! What a shutdown promises to the handlers of jobs, ticks, changes and shards.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use quorate::recipes::{Assignment, Delivery, Job, JobOptions, Jobs, MissedTicks, Schedule, Tick};
use quorate::{Client, Error, Event, add};

use super::{FOR_LONG, all_of, beside};
use crate::caller::is_refused;
use crate::caller::{Caller, SLACK, Tried, unique};
use crate::platform::{millis, now, pick, secs};
use crate::rounds::fences::is_fence_lost;
use crate::rounds::number_in;
use crate::unreliable::UnreliableBackend;

/// The kind of runner that does the work.
#[derive(Clone, Copy, Debug)]
pub enum RelayKind {
    /// The runner of a queue of jobs.
    Jobs,
    /// The runner of a schedule.
    Ticks,
    /// The runner of a delivery.
    Changes,
    /// The owner of a shard.
    Shard,
}

/// Work that one process does at a time. The first one stops within its first item.
#[derive(Clone, Debug)]
pub struct WorkRelay {
    kind: RelayKind,
    name: i64,
    /// The time that the first handler needs after the signal.
    need: Duration,
    signalled: Arc<Mutex<Option<Duration>>>,
    /// Whether each call was at the first process, its item, and its time.
    calls: Arc<Mutex<Vec<(bool, i64, Duration)>>>,
}

impl WorkRelay {
    /// All kinds of runners.
    pub const KINDS: [RelayKind; 4] =
        [RelayKind::Jobs, RelayKind::Ticks, RelayKind::Changes, RelayKind::Shard];

    /// Creates work whose handler runs for `need`.
    pub fn new(kind: RelayKind, need: Duration) -> Self {
        Self { kind, name: unique(), need, signalled: Arc::default(), calls: Arc::default() }
    }

    /// Returns how often the handler has been called.
    pub fn call_count(&self) -> usize {
        self.calls.lock().len()
    }

    /// Records that the process has now been told to stop.
    pub fn note_signal(&self) {
        *self.signalled.lock() = Some(now());
    }

    /// Returns whether the successor repeats only what was cut short.
    pub fn is_resumed(&self, grace: Duration) -> bool {
        matches!(self.calls.lock()[..], [(true, first, _), (false, next, _)]
            if (first == next) == (self.need > grace))
    }

    /// Returns whether it has also begun in time.
    pub fn is_passed(&self, grace: Duration, late: Duration) -> bool {
        let due = self.signalled.lock().unwrap_or_default() + self.need.min(grace);
        self.is_resumed(grace) && (due..due + late).contains(&self.calls.lock()[1].2)
    }

    async fn handle(self, db: Client, is_first: bool, item: i64) -> Tried {
        self.calls.lock().push((is_first, item, now()));
        while self.signalled.lock().is_none() {
            db.after(millis(200)).await?;
        }
        db.after(if is_first { self.need } else { FOR_LONG }).await
    }

    /// Takes part until the replica has stopped.
    pub async fn offer(&self, db: &Client, is_first: bool) -> Tried {
        let db = db.namespaced(format!("relays/{}/", self.name));
        let own = self.clone();
        let clock = db.clone();
        let handle = move |item| own.clone().handle(clock.clone(), is_first, item);
        let items = 0..if is_first { 2 } else { 0 };
        match self.kind {
            RelayKind::Jobs => {
                let jobs = Jobs::<i64>::json(&db, "jobs").claim_ttl(secs(10));
                let jobs = jobs.attempts_max(1);
                for item in items {
                    jobs.enqueue_with(&item, &JobOptions::default().group("all", 1)).await?;
                }
                let handler = async |job: &Job<i64>| handle(*job.payload()).await;
                jobs.runner().concurrency(pick(&[1, 2])).run(handler).await
            }
            RelayKind::Ticks => {
                let schedule = Schedule::every(&db, "ticks", secs(4)).missed(MissedTicks::RunAll);
                let time = |it: &Tick| it.time().duration_since(UNIX_EPOCH).unwrap_or_default();
                schedule
                    .runner()
                    .run(async |it: &Tick| handle(time(it).as_secs() as i64).await)
                    .await
            }
            RelayKind::Changes => {
                let delivery = Delivery::new(&db, "delivery", "count");
                delivery.create().await?;
                for _ in items {
                    db.add("count", 1).await?;
                }
                let handler = async |event: &Event| handle(number_in(Some(&event.kv))).await;
                delivery.runner().run(handler).await
            }
            RelayKind::Shard => {
                let assignment = Assignment::singleton(&db, "shard").handover_timeout(FOR_LONG);
                let shards = assignment.join(is_first.to_string()).await?;
                while let Some(shard) = shards.next().await? {
                    handle(number_in(db.get("count").await?.as_ref())).await?;
                    let step = db.txn().fenced(&shard).then(add("count", 1));
                    is_refused(step.commit().await, is_fence_lost)?;
                }
                Ok(())
            }
        }
    }

    /// Releases the history that its delivery holds.
    pub async fn clean_up(&self, db: &Client) -> Tried {
        Delivery::new(db, format!("relays/{}/delivery", self.name), "").remove().await
    }
}

/// Stops each kind of work alone, so that no other one keeps its process alive.
pub(in super::super) async fn shut_down(me: &Caller) -> Tried {
    all_of(WorkRelay::KINDS.map(async |kind| {
        let relay = WorkRelay::new(kind, pick(&[secs(2), FOR_LONG]));
        stop_client(me, &relay).await.and(relay.clean_up(&me.db).await)
    }))
    .await
}

/// Does to a client what the shutdown of its replica does.
async fn stop_client(me: &Caller, relay: &WorkRelay) -> Tried {
    let (db, backend) = UnreliableBackend::wrap(&me.db);
    let grace = secs(6);
    let has_calls = async |count| {
        let end = now() + secs(8);
        while relay.call_count() < count && now() < end {
            me.db.after(millis(200)).await?;
        }
        Tried::Ok(relay.call_count() >= count)
    };
    let stopping = async {
        db.after(secs(2)).await?;
        relay.note_signal();
        // The earliest deadline counts.
        for deadline in [FOR_LONG, grace, FOR_LONG].map(|it| db.now() + it) {
            db.stop_work(deadline);
            db.after(millis(100)).await?;
        }
        let limit = relay.need.min(grace) + secs(1);
        me.within(limit, "a shutdown waits no longer than it has to", db.work_ended()).await;
        backend.cut(secs(8));
        has_calls(2).await?;
        let is_right = relay.is_passed(grace, SLACK * 2);
        me.expect(is_right, "a shutdown lets work finish, or passes it on", relay);
        Ok(())
    };
    beside(relay.offer(&db, true), async {
        has_calls(1).await?.then_some(()).ok_or(Error::TimedOut)?;
        beside(relay.offer(&me.db, false), stopping).await
    })
    .await
}
