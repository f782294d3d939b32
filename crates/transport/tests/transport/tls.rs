//! TLS: conformance, and members with valid certificates.

use std::fs;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use bytes::Bytes;
use quorate_transport::tcp::{Pem, Security, TcpConfig, TcpTransport, Tls, TlsConfig, contact};
use quorate_transport::{TlsFault, Transport, TransportError};
use quorate_types::MemberId;

use crate::authority::Authority;
use crate::tcp::{Member, WAIT_MAX, config, config_with_peers, wait_until};

crate::suite::run_conformance!(crate::tcp::TcpNetwork::new(crate::tls::secret()));

/// Returns the secret that all members of a cluster in these tests share.
pub(crate) fn secret() -> Security {
    Security::shared_secret("a secret that is hard to guess")
}

/// Starts member 2, which has members 1 and 9 as peers.
pub(crate) fn second(security: Security) -> Member {
    let mut config = config_with_peers(MemberId::new(2), &[1, 9]);
    config.security = security;
    Member::start(config)
}

/// Starts member 1, which knows the address of `second`.
pub(crate) fn first(security: Security, second: &Member) -> Member {
    Member::start(first_config(security, second))
}

fn first_config(security: Security, second: &Member) -> TcpConfig {
    let mut config = config(MemberId::new(1));
    config.security = security;
    config.peers.insert(second.id, second.address());
    config
}

#[test]
fn members_with_certificates_of_one_authority_connect() {
    let authority = Authority::new("the operator");
    let second = second(Tls::new(authority.member()).into());
    let security: Security = Tls::new(authority.member()).into();
    let first = first(security.clone(), &second);
    first.send_until_arrived(&second, "safe");
    let response = contact(&second.address(), Bytes::from_static(b"me"), &security, WAIT_MAX);
    assert_eq!(response.expect("a stranger with a certificate is heard"), b"me"[..]);
    let mine = first.transport.stats();
    let theirs = second.transport.stats();
    assert!(mine.untrusted.is_empty() && theirs.untrusted.is_empty(), "{mine:?}, {theirs:?}");
}

#[test]
fn short_messages_stay_whole_and_in_order_when_they_fill_the_socket() {
    let second = second(secret());
    let mut config = first_config(secret(), &second);
    config.tuning.queue_size_max = quorate_types::ByteSize::mib(16);
    let first = Member::start(config);
    first.send_until_arrived(&second, "connected");
    let message = |number: u16| Bytes::from(number.to_be_bytes().repeat(7_001));
    second.recorder.seen().stalled = true;
    for number in 0..600 {
        first.transport.send(second.id, message(number));
        thread::yield_now();
    }
    second.recorder.open_gate();
    second
        .recorder
        .wait("the last", |seen| seen.messages.last().is_some_and(|it| it.1 == message(599)));
    let seen = second.recorder.seen();
    assert!(
        seen.messages
            .iter()
            .map(|it| it.1.clone())
            .filter(|it| it != "connected")
            .eq((0..600).map(message))
    );
}

#[test]
fn a_certificate_may_be_limited_to_named_members() {
    let authority = Authority::new("the operator");
    let cluster = crate::tcp::cluster();
    let named = |member: u64| {
        let name = format!("quorate:{cluster}/{member:016x}");
        let issued = authority.issue(|own| {
            own.subject_alt_names = vec![rcgen::SanType::URI(name.try_into().expect("ASCII"))];
        });
        Security::from(Tls::new(issued.trusting(&[&authority])))
    };
    let second = second(named(2));
    first(named(1), &second).send_until_arrived(&second, "by name");
    let error = refused(first(named(9), &second), &second);
    let other = TlsFault::OtherMember;
    assert!(matches!(error, TransportError::Distrusted { fault, .. } if fault == other), "{error}");
}

/// Returns why messages of `first` do not arrive.
pub(crate) fn refused(first: Member, second: &Member) -> TransportError {
    first.recorder.wait_while_doing(
        "the refusal",
        || first.transport.send(second.id, Bytes::from_static(b"let me in")),
        |seen| seen.unreachable.contains_key(&second.id),
    );
    let mut error = None;
    wait_until("its reason", || {
        error = first.transport.stats().last_error;
        error.is_some()
    });
    assert!(second.recorder.seen().messages.iter().all(|(_, message)| message != "let me in"));
    error.expect("it was waited for")
}

