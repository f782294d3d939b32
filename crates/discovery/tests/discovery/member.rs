//! A joining member for the tests.

use std::io;

use quorate_discovery::{Discovery, DiscoveryError, JoiningMember, Registration};

/// A member's record of its registration, kept in memory.
#[derive(Clone, Default, Debug)]
pub(crate) struct Disk(Option<String>);

impl Registration for Disk {
    fn is_begun(&mut self, id: &str) -> bool {
        self.0.as_deref() == Some(id)
    }

    fn note(&mut self, id: &str, begins: bool) -> io::Result<()> {
        self.0 = begins.then(|| id.to_owned());
        Ok(())
    }
}

/// Runs the discovery as the member called `name`, which its id and address are derived from.
pub(crate) fn find(
    discovery: &Discovery,
    name: &str,
    disk: &mut Disk,
) -> Result<String, DiscoveryError> {
    let id = name.bytes().fold(1, |id: u64, byte| id * 256 + u64::from(byte));
    discovery.find(JoiningMember {
        name,
        urls: &[url_of(name)],
        id: format!("{id:016x}"),
        size_max: 7,
        registration: disk,
    })
}

pub(crate) fn url_of(name: &str) -> String {
    format!("http://{name}.example:2380")
}

/// Waits until `discovery` has found `count` members.
pub(crate) fn wait_until_found(discovery: &Discovery, count: usize) {
    let end = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while discovery.progress().found < count {
        assert!(std::time::Instant::now() < end, "{:?}", discovery.progress());
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
}
