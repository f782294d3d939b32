//! Tests of completions, and of wakers that the application provides.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use super::{alone, check};
use crate::driver::sync::thread;
use crate::driver::{Abandoned, Deadline, Duty, block_on, completion, spawn};

#[test]
fn dropping_the_completer_ends_the_wait() {
    check(|| {
        let (completer, mut completion) = completion::<u8>();
        let waiting = thread::spawn(move || completion.wait());
        drop(completer);
        assert_eq!(waiting.join().unwrap(), Err(Abandoned));
    });
}

#[test]
fn a_timeout_may_be_longer_than_the_clock_counts() {
    alone(|| {
        for timeout in [Duration::from_secs(1 << 62), Duration::MAX] {
            let (completer, mut completion) = completion();
            completer.complete("early");
            assert_eq!(completion.wait_timeout(timeout), Some(Ok("early")));
        }
    });
}

#[test]
fn a_wait_can_time_out_and_be_resumed() {
    alone(|| {
        let (completer, mut completion) = completion();
        assert_eq!(completion.wait_timeout(Duration::ZERO), None);
        completer.complete("late");
        assert_eq!(completion.wait_timeout(Duration::ZERO), Some(Ok("late")));
    });
}

#[test]
fn a_future_is_woken() {
    check(|| {
        let (completer, completion) = completion();
        let responder = thread::spawn(move || completer.complete(1));
        let mut completion = pin!(completion);
        let mut response = None;
        let poll = &mut |context: &mut Context<'_>| {
            completion.as_mut().poll(context).map(|given| response = Some(given))
        };
        assert!(block_on(Deadline::NEVER, poll));
        assert_eq!(response, Some(Ok(1)));
        responder.join().unwrap();
    });
}

/// A waker that panics.
struct PanicWaker;

impl Wake for PanicWaker {
    fn wake(self: Arc<Self>) {
        std::panic::panic_any(PanicsAgain);
    }
}

/// A panic payload that panics when dropped.
struct PanicsAgain;

impl Drop for PanicsAgain {
    fn drop(&mut self) {
        panic!("and once more");
    }
}

#[test]
fn a_panicking_waker_does_no_harm() {
    alone(|| {
        let (completer, mut completion) = completion();
        let waker = Waker::from(Arc::new(PanicWaker));
        let polled = Pin::new(&mut completion).poll(&mut Context::from_waker(&waker));
        assert_eq!(polled, Poll::Pending);
        completer.complete("given");
        assert_eq!(completion.wait(), Ok("given"));
    });
}

#[test]
fn a_dropped_completion_releases_its_waker() {
    alone(|| {
        let (completer, mut completion) = completion::<u8>();
        let task = Arc::new(PanicWaker);
        let waker = Waker::from(task.clone());
        let polled = Pin::new(&mut completion).poll(&mut Context::from_waker(&waker));
        assert_eq!(polled, Poll::Pending);
        drop((waker, completion));
        assert_eq!(Arc::strong_count(&task), 1);
        completer.complete(1);
    });
}

#[test]
fn waiting_on_a_consensus_thread_panics() {
    alone(|| {
        let waits = || {
            let (_completer, mut completion) = completion::<u8>();
            let waits = std::panic::AssertUnwindSafe(|| completion.wait_timeout(Duration::ZERO));
            assert!(std::panic::catch_unwind(waits).is_err());
        };
        spawn("test", Duty::Consensus, waits).unwrap().join().unwrap();
    });
}
