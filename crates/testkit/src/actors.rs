//! Application code as part of a run: ordinary blocking threads, which run one at a time and are
//! therefore deterministic.

pub(crate) mod actor;
pub(crate) mod backend;
pub(crate) mod cast;
pub(crate) mod executors;
pub(crate) mod record;
pub(crate) mod remote;
pub(crate) mod script;
pub(crate) mod stage;

#[cfg(test)]
mod background_tests;
#[cfg(test)]
mod tests;
