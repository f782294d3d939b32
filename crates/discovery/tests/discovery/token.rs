//! Tokens in the keys of an etcd.

use std::{assert_matches, thread};

use quorate_discovery::{Discovery, DiscoveryError};

use crate::member::{Disk, find, url_of, wait_until_found};
use crate::peers::{Etcd, http};
use crate::ports::free_port;

#[test]
fn members_find_each_other_under_a_token() {
    let Some(etcd) = Etcd::start() else { return };
    // Nothing listens at the first endpoint.
    let endpoints = [format!("http://127.0.0.1:{}", free_port()), etcd.url.clone()];
    let discovery = Discovery::token("t", endpoints);
    let error = find(&discovery, "a", &mut Disk::default()).expect_err("no size");
    assert!(matches!(error, DiscoveryError::SizeNotFound { .. }), "{error}");
    etcd.prepare_token("Mg==");
    let discovery = Discovery::token("t", [etcd.url.clone()]);
    let found = thread::scope(|scope| {
        let first = scope.spawn(|| find(&discovery, "a", &mut Disk::default()));
        wait_until_found(&discovery, 1);
        let second = find(&discovery.clone(), "b", &mut Disk::default());
        [first.join().expect("no panic"), second]
    });
    let expected = format!("a={},b={}", url_of("a"), url_of("b"));
    assert_eq!(found, [Ok(expected.clone()), Ok(expected.clone())]);
    // A member that was killed searches again, and gets the same result.
    assert_eq!(find(&discovery, "a", &mut Disk::default()), Ok(expected.clone()));
    let error = find(&discovery, "c", &mut Disk::default()).expect_err("there were two places");
    assert_eq!(error, DiscoveryError::ClusterFull { members: expected });
    // `/_etcd/registry/t/members/0000000000000161`, the key that members of etcd 3.6 would read.
    let key = "L19ldGNkL3JlZ2lzdHJ5L3QvbWVtYmVycy8wMDAwMDAwMDAwMDAwMTYx";
    let body = format!("{{\"key\":\"{key}\"}}");
    let (_, response) = http("POST", &format!("{}/v3/kv/range", etcd.url), &body).expect("answers");
    assert!(response.contains("\"count\":\"1\""), "{response}");
}

#[test]
fn invalid_tokens_and_endpoints_are_refused() {
    for (token, endpoint) in [("", "http://h:1"), ("a/b", "http://h:1"), ("t", "h:1")] {
        let error = find(&Discovery::token(token, [endpoint]), "a", &mut Disk::default());
        assert_matches!(error, Err(DiscoveryError::InvalidUrl { .. }));
    }
    let no_endpoints: [&str; 0] = [];
    let error = find(&Discovery::token("t", no_endpoints), "a", &mut Disk::default());
    assert_matches!(error, Err(DiscoveryError::InvalidUrl { .. }));
}
