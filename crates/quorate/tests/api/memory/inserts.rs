//! New typed values in transactions without a closure.

#![cfg(feature = "serde")]

use std::time::Duration;

use quorate::api::TxnOutcome;
use quorate::auth::Access;
use quorate::error::KvError;
use quorate::limits::PrefixLimits;
use quorate::recipes::RecipeError;
use quorate::typed::{Indexed, PageQuery};
use quorate::{Client, Error, Pending, Range, Txn, add, nested, put_with_ttl, version};

use super::{RESPONDS, eventually, open, refusal};

/// A customer and a reference.
type Order = (String, u32);

fn orders(db: &Client) -> Indexed<Order> {
    let orders = db.typed::<Order>("shop/orders/").indexed("shop/by/").expect("they differ");
    orders.index("customer", |order| order.0.clone()).sorted_unique("reference", |order| order.1)
}

fn sell(db: &Client, key: &str, name: &str, reference: u32) -> Pending<TxnOutcome> {
    let txn = db.txn().then_insert(&orders(db), name, &("c".to_owned(), reference));
    txn.then(add("shop/sold", 1)).run_once(key)
}

fn cause<T: std::fmt::Debug>(result: Result<T, Error>) -> RecipeError {
    match result {
        Err(Error::Recipe(cause)) => cause,
        other => panic!("{other:?}"),
    }
}

fn names(db: &Client) -> Vec<String> {
    let page = orders(db).find("customer", "c", PageQuery::all()).wait().expect(RESPONDS);
    page.entries.into_iter().map(|entry| entry.name).collect()
}

#[test]
fn a_failure_names_its_condition_and_leaves_the_idempotency_key_unused() {
    let db = open();
    for number in 1..=3 {
        let name = number.to_string();
        let sold = sell(&db, &name, &name, number).wait().unwrap();
        assert_eq!((sold.number(1), sold.responses.len()), (Some(number.into()), 2));
    }
    let again = sell(&db, "3", "3", 3).wait().unwrap();
    assert_eq!((again.is_repeated, again.number(1), again.responses.len()), (true, Some(3), 2));
    let exists = RecipeError::AlreadyExists { key: "shop/orders/3".to_owned() };
    assert_eq!(cause(sell(&db, "4", "3", 4).wait()), exists);
    let (index, term, owner) = ("reference".into(), "2".into(), "2".into());
    let taken = RecipeError::NotUnique { index, term, owner };
    assert_eq!(cause(sell(&db, "4", "4", 2).wait()), taken);
    assert_eq!(sell(&db, "4", "4", 4).wait().unwrap().number(1), Some(4));
    assert_eq!(names(&db), ["1", "2", "3", "4"]);
    assert_eq!(db.list(Range::prefix("shop/by/%index/marks/")).wait().unwrap(), []);
}

#[test]
fn a_repetition_may_come_from_a_version_with_other_indexes() {
    let db = open();
    let plain = db.typed::<Order>("shop/orders/");
    let txn = db.txn().then_insert(&plain, "1", &("c".to_owned(), 1)).then(add("shop/sold", 1));
    txn.run_once("first").wait().unwrap();
    assert!(sell(&db, "first", "1", 1).wait().unwrap().is_repeated);
    let other = sell(&db, "first", "2", 2).wait();
    assert!(matches!(refusal(other), KvError::IdempotencyKeyReused { .. }));
}

#[test]
fn a_term_is_taken_also_by_a_writer_without_the_index_and_freed_by_it() {
    let db = open();
    let plain = db.typed::<Order>("shop/orders/");
    for round in 0..20 {
        let name = |kind: &str| format!("{kind}-{round}");
        orders(&db).ready().wait().unwrap();
        sell(&db, &name("a"), &name("a"), 3 * round).wait().unwrap();
        plain.put(&name("b"), &("c".to_owned(), 3 * round + 1)).wait().unwrap();
        let refused = cause(sell(&db, &name("c"), &name("c"), 3 * round + 1).wait());
        assert!(matches!(refused, RecipeError::NotUnique { owner, .. } if owner == name("b")));
        plain.delete(&name("a")).wait().unwrap();
        sell(&db, &name("c"), &name("c"), 3 * round).wait().unwrap();
    }
    assert_eq!(names(&db).len(), 40);
}

