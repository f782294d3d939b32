//! Records the bytes that a worker sends, so that a later version can receive them again.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Sender};

use quorate::{Client, ClientCredentials, Connector, Dialer, Socket};

use super::Outcome;

/// Connects a new worker, and lets it write once. Saves `stem.hello` and `stem.write`.
pub(crate) fn record<T>(
    address: &str,
    stem: &Path,
    write: impl FnOnce(&Client) -> T,
) -> Outcome<T> {
    let (copies, sent) = mpsc::channel();
    let is_connected = AtomicBool::new(false);
    let dialer = Dialer::new(move |address, _| {
        if is_connected.swap(true, Ordering::Relaxed) {
            return Err(io::Error::other("only one connection is recorded"));
        }
        let stream = TcpStream::connect(address)?;
        Socket::relay(
            RecordedStream { stream: stream.try_clone()?, copies: copies.clone() },
            stream,
        )
    });
    let save = |ending: &str| {
        std::fs::write(stem.with_extension(ending), sent.try_iter().flatten().collect::<Vec<u8>>())
    };
    let connector = Connector::new([address], ClientCredentials::insecure());
    let db = connector.dialer(dialer).connect().wait()?;
    save("hello")?;
    let result = write(&db);
    save("write")?;
    Ok(result)
}

struct RecordedStream {
    stream: TcpStream,
    copies: Sender<Vec<u8>>,
}

impl Read for RecordedStream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.stream.read(bytes)
    }
}

impl Write for RecordedStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let size = self.stream.write(bytes)?;
        self.copies.send(bytes[..size].to_vec()).map_err(io::Error::other)?;
        Ok(size)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
