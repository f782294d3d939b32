//! A network for the checks that needs only a function that creates transports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_types::{ByteSize, ClusterId, MemberId};

use super::Network;
use crate::{BULK_SIZE_MAX, MESSAGE_SIZE_MAX, PeerAddress, Transport, TransportError};

/// A [`Network`] that gives its transports nothing that a member would not give them. It expects
/// the limits [`MESSAGE_SIZE_MAX`] and [`BULK_SIZE_MAX`].
pub struct FactoryNetwork {
    make: Box<Factory>,
    cluster: ClusterId,
    addresses: Mutex<BTreeMap<MemberId, String>>,
    /// The newest transports of the members that know each other.
    joined: Mutex<BTreeMap<MemberId, Arc<dyn Transport>>>,
}

type Factory = dyn Fn(ClusterId, MemberId) -> (Arc<dyn Transport>, String) + Sync;

impl FactoryNetwork {
    /// Creates a network. `make` returns a new transport and its address. A member that restarts
    /// may get another address.
    pub fn new(
        make: impl Fn(ClusterId, MemberId) -> (Arc<dyn Transport>, String) + Sync + 'static,
    ) -> Self {
        static COUNT: AtomicU64 = AtomicU64::new(1);
        let cluster = (u64::from(std::process::id()) << 32) + COUNT.fetch_add(2, Ordering::Relaxed);
        Self {
            make: Box::new(make),
            cluster: ClusterId::new(cluster),
            addresses: Mutex::default(),
            joined: Mutex::default(),
        }
    }

    fn create_in(&self, cluster: ClusterId, member: MemberId) -> Arc<dyn Transport> {
        let (transport, address) = (self.make)(cluster, member);
        self.addresses.lock().insert(member, address);
        transport
    }

    fn peers(&self) -> Vec<PeerAddress> {
        let joined = self.joined.lock();
        joined.keys().map(|&member| PeerAddress { member, address: self.address(member) }).collect()
    }
}

impl Network for FactoryNetwork {
    fn cluster(&self) -> ClusterId {
        self.cluster
    }

    fn join(&self, cluster: ClusterId, member: MemberId) -> Arc<dyn Transport> {
        let transport = self.create_in(cluster, member);
        self.joined.lock().insert(member, Arc::clone(&transport));
        let peers = self.peers();
        self.joined.lock().values().for_each(|joined| joined.set_peers(&peers));
        transport
    }

    fn join_unknown(&self, member: MemberId) -> Arc<dyn Transport> {
        let transport = self.create(member);
        transport.set_peers(&self.peers());
        transport
    }

    fn create(&self, member: MemberId) -> Arc<dyn Transport> {
        self.create_in(self.cluster, member)
    }

    fn address(&self, member: MemberId) -> String {
        self.addresses.lock()[&member].clone()
    }

    fn contact(
        &self,
        address: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        // Placeholders, as for a member that joins.
        let (transport, _) = (self.make)(ClusterId::new(u64::MAX), MemberId::new(u64::MAX));
        let response = transport.contact(address, request, timeout);
        transport.stop();
        response
    }

    fn message_size_max(&self) -> ByteSize {
        MESSAGE_SIZE_MAX
    }

    fn bulk_size_max(&self) -> ByteSize {
        BULK_SIZE_MAX
    }

    fn refused_too_large(&self) -> u64 {
        0
    }

    fn counts_refused(&self) -> bool {
        false
    }
}

impl std::fmt::Debug for FactoryNetwork {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FactoryNetwork").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}
