//! Waits whose cause ends between any two of their requests.

use quorate::recipes::{Barrier, Election, Jobs, LiveConfig, Mutex, Queue, Semaphore, Session};
use tokio::time::sleep;
use tokio::try_join;

use crate::service::deployment::caller::{Caller, Tried};
use crate::service::deployment::pods::up_to;
use crate::service::deployment::unreliable::UnreliableBackend;
use crate::sim::{millis, secs};

/// Lets a distant caller wait in each recipe. No later change would wake it.
pub(super) async fn wake(me: &Caller) -> Tried {
    let near = &me.own;
    let (far, _) = UnreliableBackend::at_distance(near, millis(200));
    let (holder, waiter) = try_join!(Session::open(near, 60), Session::open(&far, 60))?;
    let election = Election::new("election");
    let barrier = Barrier::new(near, "barrier");
    let (lock, permit, leadership, _) = try_join!(
        Mutex::new(&holder, "mutex").lock(),
        Semaphore::new(&holder, "permits", 1).acquire(),
        election.campaign(&holder, "holder"),
        barrier.hold(),
    )?;
    let enqueue = async { Jobs::new(near, "jobs").enqueue(&"job".into()).await };
    let follow = async {
        let live = LiveConfig::from_text(&far, "setting", 0).await?;
        let known = live.state();
        if *known.value == 0 { live.changed(known.revision).await } else { Ok(known) }
    };
    try_join!(
        meet(me, Jobs::new(&far, "jobs").claim(), enqueue),
        meet(me, Queue::new(&far, "queue").take(), async {
            Queue::new(near, "queue").add("").await
        }),
        meet(me, Barrier::new(&far, "barrier").wait(), async { barrier.release().await }),
        meet(me, Mutex::new(&waiter, "mutex").lock(), async { lock.unlock().await }),
        meet(me, Semaphore::new(&waiter, "permits", 1).acquire(), async { permit.unlock().await }),
        meet(me, election.campaign(&waiter, "waiter"), async { leadership.resign().await }),
        meet(me, follow, async { near.put("setting", "1").await }),
    )?;
    sleep(secs(3)).await;
    Ok(())
}

async fn meet<T, U>(
    me: &Caller,
    wait: impl Future<Output = Tried<T>>,
    change: impl Future<Output = Tried<U>>,
) -> Tried {
    let changing = async {
        sleep(up_to(millis(900))).await;
        change.await
    };
    try_join!(me.within(secs(6), "a waiter misses no change", wait), changing).map(drop)
}
