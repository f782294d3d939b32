//! What other threads pass to the thread of the clients.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;

use parking_lot::Mutex;
use quorate_client::remote::channel::LoopWaker;
use quorate_streams::Socket;

use super::{Phase, ServerControl};

pub(super) struct Mailbox {
    pub(super) waker: LoopWaker,
    mail: Mutex<Mail>,
}

#[derive(Default)]
pub(super) struct Mail {
    pub(super) sockets: Vec<Socket>,
    /// The connections that have work, each at most once.
    pub(super) woken: Vec<usize>,
    pub(super) phase: Phase,
    /// Whether clients should use other members for the time being.
    pub(super) turns_away: bool,
}

impl Mailbox {
    pub(super) fn new(registry: &mio::Registry) -> io::Result<Self> {
        Ok(Self { waker: LoopWaker::new(registry)?, mail: Mutex::default() })
    }

    pub(super) fn add_socket(&self, socket: Socket) {
        let mut mail = self.mail.lock();
        if mail.phase == Phase::Serving && mail.sockets.len() < HANDSHAKES_MAX {
            mail.sockets.push(socket);
            self.waker.notify();
        }
    }

    pub(super) fn take(&self) -> Mail {
        let mut mail = self.mail.lock();
        let empty = Mail { phase: mail.phase, turns_away: mail.turns_away, ..Mail::default() };
        std::mem::replace(&mut mail, empty)
    }
}

impl ServerControl for Mailbox {
    fn enter(&self, phase: Phase) {
        let mut mail = self.mail.lock();
        mail.phase = mail.phase.max(phase);
        self.waker.notify();
    }

    fn turn_away(&self, turns_away: bool) {
        if std::mem::replace(&mut self.mail.lock().turns_away, turns_away) != turns_away {
            self.waker.notify();
        }
    }
}

/// The waker of one connection.
pub(super) struct ConnectionWaker {
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) token: usize,
    /// Is cleared before the connection is advanced.
    pub(super) is_woken: AtomicBool,
}

impl Wake for ConnectionWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            self.mailbox.mail.lock().woken.push(self.token);
            self.mailbox.waker.notify();
        }
    }
}

/// The connections whose client is not known yet. A crowd of 1,000 fits, with two each.
pub(super) const HANDSHAKES_MAX: usize = 2_048;
