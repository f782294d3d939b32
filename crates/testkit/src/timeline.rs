//! The events of a run for people: as data, as a few lines of text, and as an HTML page.
//!
//! A [`Timeline`] is plain data. The simulator records one during a run if
//! [`Options::timeline`](crate::Options::timeline) is set; other programs can build one by hand.

pub(crate) mod calls;
mod difference;
mod html;
mod recorder;
mod text;
pub(crate) mod words;

use std::collections::BTreeMap;

use crate::violation::Violation;
use quorate_types::Instant;
use serde::{Deserialize, Serialize};

pub(crate) use self::calls::{describe_call, describe_record, describe_result};
pub(crate) use self::difference::difference;
pub(crate) use self::recorder::TimelineWriter;

/// The events of a run. All times are nanoseconds of virtual time since its beginning.
///
/// ```
/// use quorate_testkit::{Options, run_seed};
/// let options = Options { timeline: true, ..Options::default() };
/// let report = run_seed(1, &options)?;
/// let timeline = report.timeline.expect("it was asked for");
/// assert!(timeline.to_text().lines().count() <= 30);
/// assert!(timeline.to_html().starts_with("<!DOCTYPE html>"));
/// # Ok::<(), Box<quorate_testkit::Failure>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Timeline {
    /// Seed that the plan was created from.
    pub seed: u64,
    /// Number of members of the cluster; they are numbered from 1.
    pub members: u64,
    /// End of the run.
    pub end: u64,
    /// Time when all faults were healed, if the run came that far.
    pub healed: Option<u64>,
    /// States of the members, ordered by member and time.
    pub states: Vec<StateSpan>,
    /// Single events of members, ordered by time.
    pub marks: Vec<Mark>,
    /// Faults, ordered by their start.
    pub faults: Vec<FaultSpan>,
    /// Cuts of the network, ordered by their start.
    pub cuts: Vec<CutSpan>,
    /// Calls of clients, ordered by their start.
    pub calls: Vec<CallSpan>,
    /// The broken promise, if there is one.
    pub violation: Option<Broken>,
    /// Further facts for the head of the page, by name.
    pub facts: BTreeMap<String, String>,
    /// In a test of services, the names of the machines. They are numbered as members are.
    #[serde(default)]
    pub names: Vec<String>,
    /// The `tracing` events of those machines, ordered by time.
    #[serde(default)]
    pub logs: Vec<LogLine>,
    /// The events that are related to the violation, as positions in the calls and then the logs.
    #[serde(default)]
    pub(crate) related: Vec<usize>,
    /// The keys and ids that the violation names. A line that is too long keeps them.
    #[serde(default)]
    pub(crate) focus: Vec<String>,
    /// The calls that services have made to the store. They are not among `calls`.
    #[serde(default)]
    pub(crate) store_calls: CallCounts,
}

/// Numbers of calls by their outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct CallCounts {
    pub(crate) done: usize,
    pub(crate) failed: usize,
    pub(crate) unknown: usize,
}

/// A `tracing` event or a note of a machine.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LogLine {
    /// The machine.
    pub member: u64,
    /// The time.
    pub at: u64,
    /// Its level, spans, target and fields.
    pub text: String,
}

/// A state of a member during some time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StateSpan {
    /// The member.
    pub member: u64,
    /// The state.
    pub kind: StateKind,
    /// Its term, for roles; otherwise 0.
    pub term: u64,
    /// Start time.
    pub from: u64,
    /// End time.
    pub to: u64,
}

/// Kinds of states of a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StateKind {
    /// It follows a leader, or waits for one.
    Follower,
    /// It requests votes.
    Candidate,
    /// It leads.
    Leader,
    /// It does not run.
    Down,
    /// It is paused.
    Paused,
    /// Its threads run slowly.
    Slow,
}

/// A single event of a member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mark {
    /// The member.
    pub member: u64,
    /// The time.
    pub at: u64,
    /// Kind of the event.
    pub kind: MarkKind,
    /// Description of the event.
    pub text: String,
}

/// Kinds of marks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MarkKind {
    /// It was opened.
    Opened,
    /// It lost power.
    Crashed,
    /// It stopped itself.
    Stopped,
    /// It sends a snapshot, or one replaced its state.
    Snapshot,
    /// It voted for another member.
    Vote,
    /// Old revisions were compacted, or removed by garbage collection.
    Compaction,
}

