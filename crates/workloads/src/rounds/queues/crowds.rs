//! Many takers of one queue.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use quorate::recipes::{PriorityQueue, Queue};
use quorate::{Error, Pending};
use quorate_kv_api::{Command, KvError, Query, Response};
use tokio::time::sleep;
use tokio::try_join;

use crate::caller::{Caller, Tried};
use crate::intercept::{InnerBackend, Interceptor};
use crate::platform::{chance, ensure, millis, secs};

const ITEM_COUNT: usize = 48;
const TAKER_COUNT: usize = 12;

/// Counts the commands of all takers.
#[derive(Clone, Default)]
struct CountingBackend(Arc<AtomicUsize>);

impl Interceptor for CountingBackend {
    fn submit(&self, to: &InnerBackend, command: Command, timeout: Duration) -> Pending<Response> {
        self.0.fetch_add(1, Ordering::Relaxed);
        to.submit(command, timeout)
    }

    fn query(&self, to: &InnerBackend, query: Query, timeout: Duration) -> Pending<Response> {
        to.query(query, timeout)
    }
}

/// Lets many takers wait for items that are there already, or that come one at a time.
pub(in super::super) async fn outnumber(me: &Caller) -> Tried {
    let counter = CountingBackend::default();
    let queue = PriorityQueue::new(&me.own, "queue");
    let is_backlog = chance(50);
    let produce = async || {
        for number in 0..ITEM_COUNT {
            queue.add(7, number.to_string()).await?;
            sleep(millis(if is_backlog { 0 } else { 60 })).await;
        }
        Tried::Ok(())
    };
    if is_backlog {
        produce().await?;
    }
    let taken = RefCell::new(Vec::new());
    let take = async || {
        let queue = PriorityQueue::new(&counter.clone().before(&me.own), "queue");
        let mut last = None;
        while let Some(item) = queue.take_timeout(secs(4)).await? {
            let number = String::from_utf8_lossy(&item).parse::<usize>().ok();
            ensure(number > last, "a queue hands out its items in order", (number, last));
            last = number;
            taken.borrow_mut().extend(number);
        }
        Tried::Ok(())
    };
    let producing = async { if is_backlog { Ok(()) } else { produce().await } };
    try_join!(producing, try_join_all((0..TAKER_COUNT).map(|_| take())))?;
    let mut taken = taken.take();
    taken.sort_unstable();
    ensure(taken.is_sorted_by(|one, next| one < next), ONCE, &taken);
    me.expect(taken.len() == ITEM_COUNT, ONCE, &taken);
    let count = counter.0.load(Ordering::Relaxed);
    me.expect(count <= 3 * ITEM_COUNT, "an item costs few commands", (is_backlog, count));
    Ok(())
}

/// Refuses to find the first item, as for a long queue that was restored.
#[derive(Clone)]
struct UndecidedBackend;

impl Interceptor for UndecidedBackend {
    fn submit(&self, to: &InnerBackend, command: Command, timeout: Duration) -> Pending<Response> {
        match &command {
            Command::Extended(request) if request.queue_rank_size().is_some() => {
                let refusal = KvError::TooManyOperations { count: 2, limit: 1 };
                Pending::ready(Err(Error::Refused(refusal)))
            }
            _ => to.submit(command, timeout),
        }
    }

    fn query(&self, to: &InnerBackend, query: Query, timeout: Duration) -> Pending<Response> {
        to.query(query, timeout)
    }
}

/// Lets takers that name their items race with one that does not.
pub(in super::super) async fn take_restored(me: &Caller) -> Tried {
    let queue = Queue::new(&me.own, "queue");
    let naming = Queue::new(&UndecidedBackend.before(&me.own), "queue");
    for item in ["a", "b", "c", "d"] {
        queue.add(item).await?;
    }
    let taken = try_join!(naming.try_take(), naming.try_take(), queue.try_take())?;
    let mut taken = Vec::from_iter([taken.0, taken.1, taken.2].into_iter().flatten());
    taken.sort();
    ensure(taken == ["a", "b", "c"], ONCE, taken);
    Ok(())
}

const ONCE: &str = "a queue hands out each item once";
