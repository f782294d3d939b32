//! What a member needs to know of its state when it has no room.

use std::sync::atomic::Ordering;

use quorate_kv_api::extended::visit_puts;
use quorate_kv_api::{Command, KeySpan, KeyWrite, OpRequest, PutRequest};
use quorate_types::since;

use crate::keys::record::decode_live;
use crate::keys::response::visit_current;
use crate::read::shared::SharedState;
use crate::usage::turnover::KEY_SIZE;
use crate::{LIVE, Reader, StoreError};

impl Reader {
    /// Returns whether a full store may take a command that takes space. The state machine decides
    /// that; this keeps the others out of the log. Not for applications.
    ///
    /// # Errors
    ///
    /// [`StoreError::Storage`], [`StoreError::Corrupt`].
    pub fn may_make_room(&self, command: &Command) -> Result<bool, StoreError> {
        if self.members().version() < since::RESERVE {
            return Ok(false);
        }
        if !command.has_plain_writes() {
            return Ok(matches!(command, Command::SessionGrant(_)));
        }
        let written = least_written(command);
        // This member may not have the newest keys yet.
        if written <= SHORT_SIZE_MAX && command.names_way_out() {
            return Ok(true);
        }
        self.names_more_than(command, written)
    }

    /// Returns whether the current versions of the keys that a command names exceed `size` bytes.
    fn names_more_than(&self, command: &Command, size: u64) -> Result<bool, StoreError> {
        let mut spans = Vec::new();
        command.visit_writes(&mut |write| match write {
            KeyWrite::Put(key) => spans.push(KeySpan::Key(key.clone())),
            KeyWrite::Delete(delete) => spans.push(delete.span()),
            KeyWrite::Result(_) => {}
        });
        let (source, _) = self.consistent_view()?;
        let mut named = 0;
        for span in &spans {
            visit_current(&source, span, |key, record| {
                let value_size = decode_live(&key, &record)?.value_size;
                named += key.len() as u64 + u64::from(value_size) + KEY_SIZE;
                Ok(named <= size)
            })?;
        }
        Ok(named > size)
    }

    /// Returns whether any member has raised the alarm `NoSpace`. Not for applications.
    pub fn has_space_alarm(&self) -> bool {
        self.shared.has_space_alarm.load(Ordering::Relaxed)
    }

    /// Returns the bytes of history that the reserve holds. Not for applications.
    pub fn reserve_history_size(&self) -> u64 {
        self.shared.reserve_history_size.load(Ordering::Relaxed)
    }

    /// Sets the memory for the state and its deletion. If that is clearly too little, readers wait
    /// for each run of commands, which so needs about half for a deletion. Not for applications.
    pub fn set_memory_capacity(&self, size: Option<u64>) {
        self.shared.memory_capacity.store(size.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Returns the memory that the end of all keys and leases takes for a while; `None` unless
    /// the engine keeps its rows in memory. Not for applications.
    pub fn deletion_size(&self) -> Option<u64> {
        self.shared.deletion_size()
    }
}

impl SharedState {
    fn deletion_size(&self) -> Option<u64> {
        let keys = self.engine().keys_in_memory(LIVE)?;
        let leases = self.lessor().count() as u64;
        Some(2 * keys.bytes + keys.records * DELETION_SIZE + leases * EXPIRY_SIZE)
    }

    /// Returns whether the memory would not suffice for a deletion beside a view of its keys.
    pub(crate) fn is_memory_short(&self) -> bool {
        let capacity = self.memory_capacity.load(Ordering::Relaxed);
        if capacity == u64::MAX {
            return false;
        }
        let needed = self.engine().size_bytes() + self.deletion_size().unwrap_or(0);
        needed > capacity + capacity / 16
    }
}

/// Returns the size of the puts in the smaller branch that writes anything.
fn least_written(command: &Command) -> u64 {
    let size_of = |put: &PutRequest| (put.key.len() + put.value.len()) as u64 + KEY_SIZE;
    if let Command::Put(put) = command {
        return size_of(put);
    }
    let Some(txn) = command.txn() else { return 0 };
    let mut least = u64::MAX;
    for branch in [&txn.success, &txn.failure] {
        let mut size = 0;
        visit_puts(branch, &mut |put| size += size_of(put));
        let deletes = branch.iter().any(|op| matches!(op.request, Some(OpRequest::DeleteRange(_))));
        if size > 0 || deletes {
            least = least.min(size);
        }
    }
    least
}

/// Commands that write no more may fill the log in vain.
const SHORT_SIZE_MAX: u64 = 16 << 10;

/// A deleted key gets a row in `history` and one in `versions`, each with its name. Readers keep
/// its row in `live` until the command is complete.
const DELETION_SIZE: u64 = 176;

/// A lease that expires is a command, and moves in the lists of the timing.
const EXPIRY_SIZE: u64 = 256;
