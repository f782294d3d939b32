//! The thread of a remote client. It does what the dispatcher says, and decides nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::task::Waker;
use std::time::Duration;
use std::{io, thread};

use bytes::{Buf as _, BytesMut};
use mio::{Events, Poll, Token};
use quorate_types::Instant;

use super::channel::{Channel, LoopWaker};
use super::dial::Dialing;
use super::runtime::ThreadRuntime;
use crate::client::base::backend::Runtime as _;
use crate::dispatch::{DispatchOptions, Dispatcher, LinkAction, LinkFailure, LinkId};

pub(super) fn start(options: DispatchOptions, dialing: Dialing) -> io::Result<Arc<Dispatcher>> {
    let poll = Poll::new()?;
    let waker = Arc::new(LoopWaker::new(poll.registry())?);
    let runtime = Arc::new(ThreadRuntime::on_event_loop(Waker::from(waker.clone())));
    let dispatcher = Dispatcher::new(options, runtime.clone(), Waker::from(waker.clone()));
    let (dial_sender, dialed) = mpsc::channel();
    let event_loop = EventLoop {
        poll,
        waker,
        runtime,
        dispatcher: dispatcher.clone(),
        dialing: Arc::new(dialing),
        dial_sender,
        dialed,
        attempts: BTreeMap::new(),
        links: BTreeMap::new(),
    };
    thread::Builder::new().name("quorate-client".to_owned()).spawn(move || event_loop.run())?;
    Ok(dispatcher)
}

type DialResult = (LinkId, Result<Channel, LinkFailure>);

struct EventLoop {
    poll: Poll,
    waker: Arc<LoopWaker>,
    runtime: Arc<ThreadRuntime>,
    dispatcher: Arc<Dispatcher>,
    dialing: Arc<Dialing>,
    dial_sender: Sender<DialResult>,
    dialed: Receiver<DialResult>,
    /// The links that are being opened. A thread gives up when its value is dropped.
    attempts: BTreeMap<LinkId, Arc<()>>,
    links: BTreeMap<LinkId, OpenLink>,
}

struct OpenLink {
    channel: Channel,
    output: BytesMut,
    is_readable: bool,
}

impl EventLoop {
    fn run(mut self) {
        let mut events = Events::with_capacity(64);
        let mut buffer = vec![0; READ_SIZE];
        let mut actions = Vec::new();
        let runtime = self.runtime.clone();
        loop {
            self.waker.set_awake(true);
            self.adopt_dialed();
            runtime.wakers.batch(|| self.read(&mut buffer));
            self.waker.set_awake(false);
            self.adopt_dialed();
            let task_due = runtime.executor().run_due(runtime.now()).unwrap_or(Instant::MAX);
            let Some(due) = self.send(&mut actions) else { return };
            let timeout = match self.links.values().any(|link| link.is_readable) {
                true => Duration::ZERO,
                false => due.min(task_due).saturating_since(runtime.now()),
            };
            // A signal may interrupt the wait.
            let _interrupted = self.poll.poll(&mut events, Some(timeout));
            for event in &events {
                if let Some(link) = self.links.get_mut(&LinkId(event.token().0 as u64)) {
                    link.is_readable |=
                        event.is_readable() || event.is_read_closed() || event.is_error();
                }
            }
        }
    }

    /// Carries out the actions of the dispatcher. Returns when to go on, or `None` at the end.
    fn send(&mut self, actions: &mut Vec<LinkAction>) -> Option<Instant> {
        for _ in 0..SENDS_MAX {
            let due = self.dispatcher.advance(actions);
            for action in actions.drain(..) {
                match action {
                    LinkAction::Open { link, address } => self.dial(link, address),
                    LinkAction::Send { link, bytes } => {
                        if let Some(link) = self.links.get_mut(&link) {
                            link.output.extend_from_slice(&bytes);
                        }
                    }
                    LinkAction::Close { link } => self.close(link),
                }
            }
            if !self.write() || due.is_none() {
                return due;
            }
        }
        Some(self.runtime.now())
    }

    fn dial(&mut self, link: LinkId, address: String) {
        let wanted = Arc::downgrade(self.attempts.entry(link).or_default());
        let dialing = self.dialing.clone();
        let sender = self.dial_sender.clone();
        let waker = self.waker.clone();
        let started = thread::Builder::new().name("quorate-dial".to_owned()).spawn(move || {
            let _ended = sender.send((link, dialing.open(&address, || wanted.strong_count() > 0)));
            waker.notify();
        });
        if let Err(error) = started {
            let _kept = self.dial_sender.send((link, Err(LinkFailure::Broken(error.to_string()))));
            self.waker.notify();
        }
    }

    fn adopt_dialed(&mut self) {
        while let Ok((link, result)) = self.dialed.try_recv() {
            if self.attempts.remove(&link).is_none() {
                continue;
            }
            let registered = result.and_then(|channel| {
                let result = channel.socket.register(self.poll.registry(), Token(link.0 as usize));
                result.map(|()| channel).map_err(|error| LinkFailure::Broken(error.to_string()))
            });
            match registered {
                Ok(channel) => {
                    let open = OpenLink { channel, output: BytesMut::new(), is_readable: true };
                    self.links.insert(link, open);
                    self.dispatcher.opened(link);
                }
                Err(failure) => self.dispatcher.closed(link, failure),
            }
        }
    }

    fn read(&mut self, buffer: &mut [u8]) {
        self.each_link(|dispatcher, id, link| {
            for _ in 0..READS_MAX {
                if !link.is_readable {
                    break;
                }
                match link.channel.read(buffer)? {
                    0 => link.is_readable = false,
                    size => dispatcher.received(id, &buffer[..size]),
                }
            }
            Ok(false)
        });
    }

    /// Returns whether the dispatcher was notified of anything.
    fn write(&mut self) -> bool {
        self.each_link(|dispatcher, id, link| {
            let size = link.channel.write(&link.output)?;
            link.output.advance(size);
            if size > 0 {
                dispatcher.written(id, size);
            }
            Ok(size > 0)
        })
    }

    /// Closes the links for which `work` fails. Returns whether it failed or was true for any.
    fn each_link(
        &mut self,
        mut work: impl FnMut(&Dispatcher, LinkId, &mut OpenLink) -> io::Result<bool>,
    ) -> bool {
        let mut has_news = false;
        self.links.retain(|id, link| {
            let result = work(&self.dispatcher, *id, link);
            has_news |= !matches!(result, Ok(false));
            let Err(error) = result else { return true };
            link.channel.socket.deregister(self.poll.registry());
            self.dispatcher.closed(*id, LinkFailure::Broken(error.to_string()));
            false
        });
        has_news
    }

    fn close(&mut self, link: LinkId) {
        self.attempts.remove(&link);
        if let Some(mut link) = self.links.remove(&link) {
            let _broken = link.channel.write(&link.output);
            link.channel.socket.deregister(self.poll.registry());
        }
    }
}

impl Drop for EventLoop {
    fn drop(&mut self) {
        self.runtime.stop();
    }
}

/// Holds the responses to several hundred small requests.
const READ_SIZE: usize = 64 << 10;

/// The reads of a link in one round, so that a large response delays no renewal.
const READS_MAX: usize = 8;

/// The writes in one round, so that responses are read while callers keep sending.
const SENDS_MAX: usize = 3;
