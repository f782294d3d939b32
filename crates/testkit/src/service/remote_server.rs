//! A member's end of the connections of remote clients.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use quorate::simulation::machine::{Phase, ServerControl};
use quorate::simulation::remote::{ClientConnection, ClientHost, ClientIdentity};

use super::devices::MEMBER_PORT;
use super::executor::{self, now};
use super::listener::Listener;
use super::remote_client::BufferedConnection;

#[derive(Default)]
struct Control(Mutex<Orders>);

#[derive(Default)]
struct Orders {
    phase: Phase,
    turns_away: bool,
    task: Option<Waker>,
}

impl ServerControl for Control {
    fn enter(&self, phase: Phase) {
        let mut orders = self.0.lock();
        orders.phase = orders.phase.max(phase);
        orders.task.iter().for_each(Waker::wake_by_ref);
    }

    fn turn_away(&self, turns_away: bool) {
        let mut orders = self.0.lock();
        if std::mem::replace(&mut orders.turns_away, turns_away) != turns_away {
            orders.task.iter().for_each(Waker::wake_by_ref);
        }
    }
}

struct RemoteServer {
    host: Arc<ClientHost>,
    control: Arc<Control>,
    listener: Listener,
    served: Vec<(BufferedConnection, ClientConnection)>,
    drain_end: Option<Duration>,
    _running: Sender<()>,
}

pub(super) fn start(host: Arc<ClientHost>, running: Sender<()>) -> Arc<dyn ServerControl> {
    let control = Arc::<Control>::default();
    let mut server = RemoteServer {
        host,
        control: control.clone(),
        listener: Listener::bind(executor::current(), MEMBER_PORT),
        served: Vec::new(),
        drain_end: None,
        _running: running,
    };
    executor::spawn(executor::current(), poll_fn(move |context| server.poll(context)));
    control
}

impl RemoteServer {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.control.0.lock().task = Some(context.waker().clone());
        let Orders { phase, turns_away, .. } = *self.control.0.lock();
        if phase == Phase::Stopped {
            return Poll::Ready(());
        }
        match phase {
            Phase::Draining => self.host.drain(),
            _ => _ = self.host.set_leaving(turns_away),
        }
        while let Poll::Ready(connection) = self.listener.poll_accept(context) {
            let protocol =
                self.host.connection(ClientIdentity::Application, context.waker().clone());
            self.served.push((BufferedConnection::new(connection), protocol));
        }
        self.served.retain_mut(|(connection, protocol)| {
            let turn = serve(connection, protocol, context);
            turn.map(|due| executor::wake_after(due.saturating_since(self.host.now()))).is_some()
        });
        if phase == Phase::Draining {
            let end = *self.drain_end.get_or_insert(now() + DRAIN_TIMEOUT);
            if now() >= end || self.host.is_drained() {
                return Poll::Ready(());
            }
            executor::wake_after(end - now());
        }
        Poll::Pending
    }
}

/// Returns the time of the next turn, or `None` at the end of the connection.
fn serve(
    connection: &mut BufferedConnection,
    protocol: &mut ClientConnection,
    context: &mut Context<'_>,
) -> Option<quorate_types::Instant> {
    loop {
        let due = protocol.advance(&mut connection.output);
        let written = connection.write(context).ok()?;
        let due = due?;
        let has_read =
            protocol.wants_input() && connection.read(context, |it| protocol.receive(it)).ok()?;
        if !has_read && written == 0 {
            return Some(due);
        }
    }
}

/// As that of a real member.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
