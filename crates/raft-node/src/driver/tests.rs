//! Tests of a member's threads in many interleavings: no wait is endless, and every caller gets one
//! response.

mod actors;
mod callers;
mod completions;
mod failures;
mod runtime_model;

use shuttle::scheduler::RandomScheduler;

use super::sync::shared_model;

/// Runs `test` in many interleavings, the same ones each time. Fails on a deadlock.
pub(super) fn check(test: impl Fn() + Send + Sync + 'static) {
    let test = std::sync::Arc::new(test);
    for scheduler in shared_model::schedulers() {
        let test = test.clone();
        runtime_model::run(scheduler, move || test());
    }
}

/// Runs a `test` of a single thread.
fn alone(test: impl Fn() + Send + Sync + 'static) {
    runtime_model::run(Box::new(RandomScheduler::new(1)), test);
}
