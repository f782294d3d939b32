//! A search on several threads whose result does not depend on their speed.

use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::thread;

/// Returns the result of the lowest number for which `attempt` has one.
pub(crate) fn first_found<T: Send>(
    threads: usize,
    numbers: Range<u64>,
    attempt: impl Fn(u64) -> Option<T> + Sync,
) -> Option<T> {
    let numbers = Mutex::new(numbers);
    let left = || numbers.lock().unwrap_or_else(PoisonError::into_inner);
    let work = || {
        let mut taken = std::iter::from_fn(|| left().next());
        taken.find_map(|number| Some((number, attempt(number)?))).inspect(|_| *left() = 0..0)
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let results = workers.into_iter().map(|worker| worker.join());
        let found = results.filter_map(|it| it.unwrap_or_else(|it| std::panic::resume_unwind(it)));
        found.min_by_key(|(number, _)| *number).map(|(_, result)| result)
    })
}
