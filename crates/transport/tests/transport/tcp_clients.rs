//! TCP: the connections of remote clients on the port of a member.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use crossbeam::channel::{self, Receiver};
use quorate_streams::{CLIENT_PREFACE, CLIENTS_NOT_SERVED, Socket};
use quorate_transport::Transport;
use quorate_transport::conformance::Recorder;
use quorate_transport::tcp::{Security, TcpConfig, TcpTransport};
use quorate_types::{ClusterId, MemberId};

use crate::tcp::WAIT_MAX;

fn start(security: Security) -> TcpTransport {
    let mut config = TcpConfig::new(ClusterId::new(1), MemberId::new(1), "127.0.0.1:0", security);
    config.tuning.handshake_count_max = 2;
    config.tuning.handshake_timeout = WAIT_MAX;
    let transport = TcpTransport::bind(config).expect("a free port");
    transport.start(Arc::new(Recorder::default())).expect("starts");
    transport
}

fn serve(transport: &TcpTransport) -> Receiver<Socket> {
    let (sender, clients) = channel::unbounded();
    transport.serve_clients(move |socket| drop(sender.send(socket)));
    clients
}

fn securities() -> Vec<Security> {
    vec![
        Security::Insecure,
        #[cfg(feature = "tls")]
        crate::tls::secret(),
    ]
}

fn first_byte(mut stream: impl Read) -> u8 {
    let mut byte = [0];
    stream.read_exact(&mut byte).expect("a byte");
    byte[0]
}

#[test]
fn a_member_that_serves_no_clients_says_so() {
    for transport in securities().into_iter().map(start) {
        let mut stream = TcpStream::connect(transport.local_addr()).expect("it listens");
        stream.write_all(&[&CLIENT_PREFACE[..], b"more"].concat()).expect("sent");
        assert_eq!(first_byte(stream), CLIENTS_NOT_SERVED);
    }
}

#[test]
fn many_clients_take_no_handshake_slots() {
    for transport in securities().into_iter().map(start) {
        let clients = serve(&transport);
        let connect = |_| TcpStream::connect(transport.local_addr()).expect("it listens");
        let streams: Vec<TcpStream> = (0..200).map(connect).collect();
        for (number, mut stream) in (0..).zip(&streams) {
            stream.write_all(&[&CLIENT_PREFACE[..], &[number]].concat()).expect("sent");
            assert_eq!(first_byte(clients.recv_timeout(WAIT_MAX).expect("passed on")), number);
        }
        assert_eq!(transport.stats().refused_busy, 0);
    }
}

#[test]
fn a_preface_may_arrive_in_parts() {
    for transport in securities().into_iter().map(start) {
        let clients = serve(&transport);
        let connect = || TcpStream::connect(transport.local_addr()).expect("it listens");
        let mut slow = connect();
        slow.write_all(&CLIENT_PREFACE[..2]).expect("sent");
        // The member sees the first part before it sees a later client.
        connect().write_all(&CLIENT_PREFACE).expect("sent");
        clients.recv_timeout(WAIT_MAX).expect("passed on");
        slow.write_all(&CLIENT_PREFACE[2..]).expect("sent");
        let socket = clients.recv_timeout(WAIT_MAX).expect("passed on");
        transport.stop();
        slow.write_all(&[9]).expect("sent");
        assert_eq!(first_byte(socket), 9);
    }
}