#[test]
fn of_concurrent_inserts_with_one_term_one_succeeds() {
    let db = open();
    for reference in 0..10 {
        let sales = [0, 1, 2, 3].map(|it| format!("{reference}-{it}"));
        let sales = sales.map(|name| sell(&db, &name, &name, reference));
        let (sold, refused): (Vec<_>, Vec<_>) =
            sales.into_iter().map(Pending::wait).partition(Result::is_ok);
        assert_eq!(sold.len(), 1);
        assert!(refused.into_iter().all(|it| matches!(cause(it), RecipeError::NotUnique { .. })));
    }
}

#[test]
fn the_inserts_of_one_transaction_see_each_other() {
    let db = open();
    let orders = orders(&db);
    for first in [0, 100, 200] {
        let insert = |references: &[u32]| {
            let mut txn = db.txn();
            for (number, reference) in (first..).zip(references) {
                txn = txn.then_insert(&orders, &number.to_string(), &("c".to_owned(), *reference));
            }
            txn.commit().wait()
        };
        assert!(matches!(cause(insert(&[first, first])), RecipeError::NotUnique { .. }));
        // With their entries, these are more operations than a plain transaction may have.
        assert_eq!(insert(&Vec::from_iter(first..first + 100)).unwrap().responses.len(), 100);
    }
    assert_eq!(names(&db).len(), 300);
}

#[test]
fn a_failed_comparison_and_a_refused_addition_come_first() {
    let db = open();
    let order = ("c".to_owned(), 1);
    sell(&db, "1", "1", 1).wait().unwrap();
    for name in ["1", "2"] {
        let txn = db.txn().when(version("open").greater(0)).then_insert(&orders(&db), name, &order);
        let outcome = txn.or_else(add("refused", 1).at_most(5)).run().wait().unwrap();
        assert_eq!((outcome.failed_comparison, outcome.responses.len()), (Some(0), 1));
        assert_eq!(outcome.number(0), name.parse().ok());
        let txn =
            db.txn().then_insert(&orders(&db), name, &order).then(add("stock", -1).at_least(0));
        assert!(matches!(refusal(txn.commit().wait()), KvError::OutOfBounds { .. }));
    }
}

#[test]
fn entries_get_no_options_of_other_puts() {
    let db = open();
    let brief = |key| put_with_ttl(key, "", Duration::from_millis(1));
    for number in 0..3 {
        let txn = db.txn().or_else(brief("other")).then(brief("brief"));
        let txn = txn.then_insert(&orders(&db), &number.to_string(), &("c".to_owned(), number));
        txn.commit().wait().unwrap();
    }
    eventually(|| db.get("brief").wait().unwrap().is_none().then_some(()));
    assert_eq!(db.list(Range::between("shop/by/a", "shop/by/z")).wait().unwrap().len(), 6);
}

#[test]
fn an_insert_takes_effect_without_its_handle() {
    let db = open();
    drop(sell(&db, "0", "0", 0));
    eventually(|| orders(&db).get("0").wait().unwrap());
    sell(&db, "1", "1", 1).wait().unwrap();
    // The entry stays, so the first command fails.
    db.typed::<Order>("shop/orders/").delete("1").wait().unwrap();
    drop(sell(&db, "2", "2", 1));
    eventually(|| orders(&db).get("2").wait().unwrap());
}

