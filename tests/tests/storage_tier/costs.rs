//! The rows that a call makes the engine read, skip and write.

mod counting;
mod deleted;
mod direct;
mod growth;
mod properties;
mod services;
mod subject;
#[path = "../../../benches/postgres/workloads.rs"]
mod workloads;

use bytes::Bytes;
use quorate_kv_api::{
    CommandResponse, OpResponse, PutRequest, RangeRequest, RangeResponse, SortOrder, SortTarget,
    TxnRequest,
};

use counting::measure;
use subject::{KINDS, Kind, Subject, key, prefix};

/// Returns the rows that each page of a list reads.
fn pages(subject: &Subject, mut request: RangeRequest, is_part: bool) -> Vec<u64> {
    let mut rows = Vec::new();
    loop {
        let (found, cost) = measure(|| subject.range(&request, is_part));
        rows.push(cost.read + cost.skipped);
        let Some(last) = found.kvs.last().filter(|_| found.more) else { return rows };
        request.key = [&last.key[..], &[0]].concat().into();
    }
}

#[test]
fn one_revision_back_costs_as_much_as_the_current_one() {
    for kind in KINDS {
        let mut subject = Subject::new(kind);
        (0..5).for_each(|_| subject.put((0..3_000).map(|number| key("p/", number))));
        for changed in ["other", "p/01234", "p/new"] {
            subject.put(std::iter::once(changed.into()));
            subject.range(&RangeRequest { count_only: true, ..prefix("p/") }, false);
            for (limit, is_part) in [(0, false), (500, false), (500, true)] {
                let at = |revision| RangeRequest { revision, limit, ..prefix("p/") };
                let current = pages(&subject, at(0), is_part);
                let old = pages(&subject, at(subject.revision() - 1), is_part);
                let is_close = old.iter().zip(&current).all(|(old, now)| *old <= now + 10);
                assert!(is_close, "{kind:?} after {changed}: {old:?} and {current:?}");
            }
        }
    }
}

#[test]
fn a_new_key_and_the_states_of_indexes_cost_one_row_while_other_keys_change() {
    let mut subject = Subject::new(Kind::RocksDb);
    subject.put((0..4).map(|number| key("by/%index/state/", number)));
    subject.put((0..20).map(|number| key("p/", number)));
    let revision = subject.revision();
    let states = RangeRequest { revision, ..prefix("by/%index/state/") };
    let reader = subject.store.reader();
    reader.range(&states).unwrap();
    subject.delete(key("p/", 0), key("p/", 10));
    subject.put((10..30).map(|number| key("p/", number)));
    subject.flush();
    for (request, count) in
        [(states, 4), (RangeRequest { revision, ..RangeRequest::key("new") }, 0)]
    {
        let (found, cost) = measure(|| reader.range(&request).unwrap());
        assert_eq!((found.count, cost.read), (count, 1), "{request:?}");
    }
}

#[test]
fn an_old_page_does_not_read_the_keys_that_it_only_counts() {
    let mut subject = Subject::new(Kind::Checkpoint);
    let put_all = |subject: &mut Subject| subject.put((0..3_000).map(|number| key("p/", number)));
    put_all(&mut subject);
    let page = RangeRequest { revision: subject.revision(), limit: 10, ..prefix("p/") };
    put_all(&mut subject);
    subject.range(&RangeRequest { count_only: true, ..prefix("p/") }, false);
    subject.delete(key("p/", 100), key("p/", 130));
    subject.put([key("p/", 105), key("p/", 5_000), "other".into()].into_iter());
    let (found, cost) = measure(|| subject.range(&page, false));
    assert!(found.count == 3_000 && cost.read <= 400, "{} keys, {cost:?}", found.count);
    // A restart forgets which keys were created and deleted.
    assert_eq!(subject.restarted().range(&page, false), found);
}

#[test]
fn a_transaction_takes_back_its_own_changes_in_an_old_range() {
    let mut subject = Subject::new(Kind::Checkpoint);
    (0..5).for_each(|_| subject.put((0..300).map(|number| key("p/", number))));
    let request = RangeRequest { revision: subject.revision(), ..prefix("p/") };
    let expected = subject.range(&request, false).kvs;
    subject.delete(key("p/", 5), key("p/", 8));
    let put = |key: Bytes| PutRequest::new(key, "new").into();
    let success = vec![put(key("p/", 6)), put(key("p/", 9)), put("p/new".into()), request.into()];
    let (response, cost) = measure(|| subject.apply(TxnRequest { success, ..Default::default() }));
    let CommandResponse::Txn(mut response) = response else { panic!("{response:?}") };
    let found = response.responses.pop().and_then(|op| op.response);
    assert!(matches!(found, Some(OpResponse::Range(it)) if it.kvs == expected && it.count == 300));
    assert!(cost.read <= 330 && cost.written <= 20, "{cost:?}");
}