#[test]
fn both_members_must_use_tls_or_neither() {
    let safe = second(secret());
    let error = refused(first(Security::Insecure, &safe), &safe);
    let expected = "member 0000000000000002 refuses this member: \
                    the connecting member does not use TLS, but the listening member requires it";
    assert_eq!(error.to_string(), expected);
    let counts = |member: &Member, fault| member.transport.stats().untrusted.contains_key(&fault);
    wait_until("the count", || counts(&safe, TlsFault::PlaintextCaller));

    let plain = second(Security::Insecure);
    let error = refused(first(secret(), &plain), &plain);
    let expected = "member 0000000000000002 was refused: \
                    the connecting member uses TLS, but the listening member does not";
    assert_eq!(error.to_string(), expected);
    wait_until("the count", || counts(&plain, TlsFault::PlaintextListener));

    for (member, security) in [(&safe, Security::Insecure), (&plain, secret())] {
        let error = contact(&member.address(), Bytes::new(), &security, WAIT_MAX);
        assert!(
            error.expect_err("the caller is refused").to_string().contains("the connecting member")
        );
    }
}

#[test]
fn members_with_different_secrets_do_not_connect() {
    let second = second(secret());
    let other = Security::shared_secret("a secret that is another");
    let error = refused(first(other.clone(), &second), &second);
    let unknown = TlsFault::UnknownAuthority;
    assert!(matches!(error, TransportError::Untrusted { fault, .. } if fault == unknown));
    wait_until("the count", || {
        second.transport.stats().distrusted.contains_key(&TlsFault::UnknownAuthority)
    });
    let error = contact(&second.address(), Bytes::new(), &other, WAIT_MAX);
    assert!(matches!(error, Err(TransportError::Untrusted { fault, .. }) if fault == unknown));
}

/// This happens when an operator creates a new authority with the same commands as the old one.
#[test]
fn an_authority_of_the_same_name_is_reported_as_unknown() {
    let old = Authority::new("the operator");
    let new = Authority::new("the operator");
    let second = second(Tls::new(old.member()).into());
    let error = refused(first(Tls::new(new.member()).into(), &second), &second);
    let unknown = TlsFault::UnknownAuthority;
    assert!(
        matches!(error, TransportError::Untrusted { fault, .. } if fault == unknown),
        "{error}"
    );
    wait_until("the count", || second.transport.stats().distrusted.contains_key(&unknown));
}

/// Returns the error for a member that is opened with these settings.
fn complaint(security: Security) -> String {
    let mut config = config(MemberId::new(1));
    config.security = security;
    TcpTransport::bind(config).expect_err("it cannot be used").to_string()
}

#[test]
fn invalid_tls_settings_are_reported_when_a_member_is_opened() {
    let authority = Authority::new("the operator");
    let complaint_about = |change: &dyn Fn(&mut TlsConfig)| {
        let mut config = authority.member();
        change(&mut config);
        complaint(Tls::new(config).into())
    };
    let text = |text: &str| Pem::Text(text.as_bytes().to_vec());
    for (expected, change) in [
        (
            "cannot use nowhere.pem for TLS: No such file or directory (os error 2)",
            &(|c: &mut TlsConfig| c.key = "nowhere.pem".into()) as &dyn Fn(&mut TlsConfig),
        ),
        ("cannot use a text of 0 bytes for TLS: it contains no certificate", &|c| {
            c.authorities = Pem::default();
        }),
        ("cannot use a text of 5 bytes for TLS: it contains no certificate", &|c| {
            c.certificate = text("hello");
        }),
        ("invalid certificate or key", &|c| {
            c.key = text(&authority.issue(|_| ()).key);
        }),
        ("no trusted authority has signed the certificate", &|c| {
            c.authorities = text(&Authority::new("another").pem);
        }),
        ("invalid authorities or revocation lists", &|c| c.revocations = Some(text("hello"))),
        ("the certificate has none of the allowed names", &|c| {
            c.allowed_names = vec!["elsewhere".to_owned()];
        }),
    ] {
        let found = complaint_about(change);
        assert!(found.contains(expected), "{found:?}, expected {expected:?}");
    }
    assert_eq!(
        complaint(Security::shared_secret("too short")),
        "cannot use the shared secret for TLS: found 9 bytes, expected at least 16"
    );
}

