//! The transport of a cluster of one member.

use std::sync::Arc;

use bytes::Bytes;
use quorate_transport::{BulkSink, Inbox, PeerAddress, Transport, TransportError};
use quorate_types::MemberId;

/// A transport without peers.
pub(crate) struct NoNetwork;

impl Transport for NoNetwork {
    fn start(&self, _inbox: Arc<dyn Inbox>) -> Result<(), TransportError> {
        Ok(())
    }

    fn send(&self, _to: MemberId, _message: Bytes) {}

    fn open_bulk(
        &self,
        to: MemberId,
        _header: Bytes,
        _size_max: u64,
    ) -> Result<Box<dyn BulkSink>, TransportError> {
        Err(TransportError::Unreachable { peer: to, cause: None })
    }

    fn set_peers(&self, _peers: &[PeerAddress]) {}

    fn stop(&self) {}
}