#[test]
fn large_values_do_not_stall_an_old_range() {
    let mut subject = Subject::new(Kind::Checkpoint);
    (0..5).for_each(|_| subject.put(std::iter::once("p/large".into())));
    subject.apply(PutRequest::new("p/large", vec![0; 3 << 20]));
    let request = RangeRequest { revision: subject.revision(), ..prefix("p/") };
    (0..200).for_each(|_| subject.put(std::iter::once("other".into())));
    let mut reading = subject.store.reader().ranging(&request, false).unwrap();
    let found = (0..10).find_map(|_| reading.step(2_000).unwrap());
    assert_eq!(found.map(|found| found.count), Some(1));
}

#[test]
fn deleted_keys_are_stepped_over_once() {
    let mut subject = Subject::new(Kind::RocksDb);
    subject.put((0..10_000).map(|number| key("gone/", number)));
    subject.flush();
    // RocksDB cannot remove the keys or their tombstones while this view shows them.
    let _view = subject.store.engine().view().unwrap();
    subject.delete("gone/".into(), "gone0".into());
    let skipped = |subject: &Subject, request: &RangeRequest| {
        let (found, cost) = measure(|| subject.range(request, false));
        assert_eq!(found.count, 0);
        cost.skipped
    };
    let count = RangeRequest { count_only: true, ..prefix("gone/") };
    assert!(skipped(&subject, &prefix("gone/")) >= 10_000);
    for location in ["the write buffer", "RocksDB"] {
        subject.put(std::iter::once("other".into()));
        assert!(skipped(&subject, &prefix("gone/")) <= 10, "{location}");
        assert!(skipped(&subject, &count) <= 10, "{location}");
        subject.flush();
    }
}

#[test]
fn an_emptied_prefix_stays_cheap_after_a_restart_and_a_compaction() {
    let mut subject = Subject::new(Kind::RocksDb);
    subject.put((0..5_000).map(|number| key("gone/", number)));
    subject.flush();
    // Among so many puts, the tombstones do not make RocksDB merge their file.
    subject.put((0..5_000).map(|number| key("kept/", number)));
    subject.delete("gone/".into(), "gone0".into());
    for _ in 0..2 {
        subject = subject.restarted();
        subject.range(&prefix("gone/"), false);
        let (found, cost) = measure(|| subject.range(&prefix("gone/"), false));
        assert!(found.count == 0 && cost.read + cost.skipped <= 10, "{cost:?}");
        subject.put(std::iter::once("other".into()));
        subject.compact(subject.revision());
        subject.collect_garbage();
    }
}

#[test]
fn an_old_range_returns_what_it_did_when_its_revision_was_current() {
    let all = prefix("p/");
    let sorted = |target: SortTarget, order: SortOrder| RangeRequest {
        sort_target: target as i32,
        sort_order: order as i32,
        limit: 70,
        ..all.clone()
    };
    let requests = [
        RangeRequest { limit: 300, ..all.clone() },
        RangeRequest { count_only: true, ..all.clone() },
        RangeRequest { min_mod_revision: 15, limit: 40, keys_only: true, ..all.clone() },
        RangeRequest { max_create_revision: 3, ..all.clone() },
        sorted(SortTarget::Key, SortOrder::Descend),
        RangeRequest { max_mod_revision: 15, ..sorted(SortTarget::Key, SortOrder::Descend) },
        sorted(SortTarget::Value, SortOrder::Descend),
        sorted(SortTarget::Version, SortOrder::None),
    ];
    let mut subject = Subject::new(Kind::Checkpoint);
    (0..3).for_each(|_| subject.put((0..600).map(|number| key("p/", number))));
    let revision = subject.revision();
    let expected = requests.clone().map(|request| subject.range(&request, false));
    subject.compact(revision);
    // The read turns to the changes at once, later and later, and finally never.
    for count in [1, 10, 40, 100, 200, 400] {
        subject.put((0..count).map(|number| key("p/", number * 7 % 700)));
        subject.delete(key("p/", count), key("p/", count + count / 2 + 1));
        subject.collect_garbage();
        for (request, expected) in requests.iter().zip(&expected) {
            let request = RangeRequest { revision, ..request.clone() };
            let found = subject.range(&request, false);
            assert_eq!(
                RangeResponse { header: expected.header, ..found },
                *expected,
                "{request:?}"
            );
        }
    }
}

#[test]
fn a_queue_does_not_get_slower() {
    let mut subject = Subject::new(Kind::RocksDb);
    subject.put((0..20).map(|number| key("q/", number)));
    for round in 0..6 {
        let ((), cost) = measure(|| {
            for job in round * 1_000..(round + 1) * 1_000 {
                subject.put(std::iter::once(key("q/", job + 20)));
                let first = subject.range(&RangeRequest { limit: 1, ..prefix("q/") }, true).kvs;
                assert_eq!(first[0].key, key("q/", job));
                subject.delete(key("q/", job), Bytes::new());
            }
        });
        assert!(cost.read + cost.skipped <= 1_000 * 50, "round {round}: {cost:?}");
        match round {
            1 => subject.flush(),
            3 => subject = subject.restarted(),
            4 => {
                subject.compact(subject.revision());
                subject.collect_garbage();
            }
            _ => {}
        }
    }
}
