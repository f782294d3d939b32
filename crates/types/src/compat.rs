//! The former names of items, and accessors with the standard names of released fields.

pub mod positional;

impl crate::CommandId {
    /// The former name of [`Self::INCARNATIONS_SKIPPED_MAX`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use `INCARNATIONS_SKIPPED_MAX`")]
    pub const LIVES_SKIPPED_MAX: u64 = Self::INCARNATIONS_SKIPPED_MAX;
}
