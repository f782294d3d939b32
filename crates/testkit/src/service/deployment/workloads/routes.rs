//! The client of a replica, whose route changes far more often than roles do.

use std::sync::Arc;
use std::time::Duration;

use quorate::simulation::machine::{Route, Switch};
use quorate::{Error, Range};
use quorate_types::ClusterId;
use tokio::time::sleep;
use tokio::try_join;

use super::number_in;
use crate::service::deployment::caller::{AT_ONCE, Caller, Tried};
use crate::service::deployment::pods::{chance, pick, up_to};
use crate::service::deployment::unreliable::UnreliableBackend;
use crate::service::journal::ensure;
use crate::sim::{millis, secs};

/// Ends its switch when the round is dropped.
struct SwitchOwner(Arc<Switch>);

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
        awaited.extend(Some(db.put_next("next/", number.to_string())).filter(|_| chance(50)));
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
    let lease = me.own.lease_grant(20).await?.id;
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

fn route(me: &Caller, latency: Duration) -> Route {
    let (client, backend) = UnreliableBackend::at_distance(&me.own, latency);
    Route::new(ClusterId::new(1), client, move || backend.has_writes())
}

/// The last one begins a route.
const WRITE_COUNT: i64 = 19;
