//! TLS: callers with a wrong certificate, callers that stall, and connections that corrupt data.
//!
//! They use `rustls` directly, not the code under test.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use quorate_transport::tcp::{Security, Tls, TlsConfig};
use quorate_transport::{TlsFault, Transport};
use quorate_types::MemberId;
use rcgen::{ExtendedKeyUsagePurpose, SanType, SerialNumber, date_time_ymd};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::authority::{Authority, TestCert};
use crate::tcp::{Member, WAIT_MAX, config_with_peers, wait_until};
use crate::tcp_hostile::{BadLine, Hello, MESSAGE, assert_closed, connect, frame, greet};
use crate::tls::{first, second};

type Stream = StreamOwned<ClientConnection, TcpStream>;

/// Returns a caller that trusts `authority` and presents the certificate `shown`, if any.
fn caller(authority: &Authority, shown: Option<&TestCert>) -> ClientConnection {
    let mut roots = RootCertStore::empty();
    let root = CertificateDer::from_pem_slice(authority.pem.as_bytes()).expect("a certificate");
    roots.add(root).expect("an authority");
    let config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("it is known")
        .with_root_certificates(roots);
    let config = match shown {
        None => config.with_no_client_auth(),
        Some(TestCert { certificate, key }) => {
            let shown = CertificateDer::from_pem_slice(certificate.as_bytes()).expect("one");
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("a key");
            config.with_client_auth_cert(vec![shown], key).expect("they fit together")
        }
    };
    let name = ServerName::try_from("127.0.0.1").expect("an address");
    ClientConnection::new(Arc::new(config), name).expect("the settings are good")
}

#[expect(deprecated, reason = "the members use the same")]
fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn call(member: &Member, authority: &Authority, shown: Option<&TestCert>) -> Stream {
    StreamOwned::new(caller(authority, shown), connect(member))
}

fn safe(config: TlsConfig) -> Security {
    Tls::new(config).into()
}

fn count(member: &Member, fault: TlsFault) -> u64 {
    member.transport.stats().untrusted.get(&fault).copied().unwrap_or(0)
}

#[test]
fn an_invalid_certificate_is_refused_and_counted() {
    let authority = Authority::new("the operator");
    let other = Authority::new("another");
    let namesake = Authority::new("the operator");
    let revoked = 77;
    let member = second(safe(TlsConfig {
        revocations: Some(authority.revoke(revoked)),
        ..authority.member()
    }));
    let peer = first(safe(authority.member()), &member);
    peer.send_until_arrived(&member, "before");
    let only = |usage| authority.issue(|own| own.extended_key_usages = vec![usage]);
    for (fault, shown) in [
        (TlsFault::NoCertificate, None),
        (TlsFault::UnknownAuthority, Some(other.issue(|_| ()))),
        (TlsFault::UnknownAuthority, Some(namesake.issue(|_| ()))),
        (TlsFault::Expired, Some(authority.issue(|own| own.not_after = date_time_ymd(2000, 1, 1)))),
        (
            TlsFault::NotYetValid,
            Some(authority.issue(|own| own.not_before = date_time_ymd(4000, 1, 1))),
        ),
        (
            TlsFault::Revoked,
            Some(authority.issue(|own| own.serial_number = Some(SerialNumber::from(revoked)))),
        ),
        (TlsFault::WrongUsage, Some(only(ExtendedKeyUsagePurpose::ServerAuth))),
        (TlsFault::WrongUsage, Some(only(ExtendedKeyUsagePurpose::CodeSigning))),
    ] {
        let before = count(&member, fault);
        let mut stream = call(&member, &authority, shown.as_ref());
        // The caller notices the refusal when it reads.
        let _ = stream.write_all(&Hello::of(MESSAGE).encode());
        let error = stream.read(&mut [0; 12]).expect_err("the caller is refused");
        assert_eq!(
            error.kind(),
            io::ErrorKind::InvalidData,
            "{fault:?}: the alert arrives: {error}"
        );
        wait_until("the count", || count(&member, fault) == before + 1);
    }
    peer.send_until_arrived(&member, "unharmed");
    assert_eq!(peer.transport.stats().connections_opened, 1);
    assert!(member.recorder.seen().messages.iter().all(|(from, _)| *from == peer.id));
}

#[test]
fn the_certificate_of_another_member_is_refused() {
    let authority = Authority::new("the operator");
    let member = second(safe(authority.member()));
    let peer = first(safe(authority.member()), &member);
    let cluster = crate::tcp::cluster();
    let uri = |name: String| vec![SanType::URI(name.try_into().expect("ASCII"))];
    for (fault, names) in [
        (TlsFault::OtherMember, vec![SanType::IpAddress([10, 0, 0, 9].into())]),
        (
            TlsFault::OtherMember,
            vec![SanType::DnsName("elsewhere.example".try_into().expect("ASCII"))],
        ),
        (TlsFault::OtherMember, uri(format!("quorate:{cluster}/{:016x}", 8))),
        (TlsFault::OtherCluster, uri(format!("quorate:{:016x}/{:016x}", 7, 9))),
        (TlsFault::OtherCluster, uri("quorate:".to_owned())),
    ] {
        let before = count(&member, fault);
        let shown = authority.issue(|own| own.subject_alt_names = names);
        let mut stream = call(&member, &authority, Some(&shown));
        assert_eq!(greet(&mut stream, Hello::of(MESSAGE)), 5);
        wait_until("the count", || count(&member, fault) == before + 1);
    }
    peer.send_until_arrived(&member, "unharmed");
}

