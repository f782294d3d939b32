//! The sockets of remote clients. One thread serves all of them, and decides nothing about the
//! protocol.

mod event_loop;
mod handshake;
mod mailbox;
mod served;

use std::io::Write as _;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::time::Duration;

use quorate_client::remote::channel::Protection;
use quorate_raft_node::driver::{Duty, spawn};
use quorate_transport::tcp::TcpTransport;

use self::event_loop::EventLoop;
pub(crate) use self::handshake::Acceptor;
use self::mailbox::Mailbox;
use crate::client::Client;
use crate::data::descriptors::Share;
use crate::error::{OpenError, StartError};
use crate::member::remote::ClientHost;
use crate::member::simulated::DEVICES;

/// What a member asks of the server of its clients.
pub trait ServerControl: Send + Sync {
    /// Enters a phase, unless a later one was entered.
    fn enter(&self, phase: Phase);

    /// Sets whether clients are asked to use other members.
    fn turn_away(&self, turns_away: bool);
}

/// The phases of a server, in their order.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Phase {
    /// It accepts clients.
    #[default]
    Serving,
    /// It waits for the requests in flight.
    Draining,
    /// It closes all connections.
    Stopped,
}

/// The handle of the thread. Dropping it closes all connections.
pub(crate) struct ClientServer {
    mailbox: Arc<dyn ServerControl>,
    /// Is disconnected when the thread has ended. The lock only makes it `Sync`.
    ended: parking_lot::Mutex<Receiver<()>>,
}

impl ClientServer {
    pub(crate) fn start(
        transport: Option<&TcpTransport>,
        acceptor: Acceptor,
        client: Client,
        host: Arc<ClientHost>,
    ) -> Result<Self, OpenError> {
        let (running, ended) = mpsc::channel();
        if let Some(devices) = DEVICES.get() {
            return Ok(Self { mailbox: devices.serve_clients(host, running), ended: ended.into() });
        }
        let transport = transport.expect("remote clients are valid only with TCP");
        let failed = |error| StartError::Thread { thread: THREAD_NAME, cause: Arc::new(error) };
        let poll = mio::Poll::new().map_err(failed)?;
        let mailbox = Arc::new(Mailbox::new(poll.registry()).map_err(failed)?);
        let is_open = acceptor.protection == Protection::None;
        let event_loop = EventLoop::new(poll, mailbox.clone(), acceptor, host, client);
        spawn(THREAD_NAME, Duty::Background, move || {
            event_loop.run();
            drop(running);
        })?;
        let share = Share::now();
        let arrivals = Arc::downgrade(&mailbox);
        transport.serve_clients(move |socket| {
            if is_open && socket.needs_credentials() {
                let _may_be_gone = (&socket).write_all(&[quorate_streams::CLIENTS_NOT_SERVED]);
                return;
            }
            if let Some(mailbox) = arrivals.upgrade().filter(|_| share.admits(&socket)) {
                mailbox.add_socket(socket);
            }
        });
        Ok(Self { mailbox, ended: ended.into() })
    }

    /// Sets whether clients are asked to use other members.
    pub(crate) fn turn_away(&self, turns_away: bool) {
        self.mailbox.turn_away(turns_away);
    }

    /// Sends the clients away, and blocks until their requests have ended or a short time is over.
    pub(crate) fn drain(self) {
        self.mailbox.enter(Phase::Draining);
        let _ended = self.ended.lock().recv_timeout(event_loop::DRAIN_TIMEOUT * 2);
    }

    /// Sends the clients away. Returns a future that waits as [`Self::drain`] does.
    pub(crate) fn drained(self, client: Client) -> impl Future<Output = ()> {
        self.mailbox.enter(Phase::Draining);
        async move {
            let is_running = || self.ended.lock().try_recv() == Err(TryRecvError::Empty);
            while is_running() && client.after(Duration::from_millis(2)).await.is_ok() {}
        }
    }
}

impl Drop for ClientServer {
    fn drop(&mut self) {
        self.mailbox.enter(Phase::Stopped);
    }
}

const THREAD_NAME: &str = "quorate-clients";
