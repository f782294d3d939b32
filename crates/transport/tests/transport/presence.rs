//! Tests of [`find_presence`] and of the hub's list of running members.

use std::io::Write as _;
use std::net::TcpListener;
use std::thread;
use std::time::{Duration, Instant};

use quorate_transport::Transport as _;
use quorate_transport::conformance::Recorder;
use quorate_transport::hub::Hub;
use quorate_transport::tcp::{Presence, Security, find_presence};
use quorate_types::{ClusterId, MemberId};

use crate::tcp::{WAIT_MAX, cluster, pair};

/// Checks an address as a member that does not run, for at most `timeout`.
fn presence(address: &str, cluster: ClusterId, security: &Security, timeout: Duration) -> Presence {
    let ids = (cluster, MemberId::new(9));
    find_presence(address, ids, security, timeout).expect("it needs no files")
}

fn plain(address: &str, cluster: ClusterId) -> Presence {
    presence(address, cluster, &Security::Insecure, WAIT_MAX)
}

#[test]
fn a_running_member_is_found_without_disturbing_it() {
    let [first, second] = pair();
    first.send_until_arrived(&second, "before");
    assert_eq!(plain(&second.address(), cluster()), Presence::Member);
    // A check with the id of a connected peer must not disturb it, either.
    let ids = (cluster(), first.id);
    let found = find_presence(&second.address(), ids, &Security::Insecure, WAIT_MAX);
    assert_eq!(found.expect("it needs no files"), Presence::Member);
    first.send_until_arrived(&second, "after");
    let stats = first.transport.stats();
    assert_eq!((stats.connections_opened, stats.connections_lost), (1, 0));
    let other = ClusterId::new(cluster().get() + 1);
    assert_eq!(plain(&second.address(), other), Presence::Absent);
    let address = second.address();
    drop(second);
    assert_eq!(plain(&address, cluster()), Presence::Absent);
}

#[test]
fn other_programs_are_reported_as_absent() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
    let address = listener.local_addr().expect("it is bound").to_string();
    // The operating system accepts the connection, and nothing responds.
    let begun = Instant::now();
    let silent = presence(&address, cluster(), &Security::Insecure, Duration::from_millis(100));
    assert_eq!(silent, Presence::Absent);
    assert!(begun.elapsed() < WAIT_MAX, "the time is limited");
    let server = thread::spawn(move || {
        for stream in listener.incoming().skip(1).take(1) {
            let mut stream = stream.expect("the caller waits");
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").expect("the caller reads");
        }
    });
    assert_eq!(plain(&address, cluster()), Presence::Absent);
    server.join().expect("the server does not panic");
}

#[cfg(feature = "tls")]
#[test]
fn members_with_other_tls_settings_are_found() {
    use crate::tls::{second, secret};

    let other_secret = Security::shared_secret("d41d8cd98f00b204e9800998ecf8427e");
    let encrypted = second(secret());
    let ask = |address: &str, security: &Security| presence(address, cluster(), security, WAIT_MAX);
    assert_eq!(ask(&encrypted.address(), &secret()), Presence::Member);
    for security in [&Security::Insecure, &other_secret] {
        assert_eq!(ask(&encrypted.address(), security), Presence::Unrecognized, "{security:?}");
    }
    let plain = second(Security::Insecure);
    assert_eq!(ask(&plain.address(), &secret()), Presence::Member);
}

#[test]
fn a_hub_lists_its_running_members() {
    let hub = Hub::new();
    let cluster = ClusterId::new(7);
    let [one, two, foreign] = [1, 2, 3].map(MemberId::new);
    let started = |cluster, member| {
        let transport = hub.join(cluster, member, []);
        transport.start(std::sync::Arc::new(Recorder::new())).expect("threads can be started");
        transport
    };
    let members = [started(cluster, two), started(cluster, one)];
    let _other = started(ClusterId::new(8), foreign);
    assert_eq!(hub.running_members(cluster), [one, two]);
    hub.isolate(one);
    assert_eq!(hub.running_members(cluster), [two]);
    members[0].stop();
    assert_eq!(hub.running_members(cluster), []);
}
