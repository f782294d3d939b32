//! Ports of the loopback interface for servers that a test starts later, or stops and starts again.
//!
//! A port from binding port 0 may go to any other process as soon as it is released. These ports
//! are below those that the system hands out, and tests in other processes leave them alone.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};

const PORT_FIRST: u16 = 20_000;
const PORT_COUNT: u16 = 10_000;

/// Returns an unused port that belongs to this process until it ends.
pub(crate) fn free_port() -> u16 {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    // Processes begin far apart, so that a port is rarely used again soon.
    let start = std::process::id().wrapping_mul(997);
    for _ in 0..PORT_COUNT {
        let offset = start.wrapping_add(TRIED.fetch_add(1, Ordering::Relaxed));
        let port = PORT_FIRST + (offset % u32::from(PORT_COUNT)) as u16;
        // A socket at a lower port is the reservation. The system releases it with the process.
        if let Ok(reservation) = UdpSocket::bind((Ipv4Addr::LOCALHOST, port - PORT_COUNT))
            && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
        {
            std::mem::forget(reservation);
            return port;
        }
    }
    panic!("all {PORT_COUNT} ports from {PORT_FIRST} on are in use");
}
