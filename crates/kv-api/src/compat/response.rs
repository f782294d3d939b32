//! The released form of responses.

use crate::protocol::{self, RestoreResponse};
use crate::{
    AlarmResponse, CompactionResponse, DeleteRangeResponse, LeaseGrantResponse,
    LeaseKeepAliveResponse, LeaseRevokeResponse, MembersResponse, OpResponse, PutResponse,
    RangeResponse, ResponseHeader, Restored, TxnResponse, V2Response,
};

/// Expands to the present response for a released kind, as a pattern.
macro_rules! present_form {
    (Tree, $response:ident) => {
        protocol::CommandResponse::V2($response)
    };
    ($kind:ident, $response:ident) => {
        protocol::CommandResponse::$kind($response)
    };
}

/// Expands to the content of such a response.
macro_rules! unboxed {
    (Tree, $response:ident) => {
        *$response
    };
    ($kind:ident, $response:ident) => {
        $response
    };
}

/// Defines the responses. Each one has a header and is converted back by its type.
macro_rules! responses {
    ($($(#[$doc:meta])* $kind:ident($response:ident),)*) => {
        /// The response to a [`Command`](crate::Command). The state machine sets only the revision
        /// in the header; the member adds cluster, member and term.
        #[derive(Clone, PartialEq, Debug)]
        #[doc(hidden)]
        #[deprecated(since = "0.1.2", note = "use the methods of `quorate::Client`")]
        pub enum CommandResponse {
            $($(#[$doc])* $kind($response),)*
            /// To a command that the leader proposes on its own, such as the expiry of a lease.
            Chore(ResponseHeader),
        }

        impl CommandResponse {
            /// Returns the header.
            pub fn header(&self) -> &ResponseHeader {
                match self {
                    $(Self::$kind(response) => &response.header,)*
                    Self::Chore(header) => header,
                }
            }

            /// Returns the header for modification.
            pub fn header_mut(&mut self) -> &mut ResponseHeader {
                match self {
                    $(Self::$kind(response) => &mut response.header,)*
                    Self::Chore(header) => header,
                }
            }
        }

        impl From<protocol::CommandResponse> for CommandResponse {
            fn from(response: protocol::CommandResponse) -> Self {
                match response {
                    $(present_form!($kind, response) => unboxed!($kind, response).into(),)*
                    protocol::CommandResponse::Restore(RestoreResponse { header, restored }) => {
                        Self::Txn(TxnResponse { header, ..restored.into() })
                    }
                    protocol::CommandResponse::Extended(response) if !response.is_repeated => {
                        Self::Txn(response.txn)
                    }
                    other => Self::Chore(*other.header()),
                }
            }
        }

        impl From<CommandResponse> for protocol::CommandResponse {
            fn from(response: CommandResponse) -> Self {
                match response {
                    $(CommandResponse::$kind(response) => response.into(),)*
                    CommandResponse::Chore(header) => Self::Header(header),
                }
            }
        }

        $(
            impl From<$response> for CommandResponse {
                fn from(response: $response) -> Self {
                    Self::$kind(response)
                }
            }

            /// Returns the response unchanged as the error if it is of another kind.
            impl TryFrom<CommandResponse> for $response {
                type Error = CommandResponse;

                fn try_from(response: CommandResponse) -> Result<Self, CommandResponse> {
                    match response {
                        CommandResponse::$kind(response) => Ok(response),
                        other => Err(other),
                    }
                }
            }
        )*
    };
}

responses! {
    /// To a put.
    Put(PutResponse),
    /// To a deletion.
    DeleteRange(DeleteRangeResponse),
    /// To a transaction.
    Txn(TxnResponse),
    /// To a compaction.
    Compaction(CompactionResponse),
    /// To a new lease.
    LeaseGrant(LeaseGrantResponse),
    /// To the revocation of a lease.
    LeaseRevoke(LeaseRevokeResponse),
    /// To the renewal of a lease.
    LeaseKeepAlive(LeaseKeepAliveResponse),
    /// To an alarm.
    Alarm(AlarmResponse),
    /// To a membership change.
    Members(MembersResponse),
    /// To a change of the v2 store.
    Tree(V2Response),
}

impl From<ResponseHeader> for CommandResponse {
    fn from(header: ResponseHeader) -> Self {
        Self::Chore(header)
    }
}

/// A restore is answered like a transaction with a count of the puts, a count of the skipped keys
/// and a deletion.
impl From<Restored> for TxnResponse {
    fn from(Restored { revision, put, deleted, skipped }: Restored) -> Self {
        let count = |count| OpResponse::Range(RangeResponse { count, ..RangeResponse::default() });
        let deletion = DeleteRangeResponse { deleted, ..DeleteRangeResponse::default() };
        let responses = [count(put), count(skipped), OpResponse::DeleteRange(deletion)];
        let responses = responses.map(Into::into).into();
        Self { header: ResponseHeader::at(revision), succeeded: true, responses }
    }
}

impl Restored {
    /// Reads the response to a restore. Returns `None` for any other response.
    #[doc(hidden)]
    #[deprecated(since = "0.1.2", note = "use the methods of `quorate::Client`")]
    pub fn from_response(response: &TxnResponse) -> Option<Self> {
        use OpResponse::{DeleteRange, Range};
        let mut parts = response.responses.iter().flat_map(|op| &op.response);
        let (Range(put), Range(skipped), DeleteRange(deletion)) =
            (parts.next()?, parts.next()?, parts.next()?)
        else {
            return None;
        };
        let revision = response.header.revision;
        Some(Self { revision, put: put.count, deleted: deletion.deleted, skipped: skipped.count })
    }
}
