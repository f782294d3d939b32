//! Released names and signatures, as adapters to the present ones.

#![expect(deprecated, reason = "this module defines the deprecated items")]

pub(crate) mod names;

use quorate_kv_api::{Command, CommandResponse, KvError};
pub use quorate_kv_api::{NativeQuery, NativeResponse};
use quorate_types::{CommandId, CommittedEntry, Instant, Term};

use crate::{GarbageCollector, Lessor, QueryView, RangeReading, RequestError, Store, StoreError};

/// The former name of [`GarbageCollector`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `GarbageCollector`")]
pub type Sweeper = GarbageCollector;

/// The former name of [`RangeReading`].
#[doc(hidden)]
#[deprecated(since = "0.1.1", note = "use `RangeReading`")]
pub type Ranging = RangeReading;

/// The outcome of a command.
#[derive(Clone, PartialEq, Debug)]
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use the methods of `quorate::Client`")]
pub struct Outcome {
    /// The id of the command.
    pub id: CommandId,
    /// The response, or the reason why the command was refused without any effect.
    pub result: Result<CommandResponse, KvError>,
}

impl Store {
    /// Applies a run of entries in one batch, and appends the outcomes of their new commands.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`]. The store then refuses later writes.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use the methods of `quorate::Client`")]
    pub fn apply(
        &mut self,
        entries: &[CommittedEntry],
        outcomes: &mut Vec<Outcome>,
    ) -> Result<(), StoreError> {
        let mut applied = Vec::new();
        self.apply_entries(entries, &mut applied)?;
        outcomes.extend(
            applied.into_iter().map(|it| Outcome { id: it.id, result: it.result.map(Into::into) }),
        );
        Ok(())
    }
}

impl Lessor {
    /// Returns the expiries and checkpoints of leases that a leader has to propose now.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use the methods of `quorate::Client`")]
    pub fn tick(&self, now: Instant, term: Term, leads: bool) -> Vec<Command> {
        self.due_commands(now, term, leads).into_iter().map(Into::into).collect()
    }
}

impl QueryView {
    /// Answers a query. It does not check permissions.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] if a revision is compacted or in the future, or if a time is
    /// unknown; [`RequestError::Failed`].
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use the methods of `quorate::Client`")]
    pub fn query(&self, query: &NativeQuery) -> Result<NativeResponse, RequestError> {
        Ok(self.read(&query.clone().into())?.try_into().expect("a query is answered in kind"))
    }
}
