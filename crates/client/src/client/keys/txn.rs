//! A builder of transactions.

mod condition;
mod fences;
mod idempotency;
mod outcome;

use std::any::Any;
use std::marker::PhantomData;
use std::task::{Context, Poll, Waker};

use quorate_kv_api::extended::{ExtendedRequest, PutOptions, count_puts};
use quorate_kv_api::{
    CommandResponse, Compare, Query, RequestOp, Response, TxnRequest, TxnResponse,
};

pub use self::condition::{Compared, Condition, Conditional, Fence, IntoCondition, Unconditional};
pub use self::idempotency::IdempotencyKey;
pub use self::outcome::TxnOutcome;
#[cfg(feature = "serde")]
pub(crate) use self::outcome::write_extended;
use crate::client::Client;
use crate::client::base::background::in_background;
use crate::client::base::claim_endings::ClaimEndings;
use crate::client::base::pending::Pending;
use crate::client::keys::origin::{KeyOrigin, TxnFault};
use crate::client::keys::request::{Range, TxnOp};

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
        Txn {
            client: self.clone(),
            request: TxnRequest::default(),
            at_least: None,
            options: Default::default(),
            endings: None,
            inserts: None,
            fences: Vec::new(),
            fault: None,
            kind: PhantomData,
        }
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

/// A transaction under construction; see [`Client::txn`]. With its first comparison it becomes a
/// `Txn<Conditional>`, whose result must be checked.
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
pub struct Txn<Kind = Unconditional> {
    pub(crate) client: Client,
    pub(crate) request: TxnRequest,
    /// The minimum revision of the member's own state before the transaction starts.
    pub(crate) at_least: Option<i64>,
    /// Those of `success` and of `failure`.
    options: [BranchOptions; 2],
    /// Those of the claim that it ends.
    endings: Option<ClaimEndings>,
    /// Present if some of its puts are inserts of typed values.
    pub(crate) inserts: Option<Box<dyn InsertSender>>,
    fences: Vec<Compare>,
    /// The first reason why it cannot be sent.
    fault: Option<TxnFault>,
    kind: PhantomData<Kind>,
}

/// Sends a request with the entries and the conditions of its inserts. Typed values implement it.
pub(crate) trait InsertSender: Any + Send + Sync {
    fn send(self: Box<Self>, client: Client, request: ExtendedRequest) -> Pending<CommandResponse>;
}

/// The options of the first puts of a branch, and the number of all its puts.
#[derive(Default)]
struct BranchOptions {
    options: Vec<PutOptions>,
    count: usize,
}

impl BranchOptions {
    fn append(&mut self, options: Vec<PutOptions>, count: usize) {
        if self.count == 0 {
            self.options = options;
        } else if !options.is_empty() {
            self.options.resize(self.count, PutOptions::default());
            self.options.extend(options);
        }
        self.count += count;
    }

    fn joined([mut success, failure]: [Self; 2]) -> Vec<PutOptions> {
        success.append(failure.options, failure.count);
        success.options
    }
}

impl<Kind> std::fmt::Debug for Txn<Kind> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Txn").field("request", &self.request).finish_non_exhaustive()
    }
}

impl<Kind> Txn<Kind> {
    /// Adds a comparison. The `then` branch runs if all comparisons hold, or if there are none. A
    /// failed one is no error, so check `succeeded`; [`Self::fenced`] is for those that must hold.
    ///
    /// ```
    /// # use quorate::version;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let both = node.txn().when(version("a").equals(0)).when(version("b").equals(1));
    /// assert!(!both.commit().wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn when(self, condition: impl IntoCondition) -> Txn<Conditional> {
        self.when_all([condition])
    }

    /// Adds any number of comparisons, as [`Self::when`] does.
    ///
    /// ```
    /// # use quorate::version;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let are_free = ["seats/1", "seats/2"].map(|seat| version(seat).equals(0));
    /// assert!(node.txn().when_all(are_free).commit().wait()?.succeeded);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn when_all(
        mut self,
        conditions: impl IntoIterator<Item: IntoCondition>,
    ) -> Txn<Conditional> {
        for condition in conditions {
            let compare = self.accept(condition.into_condition());
            self.request.compare.push(compare);
        }
        self.into_kind()
    }

    /// Lets the transaction take effect only while a lock, a leadership, a shard, or the claim of a
    /// job or a tick is held. Otherwise neither branch runs, an idempotency key stays unused, and
    /// the call fails with [`RequirementFailed`](crate::recipes::RecipeError::RequirementFailed).
    ///
    /// ```
    /// # use quorate::recipes::Guard;
    /// # async fn example(db: &quorate::Client, guard: Guard) -> Result<(), quorate::Error> {
    /// db.txn().fenced(&guard).then(quorate::put("reports/today", "done")).commit().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// A transaction with a fence goes through the log, and cannot be [nested].
    pub fn fenced(mut self, fence: impl Into<Fence>) -> Self {
        let compare = self.accept(fence.into().0);
        self.fences.push(compare);
        self
    }

    fn accept(&mut self, Condition { compare, origin }: Condition) -> Compare {
        self.fault = self.fault.or(origin.fault_in(&self.client));
        compare
    }

    pub(crate) fn into_kind<Other>(self) -> Txn<Other> {
        let Self { client, request, at_least, options, endings, inserts, fences, fault, .. } = self;
        let kind = PhantomData;
        Txn { client, request, at_least, options, endings, inserts, fences, fault, kind }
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
        let op = self.take(0, op.into());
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
        let op = self.take(1, op.into());
        self.request.failure.push(op);
        self
    }

    fn take(&mut self, branch: usize, op: TxnOp) -> RequestOp {
        self.options[branch].append(op.options, count_puts(std::slice::from_ref(&op.request)));
        self.at_least = self.at_least.max(op.at_least);
        self.fault = self.fault.or(op.fault).or(op.origin.fault_in(&self.client));
        op.request
    }
}

