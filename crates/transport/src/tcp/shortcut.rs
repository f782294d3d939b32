//! Lets the sender of a short message write it, instead of waking the writer thread. That wake-up
//! takes longer than the write.

use std::sync::Arc;

use quorate_streams::Socket;

use super::tls::Session;
use super::wire::{FrameKind, frame_header};

/// Direct access to the socket of a connection; by default to none.
#[derive(Default)]
pub(super) struct DirectWriter {
    stream: Option<Arc<Socket>>,
    session: Option<Arc<Session>>,
    /// The end of a frame that did not fit into the socket. It must be written before any other.
    rest: Vec<u8>,
}

impl DirectWriter {
    pub(super) fn to(stream: Arc<Socket>, session: Option<Arc<Session>>) -> Self {
        Self { stream: Some(stream), session, rest: Vec::new() }
    }

    /// Writes a message without waiting, or its beginning. Returns false if nothing was written.
    pub(super) fn send(&mut self, message: &[u8]) -> bool {
        let is_possible =
            cfg!(target_os = "linux") && message.len() <= MESSAGE_SIZE_MAX && !self.has_rest();
        let Some(stream) = self.stream.as_ref().filter(|_| is_possible) else { return false };
        let frame = [&frame_header(FrameKind::Message, message)[..], message].concat();
        let written = match &self.session {
            Some(session) => session.write_now(&frame, &|records| write_now(stream, records)),
            None => write_now(stream, &frame).map(|count| (count, true)),
        };
        let Some((count, is_sent)) = written else { return false };
        self.rest.extend_from_slice(&frame[count..]);
        if !is_sent {
            // The session sends its waiting records with the next write.
            self.rest.extend_from_slice(&frame_header(FrameKind::KeepAlive, &[]));
        }
        true
    }

    pub(super) fn has_rest(&self) -> bool {
        !self.rest.is_empty()
    }

    pub(super) fn take_rest(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.rest)
    }
}

/// Returns how many bytes the socket took. After an error, the writer thread meets it again.
#[cfg(target_os = "linux")]
fn write_now(stream: &Socket, bytes: &[u8]) -> Option<usize> {
    let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
    socket2::SockRef::from(stream).send_with_flags(bytes, flags).ok()
}

#[cfg(not(target_os = "linux"))]
fn write_now(_stream: &Socket, _bytes: &[u8]) -> Option<usize> {
    None
}

/// Longer messages are left to the writer thread, so that they do not delay consensus.
const MESSAGE_SIZE_MAX: usize = 15 << 10;

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_full_socket_neither_blocks_the_sender_nor_breaks_a_frame() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let stream = Arc::new(Socket::from(stream));
        let (mut peer, _) = listener.accept().unwrap();
        let mut shortcut = DirectWriter::to(Arc::clone(&stream), None);
        assert!(!shortcut.send(&[0; MESSAGE_SIZE_MAX + 1]));
        let message = [7; MESSAGE_SIZE_MAX - 1];
        let sent = std::iter::repeat_with(|| shortcut.send(&message)).take_while(|it| *it).count();
        let reader = std::thread::spawn(move || {
            let mut received = Vec::new();
            peer.read_to_end(&mut received).map(|_| received)
        });
        (&*stream).write_all(&shortcut.take_rest()).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        let frame = [&frame_header(FrameKind::Message, &message)[..], &message].concat();
        assert!(sent > 0 && reader.join().unwrap().unwrap() == frame.repeat(sent));
    }
}
