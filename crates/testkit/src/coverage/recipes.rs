//! Coverage of the recipes by simulations.

use super::Exempt;

/// Files of the crate `quorate`. Their calls are made by the simulations of
/// [`recipes`](crate::recipes) or by the tests of actors, except those of [`PLAYED_EXEMPT`].
pub const PLAYED: &[&str] = &[
    "lease",
    "recipes/barrier",
    "recipes/delivery",
    "recipes/double_barrier",
    "recipes/election",
    "recipes/guard",
    "recipes/live_config",
    "recipes/mutex",
    "recipes/queue",
    "recipes/registry",
    "recipes/rw_lock",
    "recipes/semaphore",
    "recipes/session",
    "recipes/transact",
];

/// Files and calls that no simulation uses, with the reason.
pub const PLAYED_EXEMPT: &[Exempt] = &[
    exempt("recipes/namespace", "not simulated; real members in quorate/tests/memory"),
    exempt("recipes/guard::session", "passes the caller's value on"),
    exempt("recipes/session::adopt", "keeps a lease alive, and never ends by itself"),
    exempt("recipes/election::stream", "implements a trait with poll_next"),
    exempt("recipes/transact::transact_up_to", "called by transact"),
    exempt("recipes/transact::put_with_lease", "called by put"),
];

const fn exempt(call: &'static str, reason: &'static str) -> Exempt {
    Exempt { call, reason }
}
