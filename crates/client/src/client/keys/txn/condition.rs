//! The comparisons that handles build, and what a failed one means.

use std::ops::Deref;

use quorate_kv_api::Compare;

use crate::client::Client;
use crate::client::keys::origin::KeyOrigin;

/// A comparison for [`Txn::when`](crate::Txn::when) that remembers the namespace of its keys.
#[derive(Clone, PartialEq, Debug)]
#[must_use = "a comparison does nothing until it is a part of a transaction"]
pub struct Condition {
    pub(crate) compare: Compare,
    pub(crate) origin: KeyOrigin,
}

/// What [`Txn::when`](crate::Txn::when) takes: a [`Compare`] or a [`Condition`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` is no comparison for `when`",
    note = "replace `.when(guard.held())` by `.fenced(&guard)`, which fails if the fence is lost"
)]
pub trait IntoCondition {
    /// Returns the condition.
    fn into_condition(self) -> Condition;
}

/// A comparison whose failure is an error, for [`Txn::fenced`](crate::Txn::fenced) and
/// [`require`](crate::recipes::AsyncTransaction::require). A reference to a guard, a leadership, a
/// shard, a job or a tick converts into it, and so does any comparison.
///
/// It is no comparison for `when`, because the loss would pass for a success:
///
/// ```compile_fail,E0277
/// # fn example(db: &quorate::Client, guard: quorate::recipes::Guard) {
/// let txn = db.txn().when(guard.held());
/// # }
/// ```
#[derive(Clone, PartialEq, Debug)]
#[must_use = "a fence does nothing until it is a part of a transaction"]
pub struct Fence(pub(crate) Condition);

/// Marks a [`Txn`](crate::Txn) without comparisons. It takes effect, or fails.
#[derive(Debug)]
pub enum Unconditional {}

/// Marks a [`Txn`](crate::Txn) with comparisons. Its result is [`Compared`].
#[derive(Debug)]
pub enum Conditional {}

/// The result of a transaction with comparisons. It dereferences to the response. The compiler
/// warns if it is ignored:
///
/// ```compile_fail
/// #![deny(unused_must_use)]
/// # async fn example(db: &quorate::Client) -> Result<(), quorate::Error> {
/// db.txn().when(quorate::version("k").equals(0)).commit().await?;
/// # Ok(()) }
/// # fn main() {}
/// ```
#[derive(Clone, PartialEq, Debug)]
#[must_use = "a failed comparison is no error: check `succeeded`"]
pub struct Compared<T>(pub(crate) T);

impl Condition {
    /// Returns a comparison of keys of `client`.
    pub(crate) fn of(client: &Client, compare: Compare) -> Self {
        Self { compare, origin: KeyOrigin::of(client) }
    }
}

impl IntoCondition for Condition {
    fn into_condition(self) -> Condition {
        self
    }
}

impl IntoCondition for Compare {
    fn into_condition(self) -> Condition {
        Condition { compare: self, origin: KeyOrigin::Any }
    }
}

impl Fence {
    pub(crate) fn of(client: &Client, compare: Compare) -> Self {
        Self(Condition::of(client, compare))
    }

    /// Returns the key that it compares, in the namespace of its handle.
    pub fn key(&self) -> &[u8] {
        &self.0.compare.key
    }

    /// Returns the same comparison for [`Txn::when`](crate::Txn::when), where its failure is no
    /// error. Only a transaction that must do something else after the loss needs that.
    pub fn as_condition(&self) -> Condition {
        self.0.clone()
    }
}

impl From<Condition> for Fence {
    fn from(condition: Condition) -> Self {
        Self(condition)
    }
}

impl From<Compare> for Fence {
    fn from(compare: Compare) -> Self {
        Self(compare.into_condition())
    }
}

impl<T> Compared<T> {
    /// Returns the response itself.
    pub fn into_inner(self) -> T {
        self.0
    }
}

impl<T> Deref for Compared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}
