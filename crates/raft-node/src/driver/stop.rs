//! Why a member has stopped. The first cause is kept and returned to all handles.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};

use quorate_storage::StorageError;
use thiserror::Error;

use crate::core::CoreError;
use crate::machine::MachineError;

/// Why a member stopped. It must be opened again to run.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum StopCause {
    /// It was closed by the application.
    #[error("the member was closed")]
    Closed,
    /// Its log store failed.
    #[error("the log failed: {0}")]
    Log(StorageError),
    /// Its state could not be made durable.
    #[error("cannot flush the state to disk: {0}")]
    Flush(StorageError),
    /// Its state machine failed.
    #[error("the state machine failed: {0}")]
    Machine(MachineError),
    /// Consensus cannot continue.
    #[error("consensus cannot continue: {0}")]
    Core(CoreError),
    /// The cluster has applied commands of a later incarnation of this member than the current one.
    /// Its data folder was lost, or replaced by an older copy. The member must not vote under its
    /// old identity, and its writes would be taken for duplicates of old ones.
    #[error(
        "the cluster knows incarnation {known} of this member, but its data folder is at \
         incarnation {own}: its data were lost or replaced by an older copy; remove it and add it \
         as a new member, or let it rejoin"
    )]
    DataLost {
        /// The latest incarnation that the cluster knows.
        known: u64,
        /// The current incarnation of the member.
        own: u64,
    },
    /// A log entry cannot be decoded.
    #[error("damaged log entry at {detail}")]
    CorruptEntry {
        /// Its position and what is wrong.
        detail: String,
    },
    /// A broken invariant: a bug in Quorate.
    #[error("thread {thread} panicked: {message}")]
    Panic {
        /// The thread.
        thread: &'static str,
        /// The panic message.
        message: String,
    },
}

impl StopCause {
    /// Whether the cluster knows that the member's data were lost, are a copy, or belong to a
    /// second cluster. These data must not be opened again as that member.
    pub fn is_data_lost(&self) -> bool {
        use CoreError::{Copy, DataLost, LogLost, SecondCluster};
        matches!(
            self,
            Self::DataLost { .. }
                | Self::Core(DataLost | LogLost { .. } | Copy { .. } | SecondCluster { .. })
        )
    }
}

/// The first cause, shared by a member's threads and handles.
#[derive(Clone, Default)]
pub(super) struct StopSignal(Arc<OnceLock<StopCause>>);

impl StopSignal {
    /// Sets `cause` unless there already is one.
    pub(super) fn set(&self, cause: StopCause) {
        // A second failure follows from the first, so only the first is reported.
        let _first = self.0.set(cause);
    }

    pub(super) fn cause(&self) -> Option<StopCause> {
        self.0.get().cloned()
    }

    /// Runs the body of a thread. An error or a panic becomes the cause.
    pub(super) fn guard(&self, thread: &'static str, body: impl FnOnce() -> Result<(), StopCause>) {
        match catch_unwind(AssertUnwindSafe(body)) {
            Ok(Ok(())) => {}
            Ok(Err(cause)) => self.set(cause),
            Err(payload) => {
                let message = panic_message(payload.as_ref());
                self.set(StopCause::Panic { thread, message });
            }
        }
    }
}

fn panic_message(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let string = || payload.downcast_ref::<String>().cloned();
    text.or_else(string).unwrap_or_else(|| "no message".to_owned())
}
