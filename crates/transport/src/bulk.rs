//! Functions that the bulk streams of all transports share.

use quorate_types::ByteSize;

use crate::{BulkSource, TransportError};

/// Returns what to report to the sender after the inbox returned `verdict`. An inbox that accepts
/// must have read the whole stream: `source` must be at its end. `Err` contains the reason of a
/// failure.
pub(crate) fn verdict_of(
    verdict: Result<(), TransportError>,
    source: &mut dyn BulkSource,
) -> Result<(), String> {
    verdict.map_err(|error| format!("refused: {error}"))?;
    match source.read(&mut [0]) {
        Ok(0) => Ok(()),
        Ok(_) => Err("the receiver stopped reading before the end".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Counts the bytes of a stream against its announced size. Sender and receiver both do so.
pub(crate) struct SizeGuard {
    announced: u64,
    left: u64,
}

impl SizeGuard {
    pub(crate) fn new(announced: u64) -> Self {
        Self { announced, left: announced }
    }

    /// Subtracts `size` bytes; `Err` contains the reason if that is more than is left.
    pub(crate) fn take(&mut self, size: usize) -> Result<(), String> {
        let left = u64::try_from(size).ok().and_then(|size| self.left.checked_sub(size));
        self.left =
            left.ok_or_else(|| format!("the stream exceeds the announced {} B", self.announced))?;
        Ok(())
    }
}

/// Checks the announced size of a stream against the receiver's limit `size_max`; `Err` contains
/// the reason of a refusal.
pub(crate) fn check_announced(announced: u64, size_max: ByteSize) -> Result<(), String> {
    if announced <= size_max.bytes() {
        return Ok(());
    }
    Err(format!("refused: the announced {announced} B exceed the limit of {size_max}"))
}
