//! Finds the operation to blame, once it is known that there is no valid order.

use super::search::{Bounds, DeadEnd, Search, SearchState};
use super::{Model, Operation};

/// Finds the first return that no valid order reaches. The failed search provides a lower and an
/// upper bound; a binary search between them takes one search for each step, up to the return in
/// the middle.
pub(super) fn find<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    positions: &[u32],
    refuted: &Search<'_, M>,
    bytes_max: usize,
) -> DeadEnd {
    let (first, last) = refuted.refuted_between();
    let mut returns = refuted.returns(first, last);
    while returns.len() > 1 {
        let middle = returns[(returns.len() - 1) / 2];
        let bounds = Bounds { until: middle, ahead_until: middle };
        let mut search = Search::until(model, history, positions, bounds);
        match search.run(&mut { STEPS_MAX }, bytes_max) {
            SearchState::Found => returns.retain(|at| *at > middle),
            SearchState::Refuted => {
                let (first, last) = search.refuted_between();
                returns.retain(|at| (first..=last.min(middle)).contains(at));
            }
            // The present upper bound is known to be unreachable, even if it is not the first such
            // return.
            SearchState::Paused | SearchState::Full => break,
        }
    }
    let culprit = returns[returns.len() - 1];
    // This search must visit all states just before that return, so it must not look ahead to it.
    let bounds = Bounds { until: culprit, ahead_until: culprit.saturating_sub(1) };
    let mut search = Search::until(model, history, positions, bounds);
    search.run(&mut { STEPS_MAX }, bytes_max);
    search.stuck(culprit)
}

/// Limit of steps for this search. The result is only for the message, so it is low.
const STEPS_MAX: u64 = 200_000;
