//! Members that encrypt their messages.

use std::net::TcpListener;

use quorate::error::TransportError;
use quorate::security::TlsFault;
use quorate::{Cluster, Config, MemoryData, Node, OpenError, Range, Security};

/// Returns an address of this machine that was free a moment ago.
fn free_address() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    format!("https://{}", listener.local_addr().expect("bound"))
}

/// Opens a member at an address that is still free.
fn open(config: impl Fn(&str) -> Config) -> (Node, String) {
    for _ in 0..100 {
        let address = free_address();
        match Node::open(config(&address)) {
            Err(OpenError::Transport(TransportError::Listen { .. })) => {}
            opened => return (opened.expect("opens"), address),
        }
    }
    panic!("all ports are taken")
}

#[test]
fn members_without_the_secret_cannot_join() {
    let secret = || Security::shared_secret("nobody guesses this, or does he?");
    let founding = MemoryData::new();
    let (founder, via) = open(|address| {
        let cluster = Cluster::new("safe").member("a", address);
        Config::in_memory(&founding).named("a").cluster(cluster).over_tcp(secret())
    });
    founder.put("k", "v").wait().expect("written");
    let joining = |security: Security| {
        let data = MemoryData::new();
        let plain = |address: &str| address.replace("https://", "");
        let config = Config::in_memory(&data).named("b");
        let config = config.at(plain(&free_address())).join(plain(&via));
        Node::open(config.over_tcp(security))
    };
    for (security, fault) in [
        (Security::shared_secret("somebody guesses this"), TlsFault::UnknownAuthority),
        (Security::Insecure, TlsFault::PlaintextCaller),
    ] {
        let error = joining(security).expect_err("the join is refused");
        let OpenError::NotTakenIn { cause: source, .. } = &error else { panic!("{error:?}") };
        let (TransportError::Untrusted { fault: found, .. }
        | TransportError::Distrusted { fault: found, .. }) = source
        else {
            panic!("{error:?}")
        };
        assert_eq!(*found, fault);
    }
    // Bootstrap members are recorded a moment after the first start.
    founder.member_changes().find(|members| members.len() == 1).expect("it runs");

    let data = MemoryData::new();
    let (second, _) =
        open(|own| Config::in_memory(&data).named("b").at(own).join(&via).over_tcp(secret()));
    let read = second.range(Range::all()).wait().expect("read through the founder");
    assert_eq!(read.count, 1);
    founder.member_changes().find(|members| members.len() == 2).expect("it runs");
}
