//! The client of a replica, whose route changes far more often than roles do.

mod remote;

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use quorate::auth::Access;
use quorate::error::RemoteError;
use quorate::simulation::machine::{Route, Switch};
use quorate::{Client, Error, Range, Watch, put};
use quorate_types::ClusterId;
use tokio::time::sleep;
use tokio::{join, try_join};

pub(super) use self::remote::reconnect;
use super::staged_member::{MemberStage, StagedBackend};
use super::{number_in, rest_of};
use crate::caller::{AT_ONCE, Caller, Tried, is_refused};
use crate::platform::{chance, ensure, millis, pick, random, secs, up_to};
use crate::unreliable::UnreliableBackend;

/// Ends its switch when the round is dropped.
struct SwitchOwner(Arc<Switch>);

impl SwitchOwner {
    /// Sets a route to a new member with the keys of `db`.
    fn lead_to(&self, db: &Client, stage: MemberStage) -> StagedBackend {
        let (client, member) = StagedBackend::wrap(db);
        member.enter(stage);
        self.0.set_route(Some(Route::new(ClusterId::new(1), client, || false)));
        member
    }
}

impl Drop for SwitchOwner {
    fn drop(&mut self) {
        self.0.end(Error::TimedOut);
    }
}

/// Changes between near and distant routes while writes are in flight, whose callers may be gone.
pub(super) async fn change(me: &Caller) -> Tried {
    let owner = SwitchOwner(Switch::start(Default::default()).expect("a coroutine starts"));
    let timeout = secs(3);
    let db = owner.0.client(timeout);
    let unsent = db.with_timeout(millis(200)).put_next("next/", "-1");
    let unsent = me.within(millis(200), "a request ends at its timeout", unsent).await;
    ensure(
        matches!(unsent, Err(Error::TimedOut)),
        "a write without a route fails for certain",
        unsent,
    );
    let mut awaited = Vec::new();
    for number in 0..WRITE_COUNT {
        if number % 3 == 0 {
            owner.0.set_route(Some(route(me, millis(pick(&[1, 100])))));
        } else if number % 3 == 2 && chance(20) {
            owner.0.set_route(None);
        }
        let write = db.put_next("next/", number.to_string());
        awaited.extend(chance(50).then_some(write));
        // The next writes are alone on their route, which may be older than a timeout by then.
        if number % 3 == 0 {
            for write in awaited.drain(..) {
                write.await?;
            }
            sleep(if chance(20) { timeout } else { up_to(millis(200)) }).await;
        }
    }
    db.put("last", "").await?;
    let stored = me.own.list(Range::prefix("next/")).await?;
    let numbers = Vec::from_iter(stored.iter().map(|it| number_in(Some(it))));
    me.expect(numbers.iter().copied().eq(0..WRITE_COUNT), "writes keep their order", numbers);
    Ok(())
}

/// Changes the route while a write hangs on the former one.
pub(super) async fn pass_a_write(me: &Caller) -> Tried {
    let owner = SwitchOwner(Switch::start(Default::default()).expect("a coroutine starts"));
    let db = owner.0.client(secs(10));
    let lease = me.own.lease(secs(20)).await?.id();
    owner.0.set_route(Some(route(me, secs(3))));
    let first = db.put("key", "first");
    owner.0.set_route(Some(route(me, millis(1))));
    let second = db.put("key", "second");
    let passing = async { try_join!(db.lease_keep_alive(lease), db.get("key")) };
    me.within(AT_ONCE, "renewals and reads wait for no write", passing).await?;
    let (first, second) = try_join!(first, second)?;
    me.expect(first.header.revision < second.header.revision, "writes keep their order", second);
    Ok(())
}

