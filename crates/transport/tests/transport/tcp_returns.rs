//! TCP: peers that return after their connections have died silently.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use bytes::Bytes;
use quorate_transport::Transport;
use quorate_types::MemberId;

use crate::tcp::{Member, WAIT_MAX, config_with_peers, wait_until};
use crate::tcp_hostile::{MESSAGE, assert_closed, frame, welcome};

const PEER: MemberId = MemberId::new(9);

/// Starts a member that would not notice a silent connection during a test, and its peer's socket.
fn start(handshake_timeout: Duration) -> (Member, TcpListener) {
    let peer = TcpListener::bind("127.0.0.1:0").expect("loopback works");
    let mut config = config_with_peers(MemberId::new(2), &[]);
    config.peers.insert(PEER, peer.local_addr().expect("loopback works").to_string());
    config.tuning.handshake_timeout = handshake_timeout;
    config.tuning.keep_alive_interval = Duration::from_mins(5);
    config.tuning.idle_timeout = Duration::from_mins(10);
    (Member::start(config), peer)
}

/// Makes the member send a message, and returns the new connection on which it arrives.
fn await_call(member: &Member, peer: &TcpListener) -> TcpStream {
    member.transport.send(PEER, Bytes::from_static(b"hello"));
    let mut stream = accept_call(peer);
    assert_receives_hello(&mut stream);
    stream
}

fn accept_call(peer: &TcpListener) -> TcpStream {
    let (mut stream, _) = peer.accept().expect("loopback works");
    stream.set_read_timeout(Some(WAIT_MAX)).expect("loopback works");
    let mut reply = b"QRTA\0\x02\0\0".to_vec();
    reply.extend(crc32c::crc32c(&reply).to_be_bytes());
    stream.read_exact(&mut [0; 40]).expect("loopback works");
    stream.write_all(&reply).expect("loopback works");
    stream
}

fn assert_receives_hello(stream: &mut TcpStream) {
    let expected = frame(1, b"hello");
    let mut found = vec![0; expected.len()];
    stream.read_exact(&mut found).expect("loopback works");
    assert_eq!(found, expected);
}

#[test]
fn connection_to_a_peer_that_connects_again_is_replaced() {
    let young = Duration::from_secs(3);
    let (member, peer) = start(young);
    let mut dead = await_call(&member, &peer);
    std::thread::sleep(young);
    let _first = welcome(&member, MESSAGE);
    member.transport.send(PEER, Bytes::from_static(b"hello"));
    assert_receives_hello(&mut dead);
    let _second = welcome(&member, MESSAGE);
    assert_closed(&mut dead);
    wait_until("the loss", || member.transport.stats().connections_lost == 1);
    await_call(&member, &peer);
}

#[test]
fn young_connection_stays_when_its_peer_connects_again() {
    let (member, peer) = start(Duration::from_mins(5));
    let mut stream = await_call(&member, &peer);
    let _both = [welcome(&member, MESSAGE), welcome(&member, MESSAGE)];
    member.transport.send(PEER, Bytes::from_static(b"hello"));
    assert_receives_hello(&mut stream);
}

#[test]
fn attempts_to_reach_an_absent_peer_do_not_slow_down() {
    let peer = TcpListener::bind("127.0.0.1:0").expect("loopback works");
    let mut config = config_with_peers(MemberId::new(2), &[]);
    config.peers.insert(PEER, peer.local_addr().expect("loopback works").to_string());
    config.tuning.backoff_min = Duration::from_millis(1);
    config.tuning.backoff_max = Duration::from_mins(5);
    let member = Member::start(config);
    // As a proxy does without its server. With a growing backoff, 30 attempts would take an hour.
    peer.set_nonblocking(true).expect("loopback works");
    wait_until("30 attempts", || {
        member.transport.send(PEER, Bytes::from_static(b"hello"));
        drop(peer.accept());
        member.transport.stats().connections_failed >= 30
    });
}

#[test]
fn silent_connection_is_replaced_before_its_idle_timeout() {
    let peer = TcpListener::bind("127.0.0.1:0").expect("loopback works");
    let mut config = config_with_peers(MemberId::new(2), &[]);
    config.peers.insert(PEER, peer.local_addr().expect("loopback works").to_string());
    config.tuning.keep_alive_interval = Duration::from_millis(100);
    config.tuning.idle_timeout = Duration::from_secs(3);
    let member = Member::start(config);
    member.transport.send(PEER, Bytes::from_static(b"hello"));
    let mut received = Vec::new();
    accept_call(&peer).read_to_end(&mut received).expect("the member closes it");
    let keep_alives = received.len() / frame(2, b"").len();
    assert!(keep_alives < 25, "{keep_alives} of the 30 keep-alives of an idle timeout");
}

#[test]
fn caller_gets_keep_alives_while_its_long_message_arrives() {
    let mut config = config_with_peers(MemberId::new(2), &[9]);
    config.tuning.keep_alive_interval = Duration::from_millis(1);
    let member = Member::start(config);
    let mut stream = welcome(&member, MESSAGE);
    stream.set_nonblocking(true).expect("loopback works");
    let message = frame(1, &vec![7; 1 << 20]);
    let mut rest = &message[..message.len() - 1];
    wait_until("a keep-alive", || {
        rest = &rest[stream.write(&rest[..rest.len().min(1_024)]).unwrap_or(0)..];
        stream.peek(&mut [0]).is_ok_and(|size| size == 1)
    });
    stream.set_nonblocking(false).expect("loopback works");
    let mut found = frame(2, b"");
    stream.read_exact(&mut found).expect("loopback works");
    assert_eq!(found, frame(2, b""));
}
