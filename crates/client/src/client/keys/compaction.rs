//! Requests about the whole history: compaction and hashes.

use quorate_kv_api::{CompactionRequest, CompactionResponse, Query, Response, StoreHash};

use crate::client::Client;
use crate::client::base::pending::Pending;

impl Client {
    /// Compacts the history up to `revision`: older versions of keys that were overwritten or
    /// deleted are dropped, and reads and watches below `revision` are rejected from then on. The
    /// members remove the data from their tables in the background.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "old").wait()?;
    /// let revision = node.put("k", "new").wait()?.header.revision;
    /// node.compact(revision).wait()?;
    /// assert!(node.get(quorate::Range::key("k").revision(revision - 1)).wait().is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::Compacted`](crate::error::KvError::Compacted) if that revision is compacted
    /// already, [`KvError::FutureRevision`](crate::error::KvError::FutureRevision) if it does not
    /// exist yet, and the [errors of every request](crate::Client#errors).
    pub fn compact(&self, revision: i64) -> Pending<CompactionResponse> {
        self.compact_with(CompactionRequest { revision, physical: false })
    }

    /// Compacts the history as [`Self::compact`] does. With `physical`, the call also waits until
    /// this member has removed the data from its tables; the compaction itself takes place even if
    /// the handle is dropped or times out before that.
    ///
    /// ```
    /// use quorate::api::CompactionRequest;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.put("k", "v").wait()?.header.revision;
    /// node.compact_with(CompactionRequest { revision, physical: true }).wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Self::compact`].
    pub fn compact_with(&self, request: CompactionRequest) -> Pending<CompactionResponse> {
        let compacted = self.write(request);
        if !request.physical {
            return compacted;
        }
        let client = self.clone();
        Pending::steps(self.runtime(), async move {
            let response = compacted.await?;
            let collected =
                client.query(
                    Query::GarbageCollection(request.revision),
                    |response| match response {
                        Response::Done => Some(()),
                        _ => None,
                    },
                );
            collected.await?;
            Ok(response)
        })
    }

    /// Computes a hash of the whole history of the store up to `revision`; 0 stands for the newest
    /// one. It is equal on all members, and equal to etcd's `HashKV` for the same history. The
    /// member reads its whole history for it: a large store needs a longer timeout, see
    /// [`Self::with_timeout`].
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("k", "v").wait()?;
    /// let hash = node.hash(0).wait()?;
    /// assert_eq!(hash, node.hash(0).wait()?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::Compacted`](crate::error::KvError::Compacted) or
    /// [`KvError::FutureRevision`](crate::error::KvError::FutureRevision) if the revision was
    /// compacted or does not exist yet, and the [errors of every request](crate::Client#errors).
    pub fn hash(&self, revision: i64) -> Pending<StoreHash> {
        self.query(Query::Hash(revision), |response| match response {
            Response::Hash(hash) => Some(hash),
            _ => None,
        })
    }
}
