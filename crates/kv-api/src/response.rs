//! Responses to commands.

use crate::extended::ExtendedResponse;
use crate::group::GroupResponse;
use crate::{
    AlarmResponse, CompactionResponse, DeleteRangeResponse, LeaseGrantResponse,
    LeaseKeepAliveResponse, LeaseRevokeResponse, MembersResponse, PutResponse, ResponseHeader,
    Restored, TxnResponse, V2Response,
};

/// Defines the responses. Each one has a header and is converted back by its type.
macro_rules! responses {
    ($($(#[$doc:meta])* $kind:ident($response:ident),)*) => {
        /// The response to a [`Command`](crate::Command). The state machine sets only
        /// the revision in the header; the member adds cluster, member and term.
        #[derive(Clone, PartialEq, Debug)]
        pub enum CommandResponse {
            $($(#[$doc])* $kind($response),)*
            /// To a change of the v2 store.
            V2(Box<V2Response>),
            /// To a transaction with options.
            Extended(Box<ExtendedResponse>),
            /// To a command that returns nothing else.
            Header(ResponseHeader),
        }

        impl CommandResponse {
            /// Returns the header.
            pub fn header(&self) -> &ResponseHeader {
                match self {
                    $(Self::$kind(response) => &response.header,)*
                    Self::V2(response) => &response.header,
                    Self::Extended(response) => &response.header,
                    Self::Header(header) => header,
                }
            }

            /// Returns the header for modification.
            pub fn header_mut(&mut self) -> &mut ResponseHeader {
                match self {
                    $(Self::$kind(response) => &mut response.header,)*
                    Self::V2(response) => &mut response.header,
                    Self::Extended(response) => &mut response.header,
                    Self::Header(header) => header,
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
    /// To a restore.
    Restore(RestoreResponse),
    /// To a group of transactions.
    Group(GroupResponse),
}

/// The response to a restore.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct RestoreResponse {
    /// The header.
    pub header: ResponseHeader,
    /// What the restore has done.
    pub restored: Restored,
}

impl From<Restored> for RestoreResponse {
    fn from(restored: Restored) -> Self {
        Self { header: ResponseHeader::at(restored.revision), restored }
    }
}

impl From<CommandResponse> for ResponseHeader {
    fn from(response: CommandResponse) -> Self {
        *response.header()
    }
}

impl From<ResponseHeader> for CommandResponse {
    fn from(header: ResponseHeader) -> Self {
        Self::Header(header)
    }
}

impl From<ExtendedResponse> for CommandResponse {
    fn from(response: ExtendedResponse) -> Self {
        Self::Extended(Box::new(response))
    }
}

impl From<V2Response> for CommandResponse {
    fn from(response: V2Response) -> Self {
        Self::V2(Box::new(response))
    }
}

impl TryFrom<CommandResponse> for V2Response {
    type Error = CommandResponse;

    fn try_from(response: CommandResponse) -> Result<Self, CommandResponse> {
        match response {
            CommandResponse::V2(response) => Ok(*response),
            other => Err(other),
        }
    }
}

// A response is moved many times on its way, so rare large ones are boxed.
const _: () = assert!(size_of::<crate::Response>() <= size_of::<PutResponse>() + 16);
