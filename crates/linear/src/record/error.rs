//! Errors of histories.

use std::fmt;

use super::Kind;

/// A history that cannot be read or interpreted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HistoryError {
    /// The line, from 1; `None` if the history was not read from text.
    pub line: Option<usize>,
    /// The column, from 1, where that helps.
    pub column: Option<usize>,
    /// The problem.
    pub problem: Problem,
}

/// A problem of a history.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Problem {
    /// The text has no known format.
    UnknownFormat,
    /// The text does not follow its format.
    Syntax(String),
    /// Values are nested too deep.
    TooDeep {
        /// The largest depth.
        depth_max: usize,
    },
    /// A field of an event is missing or invalid.
    Field {
        /// The field.
        name: &'static str,
        /// Its value, if it exists.
        found: Option<String>,
    },
    /// The number of an event is not larger than the previous one.
    Order {
        /// The number.
        index: u64,
        /// The previous number.
        before: u64,
    },
    /// A call ends that did not begin.
    EndWithoutCall {
        /// The process.
        process: u64,
        /// The kind of the event.
        kind: Kind,
    },
    /// A process makes a call before its earlier one has ended.
    CallInFlight {
        /// The process.
        process: u64,
    },
    /// A call ends with another function or key than it began with.
    EndOfAnother {
        /// The process.
        process: u64,
    },
    /// The model has no such call, or the call has no such value.
    NotOfModel(String),
}

impl HistoryError {
    pub(super) fn new(line: usize, problem: Problem) -> Self {
        Self { line: Some(line), column: None, problem }
    }

    /// Returns `false`: the same history fails again.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: reading a history changes nothing.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

impl fmt::Display for HistoryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.line, self.column) {
            (Some(line), Some(column)) => write!(f, "line {line}, column {column}: ")?,
            (Some(line), None) => write!(f, "line {line}: ")?,
            (None, _) => {}
        }
        self.problem.fmt(f)
    }
}

impl std::error::Error for HistoryError {}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownFormat => f.write_str("expected JSON lines, EDN or a log of Jepsen"),
            Self::Syntax(what) | Self::NotOfModel(what) => f.write_str(what),
            Self::TooDeep { depth_max } => write!(f, "values are nested deeper than {depth_max}"),
            Self::Field { name, found: Some(found) } => {
                write!(f, "the field `{name}` cannot be {found}")
            }
            Self::Field { name, found: None } => write!(f, "the field `{name}` is missing"),
            Self::Order { index, before } => {
                write!(f, "event {index} comes after event {before}")
            }
            Self::EndWithoutCall { process, kind } => {
                write!(f, "process {process} has no call that could end with `{kind}`")
            }
            Self::CallInFlight { process } => {
                write!(f, "process {process} makes a call before its earlier one has ended")
            }
            Self::EndOfAnother { process } => {
                write!(f, "process {process} ends another call than the one it began")
            }
        }
    }
}
