//! Infers the dependencies of a history, and finds the anomalies that are no cycles.

use std::collections::{BTreeMap, BTreeSet};

use super::graph::{Dependency, DependencyGraph, Edge};
use super::{Anomaly, AnomalyKind, ListOp, ListOutcome, Transaction};

/// All that the history says about one list.
#[derive(Default)]
struct ListFacts<'a> {
    /// The transaction of each value.
    writers: BTreeMap<u64, usize>,
    /// The values of each transaction.
    appends: BTreeMap<usize, Vec<u64>>,
    /// The transactions that have read it, and the lists without their own appends.
    reads: Vec<(usize, &'a [u64])>,
    longest: (usize, &'a [u64]),
}

pub(super) fn infer(history: &[Transaction]) -> Result<DependencyGraph, Anomaly> {
    let mut lists: BTreeMap<u64, ListFacts<'_>> = BTreeMap::new();
    for (position, transaction) in history.iter().enumerate() {
        collect(position, transaction, &mut lists)?;
    }
    let mut committed: Vec<bool> =
        history.iter().map(|it| matches!(it.output(), Some(ListOutcome::Committed(_)))).collect();
    for (key, list) in &lists {
        list.check_values(*key, history)?;
        list.longest.1.iter().for_each(|value| committed[list.writers[value]] = true);
    }
    let mut graph = DependencyGraph(vec![Vec::new(); history.len()]);
    for (key, list) in &lists {
        list.add_edges(*key, &committed, &mut graph)?;
    }
    add_real_time(history, &committed, &mut graph);
    Ok(graph)
}

fn collect<'a>(
    position: usize,
    transaction: &'a Transaction,
    lists: &mut BTreeMap<u64, ListFacts<'a>>,
) -> Result<(), Anomaly> {
    let count = transaction.input().iter().filter(|op| matches!(op, ListOp::Read { .. })).count();
    let mut found = match transaction.output() {
        Some(ListOutcome::Committed(found)) if found.len() != count => {
            let text = format!("{count} reads have {} results", found.len());
            return fail(AnomalyKind::InvalidHistory, [position], text);
        }
        Some(ListOutcome::Committed(found)) => found.iter(),
        _ => [].iter(),
    };
    for op in transaction.input() {
        match *op {
            ListOp::Append { key, value } => {
                let list = lists.entry(key).or_default();
                list.appends.entry(position).or_default().push(value);
                if let Some(other) = list.writers.insert(value, position) {
                    let text = format!("the test appends {value} to list {key} twice");
                    return fail(AnomalyKind::InvalidHistory, [other, position], text);
                }
            }
            ListOp::Read { key } => {
                if let Some(read) = found.next() {
                    lists.entry(key).or_default().add_read(key, position, read)?;
                }
            }
        }
    }
    Ok(())
}

impl<'a> ListFacts<'a> {
    fn add_read(&mut self, key: u64, reader: usize, read: &'a [u64]) -> Result<(), Anomaly> {
        let own = self.appends.get(&reader).map_or(&[][..], Vec::as_slice);
        let Some(foreign) = read.strip_suffix(own) else {
            let text = format!("list {key} does not end with the reader's own {own:?}");
            return fail(AnomalyKind::Internal, [reader], text);
        };
        self.reads.push((reader, foreign));
        let (other, longest) = self.longest;
        if let Some((one, another)) = longest.iter().zip(read).find(|(one, another)| one != another)
        {
            let text =
                format!("T{other} finds {one} in list {key} where T{reader} finds {another}");
            return fail(AnomalyKind::IncompatibleOrder, [other, reader], text);
        }
        if read.len() > longest.len() {
            self.longest = (reader, read);
        }
        Ok(())
    }

    fn check_values(&self, key: u64, history: &[Transaction]) -> Result<(), Anomaly> {
        let (reader, longest) = self.longest;
        let mut counts: BTreeMap<usize, usize> = BTreeMap::new();
        for value in longest {
            let text = |problem: &str| format!("T{reader} finds {value} in list {key}{problem}");
            let Some(&writer) = self.writers.get(value) else {
                return fail(
                    AnomalyKind::InvalidList,
                    [reader],
                    text(", which was never appended"),
                );
            };
            if history[writer].output() == Some(&ListOutcome::Aborted) {
                return fail(
                    AnomalyKind::G1a,
                    [writer, reader],
                    text(", whose writer has aborted"),
                );
            }
            let count = counts.entry(writer).or_default();
            if self.appends[&writer].get(*count) != Some(value) {
                let text = text(" twice, or not in the order of its writer");
                return fail(AnomalyKind::InvalidList, [writer, reader], text);
            }
            *count += 1;
        }
        Ok(())
    }

    fn add_edges(
        &self,
        key: u64,
        committed: &[bool],
        graph: &mut DependencyGraph,
    ) -> Result<(), Anomaly> {
        let (_, longest) = self.longest;
        let seen: BTreeSet<&u64> = longest.iter().collect();
        let unseen =
            self.writers.iter().filter(|(value, it)| committed[**it] && !seen.contains(value));
        let unseen: Vec<u64> = unseen.map(|(value, _)| *value).collect();
        // What no read has found was appended after all that they found.
        let next_after = |count: usize| longest.get(count..=count).unwrap_or(&unseen);
        let edge =
            |from, kind, value: u64| Edge { from, to: self.writers[&value], kind, key, value };
        for (index, value) in longest.iter().enumerate() {
            for next in next_after(index + 1) {
                graph.add(edge(self.writers[value], Dependency::Overwritten, *next));
            }
        }
        for &(reader, read) in &self.reads {
            for next in next_after(read.len()) {
                graph.add(edge(reader, Dependency::Missed, *next));
            }
            let Some(&last) = read.last() else { continue };
            let writer = self.writers[&last];
            let text = |problem: &str| format!("T{reader} finds {last} in list {key}{problem}");
            if writer == reader {
                return fail(AnomalyKind::Internal, [reader], text(" before it appends that"));
            }
            if self.appends[&writer].last() != Some(&last) {
                let text = text(", but not what its writer appended next");
                return fail(AnomalyKind::G1b, [writer, reader], text);
            }
            graph.add(Edge { to: reader, ..edge(writer, Dependency::Seen, last) });
        }
        Ok(())
    }
}

/// Adds the order in real time, without the edges that follow from others.
fn add_real_time(history: &[Transaction], committed: &[bool], graph: &mut DependencyGraph) {
    let mut events = Vec::new();
    for (position, transaction) in history.iter().enumerate().filter(|(it, _)| committed[*it]) {
        events.push((transaction.call_time(), false, position));
        events.extend(transaction.return_time().map(|time| (time, true, position)));
    }
    events.sort_unstable();
    let mut latest: Vec<usize> = Vec::new();
    for (_, is_end, to) in events {
        if is_end {
            latest.retain(|other| history[*other].is_concurrent_with(&history[to]));
            latest.push(to);
        } else {
            for &from in &latest {
                graph.add(Edge { from, to, kind: Dependency::Ended, key: 0, value: 0 });
            }
        }
    }
}

fn fail(
    kind: AnomalyKind,
    transactions: impl Into<Vec<usize>>,
    text: String,
) -> Result<(), Anomaly> {
    Err(Anomaly { kind, transactions: transactions.into(), text })
}
