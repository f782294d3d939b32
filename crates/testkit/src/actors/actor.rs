//! The handle that application code gets in a test, and the errors that it returns.

use std::cell::Cell;
use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::panic::Location;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate::error::KvError;
use quorate::recipes::RecipeError;
use quorate::{Client, Error};
use quorate_types::Instant;

use super::record::HistoryLog;
use crate::rng::{Purpose, Stream};

/// Environment of actors: simulated members or live ones.
pub(crate) trait ActorEnv: Send + Sync {
    /// Returns a client of a member; waits until the member runs.
    fn client(&self, node: usize, timeout: Duration) -> Client;
    fn now(&self) -> Instant;
    fn sleep(&self, duration: Duration);
    fn faults_over(&self) -> bool;
    /// Polls on this actor's thread until the result is ready.
    fn block_on(&self, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>);
    fn space(&self) -> QuotaUsage {
        QuotaUsage::default()
    }
    fn is_remote(&self) -> bool {
        false
    }
}

/// The quota of a member and the bytes in use; both are 0 without a quota.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct QuotaUsage {
    pub(crate) size: u64,
    pub(crate) quota: u64,
}

/// One of the actors of a [`Sim`](crate::Sim): a thread of ordinary, blocking application code.
///
/// Only one actor runs at a time, and it yields only where it waits: for a response, in
/// [`Self::sleep`], in [`Self::db`]. Waiting for anything else (a lock held by another actor, a
/// channel, a socket) blocks the simulation, which then fails and reports it.
pub struct Actor {
    scene: Arc<dyn ActorEnv>,
    notebook: Arc<HistoryLog>,
    number: usize,
    node: usize,
    nodes: usize,
    seed: u64,
    drawn: Cell<u64>,
    /// Makes the handles that this actor uses.
    handle: Cell<fn(Client) -> Client>,
}

impl Actor {
    pub(crate) fn new(
        scene: Arc<dyn ActorEnv>,
        notebook: Arc<HistoryLog>,
        number: usize,
        nodes: usize,
        seed: u64,
    ) -> Self {
        let handle: Cell<fn(Client) -> Client> = Cell::new(|db| db);
        let drawn = Cell::new(0);
        Self { scene, notebook, number, node: number % nodes, nodes, seed, drawn, handle }
    }

    /// Passes all further clients of this actor through `handle`, for example into a namespace.
    pub(crate) fn through(&self, handle: fn(Client) -> Client) -> &Self {
        self.handle.set(handle);
        self
    }

    /// Returns [`Self::note`] as a function that a handler can own.
    pub(crate) fn noting(&self) -> impl Fn(&str, String) + Send + Sync + use<> {
        let scene = self.scene.clone();
        let notebook = self.notebook.clone();
        let number = self.number;
        move |name, value| notebook.note(scene.now(), number, name.to_owned(), value)
    }

    pub(crate) fn space(&self) -> QuotaUsage {
        self.scene.space()
    }

    pub(crate) fn is_remote(&self) -> bool {
        self.scene.is_remote()
    }

    /// Returns the number of this actor, from 0.
    pub fn number(&self) -> usize {
        self.number
    }

    /// Returns the node that this application runs on, from 0; actors are assigned to nodes in
    /// turn.
    pub fn node(&self) -> usize {
        self.node
    }

    /// Returns the number of nodes.
    pub fn nodes(&self) -> usize {
        self.nodes
    }

    /// Returns a client of this actor's node in its present incarnation; waits while the node is
    /// down. After a crash of the node, calls on the old client fail with [`Error::Stopped`].
    pub fn db(&self) -> Client {
        self.db_of(self.node)
    }

    /// Returns a client of another node.
    ///
    /// # Panics
    ///
    /// Panics if there is no such node.
    pub fn db_of(&self, node: usize) -> Client {
        assert!(node < self.nodes, "node {node} of {}", self.nodes);
        self.handle.get()(self.scene.client(node, REQUEST_TIMEOUT))
    }

    /// Returns the time since the run began.
    pub fn now(&self) -> Instant {
        self.scene.now()
    }

    /// Sleeps for a duration of virtual time.
    pub fn sleep(&self, duration: Duration) {
        self.scene.sleep(duration);
    }

    /// Returns a random number from a range, determined by the seed; 0 from an empty one.
    pub fn random(&self, range: Range<u64>) -> u64 {
        self.drawn.set(self.drawn.get() + 1);
        let entity = self.number as u64;
        let mut stream = Stream::new(self.seed, Purpose::Actor, entity, self.drawn.get());
        range.start + stream.below(range.end.saturating_sub(range.start))
    }

