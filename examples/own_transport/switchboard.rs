//! A transport between threads, written from the documentation of [`Transport`] alone.
//!
//! One lock stands for the network, which keeps the example short. A real transport has a
//! connection where this one has a [`route`](Lines::route).

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io::{self, Read, Write};
use std::sync::{Arc, OnceLock};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};
use quorate::transport::{
    BULK_CHUNK_SIZE_MAX, BULK_SIZE_MAX, BulkSink, BulkSource, CONTACT_COUNT_MAX, CONTACT_SIZE_MAX,
    CONTACT_TIMEOUT, Inbox, MESSAGE_SIZE_MAX, PeerAddress, QUEUE_COUNT_MAX, QUEUE_SIZE_MAX,
    Transport, TransportError, UNREACHABLE_INTERVAL,
};
use quorate::{ClusterId, MemberId};

/// The network.
#[derive(Default)]
pub(crate) struct Switchboard {
    lines: Mutex<Lines>,
    changed: Condvar,
}

/// The transport of one member.
#[derive(Clone)]
pub(crate) struct Phone {
    board: Arc<Switchboard>,
    line: usize,
}

#[derive(Default)]
struct Lines {
    all: Vec<Line>,
    streams_opened: u64,
}

#[derive(Default)]
struct Line {
    ids: Option<(ClusterId, MemberId)>,
    address: String,
    /// Present from `start` to `stop`.
    inbox: Option<Arc<dyn Inbox>>,
    is_stopped: bool,
    peers: BTreeMap<MemberId, String>,
    queue: VecDeque<Delivery>,
    queue_size: u64,
    reported: BTreeMap<MemberId, Instant>,
    /// The newest incoming stream of each peer.
    streams: BTreeMap<MemberId, Stream>,
    /// The threads that call the inbox, each with the sender of its stream.
    calls: HashMap<ThreadId, Option<MemberId>>,
    contacts_in: usize,
    contacts_out: usize,
}

enum Delivery {
    Message(MemberId, Bytes),
    Loss(MemberId),
}

#[derive(Default)]
struct Stream {
    number: u64,
    chunk: Bytes,
    is_finished: bool,
    is_abandoned: bool,
    is_accepted: Option<bool>,
}

/// Either end of a bulk stream.
#[derive(Clone)]
struct StreamEnd {
    sender: Phone,
    from: MemberId,
    to: MemberId,
    to_line: usize,
    number: u64,
}

struct Sink {
    end: StreamEnd,
    size_left: u64,
}

impl Switchboard {
    /// Creates a transport that is reached at `address` once it has started.
    pub(crate) fn phone(
        self: &Arc<Self>,
        address: &str,
        cluster: ClusterId,
        member: MemberId,
    ) -> Phone {
        let mut lines = self.lines.lock();
        let ids = Some((cluster, member));
        lines.all.push(Line { ids, address: address.to_owned(), ..Line::default() });
        Phone { board: self.clone(), line: lines.all.len() - 1 }
    }

    /// Returns the number of bulk streams so far.
    pub(crate) fn streams_opened(&self) -> u64 {
        self.lines.lock().streams_opened
    }
}

impl Lines {
    fn find(&self, address: &str) -> Option<usize> {
        self.all.iter().position(|line| line.inbox.is_some() && line.address == address)
    }

    /// Returns the sender's id and the line of `to`, if the two are peers of each other.
    fn route(&self, own: usize, to: MemberId) -> Result<(MemberId, usize), TransportError> {
        let own = &self.all[own];
        let (cluster, from) = own.inbox.as_ref().and(own.ids).ok_or(TransportError::Stopped)?;
        let unreachable = || TransportError::Unreachable { peer: to, cause: None };
        let mut addresses = own.peers.get(&to).ok_or_else(unreachable)?.split(',');
        let line = addresses.find_map(|address| self.find(address)).ok_or_else(unreachable)?;
        let other = &self.all[line];
        if other.ids.is_some_and(|(found, _)| found != cluster) {
            let peer = to.to_string();
            return Err(TransportError::ForeignCluster { peer, expected: cluster, found: None });
        }
        let is_peer = other.ids == Some((cluster, to)) && other.peers.contains_key(&from);
        is_peer.then_some((from, line)).ok_or_else(unreachable)
    }
}

impl Line {
    fn pop(&mut self) -> Option<Delivery> {
        let delivery = self.queue.pop_front()?;
        if let Delivery::Message(_, message) = &delivery {
            self.queue_size -= message.len() as u64;
        }
        Some(delivery)
    }

    fn report_loss(&mut self, peer: MemberId) {
        let is_due = self.reported.get(&peer).is_none_or(|at| at.elapsed() >= UNREACHABLE_INTERVAL);
        if is_due && self.inbox.is_some() && self.peers.contains_key(&peer) {
            self.reported.insert(peer, Instant::now());
            self.queue.push_back(Delivery::Loss(peer));
        }
    }
}

