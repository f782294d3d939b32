//! TCP: callers that use another protocol, send wrong ids, stall, or have a connection that
//! corrupts data.
//!
//! The bytes are written by hand from `docs/wire_format.md`, not with the code under test.

use std::assert_matches;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_transport::{Transport, TransportError};
use quorate_types::{ByteSize, MemberId};

use crate::tcp::{Member, WAIT_MAX, cluster, config_with_peers, pair, wait_until};

pub(crate) const MESSAGE: u8 = 1;
const BULK: u8 = 2;

/// The handshake of a caller.
#[derive(Clone, Copy)]
pub(crate) struct Hello {
    version: u16,
    kind: u8,
    cluster: u64,
    from: u64,
    to: u64,
    group: u32,
}

impl Hello {
    /// Returns a valid handshake from member 9 to member 2.
    pub(crate) fn of(kind: u8) -> Self {
        Self { version: 2, kind, cluster: cluster().get(), from: 9, to: 2, group: 0 }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = b"QRTH".to_vec();
        bytes.extend(self.version.to_be_bytes());
        bytes.extend([self.kind, 0]);
        bytes.extend(self.cluster.to_be_bytes());
        bytes.extend(self.from.to_be_bytes());
        bytes.extend(self.to.to_be_bytes());
        bytes.extend(self.group.to_be_bytes());
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        bytes
    }
}

pub(crate) fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    frame_of_group(0, kind, payload)
}

pub(crate) fn frame_of_group(group: u32, kind: u8, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len() + 1).expect("tests send little").to_be_bytes();
    let rest = [&group.to_be_bytes(), [kind].as_slice(), payload].concat();
    let checksum = crc32c::crc32c(&[length.as_slice(), &rest].concat());
    [length.as_slice(), &checksum.to_be_bytes(), &rest].concat()
}

/// Returns the head of a bulk stream of at most `size_max` bytes.
fn bulk_head(size_max: u64) -> Vec<u8> {
    frame(3, &[size_max.to_be_bytes().as_slice(), b"header"].concat())
}

pub(crate) fn connect(member: &Member) -> TcpStream {
    let stream = TcpStream::connect(member.transport.local_addr()).expect("it listens");
    stream.set_read_timeout(Some(WAIT_MAX)).expect("the timeout is valid");
    stream
}

/// Sends a handshake and returns the code of the reply, which must reveal nothing else.
pub(crate) fn greet(stream: &mut (impl Read + Write), hello: Hello) -> u8 {
    stream.write_all(&hello.encode()).expect("the socket takes a few bytes");
    let mut reply = [0; 12];
    stream.read_exact(&mut reply).expect("every handshake is answered");
    let code = reply[6];
    assert_eq!(reply[..8], [b'Q', b'R', b'T', b'A', 0, 2, code, 0]);
    assert_eq!(reply[8..], crc32c::crc32c(&reply[..8]).to_be_bytes());
    code
}

/// Connects as a peer and checks that it is accepted.
pub(crate) fn welcome(member: &Member, kind: u8) -> TcpStream {
    let mut stream = connect(member);
    assert_eq!(greet(&mut stream, Hello::of(kind)), 0);
    stream
}

pub(crate) fn assert_closed(stream: &mut TcpStream) {
    let read = stream.read(&mut [0; 64]);
    let reset = matches!(&read, Err(error) if error.kind() == io::ErrorKind::ConnectionReset);
    assert!(matches!(read, Ok(0)) || reset, "the connection is closed: {read:?}");
}

#[test]
fn an_invalid_handshake_closes_the_connection() {
    let [first, second] = pair();
    let mut stream = connect(&second);
    stream.write_all(&[b'x'; 100]).expect("the socket takes a few bytes");
    assert_closed(&mut stream);
    wait_until("the count", || second.transport.stats().malformed == 1);
    let error = second.transport.stats().last_error.expect("it was noted");
    assert_matches!(error, TransportError::MalformedFrame { .. });
    first.send_until_arrived(&second, "unharmed");
}

