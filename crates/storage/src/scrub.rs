//! Scrubbing: a store reads its files in steps, past all caches, and verifies their checksums.

#[cfg(feature = "durable")]
pub(crate) mod reading;

/// The result of one step of scrubbing. Applications must not use it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ScrubStep {
    /// The number of bytes that were verified.
    pub size: u64,
    /// Where the next step begins, also after the store was reopened; `None` after the last step.
    pub next: Option<Vec<u8>>,
}
