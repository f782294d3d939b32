//! Addresses as the C library has them.

use std::net::{IpAddr, SocketAddr};

use super::calls::{CallError, CallResult, Errno, SystemCall, until_zero};
use crate::service::names;

/// Reads a `sockaddr_in` or a `sockaddr_in6`.
pub(super) fn decode(bytes: &[u8]) -> CallResult<SocketAddr> {
    let read = || {
        let (family, rest) = bytes.split_first_chunk()?;
        let (port, rest) = rest.split_first_chunk()?;
        let ip = match u16::from_ne_bytes(*family) {
            IP_V4 => IpAddr::from(*rest.first_chunk::<4>()?),
            IP_V6 => IpAddr::from(*rest.get(4..)?.first_chunk::<16>()?),
            _ => return None,
        };
        Some(SocketAddr::new(ip.to_canonical(), u16::from_be_bytes(*port)))
    };
    Ok(read().ok_or(Errno::Invalid)?)
}

pub(super) fn encode(address: SocketAddr) -> Vec<u8> {
    let port = address.port().to_be_bytes();
    match address.ip() {
        IpAddr::V4(ip) => [&IP_V4.to_ne_bytes()[..], &port, &ip.octets(), &[0; 8]].concat(),
        IpAddr::V6(ip) => {
            [&IP_V6.to_ne_bytes()[..], &port, &[0; 4], &ip.octets(), &[0; 4]].concat()
        }
    }
}

/// Replaces a name with its addresses, and returns their count.
pub(super) fn look_up(port: u16, call: &mut SystemCall) -> CallResult {
    let ips = names::look_up(&String::from_utf8_lossy(until_zero(call.bytes())));
    let mut count = 0;
    let (records, _) = call.bytes().as_chunks_mut::<RECORD_SIZE>();
    for (record, ip) in records.iter_mut().zip(ips.map_err(CallError::Refused)?) {
        let address = encode((ip, port).into());
        record[..address.len()].copy_from_slice(&address);
        count += 1;
    }
    Ok(count)
}

pub(super) const IP_V4: u16 = 2;
pub(super) const IP_V6: u16 = 10;

/// That of a `sockaddr_in6`.
const RECORD_SIZE: usize = 28;
