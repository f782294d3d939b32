//! The events of a history.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The calls of clients, in the order in which they happened.
#[derive(Clone, Debug, Default)]
pub struct History {
    events: Vec<HistoryEvent>,
    /// Line number of each event; empty if the events were not read from text.
    lines: Vec<usize>,
}

/// The start or the end of a call.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HistoryEvent {
    /// Its number, larger than those before it.
    pub index: u64,
    /// Nanoseconds since the history began; zero if the time is unknown. The order of events is
    /// given by their positions, not by this time.
    #[serde(default)]
    pub time: u64,
    /// The calling process. A process makes one call at a time.
    pub process: u64,
    /// Whether the call begins, or how it ended.
    #[serde(rename = "type")]
    pub kind: Kind,
    /// The called function, such as `read`.
    #[serde(rename = "f")]
    pub function: String,
    /// The arguments of the call, or its result.
    #[serde(default)]
    pub value: Value,
    /// The called object, if there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Why the call failed or has an unknown outcome.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Whether a call begins, or how it ended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The call begins.
    Invoke,
    /// The call succeeded.
    Ok,
    /// The call had no effect and never will have.
    Fail,
    /// It is unknown whether the call had or will have an effect.
    Info,
}

impl Kind {
    /// Every kind.
    pub const ALL: [Self; 4] = [Self::Invoke, Self::Ok, Self::Fail, Self::Info];

    /// Returns the name that all formats use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Invoke => "invoke",
            Self::Ok => "ok",
            Self::Fail => "fail",
            Self::Info => "info",
        }
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl HistoryEvent {
    /// Creates an event without a time, which gets its number from [`History::push`].
    pub fn new(process: u64, kind: Kind, function: impl Into<String>, value: Value) -> Self {
        let function = function.into();
        Self { index: 0, time: 0, process, kind, function, value, key: None, error: None }
    }
}

impl History {
    /// Creates a history without events.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an event and numbers it; returns its number.
    pub fn push(&mut self, event: HistoryEvent) -> u64 {
        let index = self.events.last().map_or(0, |last| last.index + 1);
        self.events.push(HistoryEvent { index, ..event });
        index
    }

    /// Returns the events, oldest first.
    pub fn events(&self) -> &[HistoryEvent] {
        &self.events
    }

    /// Returns the line of the event at this position; `None` if it was not read from text.
    pub fn line(&self, position: usize) -> Option<usize> {
        self.lines.get(position).copied()
    }

    /// Adds an event that was read at a line.
    pub(super) fn push_read(&mut self, event: HistoryEvent, line: usize) {
        self.events.push(event);
        self.lines.push(line);
    }

    /// Returns the number for an event that contains none.
    pub(super) fn next_index(&self) -> u64 {
        self.events.last().map_or(0, |last| last.index.saturating_add(1))
    }
}

/// Histories are equal if their events are, wherever they were read.
impl PartialEq for History {
    fn eq(&self, other: &Self) -> bool {
        self.events == other.events
    }
}

impl Eq for History {}

impl FromIterator<HistoryEvent> for History {
    /// Keeps the numbers of the events.
    fn from_iter<T: IntoIterator<Item = HistoryEvent>>(events: T) -> Self {
        Self { events: events.into_iter().collect(), lines: Vec::new() }
    }
}