#[test]
fn refused_callers_learn_the_reason_only() {
    let [_, second] = pair();
    let good = Hello::of(MESSAGE);
    let check = |expected, hello: Hello| {
        let mut stream = connect(&second);
        assert_eq!(greet(&mut stream, hello), expected);
        assert_closed(&mut stream);
    };
    check(1, Hello { cluster: cluster().get() + 1, ..good });
    check(2, Hello { to: 3, ..good });
    check(3, Hello { version: 3, ..good });
    check(4, Hello { from: 8, ..good });
    check(4, Hello { from: 2, ..good });
    check(4, Hello { from: 8, kind: BULK, ..good });
    let stats = second.transport.stats();
    assert_eq!((stats.refused_foreign, stats.refused_wrong_member), (1, 1));
    assert_eq!((stats.refused_version, stats.refused_unknown), (1, 3));
    assert_eq!(stats.malformed, 0);
    let mut stream = connect(&second);
    let other_group = Hello { group: 1, ..good }.encode();
    stream.write_all(&other_group).expect("the socket takes a few bytes");
    assert_closed(&mut stream);
    wait_until("the count", || second.transport.stats().malformed == 1);
}

#[test]
fn a_hand_written_message_arrives() {
    let [_, second] = pair();
    let mut stream = welcome(&second, MESSAGE);
    stream.write_all(&frame(1, b"by hand")).expect("the socket takes a few bytes");
    second.recorder.wait("the message", |seen| seen.messages.len() == 1);
    let expected = (MemberId::new(9), Bytes::from_static(b"by hand"));
    assert_eq!(second.recorder.seen().messages[0], expected);
}

#[test]
fn a_keep_alive_gets_a_response() {
    let [_, second] = pair();
    let mut stream = welcome(&second, MESSAGE);
    stream.write_all(&frame(2, b"")).expect("the socket takes a few bytes");
    let mut reply = [0; 13];
    stream.read_exact(&mut reply).expect("the answer comes");
    assert_eq!(reply.to_vec(), frame(2, b""));
}

fn check_malformed(kind: u8, bytes: &[u8]) {
    let [first, second] = pair();
    let mut stream = welcome(&second, kind);
    stream.write_all(bytes).expect("the socket takes a few bytes");
    assert_closed(&mut stream);
    wait_until("the count", || second.transport.stats().malformed == 1);
    assert!(second.recorder.seen().messages.is_empty());
    first.send_until_arrived(&second, "unharmed");
}

#[test]
fn a_frame_with_an_excessive_length_is_not_read() {
    check_malformed(MESSAGE, &[&[0xff; 4], [0; 64].as_slice()].concat());
    check_malformed(BULK, &[&[0xff; 4], [0; 64].as_slice()].concat());
}

#[test]
fn an_empty_frame_is_malformed() {
    check_malformed(MESSAGE, &[0; 13]);
}

#[test]
fn unexpected_frames_are_malformed() {
    check_malformed(MESSAGE, &frame(4, b"a chunk among messages"));
    check_malformed(MESSAGE, &frame(77, b"an unknown kind"));
    check_malformed(MESSAGE, &frame_of_group(1, 1, b"a message of another group"));
    check_malformed(BULK, &frame(4, b"a chunk before the head"));
    check_malformed(BULK, &frame(3, b"a head"));
}

/// Sends a bulk stream with the given frames after the head, which announces 256 KiB, and checks
/// that the receiver refuses it.
fn check_bulk_fails(frames: &[Vec<u8>], malformed: u64) {
    let [_, second] = pair();
    let mut stream = welcome(&second, BULK);
    let bytes = [bulk_head(256 * 1024), frames.concat()].concat();
    stream.write_all(&bytes).expect("the socket takes a few bytes");
    stream.shutdown(Shutdown::Write).expect("it is open");
    second.recorder.wait("the stream to fail", |seen| seen.bulk.len() == 1);
    assert!(second.recorder.seen().bulk[0].2.is_err(), "the stream looks complete");
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).expect("the answer comes");
    assert_eq!(reply[12..14], [6, 1], "the answer is a refusal");
    assert_eq!(second.transport.stats().malformed, malformed);
}

