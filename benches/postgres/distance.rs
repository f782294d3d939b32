//! Relays that delay both directions of a connection.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Distance {
    None,
    /// As between the zones of a region.
    Zones,
}

impl Distance {
    /// Returns the port through which other machines reach `port`.
    pub(crate) fn to(self, port: u16) -> io::Result<u16> {
        if self == Self::None {
            return Ok(port);
        }
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let outer = listener.local_addr()?.port();
        thread::spawn(move || {
            for caller in listener.incoming().flatten() {
                // The caller sees a failure as the end of its connection.
                let _closed = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).and_then(|server| {
                    relay(caller.try_clone()?, server.try_clone()?)?;
                    relay(server, caller)
                });
            }
        });
        Ok(outer)
    }
}

fn relay(mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, in_flight) = sync_channel(PIECES_MAX);
    thread::spawn(move || {
        let mut piece = vec![0; 64 << 10];
        while let Ok(size @ 1..) = from.read(&mut piece)
            && sender.send((Instant::now() + ONE_WAY, piece[..size].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        for (due, piece) in in_flight {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&piece)?;
        }
        to.shutdown(Shutdown::Write)
    });
    Ok(())
}

const ONE_WAY: Duration = Duration::from_millis(1);

/// More than a connection sends in that time.
const PIECES_MAX: usize = 1_024;
