//! Values that expire, have unknown fields, or cannot be decoded.

use std::time::UNIX_EPOCH;

use quorate::auth::Access;
use quorate::typed::PageQuery;
use quorate::{Client, Error, KeyValue, Range, add, delete_prefix, put, put_with_ttl};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::try_join;

use super::{is_invalid, is_taken, rows};
use crate::caller::{Caller, Tried, is_refused};
use crate::platform::{chance, ensure, millis, now, secs};

#[derive(Serialize, Deserialize)]
struct KnownPart {
    id: Option<u32>,
    #[serde(alias = "former", skip_serializing_if = "Option::is_none")]
    size: Option<u32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    parts: Vec<KnownPart>,
}

pub(in super::super) async fn keep_values(me: &Caller) -> Tried {
    try_join!(expire(me), keep_fields(&me.own), meet_malformed(&me.own), sort(&me.own)).map(drop)
}

/// Sets and ends a time to live in each way. The keys that end with "!" must expire.
async fn expire(me: &Caller) -> Tried {
    let db = &me.own;
    let ttl = secs(3);
    let begun = now();
    let plain = db.typed::<i64>("v/i/");
    let keeping = plain.clone().keep_unknown_fields();
    let all = keeping.clone().indexed("v-by/")?.sorted_index("n", |it| *it);
    all.put("a!", &1).await?;
    try_join!(
        all.put_with_ttl("a!", &1, ttl),
        all.put_with_ttl("b", &2, ttl),
        plain.put_with_ttl("c!", &3, ttl),
        keeping.put_with_ttl("d!", &4, ttl),
        db.put_with_ttl("v/put", "1", ttl),
        db.put_with_ttl("v/cleared/a", "1", ttl),
    )?;
    let changing = db.transact(async |tx| {
        tx.write(delete_prefix("v/cleared/"));
        tx.write(add("v/cleared/b!", 1).ttl(ttl));
        tx.write(put("v/put", "1"));
        tx.write(put_with_ttl("v/put!", "1", ttl));
        tx.read_and_add(add("v/put!", 1).ttl(ttl * 100)).await?;
        tx.read_and_add(add("v/put", 1)).await?;
        tx.read_and_add(add("v/cleared/a", 1)).await?;
        tx.put_with_ttl(&all, "e!", &5, ttl).await?;
        tx.put(&all, "b", &2).await
    });
    changing.await?;
    all.ready().await?;
    let have_expired = async || {
        let found = db.list(Range::prefix("v/")).await?;
        let (brief, lasting): (Vec<&KeyValue>, _) =
            found.iter().partition(|it| it.key.ends_with(b"!"));
        ensure(brief.len() == 6 || now() >= begun + ttl, "a key never expires early", &found);
        ensure(lasting.len() == 3, "a put ends the time to live", &found);
        Ok(brief.is_empty())
    };
    me.until(ttl + secs(1), "a key expires", have_expired).await?;
    let are_gone = async || {
        let found = all.find_range("n", .., PageQuery::all()).await?.entries;
        ensure(found.len() == 1, "a put ends the time to live", found);
        Ok(db.list(Range::prefix("v-by/n")).await?.iter().all(|it| it.value == "b"))
    };
    me.until(secs(5), "entries expire with their value", are_gone).await
}

