//! Runs the same random operations on Quorate and on every etcd found.

use std::env;
use std::io::{Write, stderr};
use std::time::Instant;

use quorate_etcd_tests::compare::{self, Context, Verdict, refusal};
use quorate_etcd_tests::etcd::{Binary, HOW_TO_GET, Version, binaries};
use quorate_etcd_tests::generate::{ALL, IN_JSON, Shares};
use quorate_etcd_tests::operation::{OpResult, Operation};
use quorate_etcd_tests::run::{Protocol, Settings, Subject, run};
use quorate_etcd_tests::{users, v2};
use quorate_kv_api::{
    HashKvRequest, HashKvResponse, KeyValue, KvError, PutRequest, RangeRequest, RangeResponse,
    TxnRequest,
};

use crate::sampling;

/// Default of `QUORATE_DIFFERENTIAL_OPERATIONS`, for each etcd, if sweeps run whole.
const OPERATIONS: u64 = 5_000;
/// The same between two versions of etcd.
const OPERATIONS_BETWEEN_VERSIONS: u64 = 2_000;
/// Enough operations to include every kind.
const OPERATIONS_OF_ALL_KINDS: u64 = 1_000;
/// Default of `QUORATE_DIFFERENTIAL_SEED`.
const SEED: u64 = 1;

#[test]
fn quorate_responds_like_etcd() {
    let settings = settings(OPERATIONS);
    for peer in &peers(1) {
        compare("quorate", Subject::Quorate, peer, ALL, settings);
    }
}

#[test]
fn users_and_roles_behave_like_those_of_etcd() {
    let Settings { operations, seed } = settings(OPERATIONS);
    for peer in &peers(1) {
        let refusals = users::compare(peer, operations, seed);
        let refusals = refusals.unwrap_or_else(|cause| panic!("etcd {}: {cause}", peer.version));
        say(&format!("users and etcd {}: {} kinds of refusals", peer.version, refusals.len()));
        assert!(operations < OPERATIONS || refusals.len() >= 13, "{refusals:?}");
    }
}

/// The gateway adds the encodings, and many watches on one stream.
#[test]
fn the_gateway_responds_like_etcd() {
    let settings = settings(OPERATIONS);
    for peer in &peers(1) {
        for (name, protocol, shares) in
            [("by gRPC", Protocol::Grpc, ALL), ("in JSON", Protocol::Json, IN_JSON)]
        {
            compare(name, Subject::Gateway(protocol), peer, shares, settings);
        }
    }
}

#[test]
fn the_channel_responds_like_etcd() {
    let settings = settings(OPERATIONS);
    for peer in &peers(1) {
        compare("through the channel", Subject::Channel, peer, ALL, settings);
    }
}

/// The v2 API, over plain HTTP. Since etcd 3.5 the time to live of a directory cannot be changed:
/// the response is an internal error.
#[test]
fn the_v2_api_responds_like_that_of_etcd() {
    let Settings { operations, seed } = settings(OPERATIONS);
    for peer in peers(1).iter().filter(|peer| peer.version < Version(3, 5, 0)) {
        let begun = Instant::now();
        v2::compare(peer, operations, seed).unwrap_or_else(|cause| panic!("{cause}"));
        let seconds = begun.elapsed().as_secs();
        say(&format!("the tree and etcd {} in {seconds} s: {operations} equal", peer.version));
    }
}

/// A check of the comparison itself: both servers are known to be etcd. From 3.6 on, the newer one
/// cannot stand in for Quorate, because some rules permit a difference only on the side of etcd.
#[test]
fn an_etcd_responds_like_an_older_one() {
    let settings = settings(OPERATIONS_BETWEEN_VERSIONS);
    for pair in peers(2).windows(2).filter(|pair| pair[1].version < Version(3, 6, 0)) {
        let [older, newer] = pair else { unreachable!("a window of two has two") };
        compare(&format!("etcd {}", newer.version), Subject::Etcd(newer), older, ALL, settings);
    }
}