impl Phone {
    /// Changes the network, and wakes all threads that wait for a change.
    fn change<T>(&self, change: impl FnOnce(&mut Lines) -> T) -> T {
        let result = change(&mut self.board.lines.lock());
        self.board.changed.notify_all();
        result
    }

    /// Repeats `attempt` after each change until it has a result.
    fn wait<T>(&self, mut attempt: impl FnMut(&mut Lines) -> Option<T>) -> T {
        let mut lines = self.board.lines.lock();
        loop {
            if let Some(result) = attempt(&mut lines) {
                self.board.changed.notify_all();
                return result;
            }
            self.board.changed.wait(&mut lines);
        }
    }

    /// Calls the inbox with one message after the other, until the stop.
    fn deliver(&self) {
        let thread = thread::current().id();
        let mut lines = self.board.lines.lock();
        while let Some(inbox) = lines.all[self.line].inbox.clone() {
            let Some(delivery) = lines.all[self.line].pop() else {
                self.board.changed.wait(&mut lines);
                continue;
            };
            lines.all[self.line].calls.insert(thread, None);
            MutexGuard::unlocked(&mut lines, move || match delivery {
                Delivery::Message(from, message) => inbox.message(from, message),
                Delivery::Loss(peer) => inbox.unreachable(peer),
            });
            lines.all[self.line].calls.remove(&thread);
        }
        self.board.changed.notify_all();
    }
}

impl Transport for Phone {
    fn start(&self, inbox: Arc<dyn Inbox>) -> Result<(), TransportError> {
        self.change(|lines| match &mut lines.all[self.line] {
            Line { is_stopped: true, .. } => Err(TransportError::Stopped),
            Line { inbox: Some(_), .. } => Err(TransportError::AlreadyStarted),
            line => {
                line.inbox = Some(inbox);
                Ok(())
            }
        })?;
        let phone = self.clone();
        thread::spawn(move || phone.deliver());
        Ok(())
    }

    fn send(&self, to: MemberId, message: Bytes) {
        self.change(|lines| {
            let size = message.len() as u64;
            let route =
                lines.route(self.line, to).ok().filter(|_| size <= MESSAGE_SIZE_MAX.bytes());
            let Some((from, line)) = route else { return lines.all[self.line].report_loss(to) };
            lines.all[line].queue_size += size;
            lines.all[line].queue.push_back(Delivery::Message(from, message));
            while lines.all[line].queue_size > QUEUE_SIZE_MAX.bytes()
                || lines.all[line].queue.len() > QUEUE_COUNT_MAX as usize
            {
                lines.all[line].pop();
                lines.all[self.line].report_loss(to);
            }
        });
    }

    fn open_bulk(
        &self,
        to: MemberId,
        header: Bytes,
        size_max: u64,
    ) -> Result<Box<dyn BulkSink>, TransportError> {
        let end = self.change(|lines| {
            let (from, to_line) = lines.route(self.line, to)?;
            if size_max > BULK_SIZE_MAX.bytes() || header.len() as u64 > MESSAGE_SIZE_MAX.bytes() {
                return Err(TransportError::Bulk { peer: to, detail: "too long".to_owned() });
            }
            lines.streams_opened += 1;
            let number = lines.streams_opened;
            lines.all[to_line].streams.insert(from, Stream { number, ..Stream::default() });
            Ok(StreamEnd { sender: self.clone(), from, to, to_line, number })
        })?;
        let source = end.clone();
        thread::spawn(move || source.receive(header));
        Ok(Box::new(Sink { end, size_left: size_max }))
    }

    fn set_peers(&self, peers: &[PeerAddress]) {
        let peers = peers.iter().map(|peer| (peer.member, peer.address.clone())).collect();
        self.change(|lines| lines.all[self.line].peers = peers);
    }

    fn introduce(&self, to: Option<MemberId>, address: &str, request: Bytes) {
        let inbox = self.change(|lines| {
            let line = &mut lines.all[self.line];
            let inbox = line.inbox.clone().filter(|_| line.contacts_out < CONTACT_COUNT_MAX)?;
            line.contacts_out += 1;
            Some(inbox)
        });
        let Some(inbox) = inbox else { return };
        let phone = self.clone();
        let address = address.to_owned();
        thread::spawn(move || {
            if let Ok(response) = phone.contact(&address, request, CONTACT_TIMEOUT) {
                inbox.answered(to, response);
            }
            phone.change(|lines| lines.all[phone.line].contacts_out -= 1);
        });
    }

