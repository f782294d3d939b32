//! Name lookups that outlast an outage of the DNS. Applications must not use this module.
//!
//! The last good records of a name count only while its lookup fails or hangs. They may
//! lead to another process, so each caller checks the identity of the other side.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::{HttpAddress, host_and_port};

/// What is known of a `host:port`.
#[derive(Default)]
struct KnownName {
    records: Vec<SocketAddr>,
    /// The error of the last lookup that has ended.
    failure: Option<String>,
    /// When the lookup in the background began, while there is one.
    looked_up_since: Option<Instant>,
    used: Option<Instant>,
}

static NAMES: Mutex<BTreeMap<String, KnownName>> = Mutex::new(BTreeMap::new());

/// Returns the records of `host:port`. It waits for a slow lookup only if it knows none.
///
/// # Errors
///
/// That of the lookup, if the name has never resolved.
pub fn resolve(name: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(literal) = name.parse() {
        return Ok(vec![literal]);
    }
    if last_good(name).is_empty() {
        return look_up(name);
    }
    let _slow = start_lookup(name).map(|ended| ended.recv_timeout(LOOKUP_TIMEOUT));
    Ok(last_good(name))
}

/// Looks up the name of an address in the background, so that it is known before an outage.
pub fn refresh(address: &str) {
    name_in(address).into_iter().for_each(|name| drop(start_lookup(&name)));
}

/// Returns the last good records of an address with a name.
pub fn last_good(address: &str) -> Vec<SocketAddr> {
    name_in(address).map(|name| with(&name, |it| it.records.clone())).unwrap_or_default()
}

/// Takes the records that another process has known, unless the DNS gives some.
pub fn recall(address: &str, mut records: Vec<SocketAddr>) {
    records.truncate(RECORD_COUNT_MAX);
    let is_needed = |name: &String| last_good(name).is_empty() || failure(name).is_some();
    if let Some(name) = name_in(address).filter(|name| !records.is_empty() && is_needed(name)) {
        with(&name, |it| it.records = records);
    }
}

/// Returns why the name of an address does not resolve at present.
pub fn failure(address: &str) -> Option<String> {
    let hangs =
        |it: &KnownName| it.looked_up_since.is_some_and(|since| since.elapsed() > LOOKUP_TIMEOUT);
    with(&name_in(address)?, |it| {
        it.failure.clone().or_else(|| hangs(it).then(|| "the DNS does not respond".to_owned()))
    })
}

/// Returns whether connections to an address use records that the DNS does not confirm.
pub fn is_unconfirmed(address: &str) -> bool {
    !last_good(address).is_empty() && failure(address).is_some()
}

/// Returns the `host:port` of an address, unless that host is an IP address.
pub fn name_in(address: &str) -> Option<String> {
    let name = match HttpAddress::parse(address) {
        Some(url) => format!("{}:{}", url.host, url.port),
        None => host_and_port(address)?.to_owned(),
    };
    (name.matches(':').count() == 1 && name.parse::<SocketAddr>().is_err()).then_some(name)
}

/// Returns a channel that is closed at the end of the lookup; `None` if one is in flight already.
fn start_lookup(name: &str) -> Option<mpsc::Receiver<()>> {
    with(name, |it| {
        it.looked_up_since.is_none().then(|| it.looked_up_since = Some(Instant::now()))
    })?;
    let (sender, ended) = mpsc::channel();
    let own = name.to_owned();
    let body = move || drop((look_up(&own), sender));
    if thread::Builder::new().name("quorate-lookup".to_owned()).spawn(body).is_err() {
        with(name, |it| it.looked_up_since = None);
    }
    Some(ended)
}

fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    with(name, |it| *it.looked_up_since.get_or_insert_with(Instant::now));
    let found =
        name.to_socket_addrs().map(|records| Vec::from_iter(records.take(RECORD_COUNT_MAX)));
    with(name, |it| {
        it.looked_up_since = None;
        it.failure = found.as_ref().err().map(ToString::to_string);
        found.iter().for_each(|records| it.records.clone_from(records));
    });
    found
}

fn with<T>(name: &str, work: impl FnOnce(&mut KnownName) -> T) -> T {
    let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    if names.len() >= NAME_COUNT_MAX && !names.contains_key(name) {
        let oldest = names.values().filter_map(|it| it.used).min();
        names.retain(|_, it| it.used > oldest);
    }
    let known = names.entry(name.to_owned()).or_default();
    known.used = Some(Instant::now());
    work(known)
}

/// A working DNS responds sooner, and a broken one may take half a minute to fail.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(200);
/// How many records of one name are used: twice as many as a cluster has members.
const RECORD_COUNT_MAX: usize = 64;
/// Twice as many as a service has replicas.
const NAME_COUNT_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_records_count_only_while_the_lookup_fails() {
        let known = vec![SocketAddr::from(([127, 0, 0, 9], 1))];
        // A name with a zero byte fails without a request to the DNS.
        let broken = "a\0b:1";
        assert!(resolve(broken).is_err() && failure(broken).is_some());
        recall(broken, known.clone());
        assert_eq!(resolve(broken).unwrap(), known);

        recall("http://localhost:1/quorate", known.clone());
        assert_eq!(last_good("localhost:1"), known);
        start_lookup("localhost:1").unwrap().recv().unwrap_err();
        assert_ne!(resolve("localhost:1").unwrap(), known);
        assert_eq!(
            ["[::1]:1", "10.0.0.1:1", "http://[::1]:1/quorate"].map(name_in),
            [None, None, None]
        );
    }
}
