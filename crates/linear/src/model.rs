//! Sequential specifications of objects.

use std::fmt::Debug;
use std::hash::Hash;

/// A sequential object: the specification that concurrent calls are compared with.
///
/// ```
/// use quorate_linear::{Limits, Model, Operation, Step, check};
///
/// /// A counter: each call adds something and returns the sum.
/// struct Counter;
///
/// impl Model for Counter {
///     type Input = u64;
///     type Output = u64;
///     type State = u64;
///
///     fn init(&self) -> u64 {
///         0
///     }
///
///     fn step(&self, sum: &u64, added: &u64, returned: Option<&u64>) -> Step<u64> {
///         let next = sum + added;
///         match returned {
///             Some(returned) if *returned != next => Step::Refused,
///             _ => Step::To(next),
///         }
///     }
/// }
///
/// let twice_the_same = [
///     Operation::called(1, 0, 1).returned(5, 1),
///     Operation::called(2, 0, 1).returned(5, 1),
/// ];
/// assert!(!check(&Counter, &twice_the_same, &Limits::default()).is_linearizable());
/// ```
pub trait Model {
    /// The request of a caller.
    type Input: Eq + Hash + Debug;
    /// The response to a caller.
    type Output: Eq + Hash + Debug;
    /// The state of the object. The search keeps many of them, so small ones are checked fastest.
    type State: Eq + Hash + Debug;

    /// Returns the initial state.
    fn init(&self) -> Self::State;

    /// Applies a call with this response to a state. `None` as output stands for an unknown
    /// response; then the call is refused only if no response at all is possible.
    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Step<Self::State>;

    /// Returns whether a call with this response never changes any state. The search is much faster
    /// for such calls. If it returns `true` for a call that changes a state in
    /// [`step`](Self::step), the check panics.
    fn is_read(&self, _input: &Self::Input, _output: Option<&Self::Output>) -> bool {
        false
    }

    /// Returns whether a call with this response can still happen after this state, once some of
    /// the `others` happened in any order. The search is pruned where this returns `false`, so a
    /// wrong `false` makes the verdict wrong, while a wrong `true` only costs time. Only used for
    /// calls that [only read](Self::is_read).
    fn may_follow(
        &self,
        _state: &Self::State,
        _input: &Self::Input,
        _output: Option<&Self::Output>,
        _others: &[&Self::Input],
    ) -> bool {
        true
    }

    /// Returns the size of a state in bytes, including the data that it points to, for
    /// [`Limits::memory`].
    ///
    /// [`Limits::memory`]: super::Limits::memory
    fn state_size(&self, _state: &Self::State) -> usize {
        size_of::<Self::State>()
    }

    /// Returns the text of a call and its response for messages.
    fn describe(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        match output {
            Some(output) => format!("{input:?} -> {output:?}"),
            None => format!("{input:?} -> unknown"),
        }
    }

    /// Returns the text of a state for messages.
    fn describe_state(&self, state: &Self::State) -> String {
        format!("{state:?}")
    }
}

/// The effect of an operation on a state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step<State> {
    /// The operation is impossible in this state.
    Refused,
    /// The operation is possible and changes nothing.
    Same,
    /// The operation is possible and leads to this state.
    To(State),
}

impl<State> Step<State> {
    /// Returns [`Step::Same`] if the operation is possible, else [`Step::Refused`].
    pub fn same_if(possible: bool) -> Self {
        if possible { Self::Same } else { Self::Refused }
    }
}
