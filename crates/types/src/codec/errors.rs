//! The encoding of errors, and the tables of a member's failures.

use std::fmt::Display;
use std::io::{self, ErrorKind};

use super::{Bytes, Output, Record, proto_enum, proto_error};
use crate::errors::{CoreError, MachineError, StopCause, StorageError, StoreError};

/// An error as it travels. It has a meaning even for a release that does not know its code.
#[derive(Clone, PartialEq, Eq, prost::Message, thiserror::Error)]
#[error("{text}")]
pub struct ErrorRecord {
    /// The number of the variant; 0 if the sender did not know it either.
    #[prost(uint32, tag = "1")]
    pub code: u32,
    /// What a caller may conclude.
    #[prost(message, required, tag = "2")]
    pub flags: ErrorFlags,
    /// The fields of the variant, as a message.
    #[prost(bytes = "bytes", tag = "3")]
    pub data: Bytes,
    /// The message for people.
    #[prost(string, tag = "4")]
    pub text: String,
}

/// The results of the two methods that every error has.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ErrorFlags {
    /// Whether the same request may succeed later.
    #[prost(bool, tag = "1")]
    pub is_retryable: bool,
    /// Whether the request may have taken effect.
    #[prost(bool, tag = "2")]
    pub is_outcome_unknown: bool,
}

impl Output<'_> {
    /// Appends the fields of an [`ErrorRecord`]. `write` appends the data, and returns the code.
    pub fn error(
        &mut self,
        text: &dyn Display,
        flags: ErrorFlags,
        write: &dyn Fn(&mut Output<'_>) -> u32,
    ) {
        let mut data = Vec::new();
        let code = write(&mut Output {
            bytes: &mut data,
            is_stored: self.is_stored,
            announced_size: 0,
            omitted_size: 0,
        });
        let mut record = ErrorRecord { code, data: data.into(), ..ErrorRecord::default() };
        if !self.is_stored {
            record.flags = flags;
            record.text = text.to_string();
        }
        self.fields_of(&record);
    }
}

proto_error! {
    StopCause {
        1 => Closed,
        2 => Log(1: cause),
        3 => Flush(1: cause),
        4 => Machine(1: cause),
        5 => Core(1: cause),
        6 => DataLost { 1: known, 2: own },
        7 => CorruptEntry { 1: detail },
        8 => Panic { 1: thread, 2: message },
        9 => NotHandedOver { 1: detail },
        10 => Folder { 1: detail },
        11 => Client { 1: detail },
    }
    StoreError {
        1 => Storage(1: cause),
        2 => NewerFormat { 1: found, 2: supported },
        3 => NewerVersion { 1: needed, 2: known },
        4 => Corrupt { 1: table, 2: key, 3: detail },
        5 => MalformedSnapshot { 1: block, 2: detail },
        6 => IncompleteSnapshot { 1: blocks },
        7 => RevisionTooLarge { 1: revision, 2: by },
        8 => Stopped { 1: cause },
        9 => Closed,
        10 => InvalidImport { 1: what, 2: detail },
        11 => Diverged { 1: revision },
        12 => Repairing { 1: cause },
    }
}

proto_enum! {
    CoreError {
        1 => CorruptMembership { 1: detail },
        2 => Removed,
        3 => DataLost,
        4 => CorruptLog { 1: detail },
        5 => LogLost { 1: acknowledged, 2: last },
        6 => HistoryContradicted { 1: index },
        7 => HistoryLost { 1: committed, 2: last },
        8 => LeaderLostData { 1: leader },
        9 => Copy { 1: witness },
        10 => SecondCluster { 1: first },
        11 => Raft { 1: detail },
        12 => HistoryForked { 1: first, 2: own_last, 3: other_last },
        13 => HistoryUnproven { 1: own_last },
    }
    StorageError {
        1 => Io { 1: action, 2: path, 3: cause },
        2 => Corrupt { 1: path, 2: offset, 3: detail },
        3 => Outdated { 1: path, 2: found, 3: expected },
        4 => Foreign { 1: path, 2: found, 3: expected },
        5 => OtherEngine { 1: path, 2: found, 3: expected },
        6 => Stopped { 1: cause },
        7 => Locked { 1: path },
        8 => InvalidOption { 1: field, 2: found, 3: min, 4: max },
        9 => NoSuchEntry { 1: index, 2: start, 3: last },
    }
}

/// A [`StoreError`] keeps its type. Of any other cause only the text travels.
impl Record for MachineError {
    fn write_fields(&self, out: &mut Output<'_>) {
        let of_store = self.0.downcast_ref::<StoreError>().cloned();
        of_store.ok_or_else(|| self.0.clone()).write_fields(out);
    }

    fn read_fields(input: Bytes) -> Option<Self> {
        Some(Result::<StoreError, _>::read_fields(input)?.map_or_else(Self, Self::new))
    }
}

/// The kind and the text. The numbers of errors differ between operating systems.
impl Record for io::Error {
    fn write_fields(&self, out: &mut Output<'_>) {
        (io_kind_number(self), self.to_string()).write_fields(out);
    }

    fn read_fields(input: Bytes) -> Option<Self> {
        Record::read_fields(input).map(io_error)
    }
}

pub(crate) fn io_kind_number(error: &io::Error) -> usize {
    IO_KINDS.iter().position(|kind| *kind == error.kind()).unwrap_or(0)
}

pub(crate) fn io_error((kind, text): (usize, String)) -> io::Error {
    io::Error::new(IO_KINDS.get(kind).copied().unwrap_or(ErrorKind::Other), text)
}

/// The kinds that travel, by their number.
const IO_KINDS: [ErrorKind; 6] = [
    ErrorKind::Other,
    ErrorKind::StorageFull,
    ErrorKind::NotFound,
    ErrorKind::PermissionDenied,
    ErrorKind::ReadOnlyFilesystem,
    ErrorKind::InvalidData,
];