#[test]
fn only_certificates_with_allowed_names_are_accepted() {
    let authority = Authority::new("the operator");
    let named = |name: &str| {
        let name = name.to_owned();
        authority.issue(|own| own.distinguished_name.push(rcgen::DnType::CommonName, name))
    };
    let mut config = named("peer").trusting(&[&authority]);
    config.allowed_names = vec!["peer".to_owned()];
    let member = second(safe(config));
    for (name, code) in [("peer", 0), ("pee", 6), ("peers", 6), ("", 6)] {
        let mut stream = call(&member, &authority, Some(&named(name)));
        assert_eq!(greet(&mut stream, Hello::of(MESSAGE)), code, "{name:?}");
    }
    wait_until("the count", || count(&member, TlsFault::NotAllowed) == 3);
}

#[test]
fn an_incomplete_handshake_times_out() {
    let authority = Authority::new("the operator");
    let mut config = config_with_peers(MemberId::new(2), &[1, 9]);
    config.security = safe(authority.member());
    config.tuning.handshake_timeout = Duration::from_millis(50);
    let member = Member::start(config);
    let mut greeting = Vec::new();
    caller(&authority, None).write_tls(&mut greeting).expect("memory takes all");
    let mut silent = connect(&member);
    let mut slow = connect(&member);
    slow.set_read_timeout(Some(Duration::from_millis(5))).expect("the timeout is valid");
    for byte in greeting {
        // The read serves as the pause between two bytes.
        let waits =
            matches!(slow.read(&mut [0; 1]), Err(e) if e.kind() == io::ErrorKind::WouldBlock);
        if !waits || slow.write_all(&[byte]).is_err() {
            break;
        }
    }
    slow.set_read_timeout(Some(WAIT_MAX)).expect("the timeout is valid");
    assert_closed(&mut slow);
    assert_closed(&mut silent);
    wait_until("the count", || member.transport.stats().handshakes_timed_out == 2);
}

#[test]
fn half_open_connections_do_not_keep_peers_out() {
    let authority = Authority::new("the operator");
    let mut config = config_with_peers(MemberId::new(2), &[1, 9]);
    config.security = safe(authority.member());
    config.tuning.handshake_timeout = Duration::from_mins(5);
    config.tuning.handshake_count_max = 4;
    let member = Member::start(config);
    let mut greeting = Vec::new();
    caller(&authority, None).write_tls(&mut greeting).expect("memory takes all");
    let mut strangers: Vec<_> = (0..256).map(|_| connect(&member)).collect();
    for (stranger, size) in
        strangers.iter_mut().zip([greeting.len(), greeting.len() / 2].iter().cycle())
    {
        // Those that were disconnected may notice it by now.
        let _ = stranger.write_all(&greeting[..*size]);
    }
    first(safe(authority.member()), &member).send_until_arrived(&member, "let in");
    wait_until("the count", || member.transport.stats().refused_busy >= 252);
}

/// Connects to `member` as a peer with a valid certificate.
fn welcomed(member: &Member, authority: &Authority) -> Stream {
    let mut stream = call(member, authority, Some(&authority.issue(|_| ())));
    assert_eq!(greet(&mut stream, Hello::of(MESSAGE)), 0);
    stream
}

#[test]
fn a_truncated_or_altered_record_is_not_delivered() {
    let authority = Authority::new("the operator");
    let member = second(safe(authority.member()));
    let peer = first(safe(authority.member()), &member);
    for altered in [false, true] {
        let mut stream = welcomed(&member, &authority);
        stream.conn.writer().write_all(&frame(1, b"never whole")).expect("memory takes all");
        let mut record = Vec::new();
        stream.conn.write_tls(&mut record).expect("memory takes all");
        let end = record.len() - 1;
        if altered {
            record[end] ^= 1;
        } else {
            record.truncate(end);
        }
        stream.sock.write_all(&record).expect("the socket takes a few bytes");
        if altered {
            wait_until("the count", || member.transport.stats().malformed == 1);
        }
    }
    peer.send_until_arrived(&member, "unharmed");
    assert!(member.recorder.seen().messages.iter().all(|(from, _)| *from == peer.id));
}

#[test]
fn a_key_update_gets_a_response_at_once() {
    let authority = Authority::new("the operator");
    let member = second(safe(authority.member()));
    let mut stream = welcomed(&member, &authority);
    for _ in 0..3 {
        stream.conn.refresh_traffic_keys().expect("hands are shaken");
        stream.write_all(&frame(1, b"with new keys")).expect("the socket takes a few bytes");
        // The member sends nothing but its own key update.
        assert!(stream.conn.read_tls(&mut stream.sock).expect("they come") > 0);
        let state = stream.conn.process_new_packets().expect("they are good");
        assert_eq!(state.plaintext_bytes_to_read(), 0);
    }
    stream.write_all(&frame(2, b"")).expect("the socket takes a few bytes");
    let mut response = [0; 13];
    stream.read_exact(&mut response).expect("the answer comes");
    assert_eq!(response.to_vec(), frame(2, b""));
    member.recorder.wait("the messages", |seen| seen.messages.len() == 3);
}

#[test]
fn a_flipped_bit_only_breaks_the_connection() {
    let authority = Authority::new("the operator");
    // In the client hello, in the certificate, and in the records that follow.
    for offset in [1, 60, 400, 800, 1_200] {
        let member = second(safe(authority.member()));
        let peer = first(safe(authority.member()), &member);
        let line = BadLine::new(member.address(), offset);
        peer.transport.set_peer(member.id, line.address.clone()).expect("it is known");
        wait_until("the bit to flip", || {
            peer.transport.send(member.id, vec![7; 1_000].into());
            std::thread::yield_now();
            line.has_flipped()
        });
        peer.send_until_arrived(&member, "in the end");
        let seen = member.recorder.seen();
        assert!(seen.messages.iter().all(|(_, m)| *m == vec![7; 1_000] || m == "in the end"));
        drop(seen);
        drop((peer, member, line));
    }
}
