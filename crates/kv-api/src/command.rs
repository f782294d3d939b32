//! Commands: the payload of log entries.

use bytes::Bytes;
use prost::Message;
use prost::encoding::decode_key;

use crate::{
    AlarmRequest, CommandRequest, CompactionRequest, DeleteRangeRequest, HashMarkRequest,
    HashReportRequest, KeyVisitor, KvError, LeaseCheckpointRequest, LeaseExpireRequest,
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, Limits, MemberPublishRequest,
    MembersChangeRequest, MembersFoundRequest, PutRequest, TreeRequest, TxnRequest, VersionRequest,
    proposal,
};

/// Lists every command with its kind, request type and protobuf field number, and passes the list
/// to the macro `$define`. Code that needs all commands uses this table.
///
/// Numbers up to 1,999 are those of etcd's `InternalRaftRequest`, so that the size of a command,
/// which [`Limits`](crate::Limits) bounds, equals its size in etcd. Commands with higher numbers do
/// not exist in etcd.
#[macro_export]
macro_rules! command_table {
    ($define:ident) => {
        $define! {
            /// Sets one key.
            Put(PutRequest) = "4",
            /// Deletes keys.
            DeleteRange(DeleteRangeRequest) = "5",
            /// Runs a transaction.
            Txn(TxnRequest) = "6",
            /// Drops old revisions.
            Compaction(CompactionRequest) = "7",
            /// Creates a lease.
            LeaseGrant(LeaseGrantRequest) = "8",
            /// Revokes a lease.
            LeaseRevoke(LeaseRevokeRequest) = "9",
            /// Raises or clears an alarm.
            Alarm(AlarmRequest) = "10",
            /// Records the remaining time to live of leases.
            LeaseCheckpoint(LeaseCheckpointRequest) = "11",
            /// Renews a lease. In etcd the leader renews leases without a log entry.
            LeaseKeepAlive(LeaseKeepAliveRequest) = "2000",
            /// Deletes an expired lease. etcd uses a revocation for this.
            LeaseExpire(LeaseExpireRequest) = "2001",
            /// Starts a comparison of the members' hashes.
            HashMark(HashMarkRequest) = "2002",
            /// Reports the hash of a member.
            HashReport(HashReportRequest) = "2003",
            /// Records the bootstrap members of the cluster.
            MembersFound(MembersFoundRequest) = "2004",
            /// Changes the membership.
            MembersChange(MembersChangeRequest) = "2005",
            /// Publishes a member's own attributes.
            MemberPublish(MemberPublishRequest) = "2006",
            /// Raises the version of the cluster.
            Version(VersionRequest) = "2007",
            /// Changes the v2 store.
            Tree(TreeRequest) = "2008",
        }
    };
}

/// One change proposed to the cluster: the payload that the state machine applies.
///
/// A member that finds an unknown command in the log must stop, because it cannot apply what the
/// others apply. A new kind is therefore proposed only once every member supports it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// The change; `None` is refused with [`KvError::MalformedCommand`].
    #[prost(
        oneof = "CommandKind",
        tags = "4, 5, 6, 7, 8, 9, 10, 11, 2000, 2001, 2002, 2003, 2004, 2005, 2006, 2007, 2008"
    )]
    pub kind: Option<CommandKind>,
    /// The cluster version required before this command may be proposed; 0 if every version of
    /// Quorate supports it. A member that does not know the command reports this version.
    #[prost(uint32, tag = "3000")]
    pub since: u32,
}

