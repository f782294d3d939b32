//! Sweeps are tests that repeat one check for many seeds. They run only their first seeds, unless
//! `QUORATE_SWEEPS` is `all`, as in `.ci/run all`.

use std::ops::Range;

/// The share of the seeds that always runs is one in so many.
const DIVISOR: u64 = 10;

/// Returns whether all seeds run. Only then may a sweep assert what its seeds have covered.
pub(crate) fn is_whole() -> bool {
    let Some(value) = std::env::var_os("QUORATE_SWEEPS") else { return false };
    assert!(value == "all", "QUORATE_SWEEPS is {value:?}, but must be `all` or unset");
    true
}

/// Returns the seeds to run, which are at least one.
pub(crate) fn seeds(all: Range<u64>) -> Range<u64> {
    if is_whole() { all } else { all.start..all.start + (all.end - all.start).div_ceil(DIVISOR) }
}
