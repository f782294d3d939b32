//! The indexes of a collection as a whole: their states and their repair.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::index::coverage::MARKS_MAX;
use super::index::{IndexKeys, OpenIndex};
use super::untyped::UntypedCollection;
use super::{Encoding, Indexed, MalformedValue};
use crate::client::Client;
use crate::client::base::background::RETRY_INTERVAL;
use crate::client::base::error::Error;
use crate::client::base::lazy_request::LazyRequest;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::Range;

/// The state of an index; see [`Indexed::index_status`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct IndexStatus {
    /// Its name.
    pub name: String,
    /// Whether this handle has it in this form: sorted or not, and unique or not. If not, the
    /// other fields are empty.
    pub is_declared: bool,
    /// Whether queries need not wait.
    pub is_ready: bool,
    /// Whether it was built with another function, so that its queries fail in this process.
    pub has_other_terms: bool,
    /// The number of values that a running build has visited.
    pub visited: Option<u64>,
    /// The first 1,000 duplicates that were found in a unique index.
    pub duplicates: Vec<DuplicateTerm>,
    /// The first 1,000 values that it lacks because they cannot be decoded.
    pub malformed: Vec<MalformedValue>,
}

/// Two values with the same term in a unique index. Queries return both.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct DuplicateTerm {
    /// The term.
    pub term: String,
    /// The name of the value that was indexed later.
    pub name: String,
    /// The name of the other one.
    pub owner: String,
}

impl<T: Serialize + DeserializeOwned + Send + 'static, E: Encoding> Indexed<T, E> {
    /// Starts the builds of new indexes, and waits until all are complete, however long that
    /// takes. The builds go on if the call is dropped. An index that was built with another
    /// function does not fail this call, but is a problem of the process.
    ///
    /// # Errors
    ///
    /// [`RecipeError::IndexNotReady`] if the store refuses a build or more than 1,000 values cannot
    /// be decoded, and the [errors of every request](crate::Client#errors) that are not retryable.
    pub fn ready(&self) -> LazyRequest<()> {
        self.index_set().ready()
    }

    /// Reads the states of the indexes of this handle, and names the further ones in the store.
    ///
    /// ```
    /// # async fn example(users: quorate::typed::Indexed<String>) -> Result<(), quorate::Error> {
    /// for index in users.index_status().await? {
    ///     println!("{index:?}");
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn index_status(&self) -> LazyRequest<Vec<IndexStatus>> {
        self.index_set().status()
    }

    /// Compares all indexes with the values now, at full speed, and corrects them. That is needed
    /// after the function of an index has changed under the same name; call it once no process has
    /// the former one. It is also needed after the data have been in etcd, and for what writers
    /// without an index have written below cluster version 7.
    ///
    /// # Errors
    ///
    /// After all else is indexed, [`RecipeError::NotUnique`] for the first duplicate, or
    /// [`Error::Malformed`] for the first value that cannot be decoded. The errors of
    /// [`Txn::commit`](crate::Txn::commit).
    pub fn reindex(&self) -> LazyRequest<()> {
        self.index_set().rebuild()
    }

    pub(super) fn index_set(&self) -> IndexSet {
        IndexSet::of(self, &self.prefix)
    }
}

/// The indexes that a handle declares.
pub(super) struct IndexSet {
    pub(super) client: Client,
    pub(super) declared: Vec<OpenIndex>,
    values_prefix: String,
    prefix: String,
}

impl IndexSet {
    fn of(collection: &dyn UntypedCollection, prefix: &str) -> Self {
        let client = collection.client();
        let open = |position| collection.open_index(position, client);
        Self {
            client: client.clone(),
            declared: (0..collection.index_count()).map(open).collect(),
            values_prefix: collection.prefix().to_owned(),
            prefix: prefix.to_owned(),
        }
    }

    pub(super) fn prefixes(&self) -> [&str; 2] {
        [&self.values_prefix, &self.prefix]
    }

    /// Reads the indexes that have a state, by their records.
    pub(super) async fn stored(&self) -> Result<BTreeMap<Bytes, IndexKeys>, Error> {
        let stored = self.client.list(Range::prefix(IndexKeys::states(&self.prefix))).await?;
        let all = stored.iter().filter_map(|kv| IndexKeys::of_state(self.prefixes(), &kv.key));
        Ok(all.map(|keys| (keys.record.clone(), keys)).collect())
    }

    fn ready(self) -> LazyRequest<()> {
        LazyRequest::new(self.client.runtime(), async move {
            for index in &self.declared {
                while !index.is_ready().await? {
                    index.client.after(RETRY_INTERVAL).await?;
                }
            }
            Ok(())
        })
    }

    fn status(self) -> LazyRequest<Vec<IndexStatus>> {
        LazyRequest::new(self.client.runtime(), async move {
            let mut forgotten = self.stored().await?;
            let mut all = Vec::new();
            for index in &self.declared {
                forgotten.remove(&index.keys.record);
                all.push(index.status().await?);
            }
            for keys in forgotten.into_values() {
                all.push(IndexStatus { name: keys.name, ..IndexStatus::default() });
            }
            Ok(all)
        })
    }

    /// Rebuilds all indexes, and then returns the first fault that one of them has.
    fn rebuild(self) -> LazyRequest<()> {
        LazyRequest::new(self.client.runtime(), async move {
            let mut first_fault = None;
            for index in &self.declared {
                index.rebuild().await?;
                let status = index.status().await?;
                if let Some(duplicate) = status.duplicates.into_iter().next() {
                    let DuplicateTerm { term, owner, .. } = duplicate;
                    let fault = RecipeError::NotUnique { index: status.name, term, owner };
                    first_fault.get_or_insert(fault.into());
                } else if let Some(value) = status.malformed.into_iter().next() {
                    first_fault.get_or_insert(value.into_error(&index.keys.layout.values));
                }
            }
            first_fault.map_or(Ok(()), Err)
        })
    }
}

impl OpenIndex {
    async fn is_ready(&self) -> Result<bool, Error> {
        // A difference is reported as a problem. The rest of the service still works with it.
        let covered = async {
            let (view, state, coverage) = self.covered(RETRY_INTERVAL).await?;
            self.differs(&view, &state).await?;
            Ok(coverage.is_all || state.is_hidden || state.is_built())
        };
        match covered.await {
            Ok(true) | Err(Error::Recipe(RecipeError::IndexDiffers { .. })) => Ok(true),
            Err(error) if !error.is_retryable() => Err(error),
            _ => self.obstacle().map_or(Ok(false), |reason| Err(self.not_ready(reason))),
        }
    }

    async fn status(&self) -> Result<IndexStatus, Error> {
        let (view, state) = self.state(0).await?;
        self.tend(&state);
        let marks = view.list(Range::prefix(self.keys.layout.marks.clone()), MARKS_MAX).await?;
        let marked = self.marked_values(&view, &marks).await?;
        let shared = view.list(Range::prefix(self.keys.shared.clone()), MARKS_MAX).await?;
        let mut duplicates = Vec::new();
        for (entry, value) in shared.iter().zip(self.owners(&view, &shared).await?) {
            duplicates.extend(self.duplicate(&view, entry, &value).await?);
        }
        Ok(IndexStatus {
            name: self.keys.name.clone(),
            is_declared: true,
            is_ready: self.coverage(&view, &state).await?.is_some(),
            has_other_terms: self.differs(&view, &state).await?,
            visited: state.cursor.filter(|it| !it.is_tidying).map(|it| it.count),
            duplicates,
            malformed: marked.into_iter().filter_map(|it| it.terms.err()).collect(),
        })
    }
}
