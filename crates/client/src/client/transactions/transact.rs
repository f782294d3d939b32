//! Transactions with a closure: read, decide, write.
//!
//! A closure first runs on its own. After a conflict, the callers of this process queue in a *lane*
//! of the contended keys. Each runs on the pending writes of those before it, and one command
//! carries the *group*. The state machine checks each transaction alone, and gives it its own
//! revision. Between processes, it keeps the order of those that have conflicted.

mod attempts;
mod boxed;
mod commit;
mod draft;
mod group;
mod handle;
mod lane;
mod nesting;
#[cfg(feature = "serde")]
mod once;
mod ranges;
#[cfg(feature = "serde")]
mod rehearsal;
mod request;
#[cfg(feature = "serde")]
mod result_slot;
mod sequence;

use self::boxed::BoxedTransaction;
#[cfg(feature = "serde")]
pub(crate) use self::draft::{DraftExpiry, TxnDraft};
pub use self::handle::AsyncTransaction;
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::lazy_call::LazyCall;

impl Client {
    /// Runs `body` as one serializable transaction: as if all its reads and writes took place at
    /// one moment between call and return. Await the result, or block with [`LazyCall::wait`].
    ///
    /// The writes are buffered until `body` returns `Ok`, and are committed if nothing that it has
    /// read has changed. Otherwise a clone of `body` runs again, so it should have no other
    /// effects. If it returns an error, nothing is written.
    ///
    /// Callers of one process that contend for a key run one after the other, and each gets its own
    /// revision. Processes take turns. Other kinds of writes never wait, so a key that they change
    /// all the time makes each attempt fail.
    ///
    /// Every run of `body` sees all writes that were acknowledged before the call. A run that does
    /// not count may also see those of a transaction that then fails, and may be dropped at a read.
    ///
    /// If the call is dropped after `body` has returned, the writes may still be committed.
    ///
    /// ```
    /// use quorate::{Error, put};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let append = node.transact(async |tx| {
    ///     let text = tx.read("text").await?.unwrap_or_default();
    ///     tx.write(put("text", [&text[..], b"!"].concat()));
    ///     Ok::<_, Error>(text.len() + 1)
    /// });
    /// assert_eq!(append.wait()?.value, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// - The errors of `body`.
    /// - [`RecipeError::RequirementFailed`](crate::recipes::RecipeError::RequirementFailed).
    /// - [`RecipeError::TooManyConflicts`](crate::recipes::RecipeError::TooManyConflicts) after 100
    ///   attempts.
    /// - [`Error::Overloaded`] if 32,768 callers queue already. The others wait as long as their
    ///   queue moves, also beyond the request timeout.
    /// - [`KvError::TooManyOperations`](crate::error::KvError::TooManyOperations) beyond 10,000
    ///   reads or 1,000 writes; see [`Limits::txn_ops_max`](quorate_kv_api::Limits::txn_ops_max).
    /// - The errors of [`Txn::commit`](crate::Txn::commit). If [`Error::is_outcome_unknown`], the
    ///   writes may have been applied.
    // With `AsyncFnMut`, the compiler cannot show that the future of a borrowing closure is `Send`.
    pub fn transact<T, E, F>(
        &self,
        body: F,
    ) -> LazyCall<impl Future<Output = Result<Transacted<T>, E>> + use<T, E, F>>
    where
        E: From<Error>,
        F: AsyncFnOnce(&mut AsyncTransaction) -> Result<T, E> + Clone,
    {
        let mut tx = BoxedTransaction::new(self);
        LazyCall::new(self, async move {
            loop {
                tx.begin().await?;
                let interruption = tx.get().interruption();
                let Some(result) = nesting::run(interruption, body.clone()(tx.get_mut())).await
                else {
                    continue;
                };
                if let Some(revision) = tx.end(result.is_ok()).await? {
                    return Ok(Transacted { value: result?, revision });
                }
            }
        })
    }
}

/// The result of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Transacted<T> {
    /// The value that `body` returned.
    pub value: T,
    /// The revision of the commit. If nothing was written, the revision that was read. If only keys
    /// that did not exist were deleted, the newest revision at that time.
    pub revision: i64,
}