macro_rules! define_commands {
    ($($(#[$doc:meta])* $kind:ident($request:ident) = $tag:tt,)*) => {
        /// The change that a [`Command`] asks for.
        #[derive(Clone, PartialEq, Eq, prost::Oneof)]
        pub enum CommandKind {
            $($(#[$doc])* #[prost(message, tag = $tag)] $kind($request),)*
        }

        impl CommandKind {
            /// Returns the name for log lines and messages: `Put`, `LeaseGrant`.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$kind(_) => stringify!($kind),)*
                }
            }

            /// Returns the request as a trait object.
            pub fn request(&self) -> &dyn CommandRequest {
                match self {
                    $(Self::$kind(request) => request,)*
                }
            }

            fn request_mut(&mut self) -> &mut dyn CommandRequest {
                match self {
                    $(Self::$kind(request) => request,)*
                }
            }

            /// Returns one default request of each kind.
            #[cfg(test)]
            fn all() -> Vec<Self> {
                vec![$(Self::$kind($request::default()),)*]
            }
        }

        $(
        impl From<$request> for Command {
            fn from(request: $request) -> Self {
                CommandKind::$kind(request).into()
            }
        }
        )*
    };
}

command_table!(define_commands);

impl From<CommandKind> for Command {
    fn from(kind: CommandKind) -> Self {
        let since = kind.request().since();
        Self { kind: Some(kind), since }
    }
}

impl Command {
    /// Checks the command's shape, then its size.
    ///
    /// # Errors
    ///
    /// - [`KvError::MalformedCommand`] if it is empty.
    /// - The errors of its request. Put: [`KvError::EmptyKey`], [`KvError::KeyTooLarge`],
    ///   [`KvError::ValueTooLarge`], [`KvError::ValueProvided`], [`KvError::LeaseProvided`].
    ///   Deletion: [`KvError::EmptyKey`]. Transaction: those of [`TxnRequest::validate`]. Lease:
    ///   [`KvError::LeaseTtlTooLarge`]. Alarm: [`KvError::InvalidAlarm`]. Members:
    ///   [`KvError::InvalidMember`].
    /// - [`KvError::RequestTooLarge`] if its encoding exceeds [`Limits::request_bytes_max`].
    ///
    /// ```
    /// use quorate_kv_api::{Command, KvError, Limits, PutRequest};
    /// let limits = Limits::default();
    /// assert_eq!(Command::from(PutRequest::new("k", "v")).validate(&limits), Ok(()));
    /// let unnamed = Command::from(PutRequest::new("", "v"));
    /// assert_eq!(unnamed.validate(&limits), Err(KvError::EmptyKey));
    /// ```
    pub fn validate(&self, limits: &Limits) -> Result<(), KvError> {
        self.kind.as_ref().ok_or(KvError::MalformedCommand)?.request().check(limits)?;
        let size = self.encoded_len() as u64;
        if size > u64::from(limits.request_bytes_max) {
            return Err(KvError::RequestTooLarge { size, limit: limits.request_bytes_max });
        }
        Ok(())
    }

    /// Returns the maximum number of bytes that the command may add to the store, counted as etcd
    /// does for its space quota: 256 plus key and value for each put, 64 for a lease, 0 for other
    /// commands. A transaction costs as much as its larger branch.
    ///
    /// ```
    /// use quorate_kv_api::{Command, DeleteRangeRequest, PutRequest};
    /// assert_eq!(Command::from(PutRequest::new("key", "value")).space_cost(), 256 + 8);
    /// assert_eq!(Command::from(DeleteRangeRequest::key("key")).space_cost(), 0);
    /// ```
    pub fn space_cost(&self) -> u64 {
        self.kind.as_ref().map_or(0, |kind| kind.request().space_cost())
    }

    /// Calls `visit` with a mutable reference to each key of the command, and to the end of its
    /// range if it can have one.
    pub fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        if let Some(kind) = &mut self.kind {
            kind.request_mut().visit_keys(visit);
        }
    }

    /// Returns whether an encoded command is urgent: it concerns leases, alarms, members or users.
    /// Such commands are short and other commands depend on them, so they may overtake commands
    /// that write data. Urgent commands keep their order among each other.
    ///
    /// ```
    /// use quorate_kv_api::{Command, LeaseKeepAliveRequest, PutRequest};
    /// let renewal = Command::from(LeaseKeepAliveRequest { id: 7 });
    /// assert!(Command::is_urgent(&renewal.to_payload()));
    /// assert!(!Command::is_urgent(&Command::from(PutRequest::new("k", "v")).to_payload()));
    /// ```
    pub fn is_urgent(mut payload: &[u8]) -> bool {
        // This crate encodes the kind first.
        let Ok((number, _)) = decode_key(&mut payload) else { return false };
        URGENT.contains(&number)
    }

    /// Returns whether a payload is that of the renewal of a lease, without decoding it.
    #[doc(hidden)]
    pub fn is_renewal(mut payload: &[u8]) -> bool {
        decode_key(&mut payload).is_ok_and(|(number, _)| number == RENEWAL)
    }

    /// Encodes the command as the payload of a log entry.
    pub fn to_payload(&self) -> Bytes {
        self.encode_to_vec().into()
    }
}

/// The field number of the renewal of a lease.
const RENEWAL: u32 = 2000;

/// Field numbers of the urgent commands: leases, alarms, members, cluster version, users.
const URGENT: [u32; 11] = [8, 9, 10, 11, 2000, 2001, 2004, 2005, 2006, 2007, proposal::AUTH];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_survives_encoding_and_decoding() {
        for kind in CommandKind::all() {
            let command = Command::from(kind);
            let read = Command::from_payload(command.to_payload());
            assert_eq!(read, Ok(command), "is its number in the list of the message?");
        }
    }

    #[test]
    fn data_and_maintenance_commands_are_not_urgent() {
        let is_urgent =
            |kind: &CommandKind| Command::is_urgent(&Command::from(kind.clone()).to_payload());
        let others: Vec<_> =
            CommandKind::all().into_iter().filter(|kind| !is_urgent(kind)).collect();
        let names: Vec<_> = others.iter().map(CommandKind::name).collect();
        let expected =
            ["Put", "DeleteRange", "Txn", "Compaction", "HashMark", "HashReport", "Tree"];
        assert_eq!(names, expected);
        assert!(!Command::is_urgent(b"") && !Command::is_urgent(b"\xff"));
    }

    #[test]
    fn unknown_command_reports_the_version_it_requires() {
        let unknown = Bytes::from_static(b"\xca\xbb\x01\0\xc0\xbb\x01\x09");
        let read = Command::from_payload(unknown).expect("fields may be unknown");
        assert_eq!((read.kind.is_none(), read.since), (true, 9));
    }
}
