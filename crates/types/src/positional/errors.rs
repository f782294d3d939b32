//! The encoding of a member's failures.

use std::io;

use super::{Bytes, Wire, take_nested, wire_enum};
use crate::codec::{io_error, io_kind_number};
use crate::errors::{CoreError, MachineError, StopCause, StorageError, StoreError};

wire_enum! {
    StopCause {
        0 => Closed,
        1 => Log(cause),
        2 => Flush(cause),
        3 => Machine(cause),
        4 => Core(cause),
        5 => DataLost { known, own },
        6 => CorruptEntry { detail },
        7 => Panic { thread, message },
    }
    CoreError {
        0 => CorruptMembership { detail },
        1 => Removed,
        2 => DataLost,
        3 => CorruptLog { detail },
        4 => LogLost { acknowledged, last },
        5 => HistoryContradicted { index },
        6 => HistoryLost { committed, last },
        7 => LeaderLostData { leader },
        8 => Copy { witness },
        9 => SecondCluster { first },
        10 => Raft { detail },
    }
    StorageError {
        0 => Io { action, path, cause },
        1 => Corrupt { path, offset, detail },
        2 => Outdated { path, found, expected },
        3 => Foreign { path, found, expected },
        4 => OtherEngine { path, found, expected },
        5 => Stopped { cause },
        6 => Locked { path },
        7 => InvalidOption { field, found, min, max },
        8 => NoSuchEntry { index, start, last },
    }
    StoreError {
        0 => Storage(cause),
        1 => NewerFormat { found, supported },
        2 => NewerVersion { needed, known },
        3 => Corrupt { table, key, detail },
        4 => MalformedSnapshot { block, detail },
        5 => IncompleteSnapshot { blocks },
        6 => RevisionTooLarge { revision, by },
        7 => Stopped { cause },
        8 => Closed,
        9 => InvalidImport { what, detail },
        10 => Diverged { revision },
        11 => Repairing { cause },
    }
}

/// A [`StoreError`] keeps its type. Of any other cause only the text travels.
impl Wire for MachineError {
    fn put(&self, out: &mut Vec<u8>) {
        let of_store = self.0.downcast_ref::<StoreError>();
        of_store.is_some().put(out);
        match of_store {
            Some(cause) => cause.put(out),
            None => self.0.put(out),
        }
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        if bool::take(input)? {
            return take_nested::<StoreError>(input).map(Self::new);
        }
        Wire::take(input).map(Self)
    }
}

/// The kind and the text. The numbers of errors differ between operating systems.
impl Wire for io::Error {
    fn put(&self, out: &mut Vec<u8>) {
        (io_kind_number(self), self.to_string()).put(out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        Wire::take(input).map(io_error)
    }
}
