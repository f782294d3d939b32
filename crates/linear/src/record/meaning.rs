//! The meaning of events for a model.

use std::fmt;

use serde_json::Value;

use super::{HistoryEvent, Kind};
use crate::{
    CasInput, CasOutput, CasRegister, KeyValue, KeyValueInput, KeyValueOutput, Model,
    MultiRegister, Mutex, MutexInput, Register, RegisterInput, RegisterOutput,
};

/// A model with calls that can be recorded as events and read back.
pub trait Recorded: Model {
    /// Returns the call that an event of kind [`Kind::Invoke`] begins.
    ///
    /// # Errors
    ///
    /// Returns a description if the model has no such function or value.
    fn input(&self, event: &HistoryEvent) -> Result<Self::Input, String>;

    /// Returns the meaning of an event of kind [`Kind::Ok`] or [`Kind::Fail`] for the call that it
    /// ends.
    ///
    /// # Errors
    ///
    /// Returns a description if the call cannot have such a value.
    fn meaning(
        &self,
        input: &Self::Input,
        event: &HistoryEvent,
    ) -> Result<Meaning<Self::Output>, String>;
}

/// The meaning of the end of a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Meaning<Output> {
    /// The call returned this output.
    Answer(Output),
    /// The call never had an effect and observed nothing, as if it had not been made.
    NoEffect,
    /// The outcome is unknown.
    Unknown,
}

/// Any value of an event, for registers that are read from histories. The default is null, which
/// stands for no value.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Json(pub Value);

impl fmt::Debug for Json {
    /// Returns the value as JSON.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// Supports the functions `read` and `write`. A failed read observed nothing, a failed write wrote
/// nothing.
impl Recorded for Register<Json> {
    fn input(&self, event: &HistoryEvent) -> Result<RegisterInput<Json>, String> {
        match event.function.as_str() {
            "read" => Ok(RegisterInput::Read),
            "write" => Ok(RegisterInput::Write(Json(event.value.clone()))),
            _ => Err(unknown_function(event, "read and write")),
        }
    }

    fn meaning(
        &self,
        input: &RegisterInput<Json>,
        event: &HistoryEvent,
    ) -> Result<Meaning<RegisterOutput<Json>>, String> {
        Ok(match (event.kind, input) {
            (Kind::Ok, RegisterInput::Read) => {
                Meaning::Answer(RegisterOutput::Value(Json(event.value.clone())))
            }
            (Kind::Ok, RegisterInput::Write(_)) => Meaning::Answer(RegisterOutput::Done),
            _ => Meaning::NoEffect,
        })
    }
}

/// Supports the functions `read`, `write`, and `cas` with the pair of the expected and the new
/// value. A failed `cas` had no effect; [`CasRegister::strict`] determines what else it proves.
impl Recorded for CasRegister<Json> {
    fn input(&self, event: &HistoryEvent) -> Result<CasInput<Json>, String> {
        match (event.function.as_str(), &event.value) {
            ("read", _) => Ok(CasInput::Read),
            ("write", value) => Ok(CasInput::Write(Json(value.clone()))),
            ("cas", Value::Array(values)) if values.len() == 2 => {
                Ok(CasInput::Cas(Json(values[0].clone()), Json(values[1].clone())))
            }
            ("cas", value) => Err(format!("a cas needs a pair of values, not {value}")),
            _ => Err(unknown_function(event, "read, write and cas")),
        }
    }

    fn meaning(
        &self,
        input: &CasInput<Json>,
        event: &HistoryEvent,
    ) -> Result<Meaning<CasOutput<Json>>, String> {
        // Early logs of Jepsen have the error in the position of the value.
        let has_error = event.error.is_some() || event.value.is_string();
        Ok(match (event.kind, input) {
            (Kind::Ok, CasInput::Read) => {
                Meaning::Answer(CasOutput::Value(Json(event.value.clone())))
            }
            (Kind::Ok, CasInput::Write(_) | CasInput::Cas(_, _)) => {
                Meaning::Answer(CasOutput::Done)
            }
            (_, CasInput::Cas(_, _)) if self.is_strict && !has_error => {
                Meaning::Answer(CasOutput::Differs)
            }
            _ => Meaning::NoEffect,
        })
    }
}

/// Supports the functions `get`, `put`, `append` and `delete` on texts. A missing key reads as null
/// or as the empty text.
impl Recorded for KeyValue {
    fn input(&self, event: &HistoryEvent) -> Result<KeyValueInput, String> {
        match (event.function.as_str(), &event.value) {
            ("get", _) => Ok(KeyValueInput::Get),
            ("delete", _) => Ok(KeyValueInput::Delete),
            ("put", Value::String(text)) => Ok(KeyValueInput::Put(text.clone())),
            ("append", Value::String(text)) => Ok(KeyValueInput::Append(text.clone())),
            (function @ ("put" | "append"), value) => {
                Err(format!("a value to {function} must be a text, not {value}"))
            }
            _ => Err(unknown_function(event, "get, put, append and delete")),
        }
    }

