//! A builder of transactions.

use std::task::{Context, Poll, Waker};

use quorate_kv_api::protocol::{Query, Response};
use quorate_kv_api::{Compare, RequestOp, TxnRequest, TxnResponse};

use crate::client::Client;
use crate::client::background::in_background;
use crate::client::pending::Pending;
use crate::client::request::{Range, TxnOp};

impl Client {
    /// Starts a transaction. Nothing is sent before [`Txn::commit`].
    ///
    /// ```
    /// # use quorate::{put, version};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let create = node.txn().when(version("k").equals(0)).then(put("k", "v"));
    /// assert!(create.commit().wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn txn(&self) -> Txn {
        Txn { client: self.clone(), request: TxnRequest::default(), at_least: None }
    }

    /// Carries out a transaction: evaluates the comparisons, then applies all operations of one
    /// branch at one revision, or none of them. [`Self::txn`] builds the request step by step.
    ///
    /// ```
    /// use quorate::api::{PutRequest, TxnRequest};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let success = vec![PutRequest::new("k", "v").into()];
    /// let request = TxnRequest { success, ..Default::default() };
    /// assert!(node.txn_with(request).wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Txn::commit`](crate::Txn::commit).
    pub fn txn_with(&self, request: TxnRequest) -> Pending<TxnResponse> {
        if request.is_read_only() {
            return self.read_txn(request);
        }
        self.write(request)
    }

    fn read_txn(&self, request: TxnRequest) -> Pending<TxnResponse> {
        match request.validate(self.backend.limits()) {
            Ok(()) => self.query(Query::ReadTxn(request), Response::into_command),
            Err(refused) => Pending::ready(Err(refused.into())),
        }
    }
}

/// A transaction under construction; see [`Client::txn`].
///
/// ```
/// use quorate::{nested, put, value, version};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let create = node.txn().when(version("owner").equals(0)).then(put("owner", "a"));
/// let claimed = create.or_else(nested(node.txn().when(value("owner").equals("a"))));
/// assert!(claimed.commit().wait()?.succeeded);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "a transaction does nothing until it is committed"]
pub struct Txn {
    client: Client,
    pub(crate) request: TxnRequest,
    /// The minimum revision of the member's own state before the transaction starts.
    pub(crate) at_least: Option<i64>,
}

impl std::fmt::Debug for Txn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Txn").field("request", &self.request).finish_non_exhaustive()
    }
}

impl Txn {
    /// Adds a comparison. The `then` branch runs if all comparisons hold, or if there are none.
    ///
    /// ```
    /// # use quorate::version;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let both = node.txn().when(version("a").equals(0)).when(version("b").equals(1));
    /// assert!(!both.commit().wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn when(mut self, compare: Compare) -> Self {
        self.request.compare.push(compare);
        self
    }

    /// Adds an operation to the branch that runs if all comparisons hold.
    ///
    /// ```
    /// # use quorate::put;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let both = node.txn().then(put("a", "1")).then(put("b", "2"));
    /// assert_eq!(both.commit().wait()?.responses.len(), 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn then(mut self, op: impl Into<TxnOp>) -> Self {
        let op = self.take(op.into());
        self.request.success.push(op);
        self
    }

    /// Adds an operation to the branch that runs if a comparison fails.
    ///
    /// ```
    /// # use quorate::{put, version};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.txn().when(version("k").greater(0)).or_else(put("k", "default")).commit().wait()?;
    /// assert_eq!(node.get("k").wait()?.unwrap().value, "default");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn or_else(mut self, op: impl Into<TxnOp>) -> Self {
        let op = self.take(op.into());
        self.request.failure.push(op);
        self
    }

    fn take(&mut self, op: TxnOp) -> RequestOp {
        self.at_least = self.at_least.max(op.at_least);
        op.request
    }

    /// Sends the transaction. All operations of one branch take effect at one revision, or none
    /// does.
    ///
    /// If the transaction has a read with [`Range::at_least`], it is sent once the member has
    /// reached that revision, even if the returned handle is dropped before.
    ///
    /// ```
    /// # use quorate::put;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let revision = node.txn().then(put("k", "v")).commit().wait()?.header.revision;
    /// assert_eq!(node.get("k").wait()?.unwrap().mod_revision, revision);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// - [`KvError::TooManyOperations`](crate::error::KvError::TooManyOperations),
    ///   [`KvError::TooDeep`](crate::error::KvError::TooDeep) and
    ///   [`KvError::DuplicateKey`](crate::error::KvError::DuplicateKey) for a transaction that is
    ///   too large, is nested too deeply or writes a key twice.
    /// - [`Error::TimedOut`](crate::Error::TimedOut) if the member does not reach the revision of
    ///   [`Range::at_least`] in time; nothing is written then.
    /// - The errors of its operations, and the [errors of every request](crate::Client#errors).
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M113))]
    pub fn commit(self) -> Pending<TxnResponse> {
        let Self { client, request, at_least } = self;
        let Some(revision) = at_least else {
            return client.txn_with(request);
        };
        let deadline = client.now() + client.timeout();
        let mut reached = client.range(Range::header_only().at_least(revision));
        match reached.poll_result(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok(_)) => return client.txn_with(request),
            Poll::Ready(Err(error)) => return Pending::ready(Err(error)),
            Poll::Pending => {}
        }
        let (promise, pending) = client.runtime().promise();
        let sender = client.clone();
        in_background(&client, async move {
            let response = match reached.await {
                Ok(_) => {
                    let left = deadline.saturating_since(sender.now());
                    sender.with_timeout(left).txn_with(request).await
                }
                Err(error) => Err(error),
            };
            promise(response.map(Response::from));
        });
        pending.then(|response| Ok(response.into_command().expect("a request is answered in kind")))
    }
}

impl From<Txn> for TxnOp {
    fn from(txn: Txn) -> Self {
        Self { request: txn.request.into(), at_least: txn.at_least }
    }
}

/// Nests a transaction in another one, as one of its operations.
///
/// ```
/// # use quorate::{nested, put, version};
/// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// let create = node.txn().when(version("a").equals(0)).then(put("a", "1"));
/// node.txn().then(nested(create)).then(put("b", "2")).commit().wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn nested(txn: Txn) -> TxnOp {
    txn.into()
}
