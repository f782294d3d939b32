//! Typed values with indexes, pages and idempotent transactions.

#![cfg(feature = "serde")]

use quorate::recipes::RecipeError;
use quorate::typed::{Indexed, PageQuery};
use quorate::{Client, Error, Range};

use super::open;
use crate::memory::RESPONDS;

/// A customer and a reference.
type Order = (String, Option<u32>);

fn orders(db: &Client) -> Indexed<Order> {
    let orders = db.typed::<Order>("orders/").indexed("by/").expect("the prefixes differ");
    let orders = orders.index("customer", |order| order.0.clone());
    orders.unique("reference", |order| order.1.map(|it| it.to_string()))
}

fn names_of(db: &Client, customer: &str) -> Vec<String> {
    let page = orders(db).find("customer", customer, PageQuery::all()).wait().expect(RESPONDS);
    page.entries.into_iter().map(|entry| entry.name).collect()
}

#[test]
fn indexes_follow_changes_and_keep_similar_terms_apart() {
    let node = open();
    let orders = orders(&node);
    let customers = ["a", "a/b", "a%2Fb", "", "a\0"];
    for name in customers {
        orders.put(name, &("first".to_owned(), None)).wait().unwrap();
        orders.put(name, &(name.to_owned(), None)).wait().unwrap();
    }
    for name in customers {
        assert_eq!(names_of(&node, name), [name]);
        assert!(orders.delete(name).wait().unwrap());
    }
    let left = Vec::from_iter(node.scan(Range::all()).map(|kv| kv.unwrap().key));
    assert_eq!(left, ["by/%index/state/customer/index-/", "by/%index/state/customer/index-/known"]);
}

#[test]
fn a_unique_term_has_one_owner_and_can_move_in_a_transaction() {
    let node = open();
    let orders = orders(&node);
    let order = ("a".to_owned(), Some(7));
    let puts = ["1", "2", "3", "4"].map(|name| orders.put(name, &order));
    let results = puts.map(|put| std::thread::spawn(|| put.wait())).map(|it| it.join().unwrap());
    let is_taken =
        |it: &&Result<_, _>| matches!(it, Err(Error::Recipe(RecipeError::NotUnique { .. })));
    assert_eq!(results.iter().filter(is_taken).count(), 3);
    let take_over = || {
        node.transact_once("move", (), async |tx| {
            let (owner, order) = tx.find(&orders, "reference", "7").await?.remove(0);
            tx.delete(&orders, &owner).await?;
            tx.put(&orders, "5", &order).await.map(|()| owner)
        })
    };
    assert_eq!(take_over().wait().unwrap(), take_over().wait().unwrap());
    assert_eq!(orders.find_one("reference", "7").wait().unwrap().unwrap().name, "5");
}

#[test]
fn all_pages_show_the_revision_of_the_first() {
    let node = open();
    let orders = orders(&node);
    for name in ["1", "2", "3"] {
        orders.put(name, &("a".to_owned(), None)).wait().unwrap();
    }
    let first = orders.find("customer", "a", PageQuery::first(2)).wait().unwrap();
    assert_eq!(first, orders.page(PageQuery::first(2)).wait().unwrap());
    orders.delete("3").wait().unwrap();
    let last = orders.find("customer", "a", first.next.unwrap()).wait().unwrap();
    let then = node.typed::<Order>("orders/").get_at("3", first.revision).wait().unwrap();
    assert_eq!((last.entries, last.next), (vec![then.unwrap()], None));
}

#[test]
fn reindexing_covers_values_that_were_written_without_the_indexes() {
    let node = open();
    orders(&node).put("0", &("old".to_owned(), Some(999))).wait().unwrap();
    let plain = node.typed::<Order>("orders/");
    for number in 0..100 {
        plain.put(&number.to_string(), &("new".to_owned(), Some(number))).wait().unwrap();
    }
    assert!(names_of(&node, "old").is_empty());
    orders(&node).reindex().wait().unwrap();
    assert_eq!(names_of(&node, "new").len(), 100);
    assert_eq!(node.range(Range::between("by/a", "by/z")).wait().unwrap().count, 200);
    plain.put("twin", &("new".to_owned(), Some(5))).wait().unwrap();
    let refused = orders(&node).reindex().wait();
    let Err(Error::Recipe(RecipeError::NotUnique { owner, .. })) = refused else { panic!() };
    assert_eq!(owner, "5");
}

#[test]
fn mistakes_in_the_setup_are_named() {
    let node = open();
    assert!(node.typed::<u8>("a/").indexed("a/by/").unwrap_err().to_string().contains("overlaps"));
    assert!(orders(&node).find_one("color", "").wait().unwrap_err().to_string().contains("color"));
    let foreign = orders(&node.namespaced("other/"));
    let read = node.transact(async |tx| tx.get(&foreign, "1").await).wait();
    assert!(matches!(read, Err(Error::Recipe(RecipeError::OtherNamespace))));
}