    /// Runs a future on this thread, in virtual time: for asynchronous application code.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        let mut future = std::pin::pin!(future);
        let mut output = None;
        self.scene.block_on(&mut |context| {
            future.as_mut().poll(context).map(|value| output = Some(value))
        });
        output.expect("it was polled until it was ready")
    }

    /// Records a value for the check at the end.
    pub fn note(&self, name: impl Into<String>, value: impl fmt::Display) {
        self.notebook.note(self.now(), self.number, name.into(), value.to_string());
    }

    /// Returns whether faults are over and everything is healed: for actors that continue until
    /// then.
    pub fn faults_over(&self) -> bool {
        self.scene.faults_over()
    }

    /// Returns whether an error reports the end of a lease that a fault can explain. It cannot if
    /// the lease never existed, or if the actor has revoked it since it `begun` to run.
    pub(crate) fn is_loss(&self, error: &ActorError, begun: Instant) -> bool {
        match error {
            ActorError::Request(Error::Recipe(
                RecipeError::NotLeader { .. }
                | RecipeError::ClaimLost { .. }
                | RecipeError::RequirementFailed { .. },
            )) => true,
            ActorError::Request(
                Error::Refused(KvError::LeaseNotFound { lease })
                | Error::Recipe(
                    RecipeError::SessionLost { lease } | RecipeError::TakenOver { lease, .. },
                ),
            ) => {
                self.notebook.was_granted(*lease)
                    && !self.notebook.has_revoked(self.number, *lease, begun)
            }
            _ => false,
        }
    }
}

impl fmt::Debug for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Actor({} on node {})", self.number, self.node)
    }
}

/// Reason why application code or a check in a [`Sim`](crate::Sim) ended early.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ActorError {
    /// A request failed, as requests do under faults. An actor that ends with an error caused by
    /// faults only (retryable, unknown outcome, stopped, a lost session or lease) is restarted, as
    /// a supervised process would be.
    #[error("a request failed: {0}")]
    Request(Error),
    /// A condition does not hold; created by [`ensure!`](crate::ensure).
    #[error("{detail}")]
    Broken {
        /// Description of the problem.
        detail: String,
        /// Source location of the check.
        location: &'static Location<'static>,
    },
}

impl ActorError {
    /// Creates an error for a problem that the caller found.
    #[track_caller]
    pub fn broken(detail: impl Into<String>) -> Self {
        Self::Broken { detail: detail.into(), location: Location::caller() }
    }

    /// Returns the source location of a condition that did not hold.
    pub(crate) fn location(&self) -> Option<&'static Location<'static>> {
        match self {
            Self::Request(_) => None,
            Self::Broken { location, .. } => Some(location),
        }
    }

    /// Returns whether the error is caused by faults only.
    pub(crate) fn is_fault(&self) -> bool {
        self.is_retryable() || self.is_outcome_unknown()
    }

    /// Returns whether a request has failed that may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Request(cause) if cause.is_retryable())
    }

    /// Returns whether a request has failed that may have been carried out.
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::Request(cause) if cause.is_outcome_unknown())
    }
}

impl From<Error> for ActorError {
    fn from(error: Error) -> Self {
        Self::Request(error)
    }
}

/// Returns from an actor or a check with a [`ActorError`] unless a condition holds.
///
/// ```
/// use quorate_testkit::{ActorError, ensure};
/// fn check(count: u32) -> Result<(), ActorError> {
///     ensure!(count < 3, "{count} are too many");
///     Ok(())
/// }
/// assert!(check(2).is_ok());
/// assert_eq!(check(3).unwrap_err().to_string(), "3 are too many");
/// ```
#[macro_export]
macro_rules! ensure {
    ($condition:expr, $($text:tt)+) => {
        if !$condition {
            let text = ::std::format!($($text)+);
            return ::core::result::Result::Err($crate::ActorError::broken(text));
        }
    };
}

/// Timeout of requests: long compared with an election, short compared with a run, so that actors
/// notice faults.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actor_error_is_classified_as_its_request() {
        let flags = |error: ActorError| (error.is_retryable(), error.is_outcome_unknown());
        assert_eq!(flags(Error::Overloaded.into()), (true, false));
        assert_eq!(flags(Error::OutcomeUnknown.into()), (true, true));
        assert_eq!(flags(ActorError::broken("wrong sum")), (false, false));
    }
}
