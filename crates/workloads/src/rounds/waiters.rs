//! Waits: their order, their timeouts, and causes that end between any two of their requests.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate::auth::Access;
use quorate::recipes::{
    Barrier, DoubleBarrier, Election, Guard, Instance, Jobs, LiveConfig, Mutex, PriorityQueue,
    Queue, RecipeError, Registration, Semaphore, ServiceRegistry, Session,
};
use quorate::{Error, LazyRequest, Range, put};
use tokio::time::sleep;
use tokio::try_join;

use super::keeps_waiting;
use super::locks::acquire;
use super::staged_writes::{WriteStage, soon};
use crate::caller::{AT_ONCE, Caller, SLACK, Tried, is_refused};
use crate::platform::{LocalFuture, chance, millis, now, pick, position, secs, up_to};
use crate::unreliable::UnreliableBackend;

/// Lets a distant caller wait in each recipe. No later change would wake it.
pub(super) async fn wake(me: &Caller) -> Tried {
    let near = &me.own;
    let (far, _) = UnreliableBackend::at_distance(near, millis(200));
    let (holder, waiter) =
        try_join!(Session::start(near, secs(60)), Session::start(&far, secs(60)))?;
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
        let known = live.state()?;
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

/// Lets a caller wait in vain in each recipe, with gaps in its watches or for long.
pub(super) async fn time_out(me: &Caller) -> Tried {
    let (db, stage) = WriteStage::open(me);
    let wait = secs(pick(&[3, 3, 9]));
    stage.set_gaps(wait == secs(3));
    let (holder, waiter) = try_join!(Session::start(&db, secs(60)), Session::start(&db, secs(60)))?;
    let election = Election::new("election");
    let barrier = Barrier::new(&db, "barrier");
    let (guard, _leadership, _) = try_join!(
        Mutex::new(&holder, "mutex").lock(),
        election.campaign(&holder, "holder"),
        barrier.hold(),
    )?;
    let mutex = Mutex::new(&waiter, "mutex");
    try_join!(
        in_vain(me, wait, mutex.lock_timeout(wait)),
        in_vain(me, wait + SLACK, mutex.lock_timeout(wait + SLACK)),
        in_vain(me, wait, election.campaign_timeout(&waiter, "waiter", wait)),
        in_vain(me, wait, DoubleBarrier::new(&waiter, "double", 2).enter_timeout(wait)),
        in_vain(me, wait, Queue::new(&db, "queue").take_timeout(wait)),
        in_vain(me, wait, PriorityQueue::new(&db, "sorted").take_timeout(wait)),
        in_vain(me, wait, async { Ok(barrier.wait_timeout(wait).await?.is_open.then_some(())) }),
        keeps_waiting(me, guard.lost()),
    )?;
    let left = db.lease_time_to_live(waiter.lease(), true).await?.keys;
    me.expect(left.is_empty(), "locks that are given up leave no keys", left);
    stage.cut(secs(1));
    me.expect(!guard.check_lost().await?, "a lock is not lost without a cause", &guard);
    let mut lost = guard.lost();
    keeps_waiting(me, &mut lost).await?;
    if chance(50) {
        guard.unlock().await?;
        return keeps_waiting(me, lost).await;
    }
    db.delete(guard.key().to_owned()).await?;
    soon(me, "a holder learns of its loss", lost).await?;
    stage.cut(millis(100));
    me.expect(guard.check_lost().await?, "a holder learns of its loss", &guard);
    Ok(())
}

async fn in_vain<T>(
    me: &Caller,
    wait: Duration,
    call: impl Future<Output = Tried<Option<T>>>,
) -> Tried {
    let begun = now();
    let got = me.within(wait + secs(1), "a waiter gets its turn or its timeout", call).await?;
    let is_right = got.is_none() && now() - begun >= wait * 9 / 10;
    let found = (std::any::type_name::<T>(), now() - begun, wait);
    me.expect(is_right, "a wait in vain lasts for its whole timeout", found);
    Ok(())
}

/// A caller that holds a lock or waits for it.
struct LockContender {
    kind: &'static str,
    call: LocalFuture<'static, Tried<Option<Guard>>>,
    guard: Option<Guard>,
}

/// Returns whether it is the turn of a caller behind these.
fn is_due(earlier: &[LockContender], kind: &str) -> bool {
    match kind {
        "read" => earlier.iter().all(|it| it.kind == "read"),
        "permit" => earlier.len() < 2,
        "permit of three" => earlier.len() < 3,
        _ => earlier.is_empty(),
    }
}

/// Lets callers join the line of a lock and leave it anywhere, and compares it with a model.
pub(super) async fn line_up(me: &Caller) -> Tried {
    let (db, stage) = WriteStage::open(me);
    stage.set_gaps(chance(20));
    let permit = pick(&["permit", "permit of three"]);
    let kinds = pick(&[["mutex"; 2], ["read", "write"], [permit; 2]]);
    let shares_key = kinds[0] == "mutex" && chance(50);
    let neighbours = ["mutex2/a", "both2/a", "permits2/a"];
    neighbours.iter().fold(db.txn(), |txn, key| txn.then(put(*key, ""))).commit().await?;
    let is_listed = async |count: usize| {
        let count = neighbours.len() + if shares_key { count.min(1) } else { count };
        Tried::Ok(db.list(Range::all()).await?.len() == count)
    };
    let mut session = Session::start(&db, secs(60)).await?;
    let mut line = Vec::new();
    for step in 0..12 {
        let kind = pick(&kinds);
        if step > 4 && !line.is_empty() && chance(70) {
            drop(line.remove(position(line.len())));
        } else {
            if kind == "mutex" && !shares_key {
                session = Session::start(&db, secs(60)).await?;
            }
            if !is_due(&line, kind) && chance(40) {
                let wait = millis(pick(&[0, 700]));
                in_vain(me, wait, acquire(&session, kind, Some(wait))).await?;
                me.expect(
                    is_listed(line.len()).await?,
                    "locks that are given up leave no keys",
                    kind,
                );
            }
            let wait = pick(&[None, Some(if is_due(&line, kind) { AT_ONCE } else { secs(600) })]);
            let session = session.clone();
            let call = Box::pin(async move { acquire(&session, kind, wait).await });
            line.push(LockContender { kind, call, guard: None });
        }
        let count = line.len();
        let is_served = Cell::new(false);
        let settling = async {
            sleep(millis(300)).await;
            while !(is_served.get() && is_listed(count).await?) {
                sleep(millis(200)).await;
            }
            Ok(())
        };
        tokio::select! {
            biased;
            failed = poll_fn(|context| poll_line(me, &mut line, &is_served, context)) => failed?,
            settled = soon(me, "a free lock is granted", settling) => settled?,
        }
    }
    Ok(())
}

/// Polls all waiters, and notes whether each has what is due. Ends only with an error.
fn poll_line(
    me: &Caller,
    line: &mut [LockContender],
    is_served: &Cell<bool>,
    context: &mut Context<'_>,
) -> Poll<Tried> {
    is_served.set(true);
    for position in 0..line.len() {
        let is_due = is_due(&line[..position], line[position].kind);
        let LockContender { kind, call, guard } = &mut line[position];
        if guard.is_none()
            && let Poll::Ready(got) = call.as_mut().poll(context)?
        {
            let found = (kind, position, &got);
            me.expect(
                is_due && got.is_some(),
                "a lock is granted in the order of the calls",
                found,
            );
            *guard = Some(got.ok_or(Error::TimedOut)?);
        }
        is_served.set(is_served.get() && (guard.is_some() || !is_due));
    }
    Poll::Pending
}

/// Interrupts the creation and the removal of a lease, a lock and a registration.
pub(super) async fn give_up(me: &Caller) -> Tried {
    let registry = ServiceRegistry::new("services");
    let instance = Instance::new("a", "here");
    let lock = |it: &Session| Mutex::new(it, "mutex").lock();
    let register = |it: &Session| registry.register(it, "web", &instance);
    try_join!(
        leave_nothing(me, "Txn", lock, Guard::unlock),
        leave_nothing(me, "Put", register, Registration::deregister),
    )?;
    let (db, stage) = WriteStage::open(me);
    let grant = stage.catch("LeaseGrant", Session::start(&db, secs(60))).await?;
    let revocation = stage.next("LeaseRevoke");
    grant.pass().await?;
    revocation.await?.pass().await
}

async fn leave_nothing<T: Unpin>(
    me: &Caller,
    command: &'static str,
    create: impl Fn(&Session) -> LazyRequest<T>,
    release: fn(T) -> LazyRequest<()>,
) -> Tried {
    let (db, stage) = WriteStage::open(me);
    let session = Session::start(&db, secs(10)).await?;
    let is_empty = async || Tried::Ok(db.list(Range::all()).await?.is_empty());
    let emptied = || {
        const PROMISE: &str = "locks that are given up leave no keys";
        soon(me, PROMISE, me.until(secs(1), PROMISE, &is_empty))
    };
    let mut errors = vec![Error::TimedOut, Error::OutcomeUnknown];
    let denied = stage.direct.restricted_to("", Access::Read).delete("any").await;
    errors.extend(denied.err().filter(Error::is_permission_denied));
    let held = create(&session).await?;
    let mut removal = stage.next("Txn");
    // The release is dropped or fails, and so do its repetitions.
    let mut releasing = release(held);
    if chance(50) {
        stage.cut(millis(100));
        let _failed = (&mut releasing).await;
    }
    drop(releasing);
    for _ in 0..pick(&[2, 12]) {
        let mut write = removal.await?;
        removal = stage.next("Txn");
        write.respond(Err(errors[position(errors.len())].clone()));
    }
    drop(removal);
    emptied().await?;
    let abandoned = stage.catch(command, create(&session)).await?;
    sleep(millis(300)).await;
    abandoned.pass().await?;
    emptied().await?;
    let mut call = create(&session);
    stage.catch(command, &mut call).await?.apply().await?;
    drop(call.await);
    emptied().await?;
    db.lease_revoke(session.lease()).await?;
    let is_lost = |it: &Error| matches!(it, Error::Recipe(RecipeError::SessionLost { .. }));
    let is_lost = is_refused(create(&session).await, is_lost)?;
    me.expect(is_lost, "a wait ends with its session", command);
    Ok(())
}

/// Observes an election from before its first candidate, while others wait for their turn.
pub(super) async fn succeed(me: &Caller) -> Tried {
    let (db, stage) = WriteStage::open(me);
    let election = Election::new("election");
    let (far, _) = UnreliableBackend::at_distance(&db, millis(pick(&[0, 500])));
    let mut observer = election.observe(&far);
    let mut observe = async |value: &str| {
        let next = async { poll_fn(|context| observer.poll_next(context)).await.transpose() };
        let seen = soon(me, "an observer gets each proclamation", next).await?;
        let is_right = seen.as_ref().is_some_and(|it| it.value == value);
        me.expect(is_right, "an observer gets each proclamation", (value, seen));
        Tried::Ok(())
    };
    let (first, second) = try_join!(Session::start(&db, secs(60)), Session::start(&db, secs(60)))?;
    let _other = Election::new("elections").campaign(&second, "other").await?;
    let ((), old) = try_join!(observe("first"), election.campaign(&first, "first"))?;
    let mut waiting = election.campaign(&second, "second");
    stage.catch("Txn", &mut waiting).await?.pass().await?;
    old.proclaim("last words").await?;
    keeps_waiting(me, &mut waiting).await?;
    let leader = election.leader(&db).await?.map(|it| it.create_revision);
    me.expect(leader == Some(old.token()), "the oldest candidate leads", leader);
    let key = old.key().to_owned();
    old.resign().await?;
    let mut again = election.campaign(&first, "again");
    stage.catch("Txn", &mut again).await?.pass().await?;
    observe("last words").await?;
    observe("second").await?;
    let new = soon(me, "a free lock is granted", waiting).await?;
    // A restarted process goes on with the lease and the key of the former one.
    let twins = [&first, &second].map(|it| Session::resume(&db, it.lease(), secs(60)));
    let heir = soon(me, "a free lock is granted", election.campaign(&twins[1], "heir")).await?;
    observe("heir").await?;
    heir.resign().await?;
    observe("again").await?;
    // A restore creates the keys of two candidates in one revision.
    db.delete(key.clone()).await?;
    let txn = db.txn().then(put(key, "").lease(first.lease()));
    txn.then(put(new.key().to_owned(), "").lease(second.lease())).commit().await?;
    let stand = |session| election.campaign_timeout(session, "tied", AT_ONCE);
    let leaders = [stand(&twins[0]).await?, stand(&twins[1]).await?];
    me.expect(leaders.iter().flatten().count() == 1, "an election has one leader", leaders);
    Ok(())
}
