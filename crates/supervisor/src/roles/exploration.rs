//! Explores all orders of events in small deployments without volumes, on the real rules.
//!
//! `world.rs` has the pods and what the leader sees of them, and `events.rs` what can happen next.
//! The search checks four promises:
//!
//! 1. No orderly event loses the quorum.
//! 2. Nor does one crash, or any number of lost signals, unless a voter has run out of time. A
//!    further failure does not either, once three voters run again.
//! 3. From each state with a quorum, orderly events lead to the end of the deployment, and in an
//!    update no voter has to run out of time for that.
//! 4. No events lead in a circle.
//!
//! The search abstracts from consensus: a change takes effect at once, and the leader knows at once
//! that a member is no longer heard. The simulator covers what lies between.

mod events;
mod world;

use std::collections::HashMap;

use self::events::Event;
use self::world::{Deployment, World};

/// All states that a deployment can reach, in the order in which they were found.
struct StateGraph {
    deployment: Deployment,
    nodes: Vec<StateNode>,
}

struct StateNode {
    world: World,
    /// The state and the event by which the search has come here first.
    source: Option<(usize, Event)>,
    /// The events that can happen, and the states to which they lead.
    successors: Vec<(Event, usize)>,
}

impl StateGraph {
    /// Visits all states, and checks the promises 1 and 2 on the way.
    fn explore(deployment: Deployment) -> Self {
        let first = World::before(&deployment);
        let mut positions = HashMap::from([(first.clone(), 0)]);
        let nodes = vec![StateNode { world: first, source: None, successors: Vec::new() }];
        let mut graph = Self { deployment, nodes };
        let mut position = 0;
        while let Some(node) = graph.nodes.get(position) {
            assert!(graph.nodes.len() < STATES_MAX, "too many states\n{}", graph.path_to(position));
            let world = node.world.clone();
            for event in world.events(&deployment) {
                let next = world.after(event, &deployment);
                if !next.has_quorum() {
                    let is_excused = world.excuses_loss_by(event);
                    assert!(is_excused, "{event:?} loses the quorum\n{}", graph.path_to(position));
                    continue;
                }
                let next_position = *positions.entry(next.clone()).or_insert(graph.nodes.len());
                if next_position == graph.nodes.len() {
                    let source = Some((position, event));
                    graph.nodes.push(StateNode { world: next, source, successors: Vec::new() });
                }
                graph.nodes[position].successors.push((event, next_position));
            }
            position += 1;
        }
        graph
    }

    /// Checks the promises 3 and 4, from the states without successors backwards.
    fn check_progress(&self) {
        let mut predecessors = vec![Vec::new(); self.nodes.len()];
        for (position, node) in self.nodes.iter().enumerate() {
            for (_, next) in &node.successors {
                predecessors[*next].push(position);
            }
        }
        let mut unchecked_successors: Vec<usize> =
            self.nodes.iter().map(|node| node.successors.len()).collect();
        let mut due: Vec<usize> =
            (0..self.nodes.len()).filter(|position| unchecked_successors[*position] == 0).collect();
        while let Some(position) = due.pop() {
            let node = &self.nodes[position];
            // All its successors lead to the end, so one that is certain to come is enough.
            let leads_on = node.successors.iter().any(|(event, _)| match event {
                Event::Crash { .. } | Event::LoseSignal(_) => false,
                // After a scale-down, only time shows that no successor comes.
                Event::RunOutOfTime(_) => !self.deployment.is_update,
                _ => true,
            });
            let is_done = node.world.is_complete(&self.deployment);
            assert!(leads_on || is_done, "nothing leads on\n{}", self.path_to(position));
            for before in &predecessors[position] {
                unchecked_successors[*before] -= 1;
                if unchecked_successors[*before] == 0 {
                    due.push(*before);
                }
            }
        }
        let is_unchecked = |position: usize| unchecked_successors[position] > 0;
        assert!(!is_unchecked(0), "events lead in a circle\n{}", self.circle_among(is_unchecked));
    }