#[test]
fn certificates_and_authorities_can_be_replaced_under_load() {
    let folder = std::env::temp_dir().join(format!("quorate-tls-{}", std::process::id()));
    fs::create_dir_all(&folder).expect("there is room");
    let file = |name: &str| folder.join(name);
    let write = |member: &str, config: &TlsConfig| {
        let parts =
            [("ca", &config.authorities), ("pem", &config.certificate), ("key", &config.key)];
        for (part, pem) in parts {
            let Pem::Text(text) = pem else { panic!("{pem:?} is no text") };
            fs::write(file(&format!("{member}.{part}")), text).expect("there is room");
        }
    };
    let tls = |member: &str| {
        Tls::new(TlsConfig {
            authorities: file(&format!("{member}.ca")).into(),
            certificate: file(&format!("{member}.pem")).into(),
            key: file(&format!("{member}.key")).into(),
            ..TlsConfig::default()
        })
    };
    let old = Authority::new("old");
    let new = Authority::new("new");
    let members = ["first", "second"];
    members.iter().for_each(|member| write(member, &old.member()));
    let all = members.map(tls);
    let second = second(all[1].clone().into());
    let first = first(all[0].clone().into(), &second);
    first.send_until_arrived(&second, "before");

    let ends = AtomicBool::new(false);
    let streams = std::sync::atomic::AtomicU64::new(0);
    thread::scope(|scope| {
        // Each stream uses a new connection.
        scope.spawn(|| {
            while !ends.load(Ordering::Relaxed) {
                let mut sink =
                    first.transport.open_bulk(second.id, Bytes::new(), 4).expect("both know both");
                sink.write_all(b"load").expect("it is taken");
                sink.finish().expect("it arrives");
                streams.fetch_add(1, Ordering::Relaxed);
            }
        });
        let both = [&old, &new];
        let steps = [
            [old.issue(|_| ()).trusting(&both), old.issue(|_| ()).trusting(&both)],
            [new.issue(|_| ()).trusting(&both), old.issue(|_| ()).trusting(&both)],
            [new.issue(|_| ()).trusting(&both), new.issue(|_| ()).trusting(&both)],
            [new.member(), new.member()],
        ];
        for step in steps {
            // One member after the other, as an operator would do it.
            for (member, (tls, config)) in members.iter().zip(all.iter().zip(&step)) {
                write(member, config);
                tls.reload().expect("the files fit together");
                let before = streams.load(Ordering::Relaxed);
                wait_until("more streams", || streams.load(Ordering::Relaxed) > before + 3);
            }
        }
        ends.store(true, Ordering::Relaxed);
    });
    let stats = first.transport.stats();
    assert_eq!((stats.connections_lost, stats.connections_failed), (0, 0), "{stats:?}");

    fs::write(file("first.key"), "not a key").expect("there is room");
    all[0].reload().expect_err("it is no key");
    first.transport.open_bulk(second.id, Bytes::new(), 0).expect("all is as it was");
    fs::remove_dir_all(folder).expect("it is there");
}

#[test]
#[cfg(unix)]
fn connections_are_opened_while_a_certificate_file_hangs() {
    let path = std::env::temp_dir().join(format!("quorate-tls-hangs-{}", std::process::id()));
    let authority = Authority::new("authority");
    let config = authority.member();
    let Pem::Text(key) = &config.key else { panic!("it is no text") };
    fs::write(&path, key).expect("there is room");
    let second = second(Tls::new(authority.member()).into());
    let first = first(Tls::new(TlsConfig { key: path.clone().into(), ..config }).into(), &second);
    fs::remove_file(&path).expect("it is there");
    let made = std::process::Command::new("mkfifo").arg(&path).status();
    assert!(made.expect("it is a standard tool").success());
    let connect = || {
        let sink = first.transport.open_bulk(second.id, Bytes::new(), 0);
        sink.expect("the loaded certificate is used").finish().expect("it arrives");
    };
    // This returns when the member opens the pipe, which it then reads until the end of the test.
    let pipe = path.clone();
    let writer = thread::spawn(move || fs::OpenOptions::new().write(true).open(pipe));
    while !writer.is_finished() {
        connect();
        thread::sleep(std::time::Duration::from_millis(100));
    }
    connect();
    fs::remove_file(&path).expect("it is there");
}
