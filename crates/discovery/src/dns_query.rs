//! DNS queries for SRV records, which the operating system's resolver functions do not support.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};

use crate::resolver::Resolver;

/// The host and port of a service in a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SrvTarget {
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// Queries `servers` in turn, or those in the machine's configuration, for the records of
/// `service`. Returns an empty list if there are none.
pub(crate) fn look_up(service: &str, servers: &[SocketAddr]) -> Result<Vec<SrvTarget>, String> {
    let resolver = Resolver::new(servers);
    let mut outcome = Ok(Vec::new());
    for name in resolver.candidates(service) {
        match ask_any(&name, &resolver) {
            Ok(targets) if targets.is_empty() => {}
            Ok(targets) => return Ok(targets),
            Err(error) => outcome = Err(error),
        }
    }
    outcome
}

/// Returns the answer of the first server that gives one.
fn ask_any(name: &str, resolver: &Resolver) -> Result<Vec<SrvTarget>, String> {
    let Resolver { servers, attempts, timeout, rotates, .. } = resolver;
    let first =
        if *rotates { RandomState::new().hash_one(name) as usize % servers.len() } else { 0 };
    let mut last = String::new();
    for server in servers.iter().cycle().skip(first).take(attempts * servers.len()) {
        match ask(name, *server, *timeout) {
            Ok(targets) => return Ok(targets),
            Err(error) => last = format!("name server {server}: {error}"),
        }
    }
    Err(last)
}

fn ask(service: &str, server: SocketAddr, timeout: Duration) -> io::Result<Vec<SrvTarget>> {
    let id = RandomState::new().hash_one(service) as u16;
    let question = question(id, service)?;
    let response = ask_by_udp(&question, id, server, timeout)?;
    match read(&response, id)? {
        Some(targets) => Ok(targets),
        None => {
            let response = ask_by_tcp(&question, server, timeout)?;
            read(&response, id)?.ok_or_else(|| invalid("the answer over TCP is truncated"))
        }
    }
}

fn question(id: u16, service: &str) -> io::Result<Vec<u8>> {
    let name = Name::new(service).map_err(|error| invalid(&error.to_string()))?;
    let mut packet = Packet::new_query(id);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    packet.questions.push(Question::new(name, TYPE::SRV.into(), CLASS::IN.into(), false));
    packet.build_bytes_vec().map_err(|error| invalid(&error.to_string()))
}

/// Sends the query, and waits for the matching answer.
fn ask_by_udp(
    question: &[u8],
    id: u16,
    server: SocketAddr,
    timeout: Duration,
) -> io::Result<Vec<u8>> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(server)?;
    socket.send(question)?;
    let deadline = Instant::now() + timeout;
    let mut response = vec![0; RESPONSE_SIZE_MAX];
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        socket.set_read_timeout(Some(left))?;
        let count = socket.recv(&mut response)?;
        if response[..count].starts_with(&id.to_be_bytes()) {
            response.truncate(count);
            return Ok(response);
        }
    }
}

/// Queries over TCP, for answers that are too long for a datagram. Each message is preceded by its
/// length.
fn ask_by_tcp(question: &[u8], server: SocketAddr, timeout: Duration) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + timeout;
    let mut stream = TcpStream::connect_timeout(&server, timeout)?;
    stream.set_write_timeout(Some(timeout))?;
    let size = u16::try_from(question.len()).map_err(|_| invalid("the name is too long"))?;
    stream.write_all(&[&size.to_be_bytes(), question].concat())?;
    let mut response = Vec::new();
    let mut part = vec![0; RESPONSE_SIZE_MAX];
    loop {
        if let Some((size, content)) = response.split_first_chunk::<2>() {
            let size = usize::from(u16::from_be_bytes(*size));
            if content.len() >= size {
                return Ok(content[..size].to_vec());
            }
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        stream.set_read_timeout(Some(left))?;
        match stream.read(&mut part)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => response.extend_from_slice(&part[..count]),
        }
    }
}

/// Decodes an answer; returns `None` if it was truncated.
fn read(response: &[u8], id: u16) -> io::Result<Option<Vec<SrvTarget>>> {
    let packet = Packet::parse(response).map_err(|error| invalid(&error.to_string()))?;
    if packet.id() != id || !packet.has_flags(PacketFlag::RESPONSE) {
        return Err(invalid("the answer does not match the query"));
    }
    if packet.has_flags(PacketFlag::TRUNCATION) {
        return Ok(None);
    }
    match packet.rcode() {
        RCODE::NoError | RCODE::NameError => {}
        refusal => return Err(invalid(&format!("the server returned {refusal:?}"))),
    }
    let targets = packet.answers.iter().filter_map(|record| match &record.rdata {
        RData::SRV(srv) => Some(SrvTarget { host: srv.target.to_string(), port: srv.port }),
        _ => None,
    });
    Ok(Some(targets.take(TARGETS_MAX).collect()))
}

fn invalid(detail: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, detail.to_owned())
}

/// The longest DNS message.
const RESPONSE_SIZE_MAX: usize = 1 << 16;

/// More than any cluster has members; limits the number of hosts that are resolved.
const TARGETS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use simple_dns::ResourceRecord;
    use simple_dns::rdata::SRV;

    use super::*;

    fn response() -> Vec<u8> {
        let name = || Name::new_unchecked("_etcd-server._tcp.example.org");
        let target = Name::new_unchecked("a.example.org");
        let srv = RData::SRV(SRV { priority: 0, weight: 0, port: 2380, target });
        let mut packet = Packet::new_reply(7);
        packet.answers.push(ResourceRecord::new(name(), CLASS::IN, 1, srv));
        packet.build_bytes_vec_compressed().expect("it is valid")
    }

    #[test]
    fn responses_contain_hosts_and_ports() {
        let found = read(&response(), 7).expect("it is valid").expect("it is whole");
        assert_eq!(found, [SrvTarget { host: "a.example.org".to_owned(), port: 2380 }]);
        assert!(read(&response(), 8).is_err(), "another question");
    }

    /// None of them may panic or hang.
    #[test]
    fn damaged_responses_are_decoded_or_refused() {
        let response = response();
        for position in 0..response.len() {
            drop(read(&response[..position], 7));
            for value in 0..=255 {
                let mut damaged = response.clone();
                damaged[position] = value;
                drop(read(&damaged, 7));
            }
        }
    }
}
