//! Checks transactions over several keys, by the method of Elle (Kingsbury and Alvaro, 2020).
//!
//! Each key holds a list. A transaction appends numbers that are unique for their key, and reads
//! whole lists. A list shows the order of its writes, so the dependencies between transactions are
//! known without a search. A cycle among them is one of the anomalies that Adya (1999) defined.
//!
//! ```
//! use quorate_linear::Operation;
//! use quorate_linear::list_append::{AnomalyKind, Isolation, ListOp, ListOutcome, check};
//!
//! // Write skew: each one misses the write of the other.
//! let history = [(1, 2), (2, 1)].map(|(read, key)| {
//!     let ops = vec![ListOp::Read { key: read }, ListOp::Append { key, value: 7 }];
//!     Operation::called(key, 0, ops).returned(9, ListOutcome::Committed(vec![vec![]]))
//! });
//! assert!(check(&history, Isolation::ReadCommitted).is_ok());
//! assert_eq!(check(&history, Isolation::Serializable).unwrap_err().kind, AnomalyKind::G2);
//! ```

mod dependencies;
mod graph;

use std::fmt;

use serde::{Deserialize, Serialize};

use self::graph::{Dependency, Edge};
use crate::Operation;

/// A step of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ListOp {
    /// Adds a number at the end of a list.
    Append {
        /// The list.
        key: u64,
        /// No other step of the history appends it to this list.
        value: u64,
    },
    /// Reads a list, with the transaction's own earlier appends. All lists begin empty.
    Read {
        /// The list.
        key: u64,
    },
}

/// How a transaction has ended.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ListOutcome {
    /// It took effect, and its reads found these lists.
    Committed(Vec<Vec<u64>>),
    /// It had no effect.
    Aborted,
}

/// A transaction. Without an outcome it may have committed.
pub type Transaction = Operation<Vec<ListOp>, ListOutcome>;

/// What a store promises. Each level includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Isolation {
    /// There is no G0 and no G1.
    ReadCommitted,
    /// There is no G-single and no G2, so the transactions have a serial order.
    Serializable,
    /// In that order, a transaction follows all that had ended when it began.
    StrictSerializable,
}

/// The kinds of anomalies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum AnomalyKind {
    /// The test appends a number twice, or reports a wrong count of lists.
    InvalidHistory,
    /// A list has a number twice, or one that no transaction has appended.
    InvalidList,
    /// A read disagrees with the appends of its own transaction.
    Internal,
    /// Of two reads of a list, neither is a prefix of the other.
    IncompatibleOrder,
    /// A cycle of writes.
    G0,
    /// A read of an aborted write.
    G1a,
    /// A read of only some of a transaction's writes to a list.
    G1b,
    /// A cycle of writes, and of reads that saw writes.
    G1c,
    /// A cycle with one read that missed a write, such as a read skew or a lost update.
    GSingle,
    /// A cycle with several such reads, such as a write skew.
    G2,
    /// A cycle that needs the order in real time, such as a stale read.
    RealTime,
}

/// A violation of the isolation. Its text explains each step of the cycle.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Anomaly {
    /// Its kind.
    pub kind: AnomalyKind,
    /// The positions of its transactions in the history, in the order of the cycle.
    pub transactions: Vec<usize>,
    text: String,
}

impl Anomaly {
    /// Returns `false`: the same history has the same anomaly.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: the result of a check is certain.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

/// Checks a history. For a valid one, the time grows with the size of all lists that were read.
///
/// # Errors
///
/// An anomaly that `isolation` forbids. Of the cycles, the simplest kind comes first.
pub fn check(history: &[Transaction], isolation: Isolation) -> Result<(), Anomaly> {
    find(history, isolation).map_err(|mut anomaly| {
        for position in &anomaly.transactions {
            anomaly.text += &format!("\nT{position}: {}", describe(&history[*position]));
        }
        anomaly
    })
}

fn find(history: &[Transaction], isolation: Isolation) -> Result<(), Anomaly> {
    let graph = dependencies::infer(history)?;
    let forbid =
        |kind, cycle: Option<Vec<Edge>>| cycle.map_or(Ok(()), |it| Err(explain(kind, &it)));
    forbid(AnomalyKind::G0, graph.cycle(Dependency::Overwritten))?;
    forbid(AnomalyKind::G1c, graph.cycle(Dependency::Seen))?;
    if isolation == Isolation::ReadCommitted {
        return Ok(());
    }
    if let cycle @ Some(_) = graph.cycle(Dependency::Missed) {
        forbid(AnomalyKind::GSingle, graph.cycle_with_one_miss())?;
        return forbid(AnomalyKind::G2, cycle);
    }
    let is_strict = isolation == Isolation::StrictSerializable;
    forbid(AnomalyKind::RealTime, is_strict.then(|| graph.cycle(Dependency::Ended)).flatten())
}

fn explain(kind: AnomalyKind, cycle: &[Edge]) -> Anomaly {
    let mut text = "each of these transactions must come before the next one.".to_owned();
    let mut cycle = cycle.to_vec();
    let first = cycle.iter().position(|edge| edge.kind != Dependency::Ended).unwrap_or(0);
    cycle.rotate_left(first);
    cycle.dedup_by(|next, edge| {
        let is_joined = (edge.kind, next.kind) == (Dependency::Ended, Dependency::Ended);
        is_joined.then(|| edge.to = next.to).is_some()
    });
    for Edge { from, to, kind, key, value } in &cycle {
        let cause = match kind {
            Dependency::Overwritten => format!("T{to} appended {value} to list {key} after it"),
            Dependency::Seen => format!("T{to} read its {value} in list {key}"),
            Dependency::Missed => format!("it read list {key} without the {value} of T{to}"),
            Dependency::Ended => format!("it ended before T{to} began"),
        };
        text += &format!("\nT{from} < T{to}, because {cause}");
    }
    Anomaly { kind, transactions: cycle.iter().map(|edge| edge.from).collect(), text }
}

fn describe(transaction: &Transaction) -> String {
    let end_of = |list: &Vec<u64>| match list.len().saturating_sub(SHOWN_COUNT) {
        0 => format!("{list:?}"),
        hidden => format!("{:?}", &list[hidden..]).replacen('[', "[…, ", 1),
    };
    let outcome = match transaction.output() {
        None => "unknown".to_owned(),
        Some(ListOutcome::Aborted) => "aborted".to_owned(),
        Some(ListOutcome::Committed(lists)) => {
            lists.iter().fold("committed".to_owned(), |text, list| text + " " + &end_of(list))
        }
    };
    format!("process {}, {:?} -> {outcome}", transaction.process(), transaction.input())
}

impl fmt::Debug for ListOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Append { key, value } => write!(f, "append {value} to {key}"),
            Self::Read { key } => write!(f, "read {key}"),
        }
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            AnomalyKind::GSingle => write!(f, "G-single: {}", self.text),
            kind => write!(f, "{kind:?}: {}", self.text),
        }
    }
}

impl std::error::Error for Anomaly {}

/// A text shows so many numbers from the end of a list.
const SHOWN_COUNT: usize = 6;
