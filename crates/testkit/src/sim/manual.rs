//! Manual control of a simulated cluster, step by step, for authors of harnesses and for exact
//! scenarios.

use std::time::Duration;

use quorate::Error;
use quorate_raft_node::core::Probe;
use quorate_types::Instant;

use crate::calls::{Request, Response};
use crate::oracle::history::Call;
use crate::plan::{CutMode, Fault, Plan, Step, Target};
use crate::runner::Options;
use crate::violation::Violation;
use crate::world::World;
use crate::world::actors::call_of;

/// A simulated cluster that only does what the caller requests. Every promise is checked after each
/// step.
///
/// ```
/// use quorate::api::PutRequest;
/// use quorate_testkit::calls::Request;
/// use quorate_testkit::{Faults, Options, Plan, manual, millis, secs};
///
/// let options = Options { members: Some(3), faults: Faults::none(), ..Options::default() };
/// let plan = Plan { operations: Vec::new(), ..Plan::from_seed(1, &options) };
/// manual(&plan, &options, |sim| {
///     let leader = loop {
///         sim.run_for(millis(100))?;
///         if let Some(leader) = sim.leader() {
///             break leader;
///         }
///     };
///     sim.isolate(leader);
///     sim.run_for(secs(5))?;
///     let follower = (leader + 1) % 3;
///     let put = sim.call(follower, Request::Write(PutRequest::new("k", "v").into()), secs(5))?;
///     sim.run_for(secs(5))?;
///     assert!(sim.outcome(put).is_some(), "the others elected a leader");
///     sim.mend();
///     sim.run_for(secs(5))
/// })?;
/// # Ok::<(), quorate_testkit::Violation>(())
/// ```
pub struct Manual<'a> {
    world: World<'a>,
    cuts: Vec<(usize, usize, CutMode)>,
}

impl std::fmt::Debug for Manual<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Manual").finish_non_exhaustive()
    }
}

/// Creates the cluster of a plan, with its faults and operations, and passes it to `body`.
///
/// # Errors
///
/// Returns the broken promise, or the error of `body`; also, with the checker `plan`, an error for
/// a plan that [`Plan::validate`] rejects.
pub fn manual<T>(
    plan: &Plan,
    options: &Options,
    body: impl FnOnce(&mut Manual<'_>) -> Result<T, Violation>,
) -> Result<T, Violation> {
    plan.validate().map_err(|error| Violation::new("plan", error.to_string()))?;
    let mut world = World::new(plan, options.sabotage, options.lines_max);
    world.open_all()?;
    world.begin_plan();
    body(&mut Manual { world, cuts: Vec::new() })
}

impl Manual<'_> {
    /// Returns the time since the beginning.
    pub fn now(&self) -> Instant {
        self.world.now()
    }

    /// Processes the next event; returns `false` if there is none.
    ///
    /// # Errors
    ///
    /// Returns the promise that it broke.
    pub fn step(&mut self) -> Result<bool, Violation> {
        self.world.step()
    }

    /// Processes all events that are due within this time.
    ///
    /// # Errors
    ///
    /// Returns the first broken promise.
    pub fn run_for(&mut self, time: Duration) -> Result<(), Violation> {
        let end = self.now() + time;
        while self.world.next_at().is_some_and(|at| at <= end) {
            self.world.step()?;
        }
        self.world.advance_to(end);
        Ok(())
    }

    /// Returns the state of a node's core; `None` while the node is down.
    pub fn probe(&self, node: usize) -> Option<Probe> {
        self.world.probe(node)
    }

    /// Returns the node that leads in the newest term, if it runs.
    pub fn leader(&self) -> Option<usize> {
        self.world.leader()
    }

    /// Makes a call as a client of a node; returns the number of the call.
    ///
    /// # Errors
    ///
    /// Returns the promise that the response broke, if there is an immediate response. The checker
    /// `call` refuses a query about users, the history of keys or the time of day.
    pub fn call(
        &mut self,
        node: usize,
        request: Request,
        timeout: Duration,
    ) -> Result<usize, Violation> {
        let is_recorded = request.is_recorded();
        let call = match request {
            Request::Write(command) => Call::Write(command.to_payload()),
            Request::Read(query) if is_recorded => call_of(query),
            Request::Read(query) => {
                return Err(Violation::new("call", format!("{query:?} cannot be called by hand")));
            }
        };
        self.world.call_by_hand(node, call, timeout)
    }

    /// Returns the outcome of a call; `None` while it is open. A call that failed without effect
    /// ends with [`Error::TimedOut`], whatever the cause.
    pub fn outcome(&self, call: usize) -> Option<Result<Response, Error>> {
        self.world.outcome(call)
    }

    /// Cuts the link from one node to another until [`Self::mend`].
    pub fn cut(&mut self, from: usize, to: usize) {
        self.cut_by(from, to, CutMode::Drop);
    }

    /// Holds back messages from one node to another until [`Self::mend`].
    pub fn hold(&mut self, from: usize, to: usize) {
        self.cut_by(from, to, CutMode::Hold);
    }

    fn cut_by(&mut self, from: usize, to: usize, mode: CutMode) {
        self.world.cut_link(from, to, mode);
        self.cuts.push((from, to, mode));
    }

    /// Isolates a node from all others until [`Self::mend`].
    pub fn isolate(&mut self, node: usize) {
        for other in (0..self.world.nodes()).filter(|other| *other != node) {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    /// Removes all cuts and holds made by hand; releases held messages.
    pub fn mend(&mut self) {
        for (from, to, mode) in std::mem::take(&mut self.cuts) {
            self.world.mend_link(from, to, mode);
        }
    }

    /// Turns a node off for this long. Unsynced bytes may be lost, depending on the seed.
    ///
    /// # Errors
    ///
    /// Returns the broken promise.
    pub fn crash(&mut self, node: usize, down: Duration) -> Result<(), Violation> {
        self.world.begin_fault(&Fault::Crash { target: Target::Member(node), down })
    }

    /// Turns a node off when it next reaches this step.
    ///
    /// # Errors
    ///
    /// Returns the broken promise.
    pub fn crash_at(&mut self, node: usize, step: Step, down: Duration) -> Result<(), Violation> {
        self.world.begin_fault(&Fault::CrashAt { target: Target::Member(node), step, down })
    }

    /// Pauses a node for this long.
    ///
    /// # Errors
    ///
    /// Returns the broken promise.
    pub fn pause(&mut self, node: usize, lasting: Duration) -> Result<(), Violation> {
        let target = Target::Member(node);
        self.world.begin_fault(&Fault::Pause { target, lasting, frozen: false })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_plan_is_rejected() {
        let options = Options::default();
        let mut plan = Plan::from_seed(1, &options);
        plan.clocks.clear();
        let refused = manual(&plan, &options, |_| Ok(())).expect_err("it has no clocks");
        assert_eq!(refused.checker, "plan");
    }

    #[test]
    fn a_query_without_a_call_is_rejected() {
        let options = Options::default();
        let request = Request::Read(crate::calls::Query::TimeOfDay);
        let call = |sim: &mut Manual<'_>| sim.call(0, request, Duration::from_secs(1));
        let refused = manual(&Plan::from_seed(1, &options), &options, call).expect_err("no call");
        assert_eq!(refused.checker, "call");
    }
}
