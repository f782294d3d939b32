//! The turn of a read that another process serves. The size of its response is unknown until that
//! has arrived, so it reserves one step of the pool before it is sent.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::client::Client;
use crate::error::Error;
use crate::member::memory::pool::{ASKING_INTERVAL, ReadTurn, ResponsePool};

/// Keeps further reads waiting until it is dropped. Not for applications.
pub struct RemoteReadTurn {
    turn: ReadTurn,
    clock: Client,
}

impl RemoteReadTurn {
    /// How often a read that waits for its response calls [`Self::keep`].
    pub const KEEPING_INTERVAL: Duration = ASKING_INTERVAL;

    pub(super) fn new(pool: Arc<ResponsePool>, clock: Client) -> Self {
        Self { turn: ReadTurn::new(pool), clock }
    }

    /// Waits until the read may be sent. Returns what is left of `timeout`.
    ///
    /// # Errors
    ///
    /// [`Error::TimedOut`]; [`Error::Stopped`].
    pub async fn wait(&mut self, timeout: Duration) -> Result<Duration, Error> {
        let deadline = self.clock.now() + timeout;
        loop {
            let now = self.clock.now();
            let left = deadline.saturating_since(now);
            if left.is_zero() {
                return Err(Error::TimedOut);
            }
            if self.turn.reserve_step(0, now) {
                return Ok(left);
            }
            let mut pause = self.clock.after(left.min(ASKING_INTERVAL));
            let signal_or_pause = |context: &mut Context<'_>| match self.turn.signal.poll(context) {
                Poll::Ready(()) => Poll::Ready(Ok(())),
                Poll::Pending => pause.poll_result(context),
            };
            poll_fn(signal_or_pause).await?;
        }
    }

    /// Shows that the read goes on. Without that, others soon pass it one at a time.
    pub fn keep(&self) {
        self.turn.keep(self.clock.now());
    }
}

impl std::fmt::Debug for RemoteReadTurn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RemoteReadTurn").finish_non_exhaustive()
    }
}
