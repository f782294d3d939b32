//! Several registers that are read and written together.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::Hash;

use super::{Model, RegisterInput, RegisterOutput, Step};

/// Named registers, of which one call can read and write any number, in order and atomically.
///
/// ```
/// use quorate_linear::{Limits, MultiRegister, Operation, check};
/// use quorate_linear::{RegisterInput, RegisterOutput};
///
/// let read = |name: &str| (name.to_owned(), RegisterInput::Read);
/// let write = |name: &str, value| (name.to_owned(), RegisterInput::Write(value));
/// let both = Operation::called(1, 0, vec![write("x", 1), write("y", 1)])
///     .returned(9, vec![RegisterOutput::Done, RegisterOutput::Done]);
/// let half = Operation::called(2, 1, vec![read("x"), read("y")])
///     .returned(2, vec![RegisterOutput::Value(1), RegisterOutput::Value(0)]);
/// let verdict = check(&MultiRegister::new(0), &[both, half], &Limits::default());
/// assert!(!verdict.is_linearizable());
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MultiRegister<V> {
    initial: V,
}

impl<V> MultiRegister<V> {
    /// Creates registers that all have this initial value.
    pub fn new(initial: V) -> Self {
        Self { initial }
    }
}

impl<V: Clone + Eq + Hash + Debug> Model for MultiRegister<V> {
    type Input = Vec<(String, RegisterInput<V>)>;
    type Output = Vec<RegisterOutput<V>>;
    /// Registers with another value than the initial one.
    type State = BTreeMap<String, V>;

    fn init(&self) -> Self::State {
        BTreeMap::new()
    }

    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Step<Self::State> {
        let mut next = state.clone();
        for (position, (name, access)) in input.iter().enumerate() {
            let received = output.map(|output| output.get(position));
            let fits = match (access, received) {
                (_, None) | (RegisterInput::Write(_), Some(Some(RegisterOutput::Done))) => true,
                (RegisterInput::Read, Some(Some(RegisterOutput::Value(value)))) => {
                    value == next.get(name).unwrap_or(&self.initial)
                }
                (RegisterInput::Read | RegisterInput::Write(_), Some(_)) => false,
            };
            if !fits {
                return Step::Refused;
            }
            match access {
                RegisterInput::Read => {}
                RegisterInput::Write(value) if *value == self.initial => drop(next.remove(name)),
                RegisterInput::Write(value) => drop(next.insert(name.clone(), value.clone())),
            }
        }
        if next == *state { Step::Same } else { Step::To(next) }
    }

    fn is_read(&self, input: &Self::Input, _: Option<&Self::Output>) -> bool {
        input.iter().all(|(_, access)| matches!(access, RegisterInput::Read))
    }

    fn may_follow(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
        others: &[&Self::Input],
    ) -> bool {
        let writes = |name: &String, read: &V| {
            let mut accesses = others.iter().flat_map(|other| other.iter());
            accesses.any(|(other, access)| {
                other == name && matches!(access, RegisterInput::Write(to) if to == read)
            })
        };
        input.iter().zip(output.into_iter().flatten()).all(|((name, _), received)| match received {
            RegisterOutput::Value(read) => {
                read == state.get(name).unwrap_or(&self.initial) || writes(name, read)
            }
            RegisterOutput::Done => true,
        })
    }

    fn state_size(&self, state: &Self::State) -> usize {
        let names: usize = state.keys().map(String::capacity).sum();
        size_of::<Self::State>() + names + state.len() * size_of::<(String, V)>()
    }

    fn describe(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        let texts = input.iter().enumerate().map(|(position, (name, access))| {
            match (access, output.and_then(|output| output.get(position))) {
                (RegisterInput::Write(value), _) => format!("write {name} {value:?}"),
                (_, Some(RegisterOutput::Value(value))) => format!("read {name} -> {value:?}"),
                (RegisterInput::Read, _) => format!("read {name}"),
            }
        });
        let text = texts.collect::<Vec<_>>().join(", ");
        if output.is_some() { text } else { format!("{text} -> unknown") }
    }
}
