//! Encrypted reading and writing on one connection by several threads.
//!
//! A lock protects the TLS state. It is held while bytes are encrypted or decrypted, never during
//! socket I/O. So readers and writers do not wait for each other's I/O.

use std::io::{self, Read, Write};
use std::time::Instant;

use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;

use super::records::RecordBuffer;
use crate::tcp::line::RawSocket;
use crate::tcp::pace::WaitBudget;

/// TLS on an open connection.
pub(super) struct TlsChannel {
    tls: Mutex<rustls::Connection>,
    incoming: Mutex<RecordBuffer>,
    /// Locked from encryption until everything is sent, so that records leave in order.
    outgoing: Mutex<SendBuffer>,
}

/// Encrypted bytes that are not sent yet.
struct SendBuffer {
    bytes: Vec<u8>,
    sent: usize,
    pace: WaitBudget,
}

impl TlsChannel {
    /// Creates a channel for `tls`, before its handshake.
    pub(super) fn new(tls: rustls::Connection, pace: WaitBudget) -> Self {
        let outgoing = SendBuffer { bytes: Vec::new(), sent: 0, pace: pace.clone() };
        Self {
            tls: Mutex::new(tls),
            incoming: Mutex::new(RecordBuffer::new(pace)),
            outgoing: Mutex::new(outgoing),
        }
    }

    /// Returns whether the next bytes from the peer look like TLS, as far as they have arrived.
    pub(super) fn is_tls(&self) -> bool {
        self.incoming.lock().is_tls()
    }

    /// Returns the peer's certificate after the handshake.
    pub(super) fn certificate(&self) -> Option<CertificateDer<'static>> {
        self.tls.lock().peer_certificates()?.first().cloned()
    }

    /// Does the TLS handshake. If this member refuses the peer, the alert with the reason has been
    /// sent when this returns the error.
    pub(super) fn shake_hands(&self, line: RawSocket<'_>) -> io::Result<()> {
        self.settle(line)?;
        while self.tls.lock().is_handshaking() {
            if !self.advance(&mut self.incoming.lock(), line)? {
                let text = "the peer closed the connection during the TLS handshake";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
            }
        }
        Ok(())
    }

    /// Reads some bytes from the peer. Returns 0 at the end of the stream, also without a close
    /// notification: everything that must be complete has an end marker of its own.
    pub(super) fn read(&self, line: RawSocket<'_>, bytes: &mut [u8]) -> io::Result<usize> {
        let mut incoming = self.incoming.lock();
        loop {
            match self.tls.lock().reader().read(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read,
            }
            if !self.advance(&mut incoming, line)? {
                return Ok(0);
            }
        }
    }

    /// Decrypts the next record; returns false at the end of the stream.
    fn advance(&self, incoming: &mut RecordBuffer, line: RawSocket<'_>) -> io::Result<bool> {
        let Some(mut record) = incoming.next(line)? else { return Ok(false) };
        let mut tls = self.tls.lock();
        while !record.is_empty() && tls.read_tls(&mut record)? > 0 {}
        let processed = tls.process_new_packets();
        // Without this, the reply to a key update would not be sent before the next write.
        let result = tls.writer().write(&[]);
        drop(tls);
        let settled = self.settle(line);
        processed.map_err(broken)?;
        result.and(settled).map(|()| true)
    }

    /// Encrypts some of `bytes` and sends them.
    pub(super) fn write(&self, line: RawSocket<'_>, bytes: &[u8]) -> io::Result<usize> {
        let mut outgoing = self.outgoing.lock();
        let mut tls = self.tls.lock();
        let count = tls.writer().write(bytes)?;
        outgoing.gather(&mut tls)?;
        drop(tls);
        outgoing.send(line)?;
        drop(outgoing);
        self.settle(line)?;
        Ok(count)
    }

    /// Does the same with a `send` that never waits, unless another thread is sending. Returns
    /// the number of encrypted bytes, and whether nothing is left for the next [`Self::write`].
    pub(super) fn write_now(
        &self,
        bytes: &[u8],
        send: &dyn Fn(&[u8]) -> Option<usize>,
    ) -> Option<(usize, bool)> {
        let mut outgoing = self.outgoing.try_lock().filter(|it| it.bytes.is_empty())?;
        let mut tls = self.tls.lock();
        let count = tls.writer().write(bytes).ok()?;
        outgoing.gather(&mut tls).expect("a vector takes all bytes");
        drop(tls);
        let sent = send(&outgoing.bytes).unwrap_or(0);
        outgoing.bytes.drain(..sent);
        let is_sent = outgoing.bytes.is_empty();
        drop(outgoing);
        Some((count, is_sent && !self.tls.lock().wants_write()))
    }

    /// Sends what TLS itself has to send, such as alerts. If another thread is sending, it does
    /// this instead, since it checks again when it is done.
    fn settle(&self, line: RawSocket<'_>) -> io::Result<()> {
        while self.tls.lock().wants_write() {
            let Some(mut outgoing) = self.outgoing.try_lock() else { return Ok(()) };
            outgoing.gather(&mut self.tls.lock())?;
            outgoing.send(line)?;
        }
        Ok(())
    }

    /// Sends the notification that nothing more follows.
    pub(super) fn take_leave(&self, line: RawSocket<'_>) {
        self.tls.lock().send_close_notify();
        // A failure means that the connection is broken, which the peer notices.
        let _ = self.settle(line);
    }
}

impl SendBuffer {
    /// Moves everything that TLS has encrypted into the buffer.
    fn gather(&mut self, tls: &mut rustls::Connection) -> io::Result<()> {
        while tls.wants_write() {
            tls.write_tls(&mut self.bytes)?;
        }
        Ok(())
    }

    /// Sends everything. After an error, the next call continues with the rest.
    fn send(&mut self, mut line: RawSocket<'_>) -> io::Result<()> {
        while self.sent < self.bytes.len() {
            let begun = Instant::now();
            match line.write(&self.bytes[self.sent..]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    self.sent += count;
                    if !line.is_timed() {
                        self.pace.settle(begun.elapsed(), count)?;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.bytes.clear();
        self.sent = 0;
        Ok(())
    }
}

/// Returns the error for data that violates the TLS protocol.
fn broken(error: rustls::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
