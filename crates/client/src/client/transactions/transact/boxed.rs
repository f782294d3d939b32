//! A transaction as the generic code around a closure holds it.
//!
//! Each application compiles that code again, with every `async fn` that it awaits and every
//! destructor that it runs. Trait objects end that chain, so the rest is compiled only here.

use std::borrow::BorrowMut;

use futures_util::future::BoxFuture;

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::transactions::transact::AsyncTransaction;

/// Owns a transaction through all its attempts.
pub(super) struct BoxedTransaction(Box<dyn BorrowMut<AsyncTransaction> + Send + Sync>);

impl BoxedTransaction {
    pub(super) fn new(client: &Client) -> Self {
        Self(Box::new(AsyncTransaction::new(client)))
    }

    pub(super) fn get(&self) -> &AsyncTransaction {
        (*self.0).borrow()
    }

    pub(super) fn get_mut(&mut self) -> &mut AsyncTransaction {
        (*self.0).borrow_mut()
    }

    /// Calls [`AsyncTransaction::begin`].
    pub(super) fn begin(&mut self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(self.get_mut().begin())
    }

    /// Calls [`AsyncTransaction::end`].
    pub(super) fn end(&mut self, is_ok: bool) -> BoxFuture<'_, Result<Option<i64>, Error>> {
        Box::pin(self.get_mut().end(is_ok))
    }
}

impl std::fmt::Debug for BoxedTransaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.get().fmt(f)
    }
}
