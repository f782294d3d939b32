//! The transport of members over the links.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate::transport::{
    BulkSink, CONTACT_TIMEOUT, Inbox, PeerAddress, Transport, TransportError,
};
use quorate_types::{ClusterId, MemberId};
use tokio::sync::oneshot;

use super::executor::{self, ProcessId};
use super::{bulk, links, machines, shared_ports, threads};

#[derive(Clone)]
pub(super) struct LinkTransport(Arc<MemberPort>);

pub(super) struct MemberPort {
    process: ProcessId,
    cluster: ClusterId,
    member: MemberId,
    /// `None` unless the transport runs.
    inbox: Mutex<Option<Arc<dyn Inbox>>>,
    /// The addresses of each peer, separated by commas.
    peers: Mutex<BTreeMap<MemberId, String>>,
}

impl LinkTransport {
    pub(super) fn new(cluster: ClusterId, member: MemberId) -> Self {
        let process = executor::current();
        let inbox = Mutex::default();
        Self(Arc::new(MemberPort { process, cluster, member, inbox, peers: Mutex::default() }))
    }

    /// Returns the machine of a peer, if this transport can send.
    fn machine_of(&self, peer: MemberId) -> Option<usize> {
        self.0.inbox()?;
        let peers = self.0.peers.lock();
        let found = peers.get(&peer)?.split(',').filter_map(machines::find);
        let is_other = |machine| port_at(machine).is_none_or(|port| port.member != peer);
        found.min_by_key(|it| (is_other(*it), links::is_cut(self.0.process.machine, *it)))
    }

    /// Returns the port of `machine` if a handshake with `peer` would succeed there.
    fn port_of(&self, peer: MemberId, machine: usize) -> Option<Arc<MemberPort>> {
        port_at(machine).filter(|port| {
            (port.cluster, port.member) == (self.0.cluster, peer)
                && port.peers.lock().contains_key(&self.0.member)
                && shared_ports::is_connected(self.0.process, port.process)
        })
    }

    /// Runs `work` on a thread of another machine. Returns `None` if nothing listens there.
    async fn call<T: Send + 'static>(
        &self,
        to: usize,
        port: impl FnOnce() -> Option<Arc<MemberPort>>,
        work: impl FnOnce(Arc<dyn Inbox>) -> T + Send + 'static,
    ) -> Option<T> {
        let own = self.0.process;
        links::travel(own.machine, to).await;
        let port = port().filter(|_| machines::is_running(own))?;
        let server = port.process;
        let (sender, result) = oneshot::channel();
        threads::spawn(server, move || drop(sender.send(port.inbox().map(work))));
        let result = result.await.ok().filter(|_| machines::is_running(server))?;
        links::travel(to, own.machine).await;
        result
    }

    async fn ask(&self, address: &str, request: Bytes) -> Option<Result<Bytes, String>> {
        let to = address.split(',').find_map(machines::find)?;
        let port = || port_at(to).filter(|it| shared_ports::unserved(it.process).is_none());
        self.call(to, port, |inbox| inbox.introduced(request)).await
    }
}

impl MemberPort {
    fn inbox(&self) -> Option<Arc<dyn Inbox>> {
        self.inbox.lock().clone().filter(|_| machines::is_running(self.process))
    }
}

fn port_at(machine: usize) -> Option<Arc<MemberPort>> {
    let port = machines::with(machine, |machine| machine.process.as_ref()?.port.clone());
    port.filter(|port| port.inbox.lock().is_some())
}

impl Transport for LinkTransport {
    fn start(&self, inbox: Arc<dyn Inbox>) -> Result<(), TransportError> {
        *self.0.inbox.lock() = Some(inbox);
        machines::with_process(self.0.process, |process| process.port.replace(self.0.clone()));
        Ok(())
    }

    fn send(&self, to: MemberId, message: Bytes) {
        let Some(machine) = self.machine_of(to) else { return };
        let Some(arrival) = links::arrival_of_message(self.0.process.machine, machine) else {
            return;
        };
        let from = self.0.member;
        let (port, message) = match self.port_of(to, machine) {
            Some(port) => (port, Some(message)),
            None => (self.0.clone(), None),
        };
        executor::spawn(port.process, async move {
            executor::sleep(arrival.saturating_sub(executor::now())).await;
            match (port.inbox(), message) {
                (Some(inbox), Some(message)) => inbox.message(from, message),
                (Some(inbox), None) => inbox.unreachable(to),
                (None, _) => {}
            }
        });
    }

    fn open_bulk(
        &self,
        to: MemberId,
        header: Bytes,
        _size_max: u64,
    ) -> Result<Box<dyn BulkSink>, TransportError> {
        let machine = self.machine_of(to).ok_or_else(|| bulk::broken(to))?;
        let ends = [self.0.clone(), self.port_of(to, machine).ok_or_else(|| bulk::broken(to))?];
        let is_open = Arc::new(move || ends.iter().all(|port| port.inbox().is_some()));
        let (sink, mut source, verdict) = bulk::stream(to, machine, is_open);
        let own = self.clone();
        executor::spawn(self.0.process, async move {
            let from = own.0.member;
            let receive = move |inbox: Arc<dyn Inbox>| inbox.bulk(from, header, &mut source);
            let result = own.call(machine, || own.port_of(to, machine), receive).await;
            let _awaited = result.map(|result| verdict.send(result));
        });
        Ok(Box::new(sink))
    }

    fn set_peers(&self, peers: &[PeerAddress]) {
        *self.0.peers.lock() = peers.iter().map(|it| (it.member, it.address.clone())).collect();
    }

    fn introduce(&self, to: Option<MemberId>, address: &str, request: Bytes) {
        let transport = self.clone();
        let address = address.to_owned();
        executor::spawn(self.0.process, async move {
            let result = executor::timeout(CONTACT_TIMEOUT, transport.ask(&address, request)).await;
            if let Some((Ok(response), inbox)) = result.flatten().zip(transport.0.inbox()) {
                inbox.answered(to, response);
            }
        });
    }

    fn contact(
        &self,
        address: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        let cut_until = links::LINKS.with_borrow(|links| links.contacts_cut_until);
        let result = threads::block_on(executor::timeout(timeout, async {
            executor::sleep(cut_until.saturating_sub(executor::now())).await;
            self.ask(address, request).await
        }));
        let address = address.to_owned();
        match result {
            None => Err(TransportError::TimedOut { address }),
            Some(None) => {
                let cause = Arc::new(io::ErrorKind::ConnectionRefused.into());
                Err(TransportError::AddressUnreachable { address, cause })
            }
            Some(Some(result)) => {
                result.map_err(|reason| TransportError::Refused { address, reason })
            }
        }
    }

    fn stop(&self) {
        let inbox = self.0.inbox.lock().take();
        drop(inbox);
    }
}
