//! Test of listeners at all addresses of a machine, in a network with only a loopback interface.

use std::fs;
use std::net::TcpStream;

use crate::alone::is_alone;
use crate::cluster::{Cluster, page, skip};

#[test]
fn every_listener_at_a_wildcard_serves_ipv4_and_ipv6() {
    if !is_alone("wildcards::every_listener_at_a_wildcard_serves_ipv4_and_ipv6") {
        return;
    }
    if fs::metadata("/proc/sys/net/ipv6").is_err() {
        return skip("needs IPv6");
    }
    let set = |name, value| fs::write(format!("/proc/sys/net/ipv6/{name}"), value).unwrap();
    // The host, the settings `bindv6only` and `disable_ipv6`, and a further URL for metrics.
    for (host, only, disabled, further) in [
        ("0.0.0.0", "0", "0", ""),
        ("0.0.0.0", "0", "0", ",http://[::1]:2382"),
        ("0.0.0.0", "1", "0", ""),
        ("[::]", "1", "0", ""),
        ("0.0.0.0", "0", "1", ""),
    ] {
        set("bindv6only", only);
        set("conf/lo/disable_ipv6", disabled);
        let mut cluster = Cluster::new(1, "http", &[]);
        let member = &mut cluster.members[0];
        member.advertised_url = "http://127.0.0.1:2380".to_owned();
        member.peer_url = format!("http://{host}:2380");
        member.client_url = "http://127.0.0.1:2378".to_owned();
        member.flags = vec![
            format!("--listen-client-urls=http://127.0.0.1:2378,http://{host}:2379"),
            format!("--listen-client-http-urls=http://{host}:2381"),
            format!("--listen-metrics-urls=http://{host}:2382{further}"),
        ];
        cluster.start(0);
        cluster.until_served(0);
        for caller in ["127.0.0.1", "[::1]"].iter().take(if disabled == "0" { 2 } else { 1 }) {
            assert!(TcpStream::connect(format!("{caller}:2379")).is_ok(), "{caller} at {host}");
            for (port, path) in [(2380, "/version"), (2381, "/version"), (2382, "/metrics")] {
                let url = format!("http://{caller}:{port}");
                assert!(
                    page(&url, path).is_some_and(|it| it.contains(" 200 ")),
                    "{url} at {host}, {only} {disabled}"
                );
            }
        }
        cluster.signal(0, "-TERM");
        assert_eq!(cluster.wait(0), Some(0));
    }
}
