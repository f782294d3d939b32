//! Agreement of all users of a semaphore or barrier on one number.

use quorate_kv_api::{Compare, prefix_end};

use crate::client::keys::request::create_revision;

/// Users that put their keys below the number that they expect: while there are keys below one
/// number, none can be created below another.
pub(super) struct CountAgreement {
    /// The common prefix of all users.
    shared: String,
    count: u32,
}

impl CountAgreement {
    /// Creates an agreement on `count` among the keys under the prefix `shared`.
    pub(super) fn new(shared: &str, count: u32) -> Self {
        Self { shared: shared.to_owned(), count }
    }

    /// Returns the prefix of the keys of those that agree.
    pub(super) fn prefix(&self) -> String {
        format!("{}{}/", self.shared, self.count)
    }

    /// Returns comparisons for a transaction: no user expects another number.
    pub(super) fn conditions(&self) -> Vec<Compare> {
        let prefix = self.prefix();
        let behind = prefix_end(prefix.as_bytes());
        let before = create_revision(self.shared.clone()).up_to(prefix);
        let after = create_revision(behind).up_to(prefix_end(self.shared.as_bytes()));
        vec![before.equals(0), after.equals(0)]
    }
}
