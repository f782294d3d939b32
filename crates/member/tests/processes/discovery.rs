//! Tests of members that find each other through a discovery token of a Quorate member.

use std::io::Write as _;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorate_etcd_tests::etcd::{Version, binaries};

use crate::cluster::{Cluster, TIMEOUT, free_address, skip};

/// Three members of etcd and three of Quorate, which only get a URL: one of a member itself, or one
/// of Debian's discovery service, which stores its tokens at the member.
#[test]
fn members_of_etcd_and_of_quorate_find_each_other() {
    let etcds = binaries().unwrap_or_else(|cause| panic!("{cause}"));
    let Some(etcd) = etcds.into_iter().find(|etcd| etcd.version < Version(3, 6, 0)) else {
        return skip("there is no etcd that knows discovery URLs");
    };
    let mut host = Cluster::new(1, "http", &["--enable-v2"]);
    host.start(0);
    host.until_served(0);
    let host_url = host.members[0].client_url.clone();
    let service = Service::start(&host_url);
    let urls = [Some(host_url), service.as_ref().map(|service| service.url.clone())];
    for url in urls.into_iter().flatten() {
        for program in [etcd.path.clone(), env!("CARGO_BIN_EXE_member").into()] {
            let mut cluster = Cluster::of(program, 3, "http", &[]).found_by(&new_token(&url));
            cluster.start_all();
            (0..3).for_each(|slot| cluster.until_served(slot));
        }
    }
}

/// Requests a token for three members.
fn new_token(url: &str) -> String {
    let page = crate::cluster::page(url, "/new?size=3").expect("it answers");
    let (head, token) = page.split_once("\r\n\r\n").expect("an answer has a head");
    assert!(head.contains(" 200 "), "{page}");
    token.to_owned()
}

/// Debian's `etcd-discovery`. It is stopped when this is dropped.
struct Service {
    child: Child,
    url: String,
}

impl Service {
    /// Starts the service with its tokens at `store`; returns `None` if it is not installed.
    fn start(store: &str) -> Option<Self> {
        let program = PathBuf::from("/usr/bin/discovery.etcd.io");
        if !program.exists() {
            skip("there is no discovery service; get it: `apt-get install etcd-discovery`");
            return None;
        }
        let address = free_address();
        let url = format!("http://{address}");
        let arguments =
            [format!("--addr={address}"), format!("--host={url}"), format!("--etcd={store}")];
        let child = Command::new(program)
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the program runs");
        let until = Instant::now() + TIMEOUT;
        while TcpStream::connect(&address).and_then(|mut stream| stream.write_all(b"")).is_err() {
            assert!(Instant::now() < until, "the service does not listen");
            std::thread::sleep(Duration::from_millis(20));
        }
        Some(Self { child, url })
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        // Both calls only fail if it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
