//! The receiver of everything that the transport delivers.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quorate_transport::{BulkSource, Inbox, TransportError};
use quorate_types::MemberId;

use super::completion::completion;
use super::mailbox::{CoreEvent, Mailbox};
use super::metrics::LiveMetrics;
use super::snapshot::SnapshotExchange;
use crate::core::Input;
use crate::wire::ContactMessage;

/// Passes on what the transport delivers.
pub(super) struct MemberInbox<R> {
    mailbox: Mailbox<R>,
    snapshots: Arc<SnapshotExchange<R>>,
    metrics: Arc<LiveMetrics>,
    receptionist: Arc<OnceLock<JoinHandler>>,
}

/// Handles join requests; `Err` rejects one with a reason.
pub type JoinHandler = Box<dyn Fn(Bytes) -> Result<Bytes, String> + Send + Sync>;

impl<R> MemberInbox<R> {
    pub(super) fn new(
        mailbox: Mailbox<R>,
        snapshots: Arc<SnapshotExchange<R>>,
        metrics: Arc<LiveMetrics>,
        receptionist: Arc<OnceLock<JoinHandler>>,
    ) -> Self {
        Self { mailbox, snapshots, metrics, receptionist }
    }
}

impl<R: Send + 'static> Inbox for MemberInbox<R> {
    fn message(&self, from: MemberId, message: Bytes) {
        self.metrics.traffic.received(from, message.len());
        self.mailbox.send_message(from, message);
    }

    fn bulk(
        &self,
        from: MemberId,
        header: Bytes,
        source: &mut dyn BulkSource,
    ) -> Result<(), TransportError> {
        self.snapshots.receive(from, header, source)
    }

    fn unreachable(&self, peer: MemberId) {
        self.metrics.traffic.unreachable(peer);
        self.mailbox.report(Input::Unreachable { peer });
    }

    fn introduced(&self, request: Bytes) -> Result<Bytes, String> {
        if ContactMessage::is_one(&request) {
            let (completer, mut response) = completion();
            self.mailbox.send(CoreEvent::Contact { request, completer });
            let response = response.wait().map_err(|_| "the member has stopped".to_owned())?;
            return response.map_err(str::to_owned);
        }
        match self.receptionist.get() {
            Some(receptionist) => receptionist(request),
            None => Err("this member accepts no join requests".to_owned()),
        }
    }

    fn answered(&self, to: Option<MemberId>, response: Bytes) {
        self.mailbox.report(Input::ContactResponse { to, response });
    }
}