#[test]
fn an_insert_works_in_a_namespace_and_with_restricted_rights() {
    let node = open();
    let tenant = node.namespaced("a/").restricted_to("shop/", Access::ReadWrite);
    for db in [tenant, node.namespaced("b/")] {
        for number in 0..3 {
            sell(&db, &number.to_string(), &number.to_string(), number).wait().unwrap();
        }
        let exists = RecipeError::AlreadyExists { key: "shop/orders/0".to_owned() };
        assert_eq!(cause(sell(&db, "again", "0", 9).wait()), exists);
    }
    let reader = node.namespaced("a/").restricted_to("shop/", Access::Read);
    assert!(sell(&reader, "9", "9", 9).wait().unwrap_err().is_permission_denied());
}

#[test]
fn a_misused_insert_writes_nothing() {
    let db = open();
    let insert = |db: &Client| db.txn().then_insert(&orders(db), "1", &("c".to_owned(), 1));
    let foreign = db.txn().then_insert(&orders(&db.namespaced("a/")), "1", &("c".to_owned(), 1));
    assert_eq!(cause(foreign.commit().wait()), RecipeError::OtherNamespace);
    let twice_nested = db.txn().then(nested(db.txn().or_else(nested(insert(&db)))));
    assert!(matches!(cause(twice_nested.commit().wait()), RecipeError::InvalidSetting { .. }));
    let in_closure = db.transact(async |tx| {
        tx.write(insert(&db));
        Ok::<_, Error>(())
    });
    assert!(matches!(cause(in_closure.wait()), RecipeError::InvalidSetting { .. }));
    let infinite = db.txn().then_insert(&db.typed::<f64>("shop/"), "1", &f64::INFINITY).commit();
    assert!(matches!(infinite.wait(), Err(Error::Malformed { .. })));
    assert_eq!(db.list(Range::all()).wait().unwrap(), []);
}

#[test]
fn a_name_that_a_transaction_inserts_twice_exists_already() {
    let db = open();
    let txn = db.txn().then_insert(&orders(&db), "1", &("c".to_owned(), 1));
    let twice = txn.then_insert(&orders(&db), "1", &("c".to_owned(), 2)).commit();
    assert_eq!(cause(twice.wait()), RecipeError::AlreadyExists { key: "shop/orders/1".into() });
}

#[test]
fn a_batch_with_many_unique_indexes_fits_again_when_it_is_repeated() {
    let db = open();
    let mut values = db.typed::<u32>("tenants/7/shop/orders/").indexed("tenants/7/by/").unwrap();
    for name in ["one", "two", "three", "four", "five", "six"] {
        values = values.sorted_unique(&name.repeat(5), |number| *number);
    }
    for first in [0, 1_000, 1_000, 2_000] {
        let insert = |txn: Txn, number: u32| txn.then_insert(&values, &number.to_string(), &number);
        (first..first + 1_000).fold(db.txn(), insert).run_once(first.to_string()).wait().unwrap();
    }
    assert_eq!(values.list().wait().unwrap().len(), 3_000);
}

#[test]
fn an_insert_that_is_sent_twice_counts_once_for_a_rate() {
    let db = open();
    for number in 0..3 {
        sell(&db, &number.to_string(), &number.to_string(), number).wait().unwrap();
    }
    db.set_limits("shop/orders/", PrefixLimits::default().writes_per_second(1)).wait().unwrap();
    assert!(matches!(cause(sell(&db, "again", "3", 0).wait()), RecipeError::NotUnique { .. }));
}

#[test]
fn inserts_let_an_index_catch_up_with_other_writers() {
    let db = open();
    let plain = db.typed::<u32>("all/");
    let indexed = plain.clone().indexed("by/").unwrap().sorted_index("n", |number| *number);
    let insert = |name| db.txn().then_insert(&indexed, name, &1).commit().wait().unwrap();
    let _inserted = ["a", "b", "c"].map(insert);
    let marks = || db.list(Range::prefix("by/%index/marks/")).wait().unwrap();
    plain.put("marked", &2).wait().unwrap();
    insert("d");
    eventually(|| marks().is_empty().then_some(()));
}