#[test]
fn a_bulk_stream_must_match_its_size_and_checksum() {
    let end = |size: u64, content: &[u8]| {
        frame(5, &[&size.to_be_bytes(), crc32c::crc32c(content).to_be_bytes().as_slice()].concat())
    };
    let chunk = frame(4, b"content");
    check_bulk_fails(&[chunk.clone(), end(8, b"content")], 1);
    check_bulk_fails(&[chunk.clone(), end(7, b"another")], 1);
    check_bulk_fails(&[end(7, b"content")], 1);
    check_bulk_fails(&[chunk.clone(), frame(4, b"")], 1);
    check_bulk_fails(&[chunk.clone(), frame(1, b"a message")], 1);
    check_bulk_fails(&[chunk.clone(), frame(5, b"short")], 1);
    check_bulk_fails(&[frame(4, &[0; 256 * 1024 + 1])], 1);
    check_bulk_fails(&[frame(4, &[0; 256 * 1024]), chunk.clone()], 1);
    check_bulk_fails(&[chunk], 0);
}

#[test]
fn a_silent_caller_is_disconnected() {
    let mut config = config_with_peers(MemberId::new(2), &[9]);
    config.tuning.handshake_timeout = Duration::from_millis(20);
    let member = Member::start(config);
    let mut silent = connect(&member);
    let mut slow = connect(&member);
    slow.write_all(b"QRTH").expect("the socket takes a few bytes");
    assert_closed(&mut silent);
    assert_closed(&mut slow);
    assert_eq!(member.transport.stats().handshakes_timed_out, 2);
}

#[test]
fn silent_callers_do_not_keep_peers_out() {
    let mut config = config_with_peers(MemberId::new(2), &[1, 9]);
    config.tuning.handshake_timeout = Duration::from_mins(5);
    config.tuning.handshake_count_max = 4;
    let second = Member::start(config);
    let mut half = Hello::of(MESSAGE).encode();
    half.truncate(20);
    let mut strangers: Vec<_> = (0..256).map(|_| connect(&second)).collect();
    for stream in &mut strangers {
        // Those that were disconnected may notice it by now.
        let _ = stream.write_all(&half);
    }
    let mut peer = welcome(&second, MESSAGE);
    peer.write_all(&frame(1, b"let in")).expect("the socket takes a few bytes");
    second.recorder.wait("the message", |seen| seen.messages.len() == 1);
    wait_until("the count", || second.transport.stats().refused_busy >= 252);
    strangers[..252].iter_mut().for_each(assert_closed);
}

#[test]
fn a_newer_connection_of_a_peer_replaces_the_older() {
    let [first, second] = pair();
    first.send_until_arrived(&second, "before");
    let _bulk = welcome(&second, BULK);
    let mut half = frame(1, &[7; 100_000]);
    half.truncate(50_000);
    let mut calls = Vec::new();
    for _ in 0..20 {
        let mut stream = welcome(&second, MESSAGE);
        stream.write_all(&half).expect("the newest connection is served");
        calls.push(stream);
    }
    let mut newest = calls.pop().expect("there were some");
    calls.iter_mut().for_each(assert_closed);
    newest.write_all(&frame(1, &[7; 100_000])[50_000..]).expect("the newest is still served");
    second.recorder.wait("its message", |seen| seen.messages.iter().any(|(_, m)| m.len() > 99_999));
    first.send_until_arrived(&second, "another peer is not concerned");
    assert_eq!(first.transport.stats().connections_lost, 0);
}

