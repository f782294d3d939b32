//! Tests with clients that open as many connections as possible.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::cluster::{Cluster, free_address, page, put, text};

#[test]
fn a_member_works_while_clients_use_all_connections() {
    let monitoring = format!("http://{}", free_address());
    let mut cluster = Cluster::new(1, "http", &["--listen-metrics-urls", &monitoring]);
    let limited = format!("ulimit -n {FILES}; exec \"$0\" \"$@\"");
    cluster.members[0].runner = ["sh", "-c", &limited].map(str::to_owned).to_vec();
    cluster.start(0);
    cluster.until_served(0);
    let mut client = cluster.client(0);
    assert!(put(&mut client, "first", "it has a connection now"));
    let idle = idle_connections(&cluster.members[0].client_url);
    let large = "large".repeat(160_000);
    for number in 0..LARGE {
        let is_written = put(&mut client, &format!("key/{number}"), &large);
        assert!(is_written, "{number} of {LARGE}; the member said:\n{}", text(&cluster.log(0)));
    }
    // Clients cannot prevent the monitoring of the member.
    let page = page(&monitoring, "/metrics").expect("it is served");
    let metric = |name: &str| -> f64 {
        let value = page.lines().find_map(|line| line.strip_prefix(name));
        value.and_then(|value| value.trim().parse().ok()).unwrap_or_else(|| panic!("{page}"))
    };
    assert_eq!(metric("os_fd_limit "), FILES as f64);
    let used = metric("os_fd_used ");
    assert!(used < FILES as f64 - 50.0, "{used} of {FILES}, with {} idle clients", idle.len());
    drop(idle);
    cluster.until_served(0);
}

#[test]
fn a_member_raises_its_limit_of_open_files() {
    let mut cluster = Cluster::new(1, "http", &[]);
    let limited = format!("ulimit -Sn {FILES}; ulimit -Hn {}; exec \"$0\" \"$@\"", FILES + 100);
    cluster.members[0].runner = ["sh", "-c", &limited].map(str::to_owned).to_vec();
    cluster.start(0);
    cluster.until_served(0);
    assert_eq!(cluster.metric(0, "os_fd_limit "), Some(FILES as f64 + 100.0));
}

/// Opens connections until the member accepts no more.
fn idle_connections(url: &str) -> Vec<TcpStream> {
    let address = url.strip_prefix("http://").expect("it is plain");
    let address: SocketAddr = address.parse().expect("it is an address");
    let connect = |_| {
        let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(1)).ok()?;
        // The client begins HTTP/2, and then stays silent.
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").ok()?;
        Some(stream)
    };
    (0..2 * FILES).map_while(connect).collect()
}

/// Limit of open files of a member.
const FILES: usize = 400;
/// Number of large values: together larger than one log file, and than the memory of the state.
const LARGE: usize = 60;
