//! Agreement of all users of a semaphore or barrier on one number.

use quorate_kv_api::{Compare, KeyValue, prefix_end};

use super::queue_entry::QueueEntry;
use super::queue_scope::{is_entry, is_of_mutex};
use super::session::Session;
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::{Range, create_revision};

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

    /// Takes an entry; `None` if there is one with another number.
    pub(super) async fn enter(&self, session: &Session) -> Result<Option<QueueEntry>, Error> {
        let mut seen = 0;
        for _ in 0..ATTEMPTS_MAX {
            let conditions = self.no_other_key_after(seen);
            if let Some(entry) =
                QueueEntry::take_another(session, &self.prefix(), conditions).await?
            {
                return Ok(Some(entry));
            }
            // The other keys may be those of a longer name.
            let all = Range::prefix(self.shared.clone()).keys_only().without_count();
            let found = session.client().range(all).await?;
            if found.kvs.iter().any(|kv| self.has_other_count(kv)) {
                return Ok(None);
            }
            seen = found.header.revision;
        }
        Err(RecipeError::TooManyConflicts { attempts: ATTEMPTS_MAX }.into())
    }

    /// Returns the conditions that no key which may have another number was created after `seen`.
    fn no_other_key_after(&self, seen: i64) -> Vec<Compare> {
        let prefix = self.prefix();
        // The colon follows the digits.
        let [first, end] = ["0", ":"].map(|start| format!("{}{start}", self.shared));
        let after = create_revision(prefix_end(prefix.as_bytes())).up_to(end);
        vec![create_revision(first).up_to(prefix).less(seen + 1), after.less(seen + 1)]
    }

    fn has_other_count(&self, kv: &KeyValue) -> bool {
        let rest = str::from_utf8(&kv.key[self.shared.len()..]).unwrap_or_default();
        let Some((count, name)) = rest.split_once('/') else { return false };
        count.parse::<u32>().is_ok_and(|count| count != self.count)
            && is_entry(name.as_bytes(), kv.lease)
            && !is_of_mutex(name.as_bytes(), kv.lease)
    }
}

/// An attempt fails only if a key below a longer name that begins with a digit was just created.
const ATTEMPTS_MAX: u32 = 100;
