//! Members that encrypt their messages.

use quorate::error::TransportError;
use quorate::security::TlsFault;
use quorate::{Cluster, Config, MemoryData, Node, OpenError, Range, Security};

fn free_address() -> String {
    format!("https://127.0.0.1:{}", crate::ports::free_port())
}

/// Opens a member at a free address.
fn open(config: impl Fn(&str) -> Config) -> (Node, String) {
    let address = free_address();
    (Node::open(config(&address)).expect("opens"), address)
}

#[test]
fn members_without_the_secret_cannot_join() {
    let secret = || Security::shared_secret("nobody guesses this, or does he?");
    let bootstrap = MemoryData::new();
    let (member, via) = open(|address| {
        let cluster = Cluster::new("safe").member("a", address);
        Config::in_memory(&bootstrap).named("a").cluster(cluster).over_tcp(secret())
    });
    member.put("k", "v").wait().expect("written");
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
    member.member_changes().find(|members| members.len() == 1).expect("it runs");

    let data = MemoryData::new();
    let (second, _) =
        open(|own| Config::in_memory(&data).named("b").at(own).join(&via).over_tcp(secret()));
    let read = second.range(Range::all()).wait().expect("read through the founder");
    assert_eq!(read.count, 1);
    member.member_changes().find(|members| members.len() == 2).expect("it runs");
}
