//! The findings of checkers.

mod promises;

use std::panic::Location;

/// A broken promise.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{checker}: {detail}")]
pub struct Violation {
    /// The checker that found it.
    pub checker: &'static str,
    /// Details of the finding.
    pub detail: String,
    /// The calls of clients that it is about, by their positions in the history; often none.
    pub calls: Vec<usize>,
    /// Location in the code of a test, if a check of a test found it.
    pub location: Option<&'static Location<'static>>,
}

impl Violation {
    pub(crate) fn new(checker: &'static str, detail: impl Into<String>) -> Self {
        Self { checker, detail: detail.into(), calls: Vec::new(), location: None }
    }

    /// Returns the violation with a reference to this call.
    pub(crate) fn about(mut self, call: usize) -> Self {
        self.calls.push(call);
        self
    }

    /// Returns the violation with this location in the code of a test.
    pub(crate) fn found_at(self, location: Option<&'static Location<'static>>) -> Self {
        Self { location, ..self }
    }

    /// Returns a description of the broken promise for users of a cluster; `None` if a check of a
    /// test found it.
    pub fn promise(&self) -> Option<&'static str> {
        promises::broken(self.checker)
    }

    /// Returns a description in one line: for a check of a test, its own text.
    pub fn headline(&self) -> &str {
        let own = self.detail.lines().next().unwrap_or(self.checker);
        self.promise().unwrap_or(own)
    }

    /// Returns an error unless `holds`.
    pub(crate) fn unless(
        holds: bool,
        checker: &'static str,
        detail: impl FnOnce() -> String,
    ) -> Result<(), Self> {
        if holds { Ok(()) } else { Err(Self::new(checker, detail())) }
    }

    /// Returns `false`: the same run fails again.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: the result of a check is certain.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}
