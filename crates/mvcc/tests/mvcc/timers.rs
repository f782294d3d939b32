//! The rows of timers, before and after the cluster version from which they are appended.

use quorate_kv_api::expiry::{RenewRequest, TickRequest};
use quorate_kv_api::extended::{Addition, ExtendedRequest, PutOptions, sequence};
use quorate_kv_api::{
    COMMANDS_VERSION, DeleteRangeRequest, GuardedRestoreRequest, Member, MembersFoundRequest,
    PutRequest, RangeRequest, RestoreRequest, TxnRequest, VersionRequest, jobs,
};
use quorate_types::since;

use crate::harness::{TestStore, dump};

fn put(store: &mut TestStore, key: &'static str, options: PutOptions) {
    let txn = TxnRequest { success: vec![PutRequest::new(key, "1").into()], ..Default::default() };
    store.apply(ExtendedRequest::new(txn, vec![options])).expect("the put is valid");
}

fn expiring(ttl_ms: u64) -> PutOptions {
    PutOptions { ttl_ms: Some(ttl_ms), ..PutOptions::default() }
}

fn tick(store: &mut TestStore, time_ms: u64) {
    let clock = store.store.reader().expiry_clock();
    let (previous_ms, serial_last) = (clock.time_ms, clock.serial_last);
    store
        .apply(TickRequest { previous_ms, time_ms, serial_last, ..Default::default() })
        .expect("it ticks");
}

/// Returns the numbers of timers by key, by revision and by deadline.
fn rows(store: &TestStore) -> [usize; 3] {
    let rows = dump(&store.engine);
    let count = |prefix: &str| rows.iter().filter(|it| it.1.starts_with(prefix.as_bytes())).count();
    ["@ttl/key/", "@ttl/rev/", "@ttl/due/"].map(count)
}

#[test]
fn timers_of_an_earlier_version_keep_their_times_and_leave_no_rows() {
    let mut store = TestStore::new();
    let members = vec![Member { id: 1, version: since::APPENDED_TIMERS, ..Member::default() }];
    store.apply(MembersFoundRequest { members, version: since::APPENDED_TIMERS - 1 }).unwrap();
    for key in ["renewed", "left", "replaced", "added to"] {
        put(&mut store, key, expiring(100));
    }
    tick(&mut store, 10);
    put(&mut store, "unstarted", expiring(100));
    assert_eq!(rows(&store), [5, 0, 5]);

    store.apply(VersionRequest { version: since::APPENDED_TIMERS }).unwrap();
    put(&mut store, "new", expiring(100));
    put(&mut store, "replaced", PutOptions::default());
    let addition = Some(Addition { delta: 1, min: None, max: None });
    put(&mut store, "added to", PutOptions { addition, keeps_expiry: true, ..expiring(900) });
    store.apply(RenewRequest { key: "renewed".into(), token: 2, ttl_ms: 200 }).unwrap();
    assert_eq!(rows(&store), [3, 2, 5]);

    let keys = ["left", "added to", "unstarted", "new", "renewed", "replaced"];
    for (time_ms, ended) in [(50, 0), (110, 0), (111, 2), (151, 4), (251, 5), (9_000, 5)] {
        tick(&mut store, time_ms);
        let left = Vec::from_iter(keys.into_iter().filter(|key| store.value(key).is_some()));
        assert_eq!(left, keys[ended..], "at {time_ms} ms");
    }
    assert_eq!(rows(&store), [0, 0, 0]);
    assert_eq!(store.store.reader().expiry_clock().count, 0);
}

#[test]
fn a_restored_job_without_a_known_timer_becomes_ready() {
    for state in [jobs::LATER, jobs::TAKEN] {
        let mut store = TestStore::new();
        let members = vec![Member { id: 1, version: COMMANDS_VERSION, ..Member::default() }];
        store.apply(MembersFoundRequest { members, version: COMMANDS_VERSION }).unwrap();
        // An import leaves old versions like these.
        let key = |kind| jobs::key(b"q/", kind, sequence(2, 0).as_bytes());
        let puts = [(jobs::PAYLOAD, "mail".into()), (state, jobs::encode_state(0, ""))];
        let success = puts.map(|(kind, value)| PutRequest::new(key(kind), value).into()).into();
        store.apply(TxnRequest { success, ..Default::default() }).unwrap();
        store.apply(DeleteRangeRequest::prefix("q/")).unwrap();

        let restore = RestoreRequest {
            key: "q/".into(),
            range_end: "q0".into(),
            revision: 2,
            unchanged_since: None,
        };
        store.apply(GuardedRestoreRequest { restore, ..Default::default() }).unwrap();
        tick(&mut store, 10);
        tick(&mut store, 20);
        let exists =
            |kind| store.store.reader().range(&RangeRequest::key(key(kind))).unwrap().count == 1;
        assert!(exists(jobs::READY) && !exists(state), "{state}");
    }
}
