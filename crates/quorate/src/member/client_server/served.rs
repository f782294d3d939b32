//! The connection of a known client.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_client::remote::channel::Channel;
use quorate_types::Instant;

use super::mailbox::ConnectionWaker;
use crate::member::remote::ClientConnection;

pub(super) struct ServedClient {
    pub(super) channel: Channel,
    connection: ClientConnection,
    waker: Arc<ConnectionWaker>,
    output: Vec<u8>,
    pub(super) is_readable: bool,
    /// Its entry among the timers.
    pub(super) due: Instant,
    /// When it is closed even if its last output is not written.
    closing: Option<Instant>,
}

/// When a connection needs its next turn.
pub(super) enum NextConnectionTurn {
    Now,
    /// At this time, or at an event before it.
    At(Instant),
    Never,
}

impl ServedClient {
    pub(super) fn new(
        channel: Channel,
        connection: ClientConnection,
        waker: Arc<ConnectionWaker>,
    ) -> Self {
        let output = Vec::new();
        Self {
            channel,
            connection,
            waker,
            output,
            is_readable: true,
            due: Instant::MAX,
            closing: None,
        }
    }

    /// Reads at most one buffer, advances the connection, and writes.
    pub(super) fn turn(
        &mut self,
        buffer: &mut [u8],
        now: Instant,
    ) -> io::Result<NextConnectionTurn> {
        let mut filled = 0;
        let mut failure = None;
        while filled < buffer.len() && self.can_read() {
            match self.channel.read(&mut buffer[filled..]) {
                Ok(size) if size > 0 => filled += size,
                result => {
                    self.is_readable = false;
                    failure = result.err();
                }
            }
        }
        if filled > 0 {
            self.connection.receive(&buffer[..filled]);
        }
        self.waker.is_woken.swap(false, Ordering::AcqRel);
        let due = self.closing.or_else(|| self.connection.advance(&mut self.output));
        let due = due.unwrap_or_else(|| *self.closing.insert(now + CLOSE_TIMEOUT));
        // The last requests of a client that has left were started.
        failure.map_or(Ok(()), Err)?;
        let was_long = self.output.len() >= OUTPUT_KEPT_SIZE;
        let written = self.channel.write(&self.output)?;
        self.output.drain(..written);
        if self.output.is_empty() && self.output.capacity() > OUTPUT_KEPT_SIZE {
            self.output = Vec::new();
        }
        if self.closing.is_some() {
            let is_over = now >= due || (self.output.is_empty() && self.channel.flush()?);
            return Ok(if is_over {
                NextConnectionTurn::Never
            } else {
                NextConnectionTurn::At(due)
            });
        }
        // A long output may have kept the connection from adding more.
        let has_more = (was_long && written > 0) || self.can_read();
        Ok(if has_more { NextConnectionTurn::Now } else { NextConnectionTurn::At(due) })
    }

    pub(super) fn is_written(&self) -> bool {
        self.output.is_empty()
    }

    fn can_read(&self) -> bool {
        self.is_readable && self.closing.is_none() && self.connection.wants_input()
    }
}

/// The largest buffer that an idle connection keeps.
const OUTPUT_KEPT_SIZE: usize = 8 << 10;

/// How long a client has to take the last output.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
