//! Questions to the member that serves a client, in this process or in another one.

use bytes::Bytes;
use prost::Message;
use quorate_kv_api::{KvError, Query, Response};

use crate::client::Client;
use crate::error::Error;
use crate::member::gateway_calls::{GatewayCall, GatewayQuery, InquiryReply, MemberFigures};
use crate::member::monitoring::inquiry::InquiryResult;

/// The member that serves this client. It responds only to root.
#[derive(Clone, Copy, Debug)]
pub struct ServingMember<'a>(pub &'a Client);

impl ServingMember<'_> {
    /// Describes the member.
    ///
    /// # Errors
    ///
    /// Those of every request.
    pub async fn figures(self) -> Result<MemberFigures, Error> {
        self.ask(GatewayCall::Figures(())).await
    }

    /// Lets it ask another member about itself.
    pub async fn inquire(self, member: u64) -> InquiryResult {
        match self.ask(GatewayCall::Inquire(member)).await {
            Ok(InquiryReply { profile: Some(profile), .. }) => InquiryResult::Profile(profile),
            Ok(InquiryReply { is_silent: true, .. }) => InquiryResult::Silent,
            Ok(_) => InquiryResult::Refused,
            Err(_) => InquiryResult::Unsupported,
        }
    }

    pub(super) async fn ask<Reply: Message + Default>(
        self,
        call: GatewayCall,
    ) -> Result<Reply, Error> {
        let Self(client) = self;
        let call = Bytes::from(GatewayQuery { call: Some(call) }.encode_to_vec());
        match client.backend().query(Query::Gateway(call), client.timeout()).await? {
            Response::Gateway(reply) => {
                Ok(Reply::decode(reply).map_err(|_| KvError::MalformedCommand)?)
            }
            _ => Err(KvError::MalformedCommand.into()),
        }
    }
}
