//! Progress notifications for all watches of a stream.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use quorate::api::ResponseHeader;
use quorate::{Client, Range};
use tonic::Status;

use super::watches::Watches;
use crate::refusal;
use crate::services::auth::header;

/// Finds a revision up to which all watches of a stream have received all events.
///
/// The thread that applies an event wakes the matching watches before it reports the event as
/// applied. Once a linearizable read is complete, all watches with events up to the previously seen
/// revision have therefore been woken. When these have been polled, all their events are delivered.
pub(super) struct Round {
    now: ResponseHeader,
    passing: Option<BoxFuture<'static, Result<ResponseHeader, Status>>>,
    /// The number of remaining restarts.
    rounds_left: u32,
}

/// The result of a [`Round`].
pub(super) enum Reached {
    /// All watches have received everything up to the revision of this header.
    All(ResponseHeader),
    /// Some watches have events to deliver first.
    NotYet,
    /// The round was restarted.
    Again,
    /// No common revision was found. Like etcd, the server then sends nothing, and clients ask
    /// again.
    Never,
}

impl Round {
    pub(super) fn begin(client: &Client) -> Self {
        let now = ResponseHeader::default();
        let passing = Some(pass(client.clone()));
        Self { now, passing, rounds_left: ROUNDS_MAX }
    }

    /// Waits until all watches with events are woken; pending forever if this was already reported.
    pub(super) async fn passed(&mut self) -> Result<(), Status> {
        let Some(passing) = &mut self.passing else { return std::future::pending().await };
        let passed = passing.await;
        self.passing = None;
        self.now = passed?;
        Ok(())
    }

    /// Checks all positions. Must be called when the mark set after [`Self::passed`] is reached.
    pub(super) fn reached(&mut self, client: &Client, watches: &Watches) -> Reached {
        let revision = self.now.revision;
        if watches.is_behind(revision) {
            return Reached::NotYet;
        }
        // The revision must not be lower than what the client has already seen, and a watch may
        // start at a later one.
        if watches.positions().all(|next| next <= revision + 1) {
            return Reached::All(self.now);
        }
        if self.rounds_left == 0 {
            return Reached::Never;
        }
        self.rounds_left -= 1;
        self.passing = Some(pass(client.clone()));
        Reached::Again
    }
}

/// Returns the state of the member from before a linearizable read, once that read is complete.
async fn seen_and_passed(client: Client) -> Result<ResponseHeader, Status> {
    let now = header(&client).await?;
    let read = client.range(Range::key(&b"\0"[..]).count_only());
    read.await.map_err(refusal::status)?;
    Ok(now)
}

fn pass(client: Client) -> BoxFuture<'static, Result<ResponseHeader, Status>> {
    seen_and_passed(client).boxed()
}

const ROUNDS_MAX: u32 = 8;
