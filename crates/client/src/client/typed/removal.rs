//! Drops an index. One name may stand for several *forms* in the store, because a version of the
//! application may make an index unique or sorted, and keep its name.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kv_api::indexes::LOST;
use quorate_kv_api::{Compare, DeleteRangeRequest, KvError, key_after};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::index::filling::flagging;
use super::index::state::SUCCESSOR;
use super::index::view::rest_of;
use super::index::{IndexKeys, OpenIndex};
use super::status::IndexSet;
use super::{Encoding, Indexed};
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::version;
use crate::client::keys::txn::Txn;

/// What one call drops.
struct IndexRemoval {
    /// The forms that go, by their records.
    forms: BTreeMap<Bytes, IndexKeys>,
    /// The form of the handle, if that stays.
    successor: Option<OpenIndex>,
}

impl<T: Serialize + DeserializeOwned + Send + 'static, E: Encoding> Indexed<T, E> {
    /// Deletes the index with this name from the store, in steps. It can be repeated. Another
    /// handle that still has the index builds it again at its next use.
    ///
    /// The form that this handle declares is never deleted. If the store has another form of that
    /// name, for example one that is not unique, only that one is.
    ///
    /// ```
    /// # async fn example(users: quorate::typed::Indexed<String>) -> Result<(), quorate::Error> {
    /// // No running version of the service declares this index any more.
    /// users.drop_index("email").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// - [`RecipeError::InvalidSetting`] if this handle declares the index and there has been no
    ///   other form, or if another handle builds it again meanwhile.
    /// - The errors of [`Txn::commit`].
    pub fn drop_index(&self, name: &str) -> LazyRequest<()> {
        self.index_set().remove(name.to_owned())
    }
}

impl IndexSet {
    fn remove(self, name: String) -> LazyRequest<()> {
        LazyRequest::new(self.client.runtime(), async move {
            let removal = self.plan_removal(&name).await?;
            if removal.carry_out(&self.client).await? {
                return Ok(());
            }
            // Another process may have completed the same removal.
            let stored = self.stored().await?;
            if removal.forms.keys().any(|record| stored.contains_key(record)) {
                return Err(RecipeError::invalid(
                    "index to drop",
                    format!("{name:?} is still in use"),
                ));
            }
            Ok(())
        })
    }

    /// Chooses the forms of a name that go.
    async fn plan_removal(&self, name: &str) -> Result<IndexRemoval, Error> {
        let mut forms = self.stored().await?;
        forms.retain(|_, keys| keys.name == name);
        // An index of release 0.1.2 has one of these forms, and no record.
        let [plain, unique] = [false, true].map(|it| IndexKeys::new(self.prefixes(), name, it, ""));
        let mut successor = None;
        if let Some(declared) = self.declared.iter().find(|index| index.keys.name == name) {
            let (view, state) = declared.state(0).await?;
            let has_record = forms.keys().any(|record| *record != declared.keys.record);
            if has_record || declared.has_foreign_entries(&view, &plain).await? {
                successor = Some(declared.clone());
            } else if state.is_successor {
                // This call repeats one that has dropped the other form.
                return Ok(IndexRemoval { forms: BTreeMap::new(), successor: None });
            } else {
                let reason =
                    format!("this handle declares {name:?}; use one without it, or `reindex`");
                return Err(RecipeError::invalid("index to drop", reason));
            }
        }
        forms.extend([plain, unique].map(|keys| (keys.record.clone(), keys)));
        if let Some(successor) = &successor {
            forms.remove(&successor.keys.record);
        }
        Ok(IndexRemoval { forms, successor })
    }
}

impl IndexRemoval {
    /// Deletes the forms while a flag keeps queries from them. Returns false if a flag is gone.
    async fn carry_out(&self, client: &Client) -> Result<bool, Error> {
        let flags = Vec::from_iter(self.forms.values().map(|keys| keys.flag(LOST)));
        let flagged = flags.iter().cloned().map(flagging).fold(client.txn(), Txn::then);
        // Without room for the flags, one request deletes everything.
        let has_flags = if_room(flagged.commit().await)?.is_some();
        let mut guards = Vec::new();
        if has_flags {
            guards.extend(flags.into_iter().map(|flag| version(flag).greater(0)));
        }
        // Forms that differ only in being unique have their entries below one prefix.
        let kept_entries = self.successor.as_ref().map(|index| &index.keys.layout.entries);
        let mut prefixes = Vec::new();
        for keys in self.forms.values() {
            match &self.successor {
                Some(successor) if kept_entries == Some(&keys.layout.entries) => {
                    successor.remove_foreign_entries(&guards).await?;
                }
                _ => prefixes.push(&keys.layout.entries),
            }
            prefixes.extend([&keys.layout.marks, &keys.shared, &keys.record]);
        }
        if has_flags {
            for prefix in &prefixes {
                delete_most(client, prefix, &guards).await?;
            }
        }
        let rest = || {
            let deletions = prefixes.iter().map(|it| DeleteRangeRequest::prefix(Bytes::clone(it)));
            deletions.fold(guarded(client, &guards), Txn::then)
        };
        if let Some(successor) = &self.successor {
            let noted = rest().then(flagging(successor.keys.flag(SUCCESSOR))).commit().await;
            // Without room for the flag, only a repeated call is refused.
            if let Some(response) = if_room(noted)? {
                return Ok(response.succeeded);
            }
        }
        Ok(rest().commit().await?.succeeded)
    }
}

/// Deletes the keys of a prefix in steps, until fewer than one step's are left or a guard fails.
async fn delete_most(client: &Client, prefix: &Bytes, guards: &[Compare]) -> Result<(), Error> {
    let mut last = None;
    loop {
        let range = rest_of(prefix, last.as_ref()).keys_only().limit(DELETED_AT_ONCE as i64);
        let found = client.list(range).await?;
        last = found.get(DELETED_AT_ONCE - 1).map(|kv| kv.key.clone());
        let Some(last) = &last else { return Ok(()) };
        let key = found[0].key.clone();
        let part = DeleteRangeRequest { key, range_end: key_after(last), prev_kv: false };
        if !guarded(client, guards).then(part).commit().await?.succeeded {
            return Ok(());
        }
    }
}

fn guarded(client: &Client, guards: &[Compare]) -> Txn {
    guards.iter().cloned().fold(client.txn(), Txn::comparing)
}

/// Returns `None` if the store or a prefix has no room for a request.
fn if_room<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Refused(KvError::NoSpace | KvError::LimitExceeded { .. })) => Ok(None),
        other => other.map(Some),
    }
}

const DELETED_AT_ONCE: usize = 1_000;
