//! Writes that a remote client may send more than once, and that are applied at most once.
//!
//! Such a write has a [`WriteTag`]. The state keeps a *receipt* with its result. From cluster
//! version 6 on, the first of these rules that fits decides a tagged command:
//!
//! 1. The write has a receipt: nothing changes, and the result is that of the receipt.
//! 2. Its sequence is below the highest floor of its client, or [`RECEIPTS_PER_CLIENT_MAX`] or more
//!    above that: [`ReceiptFault::Forgotten`].
//! 3. A receipt from after [`WriteTag::after_index`] may have been removed: also `Forgotten`.
//! 4. Otherwise the command is executed, and gets a receipt, also if it is refused.

use thiserror::Error;

use crate::CommandRequest;

/// How far the sequences of a client may be ahead of its floor.
pub const RECEIPTS_PER_CLIENT_MAX: u64 = 1 << 15;

/// The name of a write, which all its copies share.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct WriteTag {
    /// The upper half of the client's random id.
    #[prost(fixed64, tag = "1")]
    pub client_high: u64,
    /// The lower half of that id.
    #[prost(fixed64, tag = "2")]
    pub client_low: u64,
    /// The number of the write among those of its client.
    #[prost(uint64, tag = "3")]
    pub sequence: u64,
    /// The lowest sequence for which the client still waits.
    #[prost(uint64, tag = "4")]
    pub floor: u64,
    /// A log index that was applied before the first copy was sent. So no copy has a lower one.
    #[prost(uint64, tag = "5")]
    pub after_index: u64,
}

impl WriteTag {
    /// Returns the id of the client.
    pub fn client(&self) -> u128 {
        u128::from(self.client_high) << 64 | u128::from(self.client_low)
    }

    /// Returns the same tag for another client.
    #[must_use]
    pub fn of_client(self, client: u128) -> Self {
        Self { client_high: (client >> 64) as u64, client_low: client as u64, ..self }
    }
}

/// Settles the write with the same tag: the result is that of the write if it has a receipt, and
/// otherwise [`ReceiptFault::Withdrawn`], which every later copy gets too.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct WithdrawRequest {}

/// Removes the receipts of all clients that have not written since a log index.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ForgetClientsRequest {
    /// The last index that counts as idle.
    #[prost(uint64, tag = "1")]
    pub last_index: u64,
}

impl CommandRequest for WithdrawRequest {}

impl CommandRequest for ForgetClientsRequest {}

/// Why a copy of a tagged write has no response. Callers never see it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum ReceiptFault {
    /// No copy was applied, and none will be.
    #[error("the write was withdrawn")]
    Withdrawn,
    /// This copy was not applied. An earlier one may have been.
    #[error("the receipts of the client were removed")]
    Forgotten,
    /// An earlier copy was applied, and its response was too large to keep.
    #[error("the response to the write was too large to keep")]
    NotKept,
}
