//! Ports, and the start of a connection.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::{mpsc, oneshot};

use super::connection::{self, Connection};
use super::devices::MEMBER_PORT;
use super::executor::{self, ProcessId, SIMULATION};
use super::local::run_local;
use super::mishaps::{self, MishapKind};
use super::names::{self, DialTarget};
use super::{journal, links, machines, outage, shared_ports};

/// A simulated TCP listener. Pass it to `axum::serve`, to `Replica::serve`, or, with the feature
/// `tonic`, to `serve_with_incoming`. Dropping it frees the port.
#[derive(Debug)]
pub struct Listener {
    backlog: mpsc::Receiver<Connection>,
    address: SocketAddr,
}

#[derive(Clone)]
pub(super) struct OpenPort {
    backlog: mpsc::Sender<Connection>,
    /// Whether only its own machine reaches it.
    is_loopback: bool,
    is_socket: bool,
}

run_local! {
    pub(super) static PORTS: RefCell<BTreeMap<(ProcessId, u16), OpenPort>>;
    static LAST_PORT: Cell<u16>;
}

impl Listener {
    /// Takes a port from any earlier listener.
    pub(super) fn bind(process: ProcessId, port: u16) -> Self {
        Self::open(process, (names::ip_of(process.machine), port).into(), false)
    }

    pub(super) fn of_socket(process: ProcessId, address: SocketAddr) -> Self {
        Self::open(process, address, true)
    }

    fn open(process: ProcessId, address: SocketAddr, is_socket: bool) -> Self {
        let (sender, backlog) = mpsc::channel(BACKLOG_MAX);
        let open = OpenPort { backlog: sender, is_loopback: address.ip().is_loopback(), is_socket };
        PORTS.with_borrow_mut(|ports| ports.insert((process, address.port()), open));
        Self { backlog, address }
    }

    pub(super) fn is_bound(process: ProcessId, port: u16) -> bool {
        PORTS.with_borrow(|ports| {
            ports.get(&(process, port)).is_some_and(|it| !it.backlog.is_closed())
        })
    }

    /// Waits for the next connection. Returns it with the address of its peer.
    pub async fn accept(&mut self) -> (Connection, SocketAddr) {
        let connection = poll_fn(|context| self.poll_accept(context)).await;
        let address = connection.caller_address();
        (connection, address)
    }

    pub(super) fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<Connection> {
        std::task::ready!(self.backlog.poll_recv(context)).map_or(Poll::Pending, Poll::Ready)
    }
}

impl axum::serve::Listener for Listener {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        Self::accept(self).await
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

impl futures_core::Stream for Listener {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_accept(context).map(|connection| Some(Ok(connection)))
    }
}

/// Returns the ports that may stand for one of production. A test is free to choose the number for
/// `env.listener`.
pub(super) fn ports_for(process: ProcessId, wanted: u16) -> Vec<u16> {
    PORTS.with_borrow(|ports| {
        let own = ports.range((process, 0)..=(process, u16::MAX)).map(|(key, it)| (key.1, it));
        let own =
            own.filter(|(port, it)| *port == wanted || (!it.is_socket && *port != MEMBER_PORT));
        own.map(|(port, _)| port).collect()
    })
}

/// Returns a port from the upper half that the process does not listen on.
pub(super) fn free_port(process: ProcessId) -> u16 {
    let mut ports = (1..=1 << 15).map(|step| LAST_PORT.get().wrapping_add(step) | 1 << 15);
    LAST_PORT.set(ports.find(|it| !Listener::is_bound(process, *it)).unwrap_or(0));
    LAST_PORT.get()
}

/// Connects from a task of tokio or of the executor. Without a machine it is refused.
pub(super) async fn dial(from: ProcessId, to: Option<usize>, port: u16) -> io::Result<Connection> {
    connect(from, DialTarget { machine: to, port, is_loopback: false }).await
}

/// Connects as a real socket does, which gets no refusal from a machine that is away.
pub(super) async fn connect_socket(from: ProcessId, target: DialTarget) -> io::Result<Connection> {
    let is_separated = move || target.machine.is_some_and(|to| outage::separates(from.machine, to));
    let has_power = move || target.machine.is_none_or(|to| machines::with(to, |own| own.has_power));
    let responds = move || has_power() && !is_separated();
    if !responds() {
        let (sender, ended) = oneshot::channel();
        executor::spawn(SIMULATION, async move {
            let wait = executor::until(|| responds() || sender.is_closed());
            executor::timeout(CONNECT_TIME_MAX, wait).await;
            let _awaited = sender.send(());
        });
        let _cancelled = ended.await;
    }
    if is_separated() {
        return Err(io::ErrorKind::TimedOut.into());
    }
    connect(from, target).await
}

pub(super) async fn connect(from: ProcessId, target: DialTarget) -> io::Result<Connection> {
    let DialTarget { machine: to, port, is_loopback } = target;
    let (mut sender, connected) = oneshot::channel();
    let handshake = async move {
        let Some(to) = to else {
            executor::sleep(REFUSAL_TIME).await;
            return None;
        };
        // A later process of that machine may not be ready.
        let server = machines::process(to);
        links::travel(from.machine, to).await;
        links::travel(to, from.machine).await;
        let server = server.filter(|it| machines::is_running(*it) && machines::is_running(from))?;
        let is_unserved = port == MEMBER_PORT && shared_ports::unserved(server).is_some();
        if is_unserved || mishaps::strikes(MishapKind::Down, from.machine, to).is_some() {
            return None;
        }
        let open = PORTS.with_borrow(|ports| ports.get(&(server, port)).cloned())?;
        let permit =
            open.backlog.try_reserve().ok().filter(|_| is_loopback || !open.is_loopback)?;
        let ip = if is_loopback { Ipv4Addr::LOCALHOST.into() } else { names::ip_of(from.machine) };
        let [own, other] = connection::pair([from, server], (ip, free_port(from)).into());
        permit.send(other);
        Some(own)
    };
    executor::spawn(SIMULATION, async move {
        tokio::select! {
            biased;
            () = sender.closed() => {}
            connection = handshake => drop(sender.send(connection)),
        }
    });
    let connection = connected.await.ok().flatten();
    if machines::is_client(from.machine) {
        let goal = format!("a client that could connect to port {port}; listen there on 0.0.0.0");
        journal::attempt(&goal, connection.is_some());
    }
    connection.ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
}

/// The defaults of Linux.
const BACKLOG_MAX: usize = 4_096;
const CONNECT_TIME_MAX: std::time::Duration = crate::sim::secs(127);

/// The load balancer refuses after this time if no replica is ready.
const REFUSAL_TIME: std::time::Duration = crate::sim::millis(20);