    /// Describes a circle among the states that lead to one, and the shortest way to it.
    fn circle_among(&self, leads_to_circle: impl Fn(usize) -> bool) -> String {
        let mut visited = vec![0];
        let mut lines = Vec::new();
        loop {
            let node = &self.nodes[visited[visited.len() - 1]];
            let (event, next) =
                node.successors.iter().find(|(_, next)| leads_to_circle(*next)).unwrap();
            lines.push(format!("{event:?}\n    {}", self.nodes[*next].world));
            if let Some(first) = visited.iter().position(|position| position == next) {
                return format!(
                    "{}\nand again and again:\n{}",
                    self.path_to(*next),
                    lines[first..].join("\n")
                );
            }
            visited.push(*next);
        }
    }

    /// Describes the shortest way to a state.
    fn path_to(&self, mut position: usize) -> String {
        let mut lines = Vec::new();
        while let Some((before, event)) = self.nodes[position].source {
            lines.push(format!("{event:?}\n    {}", self.nodes[position].world));
            position = before;
        }
        lines.push(format!("{:?}\n    {}", self.deployment, self.nodes[0].world));
        lines.reverse();
        lines.join("\n")
    }
}

fn check(deployment: Deployment) {
    let graph = StateGraph::explore(deployment);
    graph.check_progress();
    let is_complete = |node: &StateNode| node.world.is_complete(&deployment);
    assert!(graph.nodes.iter().any(is_complete));
}

/// Returns the update of a Kubernetes Deployment with `maxUnavailable: 0`, one pod at a time.
fn update_of(replicas: usize) -> Deployment {
    Deployment {
        replicas_before: replicas,
        replicas,
        is_update: true,
        surge: 1,
        unavailable: 0,
        has_templates: true,
        crashes: 1,
        lost_signals: 1,
    }
}

/// Returns the crashes in a search that has millions of states with one. Like a sweep of seeds, it
/// runs in full only with `QUORATE_SWEEPS=all`.
fn crashes_in_large_search() -> u8 {
    u8::from(std::env::var_os("QUORATE_SWEEPS").is_some_and(|value| value == "all"))
}

#[test]
fn an_update_of_three_outlasts_a_crash_and_a_lost_signal() {
    check(update_of(3));
    check(Deployment { crashes: 0, lost_signals: 3, ..update_of(3) });
}

#[test]
fn an_update_of_four_outlasts_a_crash_and_a_lost_signal() {
    check(update_of(4));
}

#[test]
fn an_update_of_five_outlasts_a_crash_and_a_lost_signal() {
    check(Deployment { crashes: crashes_in_large_search(), ..update_of(5) });
    check(Deployment { surge: 2, crashes: 0, ..update_of(5) });
}

#[test]
fn an_update_without_templates_outlasts_a_crash_and_a_lost_signal() {
    check(Deployment { has_templates: false, ..update_of(3) });
}

/// These are the defaults of Kubernetes for four and for five pods.
#[test]
fn an_update_that_stops_a_pod_first_keeps_a_quorum() {
    let defaults = |replicas| Deployment { unavailable: 1, lost_signals: 0, ..update_of(replicas) };
    check(Deployment { crashes: crashes_in_large_search(), ..defaults(4) });
    check(Deployment { surge: 2, crashes: 0, ..defaults(5) });
}

#[test]
fn scaling_down_keeps_a_quorum() {
    for (replicas_before, replicas) in [(5, 3), (5, 1), (3, 2), (3, 1)] {
        let orderly = Deployment { crashes: 0, lost_signals: 0, ..update_of(replicas) };
        check(Deployment { replicas_before, is_update: false, ..orderly });
    }
}

#[cfg(feature = "mutants")]
mod seeded_bugs {
    use quorate_types::mutants::{Mutant, Selection, select};

    use super::*;

    #[test]
    #[should_panic(expected = "loses the quorum")]
    fn the_search_finds_a_replica_that_is_ready_without_a_vote() {
        let _selected = select(Selection::of(Mutant::M470));
        check(Deployment { crashes: 0, lost_signals: 3, ..update_of(3) });
    }

    #[test]
    #[should_panic(expected = "nothing leads on")]
    fn the_search_finds_a_voter_that_waits_for_ever() {
        let _selected = select(Selection::of(Mutant::M472));
        check(Deployment {
            replicas_before: 3,
            is_update: false,
            crashes: 0,
            lost_signals: 0,
            ..update_of(2)
        });
    }
}

/// Beyond this, the states probably have no end.
const STATES_MAX: usize = 5_000_000;
