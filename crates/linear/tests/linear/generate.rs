//! Generates valid histories of any length, by simulating clients of one object.

use quorate_linear::{Model, Operation};

use crate::random::Random;

/// Properties of a generated history.
pub(crate) struct Shape {
    pub(crate) clients: usize,
    pub(crate) operations: usize,
    /// Calls without a response, in a million.
    pub(crate) pending_ppm: u64,
    /// Longest time from call to effect and from effect to return. The longest pause between two
    /// calls of a client is 1,000.
    pub(crate) half_max: u64,
}

/// A call in flight.
struct Call<I> {
    client: usize,
    called: u64,
    effect: u64,
    /// `None` if it never returns.
    returned: Option<u64>,
    input: I,
}

/// Generates a history. Each call takes effect at one moment before its return, so there is a valid
/// order. `response` executes a call.
pub(crate) fn history<M: Model>(
    random: &mut Random,
    shape: &Shape,
    mut draw: impl FnMut(&mut Random, usize) -> M::Input,
    mut response: impl FnMut(&M::Input) -> M::Output,
) -> Vec<Operation<M::Input, M::Output>> {
    let mut free_at = vec![0_u64; shape.clients];
    let mut calls = Vec::with_capacity(shape.operations);
    for number in 0..shape.operations {
        // The client that is free first makes the next call.
        let client = (0..shape.clients).min_by_key(|client| free_at[*client]).expect("one");
        let called = free_at[client] + 1 + random.below(1_000);
        let effect = called + 1 + random.below(shape.half_max);
        let returned = effect + 1 + random.below(shape.half_max);
        let is_lost = random.chance(shape.pending_ppm);
        // Some calls without a response take effect much later, some never.
        let effect = match (is_lost, random.below(3)) {
            (false, _) | (true, 0) => effect,
            (true, 1) => effect + random.below(20 * shape.half_max),
            (true, _) => u64::MAX,
        };
        free_at[client] = returned;
        let returned = (!is_lost).then_some(returned);
        calls.push(Call { client, called, effect, returned, input: draw(random, number) });
    }
    calls.sort_by_key(|call| call.effect);
    let mut history: Vec<_> = calls
        .into_iter()
        .map(|call| {
            let output = (call.effect < u64::MAX).then(|| response(&call.input));
            let operation = Operation::called(call.client as u64, call.called, call.input);
            match (call.returned, output) {
                (Some(returned), Some(output)) => operation.returned(returned, output),
                _ => operation,
            }
        })
        .collect();
    history.sort_by_key(Operation::call_time);
    history
}
