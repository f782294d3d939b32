//! The table of all commands, and what follows from it.

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, message, skip_field};

use crate::delivery::{DeliveryRequest, ReleaseRequest};
use crate::expiry::{RenewRequest, TickRequest};
use crate::extended::ExtendedRequest;
use crate::generation::{GenerationRequest, JumpRequest};
use crate::group::GroupRequest;
use crate::jobs::JobRequest;
use crate::receipts::{ForgetClientsRequest, WithdrawRequest};
use crate::room::SessionGrantRequest;
use crate::{
    AlarmRequest, AlarmResponse, AuthChange, Caller, CommandRequest, CommandResponse,
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
    GuardedRestoreRequest, HashMarkRequest, HashReportRequest, HoldRequest, KeyVisitor, KvError,
    LeaseCheckpointRequest, LeaseExpireRequest, LeaseGrantRequest, LeaseGrantResponse,
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest, LeaseRevokeResponse, Limits,
    MemberPublishRequest, MembersChangeRequest, MembersFoundRequest, MembersResponse, Proposal,
    PutRequest, PutResponse, ResponseHeader, RestoreRequest, RestoreResponse, SetLimitsRequest,
    TimeMark, TxnRequest, TxnResponse, V2Request, V2Response, VersionRequest,
};

/// Passes the table of all commands to the macro `$define`. A row is
///
/// ```text
/// Name(request) -> response: field number, cluster version, urgency;
/// ```
///
/// Top numbers up to 1,999 are those of etcd's `InternalRaftRequest`, so that the size of a
/// command, which [`Limits`] bounds, equals its size in etcd. A new command takes the next nested
/// number. All members refuse a command until the cluster has its version. A row that is *only
/// replayed* stays for the logs and archives of old releases, and no client may send it.
#[macro_export]
macro_rules! with_commands {
    ($define:ident) => {
        $define! {
            /// Sets one key.
            Put(PutRequest) -> PutResponse: Top(4), 0, Ordinary;
            /// Deletes keys.
            DeleteRange(DeleteRangeRequest) -> DeleteRangeResponse: Top(5), 0, Ordinary;
            /// Runs a transaction.
            Txn(TxnRequest) -> TxnResponse: Top(6), 0, Ordinary;
            /// Drops old revisions.
            Compaction(CompactionRequest) -> CompactionResponse: Top(7), 0, Ordinary;
            /// Creates a lease.
            LeaseGrant(LeaseGrantRequest) -> LeaseGrantResponse: Top(8), 0, Urgent;
            /// Revokes a lease.
            LeaseRevoke(LeaseRevokeRequest) -> LeaseRevokeResponse: Top(9), 0, Urgent;
            /// Raises or clears an alarm.
            Alarm(AlarmRequest) -> AlarmResponse: Top(10), 0, Urgent;
            /// Records the remaining time to live of leases.
            LeaseCheckpoint(LeaseCheckpointRequest) -> ResponseHeader: Top(11), 0, Urgent;
            /// Renews a lease. In etcd the leader renews leases without a log entry.
            LeaseKeepAlive(LeaseKeepAliveRequest) -> LeaseKeepAliveResponse: Top(2000), 0, Urgent;
            /// Deletes an expired lease. etcd uses a revocation for this.
            LeaseExpire(LeaseExpireRequest) -> ResponseHeader: Top(2001), 0, Urgent;
            /// Starts a comparison of the members' hashes.
            HashMark(HashMarkRequest) -> ResponseHeader: Top(2002), 0, Ordinary;
            /// Reports the hash of a member.
            HashReport(HashReportRequest) -> ResponseHeader: Top(2003), 0, Ordinary;
            /// Records the bootstrap members of the cluster.
            MembersFound(MembersFoundRequest) -> ResponseHeader: Top(2004), 0, Urgent;
            /// Changes the membership.
            MembersChange(MembersChangeRequest) -> MembersResponse: Top(2005), 1, Urgent;
            /// Publishes a member's own attributes.
            MemberPublish(MemberPublishRequest) -> ResponseHeader: Top(2006), 1, Urgent;
            /// Raises the version of the cluster.
            Version(VersionRequest) -> ResponseHeader: Top(2007), 1, Urgent;
            /// Changes the v2 store.
            V2(V2Request) -> V2Response: Top(2008), 2, Ordinary;
            /// Changes users and roles.
            Auth(AuthChange) -> ResponseHeader: Top(2009), 3, Urgent;
            /// Only replayed. Puts keys back to an earlier revision.
            Restore(RestoreRequest) -> RestoreResponse: Nested(1), 5, Ordinary;
            /// Records the time of a revision.
            MarkTime(TimeMark) -> ResponseHeader: Nested(2), 5, Ordinary;
            /// Sets or removes the limits of a prefix.
            SetLimits(SetLimitsRequest) -> ResponseHeader: Nested(3), 5, Ordinary;
            /// Only replayed. Keeps compactions behind the position of a consumer.
            HoldHistory(HoldRequest) -> ResponseHeader: Nested(4), 5, Ordinary;
            /// Puts keys back to an earlier revision, with options.
            GuardedRestore(GuardedRestoreRequest) -> RestoreResponse: Nested(5), 6, Ordinary;
            /// Changes the state of a delivery. The response depends on the step.
            Delivery(DeliveryRequest) -> CommandResponse: Nested(6), 6, Ordinary;
            /// Bounds the history that holds keep.
            ReleaseHistory(ReleaseRequest) -> ResponseHeader: Nested(7), 6, Ordinary;
            /// Settles a tagged write.
            Withdraw(WithdrawRequest) -> ResponseHeader: Nested(8), 6, Urgent;
            /// Removes the receipts of idle clients.
            ForgetClients(ForgetClientsRequest) -> ResponseHeader: Nested(9), 6, Ordinary;
            /// Runs a transaction with options.
            Extended(ExtendedRequest) -> CommandResponse: Nested(10), 6, Ordinary;
            /// Advances the clock of keys with a time to live.
            Tick(TickRequest) -> ResponseHeader: Nested(11), 6, Ordinary;
            /// Claims a job, or ends or extends a claim.
            Job(JobRequest) -> TxnResponse: Nested(12), 6, Ordinary;
            /// Runs several transactions, each with its own revision.
            Group(GroupRequest) -> CommandResponse: Nested(13), 7, Ordinary;
            /// Freezes the cluster, or lets it take writes again.
            Generation(GenerationRequest) -> ResponseHeader: Nested(14), 7, Urgent;
            /// Renews the claim of a job or of a tick.
            Renew(RenewRequest) -> TxnResponse: Nested(15), 7, Urgent;
            /// Creates the lease of a session in a full store.
            SessionGrant(SessionGrantRequest) -> LeaseGrantResponse: Nested(16), 8, Urgent;
            /// Skips the revisions that lost writes may have had.
            Jump(JumpRequest) -> ResponseHeader: Nested(17), 9, Urgent;
        }
    };
}

