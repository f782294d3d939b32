//! Tests of timers and tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_types::{Instant, Task};

use super::Timers;
use crate::clock::{Clock, Deadline};
use crate::signal::Signal;
use crate::sync::{check, thread};

/// A time that never comes, because time stands still.
const LATER: Instant = Instant::from_nanos(1_000_000);

/// Starts the thread of a member that runs its timers until they are stopped.
fn serve(timers: &Arc<Timers>) -> thread::JoinHandle<()> {
    let timers = timers.clone();
    thread::spawn(move || while !timers.wait(timers.run_due(Instant::ZERO)) {})
}

fn timers() -> Arc<Timers> {
    Arc::new(Timers::new(Clock::start()))
}

/// A task that fires a signal when it ends or is dropped.
struct SignalTask {
    dropped: Arc<Signal>,
    next: Option<Instant>,
}

impl Drop for SignalTask {
    fn drop(&mut self) {
        self.dropped.fire();
    }
}

impl Task for SignalTask {
    fn step(&mut self, _now: Instant) -> Option<Instant> {
        self.next
    }
}

#[test]
fn waiting_threads_are_woken_when_the_timers_stop() {
    check(|| {
        let timers = timers();
        let serving = serve(&timers);
        let waiting: Vec<_> = (0..2)
            .map(|_| {
                let timers = timers.clone();
                thread::spawn(move || {
                    let signal = Arc::new(Signal::default());
                    let _timer = Timers::set(&timers, LATER, &signal);
                    assert!(signal.wait(Deadline::NEVER));
                })
            })
            .collect();
        timers.stop();
        waiting.into_iter().for_each(|thread| thread.join().unwrap());
        serving.join().unwrap();
    });
}

#[test]
fn a_task_is_dropped_when_it_ends_and_when_the_timers_stop() {
    check(|| {
        let timers = timers();
        let serving = serve(&timers);
        let waiting = [None, Some(LATER), Some(Instant::MAX)].map(|next| {
            let timers = timers.clone();
            thread::spawn(move || {
                let dropped = Arc::<Signal>::default();
                timers.spawn(Box::new(SignalTask { dropped: dropped.clone(), next }));
                assert!(dropped.wait(Deadline::NEVER));
            })
        });
        timers.stop();
        waiting.into_iter().for_each(|thread| thread.join().unwrap());
        serving.join().unwrap();
    });
}

#[test]
fn due_tasks_run_without_a_clock_tick() {
    check(|| {
        let timers = timers();
        let serving = serve(&timers);
        let dropped = Arc::<Signal>::default();
        timers.spawn(Box::new(SignalTask { dropped: dropped.clone(), next: None }));
        assert!(dropped.wait(Deadline::NEVER));
        let signal = Arc::new(Signal::default());
        let _timer = Timers::set(&timers, Instant::ZERO, &signal);
        assert!(signal.wait(Deadline::NEVER));
        timers.stop();
        serving.join().unwrap();
    });
}

/// Counts its instances, and panics when stepped while there are three.
struct CountedTask(Arc<AtomicUsize>);

impl Task for CountedTask {
    fn step(&mut self, now: Instant) -> Option<Instant> {
        assert!(self.0.load(Ordering::Relaxed) < 3, "a bug of the application");
        Some(now + Duration::from_secs(1))
    }
}

impl Drop for CountedTask {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[test]
fn a_withdrawn_task_is_dropped() {
    check(|| {
        let timers = timers();
        let living = Arc::new(AtomicUsize::new(2));
        let serving = serve(&timers);
        let tasks = [0, 1].map(|_| timers.spawn(Box::new(CountedTask(living.clone()))));
        let taking = tasks.map(|task| {
            let timers = timers.clone();
            thread::spawn(move || timers.withdraw(task))
        });
        taking.into_iter().for_each(|thread| thread.join().unwrap());
        // A task that was withdrawn during its step is dropped after that step, and `withdraw` does
        // not wait for it.
        timers.nudge();
        timers.stop();
        serving.join().unwrap();
        assert_eq!(living.load(Ordering::Relaxed), 0);
    });
}

#[test]
fn a_panicking_task_ends_alone() {
    check(|| {
        let timers = timers();
        let living = Arc::new(AtomicUsize::new(3));
        let serving = serve(&timers);
        timers.spawn(Box::new(CountedTask(living.clone())));
        let dropped = Arc::<Signal>::default();
        timers.spawn(Box::new(SignalTask { dropped: dropped.clone(), next: None }));
        assert!(dropped.wait(Deadline::NEVER));
        assert_eq!(living.load(Ordering::Relaxed), 2);
        timers.stop();
        serving.join().unwrap();
    });
}
