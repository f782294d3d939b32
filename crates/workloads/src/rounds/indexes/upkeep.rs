//! Changes that leave values as they are, and must leave their entries complete.

use quorate::history::Keys;
use quorate::typed::PageQuery;
use quorate::{Client, Range};
use tokio::time::sleep;
use tokio::try_join;

use super::{Row, TERMS, is_invalid, is_taken, rows};
use crate::caller::{Caller, Tried, is_refused};
use crate::platform::{chance, ensure, millis, pick, random, secs, up_to};

fn row(name: &str) -> Row {
    ("group".to_owned(), Some(name.to_owned()))
}

async fn entry_count(db: &Client) -> Tried<usize> {
    Ok(db.list(Range::between("by/a", "by/z")).await?.len())
}

/// Gives a value a time to live, and takes that away again in one of four ways.
pub(in super::super) async fn make_permanent(me: &Caller) -> Tried {
    let rows = rows(&me.own)?;
    let value = row("a");
    let ttl = secs(3);
    let permanent = rows.put("a", &value).await?;
    let expiring = rows.put_with_ttl("a", &value, ttl).await?;
    match random(0..4) {
        0 => drop(rows.put("a", &value).await?),
        1 => drop(me.own.restore(Keys::all(), permanent).await?),
        2 => drop(me.own.undo(Keys::all(), expiring).overwrite_conflicts().commit().await?),
        _ => {
            let both = me.own.transact(async |tx| {
                tx.put_with_ttl(&rows, "a", &value, ttl).await?;
                tx.put(&rows, "a", &value).await
            });
            both.await?;
        }
    }
    me.own.put_with_ttl("later", "", ttl).await?;
    let has_expired = async || Ok(me.own.get("later").await?.is_none());
    me.until(ttl + secs(2), "a key expires", has_expired).await?;
    let found = (rows.get("a").await?.is_some(), entry_count(&me.own).await?);
    ensure(found == (true, 2), "a permanent value keeps its entries", found);
    Ok(())
}

/// Makes an index unique, and lets two processes drop its former form beside a writer.
pub(in super::super) async fn change_form(me: &Caller) -> Tried {
    let collection = || me.own.typed::<Row>("rows/").indexed("by/");
    let code = |row: &Row| row.1.clone();
    let old = match chance(70) {
        true => collection()?.index("code", code),
        false => collection()?.sorted_index("code", code),
    };
    let new = collection()?.unique("code", code);
    for name in TERMS {
        old.put(name, &row(name)).await?;
    }
    new.reindex().await?;
    // The task of the old form ends with its work.
    old.reindex().await?;
    let drop_old = async || {
        sleep(up_to(millis(200))).await;
        is_refused(new.drop_index("code").await, is_invalid)
    };
    let name = pick(&TERMS);
    let changed = row("changed");
    let (one, other, _) = try_join!(drop_old(), drop_old(), new.put(name, &changed))?;
    let status = new.index_status().await?;
    me.expect(one || other || status.len() == 1, "a dropped index is gone", &status);
    let is_copy_refused = is_refused(new.put("copy", &changed).await, is_taken)?;
    let found = new.find("code", "changed", PageQuery::all()).await?.entries;
    let is_kept = is_copy_refused && found.iter().map(|it| &it.name).eq([name]);
    ensure(is_kept, "a handle never drops the form that it declares", (&found, &status));
    let entries = me.own.list(Range::prefix("by/code/")).await?;
    ensure(entries.len() >= TERMS.len(), "a handle never drops the form that it declares", entries);
    Ok(())
}
