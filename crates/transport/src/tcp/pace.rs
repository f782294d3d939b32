//! The lowest data rate that a peer must reach.

use std::io::{self, Read, Write};
use std::time::{Duration, Instant};

use quorate_types::ByteSize;

/// A time budget for waiting while bytes are due.
///
/// Waiting uses up the budget, and received or sent bytes restore it at the lowest allowed rate. So
/// a peer that transfers one byte now and then does not occupy a thread and a slot for ever, while
/// a slow connection that keeps to the rate may carry any amount of data. The budget is checked
/// after each wait only, so the error may come late by one socket timeout.
#[derive(Clone)]
pub(super) struct WaitBudget {
    credit_max: Duration,
    rate_min: u64,
    credit: Duration,
}

/// A stream that fails when the peer is slower than its [`WaitBudget`].
pub(super) struct PacedStream<S> {
    stream: S,
    pace: WaitBudget,
    /// Nothing is due: the next read may take as long as the socket's timeout allows.
    idle: bool,
}

impl WaitBudget {
    pub(super) fn new(credit_max: Duration, rate_min: ByteSize) -> Self {
        Self { credit_max, rate_min: rate_min.bytes(), credit: credit_max }
    }

    /// Refills the budget while nothing is due.
    pub(super) fn rest(&mut self) {
        self.credit = self.credit_max;
    }

    /// Accounts for one wait that transferred `size` bytes. Fails if the budget is used up.
    pub(super) fn settle(&mut self, waited: Duration, size: usize) -> io::Result<()> {
        let nanos = u128::try_from(size).expect("memory has fewer than 2^128 bytes") * NANOS
            / u128::from(self.rate_min);
        let earned = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        let left = self.credit.saturating_add(earned).checked_sub(waited);
        let slow = || io::Error::new(io::ErrorKind::TimedOut, "the peer is too slow");
        self.credit = left.ok_or_else(slow)?.min(self.credit_max);
        Ok(())
    }
}

impl<S> PacedStream<S> {
    pub(super) fn new(stream: S, pace: WaitBudget) -> Self {
        Self { stream, pace, idle: false }
    }

    pub(super) fn get_ref(&self) -> &S {
        &self.stream
    }

    /// Pauses the accounting until the next read returns its first byte, since nothing is due
    /// before.
    pub(super) fn rest(&mut self) {
        self.idle = true;
        self.pace.rest();
    }
}

impl<S: Read> Read for PacedStream<S> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        if std::mem::take(&mut self.idle) {
            return self.stream.read(bytes);
        }
        let begun = Instant::now();
        let size = self.stream.read(bytes)?;
        self.pace.settle(begun.elapsed(), size)?;
        Ok(size)
    }
}

impl<S: Write> Write for PacedStream<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let begun = Instant::now();
        let size = self.stream.write(bytes)?;
        self.pace.settle(begun.elapsed(), size)?;
        Ok(size)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

const NANOS: u128 = 1_000_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of the waits, each in seconds and bytes, stay within a budget of 10 s at
    /// 100 bytes per second.
    fn passed(waits: &[(u64, usize)]) -> usize {
        let mut pace = WaitBudget::new(Duration::from_secs(10), ByteSize::new(100));
        let settle = |(waited, size): &&(u64, usize)| {
            pace.settle(Duration::from_secs(*waited), *size).is_ok()
        };
        waits.iter().take_while(settle).count()
    }

    #[test]
    fn a_stalling_peer_fails_and_a_slow_one_does_not() {
        assert_eq!(passed(&[(4, 1); 9]), 2);
        assert_eq!(passed(&[(9, 900); 99]), 99);
        assert_eq!(passed(&[(60, 6_000); 99]), 99);
        // A fast start must not allow a longer pause later.
        assert_eq!(passed(&[(0, 1 << 30), (10, 0), (1, 0)]), 2);
    }
}
