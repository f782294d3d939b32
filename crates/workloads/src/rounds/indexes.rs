//! Typed values, their indexes and their pages.

mod inserts;
mod model;
mod upkeep;
mod values;
mod versions;

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::ops::{Bound, RangeBounds};

use quorate::recipes::RecipeError;
use quorate::typed::{Change, Indexed, PageQuery};
use quorate::{Client, Error, Range};
use tokio::time::sleep;
use tokio::try_join;

pub(super) use self::inserts::{insert_once, strip_a_rival};
pub(super) use self::model::{build, follow_model};
pub(super) use self::upkeep::{change_form, make_permanent};
pub(super) use self::values::keep_values;
pub(super) use self::versions::{audit, fill_last_seat, roll};
use crate::caller::{AT_ONCE, Caller, Tried, is_refused, linger, some_time};
use crate::platform::{chance, ensure, millis, pick, random, up_to};

/// The term in an ordinary index, and perhaps one in a unique index.
type Row = (String, Option<String>);

fn rows(db: &Client) -> Tried<Indexed<Row>> {
    let rows = db.typed::<Row>("rows/").indexed("by/")?;
    Ok(rows.index("group", |row| row.0.clone()).unique("code", |row| row.1.clone()))
}

pub(super) async fn contend(me: &Caller) -> Tried {
    let rows = rows(&me.db)?;
    for _ in 0..5 {
        let name = pick(&TERMS);
        let row = (pick(&TERMS[..3]).to_owned(), chance(70).then(|| pick(&TERMS).to_owned()));
        let moved = me.db.transact(async |tx| {
            tx.delete(&rows, TERMS[0]).await?;
            tx.put(&rows, name, &(String::new(), None)).await?;
            tx.put(&rows, name, &row).await?;
            tx.find(&rows, "group", &row.0).await
        });
        let result = match random(0..5) {
            0 => rows.delete(name).await.map(drop),
            1 => moved.await.map(|it| {
                ensure(
                    it.value.iter().any(|it| it.0 == name),
                    "a transaction reads its own writes",
                    it,
                )
            }),
            2 => match me.db.txn().then_insert(&rows, name, &row).commit().await {
                Err(Error::Recipe(RecipeError::AlreadyExists { .. })) => Ok(()),
                other => other.map(drop),
            },
            _ => rows.put(name, &row).await.map(drop),
        };
        is_refused(result, is_taken)?;
        compare(&me.db).await?;
        linger().await;
    }
    Ok(())
}

/// Changes values between any two requests of a query.
pub(super) async fn query_beside_writes(me: &Caller) -> Tried {
    let rows = rows(&me.own)?;
    let write = async |name| {
        for _ in 0..3 {
            rows.put(name, &(pick(&TERMS[..3]).to_owned(), None)).await?;
        }
        Ok(())
    };
    for _ in 0..4 {
        let query = async {
            sleep(up_to(millis(40))).await;
            compare(&me.own).await
        };
        try_join!(write("a"), write("b"), write("c"), query)?;
    }
    Ok(())
}

/// Changes values behind the back of their indexes.
pub(super) async fn reindex(me: &Caller) -> Tried {
    let plain = me.own.typed::<Row>("rows/");
    let row = |name: &str| (pick(&TERMS).to_owned(), Some(name.to_owned()));
    // Outdated entries neither keep a unique term nor hide the values after them.
    let moved: Row = ("group".to_owned(), Some("code".to_owned()));
    rows(&me.own)?.put("a", &moved).await?;
    plain.put("a", &row("a")).await?;
    rows(&me.own)?.put("b", &moved).await?;
    let index = pick(&["group", "code"]);
    let found = rows(&me.own)?.find_one(index, index).await?.map(|it| it.name);
    ensure(found.as_deref() == Some("b"), "an outdated entry of an index is ignored", found);
    share_term(me, &moved).await?;
    // A put also replaces a value that cannot be decoded.
    me.own.put("rows/c", "invalid").await?;
    for name in TERMS {
        rows(&me.own)?.put(name, &row(name)).await?;
    }
    let names = Vec::from_iter(
        (0..pick(&[1, 1, 1, 100])).map(|it| it.to_string()).chain([TERMS[0].to_owned()]),
    );
    let txn = me.own.txn().then(plain.deleting(TERMS[1]));
    names
        .iter()
        .try_fold(txn, |txn, name| Tried::Ok(txn.then(plain.overwriting(name, &row(name))?)))?
        .commit()
        .await?;
    rows(&me.own)?.reindex().await?;
    compare(&me.own).await?;
    sleep(some_time()).await;
    Ok(())
}