/// Most machines have no etcd 3.6 or 3.7, so these responses are written down.
#[test]
fn differences_are_permitted_only_for_the_versions_that_have_them() {
    let check = |operation: Operation, ours: OpResult, theirs: OpResult, minors: &[u32]| {
        for minor in 4..=7 {
            let context = Context { version: Version(3, minor, 1), compact_revision: 5 };
            let verdict = compare::compare(context, &operation, &ours, &theirs);
            assert_eq!(verdict != Verdict::Different, minors.contains(&minor), "{operation:?}");
        }
    };
    let txn = |success| Operation::Txn(TxnRequest { success, ..TxnRequest::default() });
    let range = || RangeRequest { revision: 9, ..RangeRequest::key("a") }.into();
    let put = |ignore_value| PutRequest { lease: 7, ignore_value, ..PutRequest::default() }.into();
    let future = || refusal(&KvError::FutureRevision { requested: 9, current: 6 });
    let no_lease = || refusal(&KvError::LeaseNotFound { lease: 7 });
    check(txn(vec![range(), put(false)]), future(), no_lease(), &[4, 5]);
    check(txn(vec![put(false), range()]), future(), no_lease(), &[]);
    check(txn(vec![put(true)]), refusal(&KvError::KeyNotFound), no_lease(), &[7]);
    check(txn(vec![put(false)]), refusal(&KvError::KeyNotFound), no_lease(), &[]);

    let hash = |hash, compact_revision| {
        OpResult::HashKv(HashKvResponse { hash, compact_revision, ..HashKvResponse::default() })
    };
    let at = |revision| Operation::HashKv(HashKvRequest { revision });
    check(at(5), hash(1, 5), hash(2, 3), &[6, 7]);
    check(at(5), hash(1, 5), hash(2, 5), &[]);
    check(at(6), hash(1, 5), hash(2, 3), &[]);

    let read = |keys_only| Operation::Range(RangeRequest { keys_only, ..RangeRequest::key("a") });
    let found = |lease| {
        let kvs = vec![KeyValue { lease, ..KeyValue::default() }];
        OpResult::Range(RangeResponse { kvs, ..RangeResponse::default() })
    };
    check(read(true), found(7), found(0), &[7]);
    check(read(false), found(7), found(0), &[]);
}

fn compare(name: &str, subject: Subject<'_>, peer: &Binary, shares: Shares, settings: Settings) {
    let begun = Instant::now();
    let summary = run(subject, peer, shares, settings).unwrap_or_else(|cause| panic!("{cause}"));
    let seconds = begun.elapsed().as_secs();
    say(&format!("{name} and etcd {} in {seconds} s: {summary}", peer.version));
    for (kind, _) in shares.iter().filter(|_| settings.operations >= OPERATIONS_OF_ALL_KINDS) {
        assert!(summary.operations.contains_key(kind), "no {kind:?} was drawn");
    }
}

/// Returns every etcd found. If there are fewer than `count`, the test is skipped or, where peers
/// are required, fails.
fn peers(count: usize) -> Vec<Binary> {
    let found = binaries().unwrap_or_else(|cause| panic!("{cause}"));
    if found.len() < count {
        let missing = format!("{} of {count} versions of etcd found; {HOW_TO_GET}", found.len());
        let required = env::var("QUORATE_REQUIRE_PEERS").is_ok_and(|value| value == "1");
        assert!(!required, "{missing}");
        say(&format!("SKIPPED: {missing}"));
    }
    found
}

fn settings(operations: u64) -> Settings {
    Settings {
        operations: number("QUORATE_DIFFERENTIAL_OPERATIONS", sampling::seeds(0..operations).end),
        seed: number("QUORATE_DIFFERENTIAL_SEED", SEED),
    }
}

fn number(name: &str, default: u64) -> u64 {
    match env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name} is {text:?}, not a number")),
        Err(_) => default,
    }
}

/// Prints a line without the capture of test output, which hides the output of passing tests.
fn say(text: &str) {
    writeln!(stderr(), "differential: {text}").expect("standard error takes text");
}
