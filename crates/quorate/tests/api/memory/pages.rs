//! Pages in both directions, outside of transactions and within.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};
use std::sync::atomic::{AtomicU32, Ordering};

use quorate::Prefix;
use quorate::api::{SortOrder, SortTarget};
use quorate::auth::Access;
use quorate::recipes::RecipeError;
use quorate::typed::{Indexed, PageQuery, Typed};
use quorate::{Client, Error, Range, add, delete, delete_prefix, put};

use super::{RESPONDS, open};

/// Some follow each other directly, or look like the range end that means "no end".
const NAMES: [&str; 8] = ["\0", "\0\0", "a", "a\0", "a/", "a/b", "b", "\u{10ffff}"];

fn in_pages(values: &Typed<u32>, query: PageQuery) -> Vec<String> {
    let mut names = Vec::new();
    let mut next = Some(query);
    while let Some(query) = next {
        let page = values.page(query).wait().expect(RESPONDS);
        names.extend(page.entries.into_iter().map(|entry| entry.name));
        next = page.next;
    }
    names
}

fn in_transaction(db: &Client, values: &Typed<u32>, query: PageQuery) -> Vec<String> {
    let reading = db.transact(async |tx| {
        let mut names = Vec::new();
        let mut next = Some(query.clone());
        while let Some(query) = next {
            let page = tx.page(values, query).await?;
            names.extend(page.values.into_iter().map(|(name, _)| name));
            next = page.next;
        }
        Ok::<_, Error>(names)
    });
    reading.wait().expect(RESPONDS).value
}

#[test]
fn pages_have_exactly_the_wanted_names_in_either_direction() {
    let mut bounds = vec![Bound::Unbounded];
    for name in ["", "\0", "a", "a/", "c"] {
        bounds.extend([Bound::Included(name), Bound::Excluded(name)]);
    }
    for (namespace, prefix) in [("", ""), ("", "values/"), ("own/", "")] {
        let node = open();
        let db = node
            .namespaced(Prefix::partial(namespace))
            .restricted_to(Prefix::partial(prefix), Access::ReadWrite);
        let values = db.typed::<u32>(prefix);
        NAMES.iter().for_each(|name| drop(values.put(name, &0).wait().unwrap()));
        for names in bounds.iter().flat_map(|start| bounds.iter().map(|end| (*start, *end))) {
            for start in ["", "a"] {
                let mut due = NAMES.to_vec();
                due.retain(|name| {
                    name.starts_with(start) && RangeBounds::<str>::contains(&names, *name)
                });
                for query in [PageQuery::first(2), PageQuery::last(2)] {
                    let query = query.names(names).prefix(start);
                    assert_eq!(in_pages(&values, query.clone()), due, "{query:?}");
                    assert_eq!(in_transaction(&db, &values, query.clone()), due, "{query:?}");
                    due.reverse();
                }
            }
        }
        for cursor in ["", "\0"] {
            assert_eq!(in_pages(&values, PageQuery::last(2).after(cursor)), [""; 0]);
        }
    }
}

#[test]
fn pages_go_on_after_names_that_are_no_texts() {
    let node = open();
    for key in [&b"n/a"[..], b"n/b\x80", b"n/c", b"n/c\xff", b"n/d"] {
        node.put(key, "0").wait().unwrap();
    }
    let values = node.typed::<u32>("n/");
    assert_eq!(in_pages(&values, PageQuery::first(1).skip_malformed()), ["a", "c", "d"]);
    assert_eq!(in_pages(&values, PageQuery::last(1).skip_malformed()), ["d", "c", "a"]);
    let names = in_transaction(&node, &values, PageQuery::last(1).skip_malformed());
    assert_eq!(names, ["d", "c", "a"]);
}

#[test]
fn a_page_in_a_transaction_sees_its_own_writes() {
    let node = open();
    (10..60).for_each(|number| drop(node.put(format!("n/{number}"), "1").wait().unwrap()));
    let reading = node.transact(async |tx| {
        tx.write(delete_prefix("n/1"));
        tx.write(delete("n/20"));
        tx.write(put("n/15", "2"));
        tx.write(add("n/21", 2));
        tx.write(add("n/6", 4));
        tx.write(delete("n/59"));
        let range = Range::prefix("n/").limit(2);
        let first = tx.read_range(range.clone()).await?;
        let last = tx.read_range(range.sort(SortTarget::Key, SortOrder::Descend)).await?;
        Ok::<_, Error>([first, last].concat())
    });
    let due = [("n/15", "2"), ("n/21", "3"), ("n/6", "4"), ("n/58", "1")];
    assert_eq!(reading.wait().unwrap().value, due.map(|(key, value)| (key.into(), value.into())));
}

