//! Early responses to renewals of leases, in the form that consensus uses.

use bytes::Bytes;
use prost::Message as _;
use quorate_kv_api::{Command, CommandResponse, LeaseKeepAliveResponse};
use quorate_mvcc::{Reader, RenewalLookahead};
use quorate_raft_node::{EarlyCodec, EarlyParts, Lookahead};
use quorate_types::{CommandId, CommittedEntry, Instant};

use crate::member::CommandResult;

struct EarlyRenewals(RenewalLookahead);

impl Lookahead for EarlyRenewals {
    fn responses(&mut self, entries: &[CommittedEntry], now: Instant) -> Vec<(CommandId, Bytes)> {
        let responses = self.0.responses(entries, now).into_iter();
        responses.map(|(id, response)| (id, response.encode_to_vec().into())).collect()
    }
}

/// The form in which responses to renewals travel. Applications must not use it.
#[doc(hidden)]
pub const RENEWAL_CODEC: EarlyCodec<CommandResult> = EarlyCodec {
    is_eligible: Command::is_renewal,
    encode: |response| match response {
        Ok(CommandResponse::LeaseKeepAlive(renewed)) => Some(renewed.encode_to_vec().into()),
        _ => None,
    },
    decode: |_, bytes| Some(Ok(LeaseKeepAliveResponse::decode(bytes).ok()?.into())),
};

/// Returns the parts that serve the renewals of a store's leases early.
pub(crate) fn early_responses(reader: Reader) -> EarlyParts<CommandResult> {
    (Box::new(EarlyRenewals(RenewalLookahead::new(reader))), RENEWAL_CODEC)
}
