//! Proxies between members that can inject faults.
//!
//! Each member is called through a listener of this process, which forwards the bytes. The calling
//! member is identified by the process at the other end of the connection, which Linux reports.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

/// A fault of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// Bytes are delayed.
    Late(Duration),
    /// Bytes are lost, and the end of a connection is not forwarded.
    Cut,
    /// One byte of each piece is changed.
    Garbled,
    /// One byte per second is forwarded.
    Dripping,
    /// The first bytes close their connection.
    Dropped,
}

/// All proxies of a cluster. They stop when this is dropped.
pub(crate) struct Lines(Arc<LineState>);

struct LineState {
    /// Faults from one member to another.
    faults: Mutex<BTreeMap<Way, Fault>>,
    /// Process ids of the members.
    processes: Mutex<BTreeMap<usize, u32>>,
    /// One end of each connection.
    connections: Mutex<Vec<TcpStream>>,
    end: AtomicBool,
}

type Way = (usize, usize);

impl Lines {
    /// Creates proxies for the members with these URLs; also returns the URLs of the proxies.
    pub(crate) fn to(members: &[&str]) -> (Self, Vec<String>) {
        let shared = Arc::new(LineState {
            faults: Mutex::default(),
            processes: Mutex::default(),
            connections: Mutex::default(),
            end: AtomicBool::new(false),
        });
        let listen = |(called, url): (usize, &&str)| {
            let (scheme, address) = url.split_once("://").expect("a URL has a scheme");
            let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has free ports");
            let own = listener.local_addr().expect("it is bound");
            let shared = Arc::clone(&shared);
            let address = address.to_owned();
            thread::spawn(move || take_calls(&shared, &listener, called, &address));
            format!("{scheme}://{own}")
        };
        let urls = members.iter().enumerate().map(listen).collect();
        (Self(shared), urls)
    }

    pub(crate) fn is_run_by(&self, member: usize, process: u32) {
        lock(&self.0.processes).insert(member, process);
    }

    /// Injects a fault into all connections from some members to others, both present and future
    /// ones.
    pub(crate) fn spoil(&self, fault: Fault, from: &[usize], to: &[usize]) {
        let ways = from.iter().flat_map(|from| to.iter().map(move |to| (*from, *to)));
        lock(&self.0.faults).extend(ways.map(|way| (way, fault)));
    }

    /// Closes all connections. The members may open new ones.
    pub(crate) fn hang_up(&self) {
        for connection in lock(&self.0.connections).drain(..) {
            // It may have been closed before.
            let _ = connection.shutdown(Shutdown::Both);
        }
    }

    /// Removes all faults.
    pub(crate) fn mend(&self) {
        lock(&self.0.faults).clear();
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        self.0.end.store(true, Ordering::Relaxed);
    }
}

fn take_calls(shared: &Arc<LineState>, listener: &TcpListener, called: usize, address: &str) {
    listener.set_nonblocking(true).expect("sockets can be asked without waiting");
    while !shared.has_ended() {
        let Ok((near, _)) = listener.accept() else {
            thread::sleep(PAUSE);
            continue;
        };
        near.set_nonblocking(false).expect("sockets can be waited for");
        // If a member does not run, its connection is closed, as its operating system would do.
        let Ok(far) = TcpStream::connect(address) else { continue };
        let Some(caller) = shared.caller(&near) else { continue };
        for stream in [&near, &far] {
            stream.set_nodelay(true).expect("it is a socket of TCP");
        }
        let clone = |stream: &TcpStream| stream.try_clone().expect("descriptors are left");
        let back = (clone(&far), clone(&near));
        lock(&shared.connections).push(clone(&near));
        let there = Arc::clone(shared);
        let here = Arc::clone(shared);
        thread::spawn(move || there.carry((caller, called), near, far));
        thread::spawn(move || here.carry((called, caller), back.0, back.1));
    }
}

impl LineState {
    fn has_ended(&self) -> bool {
        self.end.load(Ordering::Relaxed)
    }

    fn fault(&self, way: Way) -> Option<Fault> {
        lock(&self.faults).get(&way).copied()
    }

    /// Returns the member at the other end.
    fn caller(&self, stream: &TcpStream) -> Option<usize> {
        let port = stream.peer_addr().ok()?.port();
        let sockets = fs::read_to_string("/proc/net/tcp").expect("Linux tells of its sockets");
        // The fields are the number of the line, both addresses and, as the tenth, the inode.
        let inode = sockets.lines().skip(1).find_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let own = u16::from_str_radix(fields[1].split_once(':')?.1, 16);
            (own == Ok(port) && fields[9] != "0").then(|| format!("socket:[{}]", fields[9]))
        })?;
        let has_socket = |process: u32| {
            let files = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
            let mut targets = files.filter_map(|file| fs::read_link(file.path()).ok());
            targets.any(|target| target.to_str() == Some(&inode))
        };
        let processes = lock(&self.processes).clone();
        processes.into_iter().find_map(|(member, it)| has_socket(it).then_some(member))
    }

    fn carry(&self, way: Way, mut from: TcpStream, mut to: TcpStream) {
        let mut piece = [0; 16 << 10];
        while let Ok(size @ 1..) = from.read(&mut piece) {
            let piece = &mut piece[..size];
            match self.fault(way) {
                None => {}
                Some(Fault::Late(time)) => thread::sleep(time),
                Some(Fault::Cut) => continue,
                Some(Fault::Garbled) => piece[size / 2] ^= 0x10,
                Some(Fault::Dripping) => {
                    if self.drip(way, piece, &mut to).is_err() {
                        break;
                    }
                    continue;
                }
                Some(Fault::Dropped) => break,
            }
            if to.write_all(piece).is_err() {
                break;
            }
        }
        let back = (way.1, way.0);
        while [way, back].iter().any(|way| self.fault(*way) == Some(Fault::Cut)) {
            if self.has_ended() {
                break;
            }
            thread::sleep(PAUSE);
        }
        // Both calls fail only if that end has been closed.
        let _ = from.shutdown(Shutdown::Both);
        let _ = to.shutdown(Shutdown::Both);
    }

    fn drip(&self, way: Way, piece: &[u8], to: &mut TcpStream) -> std::io::Result<()> {
        for slot in 0..piece.len() {
            if self.fault(way) != Some(Fault::Dripping) || self.has_ended() {
                return to.write_all(&piece[slot..]);
            }
            to.write_all(&piece[slot..=slot])?;
            thread::sleep(Duration::from_secs(1));
        }
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no thread panics with it")
}

/// Time between two polls.
const PAUSE: Duration = Duration::from_millis(10);
