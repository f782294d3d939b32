//! The released form of the commands up to cluster version 2.

use bytes::Bytes;
use prost::Message;

use crate::decode::check_parts;
use crate::{
    AlarmRequest, CommandRequest, CompactionRequest, DeleteRangeRequest, HashMarkRequest,
    HashReportRequest, KeyVisitor, KvError, LeaseCheckpointRequest, LeaseExpireRequest,
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, Limits, MemberPublishRequest,
    MembersChangeRequest, MembersFoundRequest, PutRequest, TxnRequest, V2Request, VersionRequest,
    protocol,
};

/// Passes the commands of [`CommandKind`] with their field numbers to the macro `$define`.
#[doc(hidden)]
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
            Tree(V2Request) = "2008",
        }
    };
}

/// One change proposed to the cluster: the payload that the state machine applies.
///
/// A member that finds an unknown command in the log must stop, because it cannot apply what the
/// others apply. A new kind is therefore proposed only once every member supports it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use the methods of `quorate::Client`")]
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

/// Expands to the pattern of the present command for a released kind.
macro_rules! present_form {
    (Tree, $request:ident) => {
        protocol::Command::V2($request)
    };
    ($kind:ident, $request:ident) => {
        protocol::Command::$kind($request)
    };
}

macro_rules! define_commands {
    ($($(#[$doc:meta])* $kind:ident($request:ident) = $tag:tt,)*) => {
        /// The change that a [`Command`] asks for.
        #[derive(Clone, PartialEq, Eq, prost::Oneof)]
        #[doc(hidden)]
        #[deprecated(since = "0.1.2", note = "use the methods of `quorate::Client`")]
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
        }

        impl From<CommandKind> for protocol::Command {
            fn from(kind: CommandKind) -> Self {
                match kind {
                    $(CommandKind::$kind(request) => request.into(),)*
                }
            }
        }

        /// Returns the command unchanged as the error if it has no kind.
        impl TryFrom<protocol::Command> for CommandKind {
            type Error = protocol::Command;

            fn try_from(command: protocol::Command) -> Result<Self, protocol::Command> {
                match command {
                    $(present_form!($kind, request) => Ok(Self::$kind(request)),)*
                    other => Err(other),
                }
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
    /// [`KvError::MalformedCommand`] if it is empty, the errors of [`CommandRequest::check`], and
    /// [`KvError::RequestTooLarge`].
    pub fn validate(&self, limits: &Limits) -> Result<(), KvError> {
        protocol::Command::try_from(self.clone())?.validate(limits)
    }

    /// Returns the maximum number of bytes that the command may add to the store.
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

    /// Returns whether an encoded command may overtake those that write data.
    pub fn is_urgent(payload: &[u8]) -> bool {
        protocol::Command::is_urgent(payload)
    }

    /// Encodes the command as the payload of a log entry.
    pub fn to_payload(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Decodes the payload of a log entry.
    ///
    /// # Errors
    ///
    /// [`KvError::MalformedCommand`], also if a transaction has more than
    /// [`Limits::COMMAND_PARTS_MAX`] compares and operations.
    pub fn from_payload(payload: Bytes) -> Result<Self, KvError> {
        check_parts(&payload)?;
        Self::decode(payload).map_err(|_| KvError::MalformedCommand)
    }
}

/// A later command has no kind, only the version that it needs.
impl From<protocol::Command> for Command {
    fn from(command: protocol::Command) -> Self {
        Self { since: command.since(), kind: command.try_into().ok() }
    }
}

impl TryFrom<Command> for protocol::Command {
    type Error = KvError;

    fn try_from(command: Command) -> Result<Self, KvError> {
        command.kind.map(Into::into).ok_or(KvError::MalformedCommand)
    }
}
