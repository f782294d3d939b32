//! Ports, names, and the load balancer.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::{mpsc, oneshot};

use super::connection::{self, Connection};
use super::executor::{self, ProcessId, SIMULATION};
use super::machines::{self, MachineKind};
use super::{journal, links};
use crate::violation::Violation;

/// A simulated TCP listener. Pass it to `axum::serve`, to `Replica::serve`, or, with the feature
/// `tonic`, to `serve_with_incoming`. Dropping it frees the port.
#[derive(Debug)]
pub struct Listener {
    backlog: mpsc::Receiver<Connection>,
    address: SocketAddr,
}

thread_local! {
    pub(super) static PORTS: RefCell<BTreeMap<(ProcessId, u16), mpsc::Sender<Connection>>> =
        RefCell::default();
    /// The name of the load balancer.
    pub(super) static SERVICE_NAME: RefCell<String> = const { RefCell::new(String::new()) };
}

impl Listener {
    /// Takes a port from any earlier listener.
    pub(super) fn bind(process: ProcessId, port: u16) -> Self {
        let (sender, backlog) = mpsc::channel(BACKLOG_MAX);
        PORTS.with_borrow_mut(|ports| ports.insert((process, port), sender));
        Self { backlog, address: address_of(process.machine, port) }
    }

    pub(super) fn is_bound(process: ProcessId, port: u16) -> bool {
        PORTS.with_borrow(|ports| ports.get(&(process, port)).is_some_and(|it| !it.is_closed()))
    }

    /// Waits for the next connection. Returns it with the address of its peer.
    pub async fn accept(&mut self) -> (Connection, SocketAddr) {
        let connection = poll_fn(|context| self.poll_accept(context)).await;
        let address = address_of(connection.peer(), 0);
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

/// Returns the machine of a name. An unknown name fails the run, because a service that retries
/// would hide the mistake.
pub(super) fn resolve(from: ProcessId, host: &str) -> Option<usize> {
    let service = SERVICE_NAME.with_borrow(String::clone);
    if matches!(host, "localhost" | "127.0.0.1") {
        return Some(from.machine);
    }
    if host.eq_ignore_ascii_case(&service) {
        return draw(
            from,
            &machines::select(|it| it.kind == MachineKind::Replica && it.is_ready()),
        );
    }
    let found = machines::find(host);
    if found.is_none() {
        let names: Vec<_> = machines::select(|_| true).into_iter().map(machines::name).collect();
        let caller = &names[from.machine];
        let text = format!("{caller} calls {host:?}; there are {service}, {}", names.join(", "));
        journal::fail(Violation::new(journal::ESCAPE, text));
    }
    found
}

pub(super) fn draw(from: ProcessId, machines: &[usize]) -> Option<usize> {
    let index = executor::with_process(from, |it| it.random.index(machines.len().max(1)));
    machines.get(index).copied()
}

/// Connects from a task of tokio or of the executor. Without a machine it is refused.
pub(super) async fn dial(from: ProcessId, to: Option<usize>, port: u16) -> io::Result<Connection> {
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
        let backlog = PORTS.with_borrow(|ports| ports.get(&(server, port)).cloned())?;
        let permit = backlog.try_reserve().ok()?;
        let [own, other] = connection::pair([from, server]);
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
        let goal = format!("a client that could connect to port {port}; see `env.listener`");
        journal::attempt(&goal, connection.is_some());
    }
    connection.ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
}

/// Returns an address in 10.0.0.0/8. It only tells machines apart.
fn address_of(machine: usize, port: u16) -> SocketAddr {
    (Ipv4Addr::from_bits((10 << 24) + machine as u32 + 1), port).into()
}

/// The default of Linux.
const BACKLOG_MAX: usize = 4_096;

/// The load balancer refuses after this time if no replica is ready.
const REFUSAL_TIME: std::time::Duration = crate::sim::millis(20);
