//! Models of common objects.

use std::fmt::Debug;
use std::hash::Hash;

use super::{Model, Step};

/// A value that can be read and written.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Register<V> {
    initial: V,
}

/// A call of a register.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum RegisterInput<V> {
    /// Reads the value.
    Read,
    /// Sets the value.
    Write(V),
}

/// The response of a register.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum RegisterOutput<V> {
    /// The value that was read.
    Value(V),
    /// The value was written.
    Done,
}

impl<V> Register<V> {
    /// Creates a register with this initial value.
    pub fn new(initial: V) -> Self {
        Self { initial }
    }
}

impl<V: Clone + Eq + Hash + Debug> Model for Register<V> {
    type Input = RegisterInput<V>;
    type Output = RegisterOutput<V>;
    type State = V;

    fn init(&self) -> V {
        self.initial.clone()
    }

    fn step(&self, state: &V, input: &Self::Input, output: Option<&Self::Output>) -> Step<V> {
        match (input, output) {
            (RegisterInput::Read, None) => Step::Same,
            (RegisterInput::Read, Some(RegisterOutput::Value(value))) => {
                Step::same_if(value == state)
            }
            (RegisterInput::Write(value), None | Some(RegisterOutput::Done)) => {
                Step::To(value.clone())
            }
            (RegisterInput::Read, Some(RegisterOutput::Done))
            | (RegisterInput::Write(_), Some(RegisterOutput::Value(_))) => Step::Refused,
        }
    }

    fn is_read(&self, input: &Self::Input, _: Option<&Self::Output>) -> bool {
        matches!(input, RegisterInput::Read)
    }

    fn may_follow(
        &self,
        state: &V,
        _: &Self::Input,
        output: Option<&Self::Output>,
        others: &[&Self::Input],
    ) -> bool {
        let Some(RegisterOutput::Value(read)) = output else { return true };
        let writes = |other: &&Self::Input| matches!(other, RegisterInput::Write(to) if to == read);
        read == state || others.iter().any(writes)
    }

    fn describe(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        let input = match input {
            RegisterInput::Read => "read".to_owned(),
            RegisterInput::Write(value) => format!("write {value:?}"),
        };
        match output {
            Some(RegisterOutput::Value(value)) => format!("{input} -> {value:?}"),
            Some(RegisterOutput::Done) => input,
            None => format!("{input} -> unknown"),
        }
    }
}

/// A value that can be read, written, and replaced by compare-and-set.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CasRegister<V> {
    initial: V,
    pub(crate) is_strict: bool,
}

/// A call of a register with compare-and-set.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum CasInput<V> {
    /// Reads the value.
    Read,
    /// Sets the value.
    Write(V),
    /// Sets the second value if the register holds the first one.
    Cas(V, V),
}

/// The response of a register with compare-and-set.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum CasOutput<V> {
    /// The value that was read.
    Value(V),
    /// The value was written or swapped.
    Done,
    /// The register did not hold the expected value.
    Differs,
}

impl<V> CasRegister<V> {
    /// Creates a register with this initial value.
    pub fn new(initial: V) -> Self {
        Self { initial, is_strict: false }
    }

    /// Makes the model stricter: a swap that failed without an error found another value than the
    /// expected one. Otherwise such a swap proves nothing, since it may have failed for any reason.
    #[must_use]
    pub fn strict(self) -> Self {
        Self { is_strict: true, ..self }
    }
}

impl<V: Clone + Eq + Hash + Debug> Model for CasRegister<V> {
    type Input = CasInput<V>;
    type Output = CasOutput<V>;
    type State = V;

    fn init(&self) -> V {
        self.initial.clone()
    }

    fn step(&self, state: &V, input: &Self::Input, output: Option<&Self::Output>) -> Step<V> {
        match (input, output) {
            (CasInput::Read, None) => Step::Same,
            (CasInput::Read, Some(CasOutput::Value(value))) => Step::same_if(value == state),
            (CasInput::Write(value), None | Some(CasOutput::Done)) => Step::To(value.clone()),
            (CasInput::Cas(expected, value), None) if expected == state => Step::To(value.clone()),
            (CasInput::Cas(_, _), None) => Step::Same,
            (CasInput::Cas(expected, value), Some(CasOutput::Done)) if expected == state => {
                Step::To(value.clone())
            }
            (CasInput::Cas(expected, _), Some(CasOutput::Differs)) => {
                Step::same_if(expected != state)
            }
            (CasInput::Read | CasInput::Write(_) | CasInput::Cas(_, _), Some(_)) => Step::Refused,
        }
    }

    fn is_read(&self, input: &Self::Input, output: Option<&Self::Output>) -> bool {
        matches!((input, output), (CasInput::Read, _) | (_, Some(CasOutput::Differs)))
    }

