//! Tests of the executor, with the test as its host.

use std::future::{pending, poll_fn};
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

const LATER: Instant = Instant::from_nanos(10);

fn poll(sleep: &mut Sleep) -> Poll<bool> {
    Pin::new(sleep).poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn a_task_is_polled_only_when_it_is_woken() {
    let executor = Executor::new(Waker::wake);
    let wakers = Arc::new(Mutex::new(Vec::new()));
    let own = wakers.clone();
    executor.spawn(Box::pin(poll_fn(move |context| {
        own.lock().push(context.waker().clone());
        Poll::Pending
    })));
    for polls in 1..4 {
        assert_eq!([(); 2].map(|()| executor.run_due(LATER)), [Some(Instant::MAX); 2]);
        assert_eq!(wakers.lock().len(), polls);
        wakers.lock().iter().for_each(Waker::wake_by_ref);
    }
}

#[test]
fn the_host_is_woken_only_for_earlier_work() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let executor = Executor::new(Waker::wake);
    executor.set_host(direct(Box::new(|| _ = CALLS.fetch_add(1, Ordering::Relaxed))));
    let mut timers = Vec::new();
    for (nanos, calls) in [(5, 1), (9, 1), (2, 2)] {
        timers.push(executor.sleep_until(Instant::from_nanos(nanos)));
        executor.run_due(Instant::ZERO);
        assert_eq!(CALLS.load(Ordering::Relaxed), calls);
    }
    drop(timers);
    assert_eq!(executor.next_due(), Some(Instant::MAX));
}

#[test]
fn the_stop_ends_all_that_has_not_fired() {
    let executor = Executor::new(Waker::wake);
    let [mut fired, mut unfired] = [Instant::ZERO, LATER].map(|at| executor.sleep_until(at));
    let held = Arc::new(());
    let spawn =
        |held: Arc<()>| executor.spawn(Box::pin(async { drop((held, pending::<()>().await)) }));
    executor.cancel(spawn(held.clone()));
    spawn(held.clone());
    assert_eq!((executor.run_due(Instant::ZERO), Arc::strong_count(&held)), (Some(LATER), 2));
    executor.stop();
    spawn(held.clone());
    assert_eq!((executor.run_due(LATER), Arc::strong_count(&held)), (None, 1));
    assert_eq!([&mut fired, &mut unfired].map(poll), [true, false].map(Poll::Ready));
}