/// Sends `begin` at once and then `drip` byte by byte, and checks that the member closes the
/// connection.
fn check_drip_ends(kind: u8, begin: &[u8], drip: &[u8]) {
    let mut config = config_with_peers(MemberId::new(2), &[9]);
    config.tuning.progress_timeout = Duration::from_millis(50);
    config.tuning.progress_rate_min = ByteSize::kib(64);
    let member = Member::start(config);
    let mut stream = welcome(&member, kind);
    stream.write_all(begin).expect("the socket takes a few bytes");
    stream.set_read_timeout(Some(Duration::from_millis(5))).expect("the timeout is valid");
    let begun = Instant::now();
    for byte in drip.iter().cycle() {
        assert!(begun.elapsed() < WAIT_MAX, "one byte after another keeps the place");
        // The read serves as the pause between two bytes.
        let read = stream.read(&mut [0; 64]);
        let waits = matches!(&read, Err(error) if error.kind() == io::ErrorKind::WouldBlock);
        if !waits || stream.write_all(&[*byte]).is_err() {
            break;
        }
    }
    let allowed = member.transport.stats().malformed;
    assert_eq!(allowed, 0, "the bytes were good, only late");
}

#[test]
fn a_frame_that_arrives_too_slowly_closes_the_connection() {
    check_drip_ends(MESSAGE, &[], &frame(1, &[0; 1 << 20]));
}

#[test]
fn a_bulk_stream_that_arrives_too_slowly_is_closed() {
    check_drip_ends(BULK, &[], &bulk_head(1 << 20));
    check_drip_ends(BULK, &bulk_head(1 << 20), &frame(4, b"x"));
}

#[test]
fn stop_does_not_wait_for_silent_connections() {
    let mut config = config_with_peers(MemberId::new(2), &[9]);
    config.tuning.handshake_timeout = Duration::from_mins(5);
    config.tuning.idle_timeout = Duration::from_mins(10);
    // The operating system accepts the connection, but nothing responds.
    let deaf = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
    let address = deaf.local_addr().expect("it is bound").to_string();
    config.peers.insert(MemberId::new(1), address);
    let member = Member::start(config);
    let _half_open = connect(&member);
    let _idle = welcome(&member, MESSAGE);
    let _bulk = welcome(&member, BULK);
    member.transport.send(MemberId::new(1), Bytes::from_static(b"hello?"));
    let _dialed = deaf.accept().expect("the member calls");
    let begun = Instant::now();
    member.transport.stop();
    assert!(begun.elapsed() < WAIT_MAX, "stop took {:?}", begun.elapsed());
}

#[test]
fn a_peer_without_keep_alives_is_reported_unreachable() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
    let mut config = config_with_peers(MemberId::new(1), &[]);
    config.tuning.keep_alive_interval = Duration::from_millis(10);
    config.tuning.idle_timeout = Duration::from_millis(50);
    let address = silent.local_addr().expect("it is bound").to_string();
    config.peers.insert(MemberId::new(2), address);
    let member = Member::start(config);
    member.transport.send(MemberId::new(2), Bytes::from_static(b"hello?"));
    let (mut stream, _) = silent.accept().expect("the member calls");
    let mut reply = b"QRTA\0\x02\0\0".to_vec();
    reply.extend(crc32c::crc32c(&reply).to_be_bytes());
    stream.read_exact(&mut [0; 40]).expect("the handshake comes");
    stream.write_all(&reply).expect("the socket takes a few bytes");
    member.recorder.wait("the silence to be told", |seen| !seen.unreachable.is_empty());
}

/// A proxy to `target` that flips one bit of the bytes sent towards it, in the first connection
/// that carries that many.
pub(crate) struct BadLine {
    pub(crate) address: String,
    flips_left: Arc<AtomicU64>,
    thread: Option<JoinHandle<()>>,
    stop: Arc<AtomicU64>,
}