/// A fault.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FaultSpan {
    /// Start time.
    pub from: u64,
    /// End time; `None` for a fault without a duration.
    pub to: Option<u64>,
    /// Description of the fault.
    pub text: String,
}

/// Links that were cut for some time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CutSpan {
    /// Start time.
    pub from: u64,
    /// End time.
    pub to: u64,
    /// The links, each from one member to another.
    pub links: Vec<(u64, u64)>,
    /// Whether messages were held back until the end, instead of being lost.
    pub hold: bool,
    /// Short description of the separated members.
    pub text: String,
}

/// A call of a client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CallSpan {
    /// The called member.
    pub member: u64,
    /// Start time.
    pub from: u64,
    /// End time; `None` if it never ended.
    pub to: Option<u64>,
    /// Outcome of the call.
    pub outcome: Outcome,
    /// Description of the request.
    pub request: String,
    /// Description of the response.
    pub result: String,
    /// Whether the violation is about this call, possibly among others.
    pub involved: bool,
    /// Whether the simulator made the call itself, to check whether the cluster recovers.
    pub probe: bool,
}

/// Outcome of a call.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// It returned a result.
    Done,
    /// It had no effect.
    Failed,
    /// Its outcome is unknown.
    Unknown,
    /// It had not ended when the run did.
    Open,
}

/// A broken promise.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Broken {
    /// Time of its detection.
    pub at: u64,
    /// Description in one line.
    pub headline: String,
    /// The checker that found it.
    pub checker: String,
    /// Details of the finding.
    pub detail: String,
}

impl LogLine {
    pub(crate) fn is_of_member(&self) -> bool {
        !self.is_of_store() && (self.text.contains(" quorate") || self.text.contains(" raft"))
    }

    /// Returns whether it is a call of the store, or a change of a key.
    pub(crate) fn is_of_store(&self) -> bool {
        ["store: ", "store at ", "revision "].iter().any(|start| self.text.starts_with(start))
    }
}

impl Timeline {
    /// Returns this timeline with a violation at its end.
    pub(crate) fn broken_by(mut self: Box<Self>, violation: &Violation) -> Box<Self> {
        let checker = violation.checker.to_owned();
        let detail = violation.detail.clone();
        let at = self.end;
        let headline = violation.headline().to_owned();
        self.violation = Some(Broken { at, headline, checker, detail });
        for call in &violation.calls {
            if let Some(span) = self.calls.get_mut(*call) {
                span.involved = true;
            }
        }
        self
    }

    /// Returns the timeline as plain text: the violation, and the events that explain most about
    /// it.
    ///
    /// The text has at most 30 lines of at most 140 columns, each ended by a line feed.
    pub fn to_text(&self) -> String {
        text::render(self, text::SUMMARY)
    }

    /// Does the same with room for the histories of keys.
    #[cfg(feature = "tokio")]
    pub(crate) fn to_report(&self) -> String {
        let lines = text::SUMMARY.lines.max(self.related.len() + text::REPORT.lines);
        text::render(self, text::TextSize { lines, ..text::REPORT })
    }

    /// Returns all events as plain text, one in each line.
    pub fn to_full_text(&self) -> String {
        text::render_all(self)
    }

    pub(crate) fn name_of(&self, member: u64) -> String {
        let name = self.names.get((member as usize).wrapping_sub(1));
        name.cloned().unwrap_or_else(|| format!("member {member}"))
    }

    /// Returns the timeline as one self-contained HTML page.
    pub fn to_html(&self) -> String {
        html::render(self)
    }

    /// Returns the best known time of the violation: the end of the last call that it is about, or
    /// the time of its detection.
    pub(crate) fn violated_at(&self) -> Option<u64> {
        let noticed = self.violation.as_ref()?.at;
        let involved = self.calls.iter().filter(|call| call.involved);
        Some(involved.filter_map(|call| call.to).max().unwrap_or(noticed))
    }
}

/// Returns a time in seconds, formatted for texts.
fn seconds(nanos: u64) -> String {
    format!("{}.{:06}", nanos / 1_000_000_000, nanos / 1_000 % 1_000_000)
}

/// Returns a point in time in nanoseconds.
fn number(at: Instant) -> u64 {
    at.as_nanos()
}
