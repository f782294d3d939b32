//! Refuses transactions with too many operations before they are decoded: an operation takes two
//! bytes in a message and hundreds of bytes in memory.

use quorate::api::TxnRequest;
use quorate::settings::Limits;
use tonic::Status;

use crate::refusal;

/// The limits of a transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TxnLimits {
    pub(crate) limits: Limits,
    pub(crate) size_max: usize,
}

impl TxnLimits {
    /// Checks the frame of a transaction.
    pub(crate) fn check(&self, frame: &[u8]) -> Result<(), Status> {
        let message = frame.get(FRAME_HEAD_SIZE..).unwrap_or_default();
        TxnRequest::check_encoded(message, &self.limits)
            .map_err(|refused| refusal::status(refused.into()))
    }

    /// Returns how much to read of a frame that has `begun`. The decoder refuses a large one.
    pub(crate) fn wanted_size(&self, begun: &[u8]) -> usize {
        let size = begun
            .first_chunk::<FRAME_HEAD_SIZE>()
            .map(|[_, size @ ..]| u32::from_be_bytes(*size) as usize);
        FRAME_HEAD_SIZE + size.filter(|size| *size <= self.size_max).unwrap_or(0)
    }
}

/// The compression flag and the size of the message.
const FRAME_HEAD_SIZE: usize = 5;