/// Stores `row`, which "b" has, under a second name without its entries.
async fn share_term(me: &Caller, row: &Row) -> Tried {
    let rows = rows(&me.own)?;
    let found = me.own.transact(async |tx| tx.find(&rows, "group", &row.0).await).await?.value;
    ensure(found.len() == 1, "an outdated entry of an index is ignored", found);
    let is_foreign = |it: &Error| matches!(it, Error::Recipe(RecipeError::OtherNamespace));
    let foreign = me.db.transact(async |tx| tx.get(&rows, "b").await).await;
    ensure(is_refused(foreign, is_foreign)?, "a transaction keeps to its namespace", &rows);
    rows.put("b", row).await?;
    me.own.typed::<Row>("rows/").put("c", row).await?;
    ensure(is_refused(rows.reindex().await, is_taken)?, "a unique index has no duplicates", row);
    let existed = rows.delete("c").await?;
    let owner = rows.find_one("code", "code").await?;
    ensure(existed && owner.is_some(), "a deletion removes only its own entries", owner);
    Ok(())
}

/// Writes with an entry that is out of date.
pub(super) async fn read_late(me: &Caller) -> Tried {
    let values = me.own.typed::<i64>("values/");
    let mut changes = values.watch().await?;
    me.own.put("values/a", "invalid").await?;
    let next = poll_fn(|context| changes.poll_next(context));
    let change = me.within(AT_ONCE, "a watch delivers a change at once", next).await.transpose();
    for result in [change.map(drop), values.list().await.map(drop)] {
        let is_reported = is_refused(result, |it| matches!(it, Error::Malformed { .. }))?;
        ensure(is_reported, "a value that cannot be decoded is never skipped", &values);
    }
    values.put("a", &1).await?;
    let old = values.list().await?.remove(0);
    values.delete("a").await?;
    values.put("a", &1).await?;
    let passes = async |compare| me.own.txn().when(compare).commit().await.map(|it| it.succeeded);
    let is_fenced = !passes(values.unchanged(&old)).await? && !passes(values.absent("a")).await?;
    let earlier = values.get_at("a", old.revision).await?;
    ensure(is_fenced && earlier == Some(old), "an entry belongs to its revision", earlier);
    for is_put in [true, false, true] {
        let next = poll_fn(|context| changes.poll_next(context));
        let change =
            me.within(AT_ONCE, "a watch delivers a change at once", next).await.transpose()?;
        ensure(
            matches!(change, Some(Change::Put { .. })) == is_put,
            "a watch delivers each revision once and in order",
            change,
        );
    }
    linger().await;
    Ok(())
}

/// Compares the pages of a query with all values at their revision.
async fn compare(db: &Client) -> Tried {
    let rows = rows(db)?;
    let term = pick(&[None, Some(pick(&TERMS[..3]))]);
    let is_backward = chance(40);
    let limit = pick(&[1, 2, 50]);
    let bound = || {
        let name = pick(&TERMS);
        pick(&[Bound::Included(name), Bound::Excluded(name), Bound::Unbounded, Bound::Unbounded])
    };
    let names = (bound(), bound());
    let first = if is_backward { PageQuery::last(limit) } else { PageQuery::first(limit) };
    let mut query = Some(first.names(names));
    let mut pages = Vec::new();
    while let Some(next) = query {
        let page = if let Some(term) = term {
            rows.find("group", term, next).await?
        } else {
            rows.page(next).await?
        };
        query = page.next.clone();
        pages.push(page);
    }
    let all = rows.page(PageQuery::all().revision(pages[0].revision)).await?.entries;
    let mut expected = Vec::from_iter(&all);
    expected.retain(|it| RangeBounds::<str>::contains(&names, it.name.as_str()));
    expected.retain(|it| term.is_none_or(|term| it.value.0 == term));
    if is_backward {
        expected.reverse();
    }
    ensure(
        expected.into_iter().eq(pages.iter().flat_map(|it| &it.entries)),
        "the pages of a query have its values at one revision",
        (term, names, &pages, &all),
    );
    let codes = Vec::from_iter(all.iter().filter_map(|it| it.value.1.as_ref()));
    ensure(
        BTreeSet::from_iter(&codes).len() == codes.len(),
        "a unique index has no duplicates",
        &all,
    );
    let entries = db.list(Range::between("by/a", "by/z").revision(pages[0].revision)).await?;
    ensure(
        entries.len() == all.len() + codes.len(),
        "an index has one entry for each term",
        (&entries, &all),
    );
    Ok(())
}

fn is_taken(error: &Error) -> bool {
    matches!(error, Error::Recipe(RecipeError::NotUnique { .. }))
}

fn is_invalid(error: &Error) -> bool {
    matches!(error, Error::Recipe(RecipeError::InvalidSetting { .. }))
}

/// Some are prefixes of others, or contain the separator.
const TERMS: [&str; 6] = ["a", "a/b", "ab", "a%2Fb", "b", "c"];