async fn keep_fields(db: &Client) -> Tried {
    let parts = db.typed::<KnownPart>("parts/").keep_unknown_fields();
    let parts = parts.convert(|it| it["gone"] = 1.into());
    let parts = parts.convert(|it| drop(it.as_object_mut().map(|it| it.remove("gone"))));
    let list = |items: Value| json!({"id": 0, "parts": items});
    let two = list(json!([{"id": 1, "size": 1, "x": 1}, {"id": 2, "x": 2}]));
    let nameless = list(json!([{"id": null, "size": 1, "x": 1}]));
    // What is stored, what is put, and the result unless the put is refused.
    let cases = [
        (
            json!({"id": 1, "former": 1, "gone": 1, "x": [{}]}),
            json!({"id": 2}),
            Some(json!({"id": 2, "x": [{}]})),
        ),
        (
            two.clone(),
            list(json!([{"id": 3}, {"id": 2, "size": 5}, {"id": 1}])),
            Some(list(json!([{"id": 3}, {"id": 2, "size": 5, "x": 2}, {"id": 1, "x": 1}]))),
        ),
        (
            two,
            list(json!([{"id": 3, "parts": [{"id": 2}]}])),
            Some(list(json!([{"id": 3, "parts": [{"id": 2, "x": 2}]}]))),
        ),
        (
            nameless.clone(),
            list(json!([{}, {"size": 1}])),
            Some(list(json!([{"id": null}, {"id": null, "size": 1, "x": 1}]))),
        ),
        (nameless, list(json!([{"size": 2}])), None),
        (json!({"id": "text"}), json!({}), None),
    ];
    let raw = db.typed::<Value>("parts/");
    for (stored, new, due) in cases {
        let new = KnownPart::deserialize(new).expect("each case has the type");
        raw.put("a", &stored).await?;
        let has_failed = is_refused(parts.put("a", &new).await, is_malformed)?;
        let found = raw.get("a").await?.map(|it| it.value);
        let is_kept = has_failed == due.is_none() && found == due.or(Some(stored));
        ensure(is_kept, KEPT, found);
    }
    // A number beyond 64 bits, which arrives while the put is in flight.
    let new = KnownPart { id: None, size: None, parts: Vec::new() };
    raw.delete("a").await?;
    let large = format!(r#"{{"gone":1,"x":{}}}"#, u128::MAX);
    try_join!(parts.put("a", &new), db.put("parts/a", large))?;
    let found = db.get("parts/a").await?.unwrap_or_default().value;
    ensure(String::from_utf8_lossy(&found).contains(&u128::MAX.to_string()), KEPT, found);
    Ok(())
}

async fn meet_malformed(db: &Client) -> Tried {
    let rows = rows(db)?;
    let row = |code: &str| ("g".to_owned(), Some(code.to_owned()));
    // Before the build, or after it.
    for name in if chance(50) { ["a", "b", "c"] } else { ["b", "c", "a"] } {
        match name {
            "a" => drop(db.put("rows/a", "invalid").await?),
            _ => _ = rows.put(name, &row(name)).await?,
        }
    }
    let reported = [
        is_refused(rows.reindex().await, is_malformed)?,
        is_refused(rows.page(PageQuery::first(1)).await, is_malformed)?,
        is_refused(rows.find_one("code", "none").await, is_malformed)?,
        is_refused(db.transact(async |tx| tx.find(&rows, "group", "g").await).await, is_malformed)?,
        is_refused(db.typed("floats/").put("a", &[Some(f64::NAN)]).await, is_malformed)?,
        rows.find("group", "g", PageQuery::first(1)).await?.malformed.len() == 1,
        rows.find_one("code", "b").await?.is_some(),
    ];
    ensure(reported == [true; 7], REPORTED, reported);
    // Another version may still find the term in it.
    db.put("rows/b", "invalid").await?;
    ensure(is_refused(rows.put("d", &row("b")).await, is_taken)?, REPORTED, "its term");
    for has_index in [false, true] {
        let mut next = Some(PageQuery::first(1).skip_malformed());
        let mut counts = (0, 0);
        while let Some(query) = next {
            let page = match has_index {
                true => rows.find("group", "g", query).await?,
                false => rows.page(query).await?,
            };
            counts = (counts.0 + page.entries.len(), counts.1 + page.malformed.len());
            next = page.next;
        }
        ensure(counts == (1, 2), REPORTED, (has_index, counts));
    }
    db.delete_prefix("rows/").await.map(drop)
}

/// Stores ascending terms under descending names.
async fn sort(db: &Client) -> Tried {
    let puts = (0..5).map(|it| put(format!("ranks/{}", 9 - it), it.to_string()));
    puts.fold(db.txn(), quorate::Txn::then).commit().await?;
    let all = db.restricted_to("", Access::Read).typed::<usize>("ranks/").indexed("ranks-by/")?;
    let all = all
        .sorted_index("float", |it| [-2.5, -0.5, 0.0, 0.25, f64::INFINITY][*it])
        .sorted_index("text", |it| (["", "a", "a\0", "a\0\0", "b"][*it], 9 - *it))
        .sorted_index("time", |it| UNIX_EPOCH - millis(2) + millis(*it as u64))
        .sorted_index("pair", |it| (*it > 2, millis(*it as u64 % 3)));
    for index in ["float", "text", "time", "pair"] {
        let page = all.find_range(index, .., PageQuery::all()).await?;
        let is_sorted = page.entries.iter().map(|it| it.value).eq(0..5);
        let other = all.find_range(index, 1, PageQuery::all()).await;
        let holds = is_sorted && is_refused(other, is_invalid)?;
        ensure(holds, "an index has the type and the order of its terms", (index, page));
    }
    Ok(())
}

fn is_malformed(error: &Error) -> bool {
    matches!(error, Error::Malformed { .. })
}

const KEPT: &str = "a put keeps the unknown fields, or is refused";
const REPORTED: &str = "a value that cannot be decoded is never skipped";
