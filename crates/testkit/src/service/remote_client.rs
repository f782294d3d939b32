//! The connections of a remote client.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};

use quorate::backend::dispatch::{DispatchOptions, Dispatcher, LinkAction, LinkFailure, LinkId};
use quorate::simulation::machine::OwnedRuntime;
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};

use super::connection::Connection;
use super::devices::MEMBER_PORT;
use super::executor::{self, current};
use super::links::LINKS;
use super::machines::{self, MachineKind};
use super::{listener, names};

struct RemoteClient {
    dispatcher: Arc<Dispatcher>,
    runtime: OwnedRuntime,
    links: BTreeMap<LinkId, ClientLink>,
}

enum ClientLink {
    Dialing(executor::LocalFuture<'static, io::Result<Connection>>),
    Open(BufferedConnection),
}

/// A connection, and the bytes that wait for its window.
pub(super) struct BufferedConnection {
    connection: Connection,
    pub(super) output: Vec<u8>,
}

/// The waker of a task that may not have been polled yet.
#[derive(Default)]
struct LateWaker(OnceLock<Waker>);

impl Wake for LateWaker {
    fn wake(self: Arc<Self>) {
        self.0.get().into_iter().for_each(Waker::wake_by_ref);
    }
}

pub(super) fn start(options: DispatchOptions, runtime: OwnedRuntime) -> Arc<Dispatcher> {
    let waker = Arc::<LateWaker>::default();
    let dispatcher = Dispatcher::new(options, runtime.handle(), waker.clone().into());
    let mut client =
        RemoteClient { dispatcher: dispatcher.clone(), runtime, links: BTreeMap::new() };
    let task = poll_fn(move |context| {
        waker.0.get_or_init(|| context.waker().clone());
        client.poll(context)
    });
    executor::spawn(current(), task);
    dispatcher
}

impl RemoteClient {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut actions = Vec::new();
        while machines::is_running(current()) {
            self.move_bytes(context);
            let due = self.dispatcher.advance(&mut actions);
            let is_idle = actions.is_empty();
            actions.drain(..).for_each(|action| self.carry_out(action, context));
            let Some(due) = due else { break };
            if is_idle {
                executor::wake_after(due.saturating_since(self.runtime.handle().now()));
                return Poll::Pending;
            }
        }
        Poll::Ready(())
    }

    fn carry_out(&mut self, action: LinkAction, context: &mut Context<'_>) {
        match action {
            LinkAction::Open { link, address } => {
                self.links.insert(link, ClientLink::Dialing(Box::pin(dial(address))));
            }
            LinkAction::Send { link, bytes } => {
                if let Some(ClientLink::Open(open)) = self.links.get_mut(&link) {
                    open.output.extend_from_slice(&bytes);
                }
            }
            LinkAction::Close { link } => {
                if let Some(ClientLink::Open(mut open)) = self.links.remove(&link) {
                    let _broken = open.write(context);
                }
            }
        }
    }

    fn move_bytes(&mut self, context: &mut Context<'_>) {
        let dispatcher = &*self.dispatcher;
        self.links.retain(|id, link| {
            let failure = link.poll(*id, dispatcher, context).err();
            failure.map(|it| dispatcher.closed(*id, LinkFailure::Broken(it.to_string()))).is_none()
        });
    }
}

/// An unknown name stands for all replicas, as that of a headless service does.
async fn dial(address: String) -> io::Result<Connection> {
    let machine = machines::find(&address);
    let resolves = LINKS.with_borrow(|links| !links.is_dns_down);
    if machine.is_none() && resolves && !address.starts_with(machines::POOL) {
        let mut records = machines::wanted(MachineKind::Replica);
        while let Some(record) = names::draw(current(), &records) {
            let dialing = listener::dial(current(), Some(record), MEMBER_PORT);
            match executor::timeout(DIAL_TIMEOUT, dialing).await {
                Some(Ok(connection)) => return Ok(connection),
                _ => records.retain(|it| *it != record),
            }
        }
    }
    listener::dial(current(), machine, MEMBER_PORT).await
}

impl ClientLink {
    fn poll(&mut self, id: LinkId, to: &Dispatcher, context: &mut Context<'_>) -> io::Result<()> {
        if let Self::Dialing(dialing) = self
            && let Poll::Ready(connection) = dialing.as_mut().poll(context)?
        {
            *self = Self::Open(BufferedConnection::new(connection));
            to.opened(id);
        }
        if let Self::Open(open) = self {
            while open.read(context, |bytes| to.received(id, bytes))? {}
            if let size @ 1.. = open.write(context)? {
                to.written(id, size);
            }
        }
        Ok(())
    }
}

impl BufferedConnection {
    pub(super) fn new(connection: Connection) -> Self {
        connection.hide();
        Self { connection, output: Vec::new() }
    }

    /// Passes some bytes to `receive`. Returns whether any have arrived.
    pub(super) fn read(
        &mut self,
        context: &mut Context<'_>,
        receive: impl FnOnce(&[u8]),
    ) -> io::Result<bool> {
        let mut buffer = [MaybeUninit::uninit(); 16 << 10];
        let mut buffer = ReadBuf::uninit(&mut buffer);
        match Pin::new(&mut self.connection).poll_read(context, &mut buffer)? {
            Poll::Pending => Ok(false),
            Poll::Ready(()) if buffer.filled().is_empty() => {
                Err(io::ErrorKind::UnexpectedEof.into())
            }
            Poll::Ready(()) => {
                receive(buffer.filled());
                Ok(true)
            }
        }
    }

    /// Returns how much of the output it has written.
    pub(super) fn write(&mut self, context: &mut Context<'_>) -> io::Result<usize> {
        let before = self.output.len();
        while !self.output.is_empty()
            && let Poll::Ready(size) =
                Pin::new(&mut self.connection).poll_write(context, &self.output)?
        {
            self.output.drain(..size);
        }
        Ok(before - self.output.len())
    }
}

/// As that of a real client.
const DIAL_TIMEOUT: std::time::Duration = crate::sim::secs(3);
