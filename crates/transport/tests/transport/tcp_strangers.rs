//! TCP: requests of unknown peers, where one side is written by hand.
//!
//! The bytes are written by hand from `docs/wire_format.md`, not with the code under test.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;
use std::{assert_matches, thread};

use bytes::Bytes;
use quorate_transport::tcp::{Security, contact};
use quorate_transport::{Transport, TransportError};
use quorate_types::MemberId;

use crate::tcp::{Member, WAIT_MAX, config_with_peers, pair, wait_until};
use crate::tcp_hostile::{MESSAGE, assert_closed, connect, frame, frame_of_group, welcome};

fn ask(address: &str, request: Bytes, timeout: Duration) -> Result<Bytes, TransportError> {
    contact(address, request, &Security::Insecure, timeout)
}

/// Returns the handshake of an unknown peer.
fn hello() -> Vec<u8> {
    let mut bytes = b"QRTH\0\x03".to_vec();
    bytes.resize(36, 0);
    bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
    bytes
}

/// Returns the reply to a handshake.
fn reply(code: u8) -> Vec<u8> {
    let mut bytes = vec![b'Q', b'R', b'T', b'A', 0, 2, code, 0];
    bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
    bytes
}

/// Connects as an unknown peer and completes the handshake.
fn stranger(member: &Member) -> TcpStream {
    let mut stream = connect(member);
    stream.write_all(&hello()).expect("the socket takes a few bytes");
    let mut found = [0; 12];
    stream.read_exact(&mut found).expect("the answer comes");
    assert_eq!(found.to_vec(), reply(0));
    stream
}

fn gets_reply(member: &Member) -> bool {
    let request = Bytes::from_static(b"may I?");
    ask(&member.address(), request.clone(), WAIT_MAX).ok() == Some(request)
}

#[test]
fn a_hand_written_request_gets_a_response() {
    let [_, second] = pair();
    let mut stream = stranger(&second);
    stream.write_all(&frame(7, b"by hand")).expect("the socket takes a few bytes");
    let mut said = Vec::new();
    stream.read_to_end(&mut said).expect("the answer comes, and nothing else");
    assert_eq!(said, frame(8, b"\0by hand"));
    second.recorder.seen().contact_response = Some(Err("no".to_owned()));
    let mut stream = stranger(&second);
    stream.write_all(&frame(7, b"")).expect("the socket takes a few bytes");
    said.clear();
    stream.read_to_end(&mut said).expect("the answer comes, and nothing else");
    assert_eq!(said, frame(8, b"\x01no"));
    assert_eq!(second.transport.stats().contact_requests, 2);
}

#[test]
fn a_malformed_request_does_not_reach_the_inbox() {
    let [first, second] = pair();
    let long = vec![0; 64 * 1024 + 1];
    let mut damaged = frame(7, b"damaged");
    damaged[15] ^= 1;
    let bad = [
        [&[0xff; 4], [0; 64].as_slice()].concat(),
        vec![0; 13],
        frame(1, b"a message"),
        frame(2, b""),
        frame(8, b"\0an answer"),
        frame_of_group(1, 7, b"another group"),
        frame(7, &long)[..13].to_vec(),
        damaged,
    ];
    for (bytes, count) in bad.iter().zip(1..) {
        let mut stream = stranger(&second);
        stream.write_all(bytes).expect("the socket takes a few bytes");
        assert_closed(&mut stream);
        wait_until("the count", || second.transport.stats().malformed == count);
    }
    assert!(second.recorder.seen().contact_requests.is_empty());
    assert!(gets_reply(&second));
    first.send_until_arrived(&second, "unharmed");
}

#[test]
fn callers_without_a_request_do_not_keep_others_out() {
    let mut config = config_with_peers(MemberId::new(2), &[9]);
    config.tuning.handshake_timeout = Duration::from_mins(5);
    config.tuning.handshake_count_max = 4;
    let member = Member::start(config);
    let mut half = frame(7, &[0; 1_000]);
    half.truncate(500);
    let mut strangers: Vec<_> = (0..64).map(|_| stranger(&member)).collect();
    for stream in &mut strangers {
        // Those that were disconnected may notice it by now.
        let _ = stream.write_all(&half);
    }
    let mut peer = welcome(&member, MESSAGE);
    peer.write_all(&frame(1, b"let in")).expect("the socket takes a few bytes");
    member.recorder.wait("the message", |seen| seen.messages.len() == 1);
    assert!(gets_reply(&member));
    strangers[..60].iter_mut().for_each(assert_closed);
    assert_eq!(member.recorder.seen().contact_requests.len(), 1);
}