    fn meaning(
        &self,
        input: &KeyValueInput,
        event: &HistoryEvent,
    ) -> Result<Meaning<KeyValueOutput>, String> {
        if event.kind != Kind::Ok {
            return Ok(Meaning::NoEffect);
        }
        match (input, &event.value) {
            (KeyValueInput::Get, Value::String(text)) => {
                Ok(Meaning::Answer(KeyValueOutput::Value(text.clone())))
            }
            (KeyValueInput::Get, Value::Null) => {
                Ok(Meaning::Answer(KeyValueOutput::Value(String::new())))
            }
            (KeyValueInput::Get, value) => Err(format!("a get cannot return {value}")),
            _ => Ok(Meaning::Answer(KeyValueOutput::Done)),
        }
    }
}

/// Supports the functions `acquire` and `release`. A failed call changed nothing.
impl Recorded for Mutex {
    fn input(&self, event: &HistoryEvent) -> Result<MutexInput, String> {
        match event.function.as_str() {
            "acquire" => Ok(MutexInput::Acquire),
            "release" => Ok(MutexInput::Release),
            _ => Err(unknown_function(event, "acquire and release")),
        }
    }

    fn meaning(&self, _: &MutexInput, event: &HistoryEvent) -> Result<Meaning<()>, String> {
        Ok(if event.kind == Kind::Ok { Meaning::Answer(()) } else { Meaning::NoEffect })
    }
}

/// Supports the function `txn` with a list of reads and writes: `[:read :x nil]`, `[:write :y 2]`,
/// or with `:r` and `:w`. The result has the same list, with the values that were read.
impl Recorded for MultiRegister<Json> {
    fn input(&self, event: &HistoryEvent) -> Result<Vec<(String, RegisterInput<Json>)>, String> {
        if event.function != "txn" {
            return Err(unknown_function(event, "txn"));
        }
        let parts = accesses(&event.value)?.into_iter().map(|(writes, name, value)| {
            let access = match writes {
                true => RegisterInput::Write(Json(value.clone())),
                false => RegisterInput::Read,
            };
            (name, access)
        });
        Ok(parts.collect())
    }

    fn meaning(
        &self,
        input: &Vec<(String, RegisterInput<Json>)>,
        event: &HistoryEvent,
    ) -> Result<Meaning<Vec<RegisterOutput<Json>>>, String> {
        if event.kind != Kind::Ok {
            return Ok(Meaning::NoEffect);
        }
        let received = accesses(&event.value)?;
        let same = |((name, access), (writes, other, _)): (&(String, _), &(bool, String, _))| {
            name == other && matches!(access, RegisterInput::Write(_)) == *writes
        };
        if input.len() != received.len() || !input.iter().zip(&received).all(same) {
            return Err(format!("the response {} belongs to another txn", event.value));
        }
        let response = received.into_iter().map(|(writes, _, value)| match writes {
            true => RegisterOutput::Done,
            false => RegisterOutput::Value(Json(value.clone())),
        });
        Ok(Meaning::Answer(response.collect()))
    }
}

/// Returns the operations of a transaction: whether each writes, the name of the register, and the
/// value.
fn accesses(txn: &Value) -> Result<Vec<(bool, String, &Value)>, String> {
    let parts = txn.as_array().and_then(|parts| parts.iter().map(access).collect());
    parts.ok_or_else(|| format!("a txn is a list like [[:read :x nil] [:write :y 1]], not {txn}"))
}

fn access(part: &Value) -> Option<(bool, String, &Value)> {
    let text = |value: &Value| match value {
        Value::String(text) => text.strip_prefix(':').unwrap_or(text).to_owned(),
        other => other.to_string(),
    };
    let [function, name, value] = part.as_array()?.as_slice() else { return None };
    match text(function).as_str() {
        "read" | "r" => Some((false, text(name), value)),
        "write" | "w" => Some((true, text(name), value)),
        _ => None,
    }
}

fn unknown_function(event: &HistoryEvent, known: &str) -> String {
    format!("there is no function {:?}, only {known}", event.function)
}