    fn may_follow(
        &self,
        state: &V,
        _: &Self::Input,
        output: Option<&Self::Output>,
        others: &[&Self::Input],
    ) -> bool {
        let Some(CasOutput::Value(read)) = output else { return true };
        read == state
            || others.iter().any(|other| match other {
                CasInput::Read => false,
                CasInput::Write(to) | CasInput::Cas(_, to) => to == read,
            })
    }

    fn describe(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        let input = match input {
            CasInput::Read => "read".to_owned(),
            CasInput::Write(value) => format!("write {value:?}"),
            CasInput::Cas(expected, value) => format!("cas {expected:?} to {value:?}"),
        };
        match output {
            Some(CasOutput::Value(value)) => format!("{input} -> {value:?}"),
            Some(CasOutput::Done) => input,
            Some(CasOutput::Differs) => format!("{input} -> differs"),
            None => format!("{input} -> unknown"),
        }
    }
}

/// A lock with one holder at a time. It does not check which process releases it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Mutex;

/// A call of a lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum MutexInput {
    /// Acquires the lock.
    Acquire,
    /// Releases the lock.
    Release,
}

impl Model for Mutex {
    type Input = MutexInput;
    /// A response carries no data.
    type Output = ();
    /// Whether it is held.
    type State = bool;

    fn init(&self) -> bool {
        false
    }

    fn step(&self, held: &bool, input: &MutexInput, _: Option<&()>) -> Step<bool> {
        match (input, held) {
            (MutexInput::Acquire, false) => Step::To(true),
            (MutexInput::Release, true) => Step::To(false),
            (MutexInput::Acquire, true) | (MutexInput::Release, false) => Step::Refused,
        }
    }

    fn describe(&self, input: &MutexInput, output: Option<&()>) -> String {
        let input = match input {
            MutexInput::Acquire => "acquire",
            MutexInput::Release => "release",
        };
        format!("{input}{}", if output.is_some() { "" } else { " -> unknown" })
    }

    fn describe_state(&self, held: &bool) -> String {
        if *held { "held".to_owned() } else { "free".to_owned() }
    }
}

/// One key of a store of texts; give each [`Operation`](super::Operation) its key. A missing key
/// reads as the empty text.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyValue;

/// A call on a key of the store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum KeyValueInput {
    /// Reads the value.
    Get,
    /// Sets the value.
    Put(String),
    /// Appends to the value.
    Append(String),
    /// Deletes the key.
    Delete,
}

/// The response for a key of the store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum KeyValueOutput {
    /// The value that was read.
    Value(String),
    /// The key was changed.
    Done,
}

impl Model for KeyValue {
    type Input = KeyValueInput;
    type Output = KeyValueOutput;
    type State = String;

    fn init(&self) -> String {
        String::new()
    }

    fn step(
        &self,
        state: &String,
        input: &KeyValueInput,
        output: Option<&KeyValueOutput>,
    ) -> Step<String> {
        match (input, output) {
            (KeyValueInput::Get, None) => Step::Same,
            (KeyValueInput::Get, Some(KeyValueOutput::Value(value))) => {
                Step::same_if(value == state)
            }
            (KeyValueInput::Get, Some(KeyValueOutput::Done))
            | (_, Some(KeyValueOutput::Value(_))) => Step::Refused,
            (KeyValueInput::Put(value), _) => Step::To(value.clone()),
            (KeyValueInput::Append(end), _) if end.is_empty() => Step::Same,
            (KeyValueInput::Append(end), _) => {
                let mut value = String::with_capacity(state.len() + end.len());
                value.push_str(state);
                value.push_str(end);
                Step::To(value)
            }
            (KeyValueInput::Delete, _) => Step::To(String::new()),
        }
    }

    fn is_read(&self, input: &KeyValueInput, _: Option<&KeyValueOutput>) -> bool {
        matches!(input, KeyValueInput::Get)
    }

    fn may_follow(
        &self,
        state: &String,
        _: &KeyValueInput,
        output: Option<&KeyValueOutput>,
        others: &[&KeyValueInput],
    ) -> bool {
        let Some(KeyValueOutput::Value(read)) = output else { return true };
        // Texts only grow, until one of these operations replaces them.
        read.starts_with(state.as_str())
            || others.iter().any(|other| match other {
                KeyValueInput::Get | KeyValueInput::Append(_) => false,
                KeyValueInput::Put(value) => read.starts_with(value.as_str()),
                KeyValueInput::Delete => true,
            })
    }

    fn state_size(&self, state: &String) -> usize {
        size_of::<String>() + state.capacity()
    }

    fn describe(&self, input: &KeyValueInput, output: Option<&KeyValueOutput>) -> String {
        let input = match input {
            KeyValueInput::Get => "get".to_owned(),
            KeyValueInput::Put(value) => format!("put {value:?}"),
            KeyValueInput::Append(value) => format!("append {value:?}"),
            KeyValueInput::Delete => "delete".to_owned(),
        };
        match output {
            Some(KeyValueOutput::Value(value)) => format!("{input} -> {value:?}"),
            Some(KeyValueOutput::Done) => input,
            None => format!("{input} -> unknown"),
        }
    }
}