#[test]
fn a_request_that_arrives_too_slowly_times_out() {
    let mut config = config_with_peers(MemberId::new(2), &[]);
    config.tuning.handshake_timeout = Duration::from_millis(200);
    let member = Member::start(config);
    let mut stream = connect(&member);
    stream.write_all(&hello()).expect("the socket takes a few bytes");
    stream.set_read_timeout(Some(Duration::from_millis(5))).expect("the timeout is valid");
    let request = frame(7, &[0; 10_000]);
    let mut drip = request.iter();
    wait_until("the member to give up", || {
        // Writing fails once the member has closed the connection.
        let _ = drip.next().map(|byte| stream.write_all(&[*byte]));
        // The read serves as the pause between two bytes.
        let _ = stream.read(&mut [0; 64]);
        member.transport.stats().handshakes_timed_out == 1
    });
}

#[test]
fn a_disconnected_caller_releases_its_slot() {
    let [_, second] = pair();
    second.recorder.seen().contacts_stalled = true;
    for count in 1..=8 {
        let mut stream = stranger(&second);
        stream.write_all(&frame(7, b"never mind")).expect("the socket takes a few bytes");
        second.recorder.wait("the request", |seen| seen.contact_requests.len() == count);
    }
    second.recorder.open_gate();
    wait_until("their places to be free", || gets_reply(&second));
    second.recorder.seen().contacts_stalled = true;
    let mut stream = stranger(&second);
    stream.write_all(&frame(7, b"stay")).expect("the socket takes a few bytes");
    second.recorder.wait("the request", |seen| seen.contact_requests.iter().any(|r| r == "stay"));
    second.transport.stop();
    assert_closed(&mut stream);
}

/// Sends a request to a server that sends `said` after the handshake and `more` after the request,
/// and then closes the connection.
fn ask_one_who_says(said: &[u8], more: &[u8]) -> TransportError {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
    let address = listener.local_addr().expect("it is bound").to_string();
    thread::scope(|scope| {
        scope.spawn(|| {
            let (mut stream, _) = listener.accept().expect("the stranger calls");
            let mut found = [0; 40];
            stream.read_exact(&mut found).expect("the handshake comes");
            assert_eq!(found.to_vec(), hello());
            stream.write_all(said).expect("the socket takes a few bytes");
            if said == reply(0) {
                let request = frame(7, b"hello?");
                stream.read_exact(&mut vec![0; request.len()]).expect("the request comes");
                stream.write_all(more).expect("the socket takes a few bytes");
            }
        });
        let reply = ask(&address, Bytes::from_static(b"hello?"), WAIT_MAX);
        reply.expect_err("that is no answer")
    })
}

#[test]
fn a_member_without_support_for_contact_requests_is_recognized() {
    let error = ask_one_who_says(&reply(3), b"");
    assert_matches!(error, TransportError::UnsupportedVersion { found: 2, .. });
    assert!(!error.is_retryable());
}

#[test]
fn invalid_responses_give_specific_errors() {
    let malformed = |said: &[u8], more: &[u8]| {
        let error = ask_one_who_says(said, more);
        assert_matches!(error, TransportError::MalformedFrame { .. });
    };
    malformed(b"HTTP/1.1 400 Bad Request\r\n", b"");
    malformed(&reply(1), b"");
    malformed(&reply(9), b"");
    malformed(&reply(0), b"HTTP/1.1 400 Bad Request\r\n");
    malformed(&reply(0), &frame(8, b""));
    malformed(&reply(0), &frame(8, b"\x03what?"));
    malformed(&reply(0), &frame(1, b"\0a message"));
    malformed(&reply(0), &frame(8, &[0; 64 * 1024 + 2])[..13]);
    let error = ask_one_who_says(&reply(0)[..5], b"");
    assert_matches!(error, TransportError::AddressUnreachable { .. });
    let error = ask_one_who_says(&reply(0), &frame(8, b"\0an answer")[..15]);
    assert_matches!(error, TransportError::AnswerLost { .. });
    let error = ask_one_who_says(&reply(0), &frame(8, b"\x02"));
    assert_matches!(error, TransportError::Busy { .. });
}

#[test]
fn an_absent_or_silent_member_gives_an_error() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
    let silent = listener.local_addr().expect("it is bound");
    // The port of a connected socket: it is taken, so no other test gets it, but nothing listens on
    // it.
    let taken = TcpStream::connect(silent).expect("it listens");
    let taken = taken.local_addr().expect("it is connected").to_string();
    for address in [&taken, "", "no port", "127.0.0.1:99999"] {
        let error = ask(address, Bytes::new(), WAIT_MAX).expect_err("no member listens there");
        assert_matches!(error, TransportError::AddressUnreachable { .. });
    }
    let timeout = Duration::from_millis(20);
    let error =
        ask(&silent.to_string(), Bytes::new(), timeout).expect_err("the listener is silent");
    assert_matches!(error, TransportError::TimedOut { .. });
}

#[test]
fn a_member_is_reached_by_host_name() {
    let [_, second] = pair();
    let address = format!("localhost:{}", second.transport.local_addr().port());
    let request = Bytes::from_static(b"by name");
    let reply = ask(&address, request.clone(), Duration::MAX).expect("it is there");
    assert_eq!(reply, request);
}
