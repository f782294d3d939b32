//! The graph of the dependencies between transactions, and its cycles.

use std::collections::{BTreeMap, VecDeque};

/// Why one transaction comes before another. A search uses all kinds up to a last one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Dependency {
    /// Adya's write-write dependency.
    Overwritten,
    /// Write-read.
    Seen,
    /// Read-write.
    Missed,
    Ended,
}

#[derive(Clone, Copy)]
pub(super) struct Edge {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) kind: Dependency,
    /// The append that proves it, unless the time does.
    pub(super) key: u64,
    pub(super) value: u64,
}

/// The edges that leave each transaction.
pub(super) struct DependencyGraph(pub(super) Vec<Vec<Edge>>);

impl DependencyGraph {
    pub(super) fn add(&mut self, edge: Edge) {
        if edge.from != edge.to {
            self.0[edge.from].push(edge);
        }
    }

    /// Returns a short cycle, if there is any.
    pub(super) fn cycle(&self, last: Dependency) -> Option<Vec<Edge>> {
        let ranks = self.ranks(last);
        let unranked = || (0..self.0.len()).filter(|node| ranks[*node].is_none());
        let edges = unranked().rev().flat_map(|node| self.edges(node, last));
        let mut before: BTreeMap<usize, usize> = edges.map(|edge| (edge.to, edge.from)).collect();
        // Each unranked node follows another one, so a walk backwards ends on a cycle.
        let mut node = unranked().next()?;
        while let Some(earlier) = before.remove(&node) {
            node = earlier;
        }
        self.path(node, node, last, |_| true)
    }

    /// Returns a cycle with one missed write. There must be no cycle without any.
    pub(super) fn cycle_with_one_miss(&self) -> Option<Vec<Edge>> {
        let ranks = self.ranks(Dependency::Seen);
        self.0.iter().flatten().filter(|edge| edge.kind == Dependency::Missed).find_map(|miss| {
            let may_lead_back = |node: usize| ranks[node] <= ranks[miss.from];
            let back = self.path(miss.to, miss.from, Dependency::Seen, may_lead_back)?;
            Some([vec![*miss], back].concat())
        })
    }

    fn edges(&self, node: usize, last: Dependency) -> impl Iterator<Item = &Edge> {
        self.0[node].iter().filter(move |edge| edge.kind <= last)
    }

    /// Returns the position of each node in a topological order; `None` on and behind a cycle.
    fn ranks(&self, last: Dependency) -> Vec<Option<usize>> {
        let nodes = 0..self.0.len();
        let mut awaited = vec![0; nodes.len()];
        nodes
            .clone()
            .flat_map(|node| self.edges(node, last))
            .for_each(|edge| awaited[edge.to] += 1);
        let mut ranks = vec![None; nodes.len()];
        let mut free: VecDeque<usize> = nodes.filter(|node| awaited[*node] == 0).collect();
        for rank in 0.. {
            let Some(node) = free.pop_front() else { break };
            ranks[node] = Some(rank);
            for edge in self.edges(node, last) {
                awaited[edge.to] -= 1;
                free.extend((awaited[edge.to] == 0).then_some(edge.to));
            }
        }
        ranks
    }

    /// Returns a shortest path of at least one edge.
    fn path(
        &self,
        from: usize,
        to: usize,
        last: Dependency,
        is_allowed: impl Fn(usize) -> bool,
    ) -> Option<Vec<Edge>> {
        let mut arrivals = BTreeMap::new();
        let mut queue = VecDeque::from([from]);
        while !arrivals.contains_key(&to) {
            for edge in self.edges(queue.pop_front()?, last).filter(|edge| is_allowed(edge.to)) {
                arrivals.entry(edge.to).or_insert_with(|| {
                    queue.push_back(edge.to);
                    *edge
                });
            }
        }
        let earlier = |edge: &Edge| (edge.from != from).then(|| arrivals[&edge.from]);
        let mut path: Vec<Edge> = std::iter::successors(Some(arrivals[&to]), earlier).collect();
        path.reverse();
        Some(path)
    }
}
