//! Progress notifications for all watches of a stream.

use quorate::api::{RangeRequest, RangeResponse, ResponseHeader, WatchResponse};
use quorate::{Client, Event, Pending};
use tonic::Status;

use super::watches::WatchSet;
use crate::refusal;
use crate::services::access::header;

/// Finds a revision up to which all watches of a stream have received all events.
///
/// The thread that applies an event wakes the matching watches before it reports the event as
/// applied. Once a linearizable read is complete, all watches with events up to the previously seen
/// revision have therefore been woken. When these have been polled, all their events are delivered.
///
/// The revision must not be lower than an event that the client has seen. If newer events overtake
/// a round, a second one holds them back until it ends. That takes one round trip, because all
/// watches have caught up in the first.
pub(super) struct ProgressRound {
    now: ResponseHeader,
    passing: Option<Pending<RangeResponse>>,
    /// Responses with later revisions by watch id; `None` if they are delivered.
    held: Option<Vec<(i64, WatchResponse)>>,
}

/// The result of a [`ProgressRound`].
pub(super) enum RoundResult {
    /// All watches have received everything up to the revision of this header.
    All(ResponseHeader),
    /// Some watches have events to deliver first.
    NotYet,
    /// Some watches are beyond the revision.
    Overtaken,
}

impl ProgressRound {
    pub(super) async fn begin(client: &Client) -> Result<Self, Status> {
        let now = header(client).await?;
        let passing = Some(client.range(RangeRequest::header_only()));
        Ok(Self { now, passing, held: None })
    }

    /// Makes a new round hold back later events. Returns `None` if a watch starts in the future.
    /// Like etcd, the server then sends nothing.
    pub(super) fn holding(self, watches: &WatchSet) -> Option<Self> {
        (!self.is_overtaken(watches)).then(|| Self { held: Some(Vec::new()), ..self })
    }

    pub(super) fn is_holding(&self) -> bool {
        self.held.is_some()
    }

    /// Removes the events that may not be delivered yet from a response. Returns whether there were
    /// any; their watch must then be paused.
    pub(super) fn hold_back(&mut self, id: i64, response: &mut WatchResponse) -> bool {
        let revision = self.now.revision;
        let Some(held) = &mut self.held else { return false };
        let is_due = |event: &Event| event.kv.mod_revision <= revision;
        let events = response.events.split_off(response.events.partition_point(is_due));
        let later = WatchResponse { events, ..*response };
        response.header.revision = response.header.revision.min(revision);
        if later.events.is_empty() {
            return false;
        }
        response.fragment = false;
        held.push((id, later));
        true
    }

    /// Ends the round, and returns what it has held back.
    pub(super) fn into_held(self) -> Vec<(i64, WatchResponse)> {
        self.held.unwrap_or_default()
    }

    /// Waits until all watches with events are woken; pending forever if this was already reported.
    pub(super) async fn passed(&mut self) -> Result<(), Status> {
        let Some(passing) = &mut self.passing else { return std::future::pending().await };
        let passed = passing.await;
        self.passing = None;
        passed.map(drop).map_err(refusal::status)
    }

    /// Checks all positions. Must be called when the mark set after [`Self::passed`] is reached.
    pub(super) fn reached(&self, watches: &WatchSet) -> RoundResult {
        if watches.is_behind(self.now.revision) {
            RoundResult::NotYet
        } else if !self.is_holding() && self.is_overtaken(watches) {
            RoundResult::Overtaken
        } else {
            RoundResult::All(self.now)
        }
    }

    fn is_overtaken(&self, watches: &WatchSet) -> bool {
        watches.positions().any(|next| next > self.now.revision + 1)
    }
}
