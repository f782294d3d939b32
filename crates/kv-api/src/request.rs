//! The common interface of requests in the log.

use bytes::Bytes;

use crate::{KvError, Limits};

/// A request that can be proposed as a command. Each one implements this trait next to its
/// definition, and has a row in the table of commands.
pub trait CommandRequest {
    /// Checks the request's fields. The size is checked in the same way for all commands.
    ///
    /// # Errors
    ///
    /// The reason why the request is invalid.
    fn check(&self, _limits: &Limits) -> Result<(), KvError> {
        Ok(())
    }

    /// Returns the maximum number of bytes that the request may add, as the space quota counts.
    fn space_cost(&self) -> u64 {
        0
    }

    /// Calls `visit` with a mutable reference to each key of the request, and to the end of its
    /// range if it can have one.
    fn visit_keys(&mut self, _visit: &mut KeyVisitor<'_>) {}

    /// Returns the cluster version that the fields need, if that is later than the one in the row.
    fn since(&self) -> u32 {
        0
    }
}

/// A callback that receives a key, and the end of its range if it can have one.
pub type KeyVisitor<'a> = dyn FnMut(&mut Bytes, Option<&mut Bytes>) + 'a;