impl Txn {
    /// Adds a comparison of a recipe, which reads `succeeded` in the plain response.
    pub(crate) fn comparing(mut self, compare: Compare) -> Self {
        self.request.compare.push(compare);
        self
    }

    /// Notes that the transaction ends a claim if it succeeds.
    pub(crate) fn ending_claim(self, endings: ClaimEndings) -> Txn<Conditional> {
        Self { endings: Some(endings), ..self }.into_kind()
    }

    /// Sends the transaction with `send`, and records whether it has ended its claim.
    fn send_with<T: 'static>(
        mut self,
        send: impl FnOnce(Self) -> Pending<T>,
        has_succeeded: fn(&T) -> bool,
    ) -> Pending<T> {
        match self.endings.take() {
            Some(endings) => endings.counting(|| send(self), has_succeeded),
            None => send(self),
        }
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
    /// - [`RequirementFailed`](crate::recipes::RecipeError::RequirementFailed) if a fence is lost,
    ///   and [`OtherNamespace`](crate::recipes::RecipeError::OtherNamespace) for a part from a
    ///   handle with another namespace.
    /// - The errors of its operations, and the [errors of every request](crate::Client#errors).
    pub fn commit(self) -> Pending<TxnResponse> {
        let has_options = self.options.iter().any(|branch| !branch.options.is_empty());
        if has_options || self.fault_as_operation().is_some() {
            return self.run().then(|outcome| Ok(outcome.response));
        }
        let send = |txn: Self| {
            once_reached(txn.client, txn.at_least, |client| client.txn_with(txn.request))
        };
        self.send_with(send, |response| response.succeeded)
    }

    /// Returns why the transaction could not be a part of another one.
    fn fault_as_operation(&self) -> Option<TxnFault> {
        match self.fault {
            None if self.inserts.is_some() => Some(TxnFault::NestedInsert),
            None if !self.fences.is_empty() => Some(TxnFault::NestedFence),
            fault => fault,
        }
    }

    pub(crate) fn into_extended(self) -> (Client, ExtendedRequest) {
        (self.client, ExtendedRequest::new(self.request, BranchOptions::joined(self.options)))
    }
}

impl Txn<Conditional> {
    /// Sends the transaction as [one without comparisons](Txn#method.commit) is sent.
    ///
    /// # Errors
    ///
    /// The same. A failed comparison is none.
    pub fn commit(self) -> Pending<Compared<TxnResponse>> {
        self.into_kind::<Unconditional>().commit().then(|response| Ok(Compared(response)))
    }
}

/// Sends a request once the member has reached a revision, even if the handle is dropped before.
#[cfg_attr(feature = "mutants", quorate_types::seeded(M113))]
fn once_reached<T>(
    client: Client,
    at_least: Option<i64>,
    send: impl FnOnce(Client) -> Pending<T> + Send + 'static,
) -> Pending<T>
where
    T: Into<CommandResponse> + TryFrom<CommandResponse> + Send + Unpin + 'static,
{
    let Some(revision) = at_least else {
        return send(client);
    };
    let deadline = client.now() + client.timeout();
    let mut reached = client.range(Range::header_only().at_least(revision));
    match reached.poll_result(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(Ok(_)) => return send(client),
        Poll::Ready(Err(error)) => return Pending::ready(Err(error)),
        Poll::Pending => {}
    }
    let (promise, pending) = client.runtime().promise();
    let sender = client.clone();
    in_background(&client, async move {
        let response = match reached.await {
            Ok(_) => {
                let left = deadline.saturating_since(sender.now());
                send(sender.with_timeout(left)).await
            }
            Err(error) => Err(error),
        };
        promise(response.map(Response::from));
    });
    pending.then(|response| Ok(response.into_command().expect("a request is answered in kind")))
}

impl<Kind> From<Txn<Kind>> for TxnOp {
    fn from(txn: Txn<Kind>) -> Self {
        let txn: Txn = txn.into_kind();
        // The outcome of an operation is not seen.
        if let Some(endings) = &txn.endings {
            endings.note_sending();
        }
        Self {
            fault: txn.fault_as_operation(),
            origin: KeyOrigin::of(&txn.client),
            request: txn.request.into(),
            at_least: txn.at_least,
            options: BranchOptions::joined(txn.options),
        }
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
pub fn nested<Kind>(txn: Txn<Kind>) -> TxnOp {
    txn.into()
}
