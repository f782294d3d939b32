//! Keys that come and go do not make the reads of the others slower.

use bytes::Bytes;
use quorate_kv_api::{DeleteRangeRequest, RangeRequest, SortOrder, TxnRequest};

use super::counting::measure;
use super::subject::{KINDS, Subject, key, prefix};

/// Returns the key of a session. They are scattered among all others.
fn session(number: u64) -> Bytes {
    format!("s/{:016x}", number.wrapping_mul(0x9E37_79B9_7F4A_7C15)).into()
}

fn delete_sessions(subject: &mut Subject, numbers: std::ops::Range<u64>) {
    let success = numbers.map(|number| DeleteRangeRequest::key(session(number)).into()).collect();
    subject.apply(TxnRequest { success, ..TxnRequest::default() });
}

/// Returns the rows that a read has returned or stepped over.
fn cost(subject: &Subject, request: &RangeRequest, count: usize) -> u64 {
    let (found, cost) = measure(|| subject.range(request, true));
    assert_eq!(found.kvs.len(), count);
    cost.read + cost.skipped
}

fn newest(request: RangeRequest, limit: i64) -> RangeRequest {
    RangeRequest { sort_order: SortOrder::Descend as i32, limit, ..request }
}

#[test]
fn a_list_does_not_pay_for_keys_that_were_deleted_among_its_own() {
    for kind in KINDS {
        for request in [prefix("s/"), newest(prefix("s/"), 600)] {
            let mut subject = Subject::new(kind);
            subject.put((0..500).map(session));
            let fresh = cost(&subject, &request, 500);
            for round in 0..6 {
                let others = 500 + 5_000 * round..5_500 + 5_000 * round;
                subject.put(others.clone().map(session));
                // They die in the write buffer, or after it, and RocksDB gets their tombstones.
                if round % 2 == 1 {
                    subject.flush();
                }
                delete_sessions(&mut subject, others);
                if round % 3 == 1 {
                    subject.flush();
                }
                let aged = cost(&subject, &request, 500);
                assert!(round == 0 || aged <= fresh + 10, "{kind:?}, round {round}: {aged}");
            }
        }
    }
}

#[test]
fn only_the_first_list_after_a_restart_pays_for_deleted_keys() {
    for kind in KINDS {
        let mut subject = Subject::new(kind);
        subject.put((0..3_000).map(session));
        subject.flush();
        // Among so many puts, the tombstones do not make RocksDB merge their file.
        subject.put((0..5_000).map(|number| key("kept/", number)));
        delete_sessions(&mut subject, 500..3_000);
        subject = subject.restarted();
        cost(&subject, &prefix("s/"), 500);
        for _ in 0..2 {
            subject.put(std::iter::once(key("kept/", 0)));
            subject.flush();
            assert!(cost(&subject, &prefix("s/"), 500) <= 510, "{kind:?}");
            assert!(cost(&subject, &newest(prefix("s/"), 20), 20) <= 30, "{kind:?}");
        }
    }
}

#[test]
fn a_stack_does_not_get_slower() {
    for kind in KINDS {
        let mut subject = Subject::new(kind);
        subject.put((0..4_000).map(|number| key("q/", number)));
        subject.flush();
        for round in (1..4).rev() {
            let mut rows = 0;
            for number in (round * 1_000..(round + 1) * 1_000).rev() {
                rows += cost(&subject, &newest(prefix("q/"), 1), 1);
                subject.delete(key("q/", number), Bytes::new());
            }
            assert!(rows <= 1_000 * 30, "{kind:?}, round {round}: {rows}");
            subject.flush();
        }
    }
}
