//! The former names of items, and accessors with the standard names of released fields.

impl crate::Counterexample {
    /// Returns [`Self::answered`].
    #[must_use]
    pub fn completed(&self) -> usize {
        self.answered
    }
}
