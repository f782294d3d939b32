//! A transport wrapper that counts the traffic to each peer.

use std::sync::Arc;

use bytes::Bytes;
use quorate_transport::{BulkSink, Inbox, PeerAddress, Transport, TransportError};
use quorate_types::MemberId;

use super::metrics::LiveMetrics;

/// Counts the messages sent through another transport.
pub(super) struct MeteredTransport {
    pub(super) transport: Arc<dyn Transport>,
    pub(super) metrics: Arc<LiveMetrics>,
}

impl Transport for MeteredTransport {
    fn start(&self, inbox: Arc<dyn Inbox>) -> Result<(), TransportError> {
        self.transport.start(inbox)
    }

    fn send(&self, to: MemberId, message: Bytes) {
        self.metrics.traffic.sent(to, message.len());
        self.transport.send(to, message);
    }

    fn open_bulk(
        &self,
        to: MemberId,
        header: Bytes,
        size_max: u64,
    ) -> Result<Box<dyn BulkSink>, TransportError> {
        self.transport.open_bulk(to, header, size_max)
    }

    fn set_peers(&self, peers: &[PeerAddress]) {
        self.metrics.traffic.keep_only(peers);
        self.transport.set_peers(peers);
    }

    fn introduce(&self, to: Option<MemberId>, address: &str, request: Bytes) {
        self.transport.introduce(to, address, request);
    }

    fn stop(&self) {
        self.transport.stop();
    }
}