impl BadLine {
    pub(crate) fn new(target: String, flip_at: usize) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
        let address = listener.local_addr().expect("it is bound").to_string();
        let flips_left = Arc::new(AtomicU64::new(1));
        let stop = Arc::new(AtomicU64::new(0));
        let flips = Arc::clone(&flips_left);
        let stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            let mut lines = Vec::new();
            for caller in listener.incoming().flatten() {
                if stopped.load(Ordering::SeqCst) == 1 {
                    break;
                }
                let Ok(callee) = TcpStream::connect(&target) else { continue };
                let back = (clone(&callee), clone(&caller));
                let flips = Arc::clone(&flips);
                lines.push(thread::spawn(move || carry(caller, callee, flip_at, &flips)));
                let none = AtomicU64::new(0);
                lines.push(thread::spawn(move || carry(back.0, back.1, 0, &none)));
            }
            for line in lines {
                line.join().expect("carrying bytes does not panic");
            }
        });
        Self { address, flips_left, thread: Some(thread), stop }
    }

    pub(crate) fn has_flipped(&self) -> bool {
        self.flips_left.load(Ordering::SeqCst) == 0
    }
}

impl Drop for BadLine {
    /// Stops the proxy. The members at both ends must be stopped first.
    fn drop(&mut self) {
        self.stop.store(1, Ordering::SeqCst);
        drop(TcpStream::connect(&self.address));
        // A failed test unwinds while its members are still running, so the connections would not
        // end.
        let thread = self.thread.take().filter(|_| !thread::panicking());
        if let Some(thread) = thread {
            thread.join().expect("the line does not panic");
        }
    }
}

fn clone(stream: &TcpStream) -> TcpStream {
    stream.try_clone().expect("descriptors are left")
}

fn carry(mut from: TcpStream, mut to: TcpStream, flip_at: usize, flips_left: &AtomicU64) {
    let mut buffer = [0; 4096];
    let mut carried = 0;
    while let Ok(count) = from.read(&mut buffer) {
        if count == 0 {
            break;
        }
        if (carried..carried + count).contains(&flip_at)
            && flips_left
                .try_update(Ordering::SeqCst, Ordering::SeqCst, |n| n.checked_sub(1))
                .is_ok()
        {
            buffer[flip_at - carried] ^= 1;
        }
        carried += count;
        if to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}

#[test]
fn a_flipped_bit_in_a_message_only_breaks_the_connection() {
    // The length (which is above the limit then), the checksum, the group, the kind, and the
    // content of the first frame.
    for offset in [40, 40 + 5, 40 + 8, 40 + 12, 40 + 13 + 10] {
        let [first, second] = pair();
        let line = BadLine::new(second.address(), offset);
        first.transport.set_peer(second.id, line.address.clone()).expect("it is known");
        first.send_until_arrived(&second, "a message of some length");
        assert!(line.has_flipped());
        wait_until("the count", || second.transport.stats().malformed == 1);
        let seen = second.recorder.seen();
        assert!(seen.messages.iter().all(|(_, message)| message == "a message of some length"));
        drop(seen);
        drop((first, second, line));
    }
}

#[test]
fn a_flipped_bit_in_a_bulk_stream_breaks_it() {
    let [first, second] = pair();
    let line = BadLine::new(second.address(), 100_000);
    first.transport.set_peer(second.id, line.address.clone()).expect("it is known");
    let content = vec![7; 1 << 20];
    let send = || {
        let mut sink =
            first.transport.open_bulk(second.id, Bytes::from_static(b"header"), 1 << 20)?;
        let bulk =
            |error: io::Error| TransportError::Bulk { peer: second.id, detail: error.to_string() };
        sink.write_all(&content).map_err(bulk)?;
        sink.finish()
    };
    let error = send().expect_err("the stream breaks");
    assert!(error.is_outcome_unknown(), "{error:?}");
    send().expect("the line is good now");
    let seen = second.recorder.seen();
    assert!(seen.bulk[0].2.is_err());
    assert!(seen.bulk[1].2.as_ref() == Ok(&content));
    assert_eq!(second.transport.stats().malformed, 1);
    drop(seen);
    drop((first, second, line));
}