#[test]
fn a_transaction_refuses_what_it_cannot_read() {
    let node = open();
    let is_invalid =
        |error: Error| matches!(error, Error::Recipe(RecipeError::InvalidSetting { .. }));
    for range in [
        Range::all().revision(1),
        Range::all().min_mod_revision(1),
        Range::all().keys_only(),
        Range::all().count_only(),
        Range::all().sort(SortTarget::Mod, SortOrder::Ascend),
    ] {
        let reading = node.transact(async |tx| tx.read_range(range.clone()).await);
        assert!(is_invalid(reading.wait().unwrap_err()), "{range:?}");
    }
    let values = node.typed::<u32>("n/");
    let reading = node.transact(async |tx| tx.page(&values, PageQuery::first(1).revision(1)).await);
    assert!(is_invalid(reading.wait().unwrap_err()));
}

fn waiting(db: &Client) -> Indexed<u32> {
    db.typed("waiting/all/")
        .indexed("waiting/by/")
        .expect("they differ")
        .sorted_index("since", |since| *since)
}

#[test]
fn many_callers_serve_a_waiting_list_while_others_join_it() {
    let node = open();
    let list = waiting(&node);
    (0..320).for_each(|since| _ = list.put(&format!("{since:x}"), &since).wait().unwrap());
    let serve = async || {
        let serving = node.transact(async |tx| {
            let head = tx.find_range_page(&list, "since", .., PageQuery::first(1)).await?;
            let (name, since) = &head.values[0];
            tx.delete(&list, name).await?;
            Ok::<_, Error>(*since)
        });
        let served = serving.await.unwrap();
        list.put(&format!("later-{}", served.value), &(served.value + 1_000)).await.unwrap();
        (served.revision, served.value)
    };
    let mut served = BTreeSet::new();
    std::thread::scope(|scope| {
        let caller = || Vec::from_iter((0..10).map(|_| pollster::block_on(serve())));
        let callers = Vec::from_iter((0..32).map(|_| scope.spawn(caller)));
        served.extend(callers.into_iter().flat_map(|caller| caller.join().unwrap()));
    });
    assert!(served.into_iter().map(|(_, since)| since).eq(0..320));
}

#[test]
fn a_value_that_cannot_be_read_blocks_a_list_unless_it_is_skipped() {
    let node = open();
    let list = waiting(&node);
    list.put("a", &1).wait().unwrap();
    list.put("b", &2).wait().unwrap();
    node.put("waiting/all/a", "invalid").wait().unwrap();
    let head = |query: PageQuery| {
        node.transact(async |tx| tx.find_range_page(&list, "since", .., query.clone()).await).wait()
    };
    assert!(matches!(head(PageQuery::first(1)), Err(Error::Malformed { .. })));
    let page = head(PageQuery::first(1).skip_malformed()).unwrap().value;
    assert_eq!((&*page.values, &*page.malformed[0].name), (&[("b".to_owned(), 2)][..], "a"));
}

#[test]
fn a_page_behind_other_names_has_no_conflict_with_what_follows_it() {
    let db = open();
    let waiting = db.typed::<u32>("all/").indexed("by/").unwrap().sorted_index("since", |it| *it);
    for since in 0..60 {
        let event = if since < 40 { "other" } else { "own" };
        waiting.put(&format!("{event}/{since}"), &since).wait().unwrap();
    }
    let attempts = AtomicU32::new(0);
    let given = db.transact(async |tx| {
        let query = PageQuery::first(2).prefix("own/");
        let head = tx.find_range_page(&waiting, "since", .., query).await?;
        if attempts.fetch_add(1, Ordering::Relaxed) == 0 {
            waiting.put("own/42", &43).await?;
            waiting.put("other/last", &99).await?;
        }
        tx.delete(&waiting, &head.values[0].0).await?;
        Ok::<_, Error>(Vec::from_iter(head.values.into_iter().map(|(_, since)| since)))
    });
    assert_eq!(given.wait().unwrap().value, [40, 41]);
    assert_eq!(attempts.into_inner(), 1);
}

#[test]
fn only_the_first_page_in_a_transaction_names_a_value_with_unknown_terms() {
    let db = open();
    let values = db.typed::<u32>("all/").indexed("by/").unwrap().sorted_index("n", |it| *it);
    (0..3).for_each(|number| _ = values.put(&number.to_string(), &number).wait().unwrap());
    db.put("all/bad", "invalid").wait().unwrap();
    let counted = db.transact(async |tx| {
        let mut counts = Vec::new();
        let mut next = Some(PageQuery::first(1).skip_malformed());
        while let Some(query) = next {
            let page = tx.find_range_page(&values, "n", .., query).await?;
            counts.push(page.malformed.len());
            next = page.next;
        }
        Ok::<_, Error>(counts)
    });
    assert_eq!(counted.wait().unwrap().value, [1, 0, 0, 0]);
}