/// A request that has a row in the table of commands.
pub trait CommandRow: Into<Command> {
    /// Its response.
    type Response: Into<CommandResponse> + TryFrom<CommandResponse> + Send + Unpin + 'static;

    /// The cluster version from which it is applied.
    const SINCE: u32;
}

/// The field of a payload that contains a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CommandField {
    /// A field of the payload itself.
    Top(u32),
    /// A field of the message in the field [`NESTING`].
    Nested(u32),
}

/// Whether a command may overtake others; see [`Command::is_urgent`].
#[derive(PartialEq, Eq)]
enum Urgency {
    Ordinary,
    Urgent,
}

macro_rules! define_commands {
    ($($(#[$doc:meta])* $name:ident($request:ident) -> $response:ident:
        $level:ident($number:literal), $since:literal, $urgency:ident;)*) => {
        /// One change proposed to the cluster, which the state machine applies.
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub enum Command {
            $($(#[$doc])* $name($request),)*
        }

        impl Command {
            /// Returns one command of each row, with default fields.
            pub fn of_each_row() -> Vec<Self> {
                vec![$(Self::$name($request::default()),)*]
            }

            /// Returns the name for log lines and the audit: `Put`, `LeaseGrant`.
            pub fn name(&self) -> &'static str {
                let name = match self {
                    $(Self::$name(_) => stringify!($name),)*
                };
                match self {
                    // All forms of a restore or transaction are the same to an operator.
                    Self::GuardedRestore(_) => "Restore",
                    Self::Extended(_) | Self::Group(_) => "Txn",
                    Self::SessionGrant(_) => "LeaseGrant",
                    // Released metrics and log lines have these names.
                    Self::Renew(_) => "Job",
                    Self::V2(_) => "Tree",
                    _ => name,
                }
            }

            /// Returns the cluster version from which the command is applied: that of its row, or
            /// a later one that its fields need.
            pub fn since(&self) -> u32 {
                match self {
                    $(Self::$name(request) => request.since().max($request::SINCE),)*
                }
            }

            /// Returns the request as a trait object.
            pub fn request(&self) -> &dyn CommandRequest {
                match self {
                    $(Self::$name(request) => request,)*
                }
            }

            /// Calls `visit` with each key of the command, and with the end of its range if it can
            /// have one.
            pub fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
                match self {
                    $(Self::$name(request) => request.visit_keys(visit),)*
                }
            }

            /// Returns the field of the command, and the encoded size of that field.
            pub(crate) fn field(&self) -> (CommandField, usize) {
                match self {
                    $(Self::$name(request) => {
                        (CommandField::$level($number), message::encoded_len($number, request))
                    })*
                }
            }

            /// Appends the field of the command.
            pub(crate) fn encode_field(&self, payload: &mut impl BufMut) {
                match self {
                    $(Self::$name(request) => message::encode($number, request, payload),)*
                }
            }

            /// Reads a field into `command` as protobuf reads a `oneof`, or skips an unknown one.
            pub(crate) fn merge_field(
                command: &mut Option<Self>,
                (field, wire_type): (CommandField, WireType),
                bytes: &mut impl Buf,
            ) -> Option<()> {
                let ctx = DecodeContext::default();
                match field {
                    $(CommandField::$level($number) => {
                        let mut request = match command.take() {
                            Some(Self::$name(request)) => request,
                            _ => $request::default(),
                        };
                        message::merge(wire_type, &mut request, bytes, ctx).ok()?;
                        *command = Some(Self::$name(request));
                        Some(())
                    })*
                    CommandField::Top(number) | CommandField::Nested(number) => {
                        skip_field(wire_type, number, bytes, ctx).ok()
                    }
                }
            }
        }

        impl CommandField {
            fn urgency(self) -> Urgency {
                match self {
                    $(Self::$level($number) => Urgency::$urgency,)*
                    Self::Top(_) | Self::Nested(_) => Urgency::Ordinary,
                }
            }
        }

        $(
        impl CommandRow for $request {
            type Response = $response;
            const SINCE: u32 = $since;
        }

        impl From<$request> for Command {
            fn from(request: $request) -> Self {
                Self::$name(request)
            }
        }
        )*
    };
}

with_commands!(define_commands);

impl Command {
    /// Checks the command's shape, then its size.
    ///
    /// # Errors
    ///
    /// - The errors of [`CommandRequest::check`].
    /// - [`KvError::RequestTooLarge`] if its encoding exceeds [`Limits::request_bytes_max`].
    pub fn validate(&self, limits: &Limits) -> Result<(), KvError> {
        self.request().check(limits)?;
        let size = self.encoded_len() as u64;
        // A change of users has its own limit.
        if size > u64::from(limits.request_bytes_max) && !matches!(self, Self::Auth(_)) {
            return Err(KvError::RequestTooLarge { size, limit: limits.request_bytes_max });
        }
        Ok(())
    }

    /// Returns the maximum number of bytes that the command may add to the store, counted as etcd
    /// does for its space quota: 256 plus key and value for each put, 64 for a lease, 0 for other
    /// commands. A transaction costs as much as its larger branch.
    pub fn space_cost(&self) -> u64 {
        self.request().space_cost()
    }

    /// Returns whether an encoded command is urgent: it concerns leases, alarms, members or users.
    /// Such commands are short and other commands depend on them, so they may overtake commands
    /// that write data. Urgent commands keep their order among each other.
    pub fn is_urgent(payload: &[u8]) -> bool {
        first_field(payload).is_some_and(|field| field.urgency() == Urgency::Urgent)
    }

    /// Returns whether this command is [urgent](Self::is_urgent).
    pub fn overtakes(&self) -> bool {
        self.field().0.urgency() == Urgency::Urgent
    }

    /// Returns whether it can give a key a time to live.
    pub fn may_start_timers(&self) -> bool {
        match self {
            Self::Extended(request) => request.receipt.is_some() || !request.options.is_empty(),
            Self::Group(_) | Self::Job(_) | Self::Renew(_) | Self::GuardedRestore(_) => true,
            _ => false,
        }
    }

    /// Returns whether it changes nothing that a restore keeps, and so passes in a frozen cluster.
    pub fn leaves_data_unchanged(&self) -> bool {
        matches!(
            self,
            Self::Generation(_)
                | Self::MembersFound(_)
                | Self::MembersChange(_)
                | Self::MemberPublish(_)
                | Self::Version(_)
                | Self::Alarm(_)
                | Self::HashMark(_)
                | Self::HashReport(_)
                | Self::Withdraw(_)
        )
    }

    /// Returns whether it may be proposed below
    /// [`COMMANDS_VERSION_MIN`](crate::COMMANDS_VERSION_MIN). A login is among those, because a
    /// user needs one to read, and to remove the member that holds the version down.
    pub fn passes_version_gate(&self) -> bool {
        let is_login =
            matches!(self, Self::Auth(change) if change.login.is_some() && change.steps.is_empty());
        is_login || self.leaves_data_unchanged()
    }

    /// Returns whether it only renews a lease or a claim. It may then be repeated, and pass others.
    pub fn renews(&self) -> bool {
        matches!(self, Self::LeaseKeepAlive(_) | Self::Renew(_))
    }

    /// Returns whether a payload is that of the renewal of a lease, without decoding it.
    pub fn is_renewal(payload: &[u8]) -> bool {
        first_field(payload) == Some(Self::from(LeaseKeepAliveRequest::default()).field().0)
    }

    /// Encodes a command of the application as the payload of a log entry.
    pub fn to_payload(&self) -> Bytes {
        self.to_payload_of(Caller::application())
    }

    /// Returns the command in a payload of a trusted source, if this version knows it.
    pub fn decode(payload: &Bytes) -> Option<Self> {
        Proposal::decode(payload)?.command
    }
}

/// Returns the field of the command in a payload. Members encode it first.
fn first_field(mut payload: &[u8]) -> Option<CommandField> {
    let (number, _) = decode_key(&mut payload).ok()?;
    if number != NESTING {
        return Some(CommandField::Top(number));
    }
    decode_varint(&mut payload).ok()?;
    Some(CommandField::Nested(decode_key(&mut payload).ok()?.0))
}

/// The number of the field that contains the nested commands.
pub(crate) const NESTING: u32 = 2010;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::COMMANDS_VERSION;

    #[test]
    fn every_command_survives_encoding_and_decoding() {
        for command in Command::of_each_row() {
            let payload = command.to_payload();
            assert_eq!(payload.len(), command.encoded_len());
            let read = Proposal::from_payload(&payload).unwrap();
            assert!(read.since <= COMMANDS_VERSION, "no cluster reaches that of {command:?}");
            assert_eq!((read.since, read.command), (command.since(), Some(command)));
        }
    }

    #[test]
    fn commands_about_leases_alarms_members_and_users_are_urgent() {
        let mut urgent = Command::of_each_row();
        urgent.retain(|command| Command::is_urgent(&command.to_payload()));
        let names: Vec<_> = urgent.iter().map(Command::name).collect();
        let expected = "LeaseGrant LeaseRevoke Alarm LeaseCheckpoint LeaseKeepAlive LeaseExpire \
                        MembersFound MembersChange MemberPublish Version Auth Withdraw Generation \
                        Job LeaseGrant Jump";
        assert_eq!(names.join(" "), expected);
        assert!(!Command::is_urgent(b"") && !Command::is_urgent(b"\xff"));
    }
}
