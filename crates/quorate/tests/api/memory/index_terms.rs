//! Sorted indexes.

#![cfg(feature = "serde")]

use std::cmp::Reverse;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds as _;
use std::time::{Duration, UNIX_EPOCH};

use quorate::typed::{IndexTerm, Indexed, PageQuery, TermRange};

use super::{RESPONDS, open};

/// Reads all pages by their cursors.
fn find(rows: &Indexed<usize>, terms: impl TermRange + Clone) -> Vec<usize> {
    let mut all = Vec::new();
    let mut next = Some(PageQuery::first(2));
    while let Some(query) = next {
        let page = rows.find_range("it", terms.clone(), query).wait().expect(RESPONDS);
        next = page.cursor().map(|cursor| PageQuery::first(2).after(cursor));
        all.extend(page.entries.iter().map(|it| it.value));
    }
    all
}

fn rows(
    db: &quorate::Client,
    count: usize,
    index: impl Fn(Indexed<usize>) -> Indexed<usize>,
) -> Indexed<usize> {
    let rows = index(db.typed("rows/").indexed("by/").expect("the prefixes differ"));
    (0..count).for_each(|it| _ = rows.put(&(99 - it).to_string(), &it).wait().expect(RESPONDS));
    rows
}

/// Checks all ranges of ascending terms.
fn check<K: IndexTerm + Copy + Send + Sync + 'static, const N: usize>(terms: [K; N]) {
    let node = open();
    let sorted = rows(&node, N, |rows| rows.sorted_unique("it", move |at| terms[*at]));
    let bounds = (0..N).flat_map(|at| [Included(at), Excluded(at)]).chain([Unbounded]);
    for range in bounds.clone().flat_map(|start| bounds.clone().map(move |end| (start, end))) {
        let found = find(&sorted, (range.0.map(|at| terms[at]), range.1.map(|at| terms[at])));
        assert_eq!(found, Vec::from_iter((0..N).filter(|at| range.contains(at))), "{terms:?}");
    }
    let reversed = rows(&node, N, |rows| rows.sorted_index("it", move |at| Reverse(terms[*at])));
    assert_eq!(find(&reversed, ..), Vec::from_iter((0..N).rev()));
}

#[test]
fn terms_have_their_natural_order() {
    check([i128::MIN, -256, -255, -1, 0, 9, 255, 256, i128::MAX]);
    check([f64::NEG_INFINITY, -1.5, -1e-300, 0.0, 0.1, 2.0, f64::NAN]);
    check(["", "\0", "a", "a\0", "a b", "a/", "ab", "ä"]);
    check([("a", false), ("a", true), ("ab", false)]);
    let nano = Duration::from_nanos(1);
    check([UNIX_EPOCH - nano, UNIX_EPOCH, UNIX_EPOCH + nano]);
}

#[test]
fn a_value_with_several_terms_comes_once_and_mistakes_are_named() {
    let node = open();
    let rows =
        rows(&node, 6, |rows| rows.sorted_index("it", |at| [(at % 2, *at), (at % 2, 20 - at)]));
    assert_eq!((find(&rows, 1), find(&rows, (0, 3)..(1, 2))), (vec![1, 3, 5], vec![4, 2, 0, 1]));
    let all = PageQuery::all();
    let wrong = rows.find_range("it", 1.0, all.clone()).wait().unwrap_err();
    assert!(wrong.to_string().ends_with("has terms of integer, integer, not of float"), "{wrong}");
    assert!(rows.find_one("it", "1").wait().unwrap_err().to_string().contains("find_range"));
    assert_eq!(rows.find_range("it", .., all.after("ä-1")).wait().unwrap_err().http_status(), 400);
}
