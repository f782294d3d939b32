//! Inserts beside all other writers of a collection, against a model of its values.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate::recipes::{Jobs, RecipeError};
use quorate::typed::PageQuery;
use quorate::{Error, Range, Txn, add, version};

use super::{Row, TERMS, is_taken, rows};
use crate::caller::{AT_ONCE, Caller, Tried, abandon, is_refused};
use crate::platform::{chance, ensure, pick, random};

/// What the namespace of the round must hold.
#[derive(Default, Debug)]
struct InsertModel {
    rows: BTreeMap<&'static str, Row>,
    /// The transactions that have taken effect.
    count: i64,
}

pub(in super::super) async fn insert_once(me: &Caller) -> Tried {
    let indexed = rows(&me.own)?;
    let mut model = InsertModel::default();
    for step in 0..14 {
        let (name, row) = some_row();
        match random(0..10) {
            0 | 1 => {
                indexed.delete(name).await?;
                model.rows.remove(name);
            }
            // A writer that lacks the indexes may also make duplicates.
            2 | 3 => {
                me.own.typed::<Row>("rows/").put(name, &row).await?;
                model.rows.insert(name, row);
            }
            // An older version of the service drops the index that it does not know.
            4 if chance(50) => {
                let older = me.own.typed::<Row>("rows/").indexed("by/")?;
                older.drop_index(pick(&["group", "code"])).await?;
            }
            _ => insert(me, &mut model, &format!("request-{step}")).await?,
        }
    }
    for group in &TERMS[..3] {
        let found = indexed.find("group", group, PageQuery::all()).await?.entries;
        let expected = model.rows.iter().filter(|(_, row)| row.0 == *group).map(|it| *it.0);
        let is_listed = expected.eq(found.iter().map(|it| it.name.as_str()));
        ensure(is_listed, "an inserted value is in its indexes", (group, &found, &model));
    }
    let jobs = Jobs::<String>::json(&me.own, "shipping").counts().await?;
    ensure(jobs.ready == model.count as u64, "a job exists with its insert", (jobs, &model));
    abandon_an_insert(me).await
}

fn some_row() -> (&'static str, Row) {
    (pick(&TERMS), (pick(&TERMS[..3]).to_owned(), chance(80).then(|| pick(&TERMS).to_owned())))
}

/// Sends one or two new values with an addition and a job, and repeats that.
async fn insert(me: &Caller, model: &mut InsertModel, key: &str) -> Tried {
    let new = BTreeMap::from_iter((0..pick(&[1, 1, 2])).map(|_| some_row()));
    let is_wanted = chance(90);
    let indexed = rows(&me.own)?;
    let jobs = Jobs::json(&me.own, "shipping");
    let txn = || {
        let txn = me.own.txn().when(version("never").equals(i64::from(!is_wanted)));
        let txn = txn.then(add("count", 1)).then_enqueue(&jobs, &key.to_owned())?;
        let txn = txn.or_else(Range::key("count"));
        Tried::Ok(
            new.iter().fold(txn, |txn: Txn<_>, (name, row)| txn.then_insert(&indexed, name, row)),
        )
    };
    let expected = is_wanted.then(|| obstacle(model, &new)).flatten();
    let first = match txn()?.run_once(key).await {
        Err(Error::Recipe(
            cause @ (RecipeError::AlreadyExists { .. } | RecipeError::NotUnique { .. }),
        )) => {
            let is_right = expected.is_some_and(|is_expected| is_expected(&cause));
            ensure(is_right, "an insert names the condition that fails", (cause, &new, model));
            return Ok(());
        }
        other => other?,
    };
    ensure(expected.is_none(), "an insert needs a free name and free terms", (&new, &model));
    if is_wanted {
        model.count += 1;
        model.rows.extend(new.clone());
    }
    let is_right = first.succeeded == is_wanted
        && first.number(0).unwrap_or(0) == model.count
        && first.responses.len() == if is_wanted { 2 + new.len() } else { 1 };
    ensure(is_right, "an insert is one operation of its transaction", (&first, &model));
    let again = txn()?.run_once(key).await;
    let is_kept = match &again {
        Ok(again) => again.is_repeated && again.number(0) == first.number(0),
        Err(error) => !matches!(error, Error::Recipe(_)) || error.is_retryable(),
    };
    ensure(is_kept, "a repeated insert returns its first result", (&first, &again));
    again.map(drop)
}

/// Returns how to recognize the error for the first value that cannot be inserted.
fn obstacle(model: &InsertModel, new: &BTreeMap<&str, Row>) -> Option<fn(&RecipeError) -> bool> {
    let mut codes = Vec::from_iter(model.rows.values().filter_map(|row| row.1.as_ref()));
    for (name, (_, code)) in new {
        if model.rows.contains_key(name) {
            return Some(|it| matches!(it, RecipeError::AlreadyExists { .. }));
        }
        if code.as_ref().is_some_and(|code| codes.contains(&code)) {
            return Some(|it| matches!(it, RecipeError::NotUnique { .. }));
        }
        codes.extend(code);
    }
    None
}

/// Drops the handle of an insert whose first command fails, because an index has a mark.
async fn abandon_an_insert(me: &Caller) -> Tried {
    let indexed = rows(&me.own)?;
    me.own.typed::<Row>("rows/").put("marked", &(String::new(), None)).await?;
    let row = (String::new(), Some("abandoned".to_owned()));
    let sent = me.own.txn().then_insert(&indexed, "abandoned", &row).commit();
    if let Some(result) = abandon(sent).await {
        result?;
    }
    // A fault may lose its requests.
    let is_stored = async || Ok(indexed.get("abandoned").await?.is_some() || !me.is_calm());
    me.until(AT_ONCE * 4, "an insert goes on without its caller", is_stored).await
}

/// Lets another writer take a term and lose its entry, while a closure has found that term free.
pub(in super::super) async fn strip_a_rival(me: &Caller) -> Tried {
    let indexed = rows(&me.own)?;
    let row = |code: &str| (String::new(), Some(code.to_owned()));
    indexed.put("first", &row("other")).await?;
    if chance(50) {
        me.own.typed::<Row>("rows/").put("marked", &row("third")).await?;
    }
    let has_rival = AtomicBool::new(false);
    let slow = me.own.transact(async |tx| {
        tx.put(&indexed, "slow", &row("wanted")).await?;
        if !has_rival.swap(true, Ordering::Relaxed) {
            me.own.txn().then_insert(&indexed, "rival", &row("wanted")).commit().await?;
            me.own.delete("by/code/wanted/").await?;
        }
        Tried::Ok(())
    });
    let is_refused = is_refused(slow.await, is_taken)?;
    ensure(is_refused, "a term stays taken when its entry is deleted", indexed.list().await?);
    Ok(())
}