    fn contact(
        &self,
        address: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        let fits = |bytes: &Bytes| bytes.len() as u64 <= CONTACT_SIZE_MAX.bytes();
        if !fits(&request) {
            let found = format!("{} B", request.len());
            let expected = "at most 64 KiB";
            return Err(TransportError::InvalidConfig { field: "request", found, expected });
        }
        let cause = Arc::new(io::Error::other("no member runs there"));
        let mut lines = self.board.lines.lock();
        let found = address.split(',').find_map(|address| lines.find(address));
        let found = found.and_then(|line| Some((line, lines.all[line].inbox.clone()?)));
        let address = address.to_owned();
        let Some((line, inbox)) = found else {
            return Err(TransportError::AddressUnreachable { address, cause });
        };
        if lines.all[line].contacts_in == CONTACT_COUNT_MAX {
            return Err(TransportError::Busy { address });
        }
        lines.all[line].contacts_in += 1;
        let response = Arc::new(OnceLock::new());
        let slot = response.clone();
        let phone = self.clone();
        thread::spawn(move || {
            let response = inbox.introduced(request);
            phone.change(|lines| {
                lines.all[line].contacts_in -= 1;
                slot.get_or_init(|| response);
            });
        });
        let waits = |lines: &mut Lines| response.get().is_none() && !lines.all[line].is_stopped;
        self.board.changed.wait_while_for(&mut lines, waits, timeout);
        match response.get().cloned() {
            Some(Ok(response)) if fits(&response) => Ok(response),
            Some(Ok(_)) => Err(TransportError::Refused { address, reason: "too long".to_owned() }),
            Some(Err(reason)) => Err(TransportError::Refused { address, reason }),
            None if lines.all[line].is_stopped => {
                Err(TransportError::AnswerLost { address, cause })
            }
            None => Err(TransportError::TimedOut { address }),
        }
    }

    fn stop(&self) {
        let _inbox = self.change(|lines| {
            let line = &mut lines.all[self.line];
            line.is_stopped = true;
            while line.pop().is_some() {}
            line.inbox.take()
        });
        self.wait(|lines| {
            let calls = &lines.all[self.line].calls;
            (calls.is_empty() || calls.contains_key(&thread::current().id())).then_some(())
        });
    }
}

impl StreamEnd {
    /// Returns the stream, unless a newer one has replaced it.
    fn stream<'a>(&self, lines: &'a mut Lines) -> Option<&'a mut Stream> {
        lines.all[self.to_line].streams.get_mut(&self.from).filter(|it| it.number == self.number)
    }

    /// Repeats `step` until it has a result, or the stream is over.
    fn step<T>(&self, mut step: impl FnMut(&mut Stream) -> Option<T>) -> io::Result<T> {
        self.sender.wait(|lines| {
            let is_routed = lines.route(self.sender.line, self.to).ok();
            let is_routed = is_routed == Some((self.from, self.to_line));
            match self.stream(lines) {
                Some(stream) if is_routed && !stream.is_abandoned => match step(stream) {
                    None if stream.is_accepted.is_some() => Some(Err(io::Error::other("refused"))),
                    result => result.map(Ok),
                },
                _ => Some(Err(io::Error::other("the stream is broken"))),
            }
        })
    }

    /// Calls the inbox, once the call for the sender's former stream has returned.
    fn receive(mut self, header: Bytes) {
        let thread = thread::current().id();
        let inbox = self.sender.wait(|lines| {
            let line = &mut lines.all[self.to_line];
            if line.calls.values().any(|sender| *sender == Some(self.from)) {
                return None;
            }
            line.calls.insert(thread, Some(self.from));
            Some(line.inbox.clone())
        });
        let is_accepted = inbox.is_some_and(|inbox| {
            inbox.bulk(self.from, header, &mut self).is_ok() && matches!(self.read(&mut [0]), Ok(0))
        });
        self.sender.change(|lines| {
            lines.all[self.to_line].calls.remove(&thread);
            if let Some(stream) = self.stream(lines) {
                stream.is_accepted = Some(is_accepted);
            }
        });
    }
}

impl BulkSource for StreamEnd {}

impl Read for StreamEnd {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.step(|stream| {
            (stream.is_finished || !stream.chunk.is_empty()).then(|| {
                let size = buffer.len().min(stream.chunk.len());
                buffer[..size].copy_from_slice(&stream.chunk.split_to(size));
                size
            })
        })
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(BULK_CHUNK_SIZE_MAX)];
        let size_left = self.size_left.checked_sub(bytes.len() as u64);
        self.size_left = size_left.ok_or_else(|| io::Error::other("longer than announced"))?;
        self.end.step(|stream| {
            stream.chunk.is_empty().then(|| {
                stream.chunk = Bytes::copy_from_slice(bytes);
                bytes.len()
            })
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl BulkSink for Sink {
    fn finish(self: Box<Self>) -> Result<(), TransportError> {
        // A step of its own, because a step wakes the receiver only when it has a result.
        let finished = self.end.step(|stream| {
            stream.is_finished = true;
            Some(())
        });
        let accepted = |stream: &mut Stream| (stream.is_accepted == Some(true)).then_some(());
        let accepted = finished.and_then(|()| self.end.step(accepted));
        accepted
            .map_err(|error| TransportError::Bulk { peer: self.end.to, detail: error.to_string() })
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        self.end.sender.change(|lines| {
            if let Some(stream) = self.end.stream(lines) {
                stream.is_abandoned = true;
            }
        });
    }
}
