//! The coverage of the public API: which calls are drawn, by which generator, and which checkers
//! judge their results.
//!
//! The table is tested against the source of the API and against runs. A call that has no row and
//! that no actor of [`recipes`](crate::recipes) makes, a row without a call, and a feature that no
//! run uses all fail.
//!
//! A run counts in [`Report::features`](crate::Report::features) the features of calls that got a
//! response.

mod features;
mod recipes;
mod table;

pub(crate) use features::{features_of, refusal_name};
pub use recipes::PLAYED_EXEMPT;
pub use table::{EXEMPT, SURFACE};

/// A public call of the crate `quorate` that runs of the simulator make and check.
#[derive(Clone, Copy, Debug)]
pub struct Covered {
    /// The file and the function, as in `keys::put`, or the implementation of a trait.
    pub call: &'static str,
    /// Features of the request, as named in [`Report::features`](crate::Report::features).
    pub features: &'static [&'static str],
    /// The function of `plan::draw`, `plan::watches` or `plan::faults` that generates it.
    pub generator: &'static str,
    /// The checkers of the response, as named in [`Violation::checker`](crate::Violation::checker).
    pub checkers: &'static [&'static str],
}

/// A public call that runs do not make, with the reason.
#[derive(Clone, Copy, Debug)]
pub struct Exempt {
    /// As in [`Covered::call`].
    pub call: &'static str,
    /// Why it need not be generated.
    pub reason: &'static str,
}