/// Leads requests of each kind to a member that lags or stops.
pub(super) async fn fail_over(me: &Caller) -> Tried {
    let owner = SwitchOwner(Switch::start(Default::default()).expect("a coroutine starts"));
    let db = owner.0.client(secs(10));
    let near = me.without_gaps();
    let lead_to = |stage| owner.lead_to(&near, stage);
    lead_to(MemberStage::Serving);
    let mut watcher = db.watch(Watch::key("k0")).await?;
    for stops in [chance(50), false, true] {
        let writer = pick(&[&db, &near]);
        let puts = (0..5).map(|it| put(format!("k{it}"), db.now().as_nanos().to_string()));
        let seen = puts.fold(writer.txn(), |txn, it| txn.then(it)).commit().await?.header.revision;
        let mut diff = db.diff("k", seen - 1, seen);
        poll_fn(|context| diff.poll_next(context)).await.transpose()?;
        let seen = if chance(50) { db.put("other", "").await?.header.revision } else { seen };
        let member =
            lead_to(if stops { MemberStage::Stopped } else { MemberStage::CutOff(seen - 1) });
        let recovering = async {
            sleep(millis(300)).await;
            if stops {
                drop(lead_to(MemberStage::Serving))
            } else {
                member.enter(MemberStage::Serving)
            }
            Ok(())
        };
        let forbidden =
            db.restricted_to("a/", Access::Read).restricted_to("", Access::Read).get("k0");
        let calls = async {
            try_join!(
                db.range(pick(&[&Range::key("k0").local(), &Range::key("k0").at_least(1)]).clone()),
                db.txn().then(Range::key("k0").local()).commit(),
                async { is_refused(forbidden.await, Error::is_permission_denied) },
                rest_of(|context| diff.poll_next(context)),
                async { poll_fn(|context| watcher.poll_next(context)).await.transpose() },
                recovering,
            )
        };
        let (range, txn, is_denied, ..) =
            me.within(secs(2), "queries outlast their route", calls).await?;
        let least = range.header.revision.min(txn.header.revision);
        ensure(least >= seen, "local reads never go back", (seen, range, txn));
        ensure(is_denied, "a handle reaches only its keys", "a repeated read");
    }
    lead_to(MemberStage::Stopped);
    let lost = db.put("k0", "").await;
    me.expect(
        matches!(lost, Err(Error::OutcomeUnknown)),
        "the result of a write says what has become of it",
        lost,
    );
    near.put("k0", "").await?;
    lead_to(MemberStage::Silent);
    let next = poll_fn(|context| watcher.poll_next(context));
    let leaving = async {
        sleep(millis(100)).await;
        lead_to(MemberStage::Serving)
    };
    join!(me.within(secs(4), "queries outlast their route", next), leaving).0.transpose()?;
    if chance(30) {
        wait_twice(me, &owner, &near).await;
    }
    lose_history(me, &owner, &near).await
}

/// Lets a read wait for a route, and then for a quorum.
async fn wait_twice(me: &Caller, owner: &SwitchOwner, near: &Client) {
    owner.0.set_route(None);
    let db = owner.0.client(secs(3));
    let due = db.now() + millis(2_900);
    let reading = async { (db.get("k0").await, db.now()) };
    let routing = async {
        sleep(secs(2)).await;
        owner.lead_to(near, MemberStage::CutOff(1))
    };
    let ((result, ended), _) =
        join!(me.within(secs(3), "a request ends at its timeout", reading), routing);
    me.expect(ended >= due, "a request waits until its timeout", result);
}

/// Shows a client an earlier revision or another cluster.
async fn lose_history(me: &Caller, owner: &SwitchOwner, near: &Client) -> Tried {
    let db = owner.0.client(secs(10));
    let is_lost = |it: &Error| matches!(it, Error::Remote(RemoteError::HistoryLost));
    let promise = "a client ends when its history is lost";
    owner.0.set_route(None);
    if chance(40) {
        owner.lead_to(near, MemberStage::SetBack);
        let result = match random(0..3) {
            0 => db.put("k0", "").await.map(drop),
            1 => db.delete("k0").await.map(drop),
            _ => db.txn().then(put("k0", "")).commit().await.map(drop),
        };
        me.expect(matches!(result, Err(Error::OutcomeUnknown)), promise, result);
    } else {
        let parked = db.get("k0");
        if chance(50) {
            owner.lead_to(near, MemberStage::SetBack);
        } else {
            owner.0.set_route(Some(Route::new(ClusterId::new(2), near.clone(), || false)));
        }
        ensure(is_refused(me.within(AT_ONCE, promise, parked).await, is_lost)?, promise, "a read");
    }
    owner.lead_to(near, MemberStage::Serving);
    me.expect(is_refused(db.get("k0").await, is_lost)?, promise, "another read");
    Ok(())
}

fn route(me: &Caller, latency: Duration) -> Route {
    let (client, backend) = UnreliableBackend::at_distance(&me.own, latency);
    Route::new(ClusterId::new(1), client, move || backend.has_writes())
}

/// The last one begins a route.
const WRITE_COUNT: i64 = 19;
