//! A waiting list that is read in pages, within transactions and outside, and followed by a feed.

use std::collections::BTreeMap;
use std::future::poll_fn;

use quorate::api::{SortOrder, SortTarget};
use quorate::recipes::AsyncTransaction;
use quorate::typed::{Change, Feed, FeedUpdate, Indexed, PageQuery, TxnPage};
use quorate::{Client, Error, Range, put};

use super::tenant;
use super::transacting::run_all;
use super::{Feature, Outcome, repeat};
use crate::actors::actor::Actor;
use crate::ensure;

pub(super) const FEATURE: Feature = Feature {
    actors: &[|me| repeat(me.through(tenant::user), 2_500, step)],
    trial,
    ..Feature::NONE
};

/// Guests by their names, each with its priority.
fn guests(db: &Client) -> Result<Indexed<u64>, Error> {
    let guests = db.typed::<u64>("list/all/").indexed("list/by/")?;
    Ok(guests.sorted_index("priority", |priority| *priority).index("all", |_| String::new()))
}

fn step(me: &Actor) -> Outcome {
    let db = me.db();
    run_all(me, [0, 0, 1, 1, 2].map(|kind| call(me, &db, kind)))
}

fn trial(me: &Actor) -> Outcome {
    let db = tenant::user(me.db());
    (0..3).try_for_each(|kind| run_all(me, [call(me, &db, kind)]))
}

async fn call(me: &Actor, db: &Client, kind: u32) -> Outcome {
    match kind {
        0 => {
            let name = format!("{}/{}", me.random(0..2), me.random(0..4));
            guests(db)?.put(&name, &me.random(0..3)).await?;
            Ok(())
        }
        1 => serve(me, db).await,
        _ if me.random(0..4) == 0 => watch(me, db).await,
        _ => follow(me, db).await,
    }
}

/// Removes the first or the last guest. The page must be that of the revision before the commit.
async fn serve(me: &Actor, db: &Client) -> Outcome {
    let guests = guests(db)?;
    let is_backward = me.random(0..2) == 0;
    let way = me.random(0..4);
    let query = if is_backward { PageQuery::last(2) } else { PageQuery::first(2) };
    let query = query.names("0".."2");
    let serving = db.transact(async |tx: &mut AsyncTransaction| {
        let page: TxnPage<u64> = match way {
            0 => tx.find_range_page(&guests, "priority", .., query.clone()).await?,
            1 => tx.find_page(&guests, "all", "", query.clone()).await?,
            _ => tx.page(&guests, query.clone()).await?,
        };
        let order = if is_backward { SortOrder::Descend } else { SortOrder::Ascend };
        let keys = Range::prefix("list/all/").sort(SortTarget::Key, order).limit(2);
        let count = if way == 3 { tx.read_range(keys).await?.len() } else { page.values.len() };
        if let Some((name, _)) = page.values.first() {
            tx.delete(&guests, name).await?;
        }
        tx.write(put("list/served", ""));
        Ok::<_, Error>((page.values, count))
    });
    let served = serving.await?;
    let before = guests.page(PageQuery::all().revision(served.revision - 1)).await?.entries;
    let mut due = Vec::from_iter(before.into_iter().map(|entry| (entry.name, entry.value)));
    if way == 0 {
        due.sort_by_key(|(_, priority)| *priority);
    }
    if is_backward {
        due.reverse();
    }
    due.truncate(2);
    let (found, count) = served.value;
    ensure!(found == due && count == due.len(), "way {way} has read {found:?} instead of {due:?}");
    Ok(())
}

/// Compares a feed with the values, before and after a change of its own.
async fn follow(me: &Actor, db: &Client) -> Outcome {
    let guests = guests(db)?;
    let prefix = if me.random(0..2) == 0 { "" } else { "1/" };
    let mut feed: Feed<u64> =
        if prefix.is_empty() { guests.follow() } else { guests.follow_prefix(prefix) };
    let changed = guests.put("1/own", &me.random(0..3)).await?;
    let mut view = BTreeMap::new();
    let reached = loop {
        match poll_fn(|context| feed.poll_next(context)).await.expect("only an error ends it")? {
            FeedUpdate::Reset => view.clear(),
            FeedUpdate::Put(entry) => drop(view.insert(entry.name.clone(), entry)),
            FeedUpdate::Deleted { name, .. } => drop(view.remove(&name)),
            FeedUpdate::Reached { revision } if revision >= changed => break revision,
            FeedUpdate::Reached { .. } => {}
        }
    };
    let due = guests.page(PageQuery::all().prefix(prefix).revision(reached)).await?.entries;
    ensure!(view.values().eq(&due), "a feed has {view:?} instead of {due:?}");
    Ok(())
}

/// Lists the guests after a watch has delivered a change of its own.
async fn watch(me: &Actor, db: &Client) -> Outcome {
    let guests = guests(db)?;
    let mut changes = guests.watch().await?;
    let changed = guests.put("1/own", &me.random(0..3)).await?;
    loop {
        let change = poll_fn(|context| changes.poll_next(context)).await;
        if let Change::Put(entry) = change.expect("only an error ends it")?
            && entry.revision >= changed
        {
            ensure!(entry.revision == changed, "a watch has left revision {changed} out");
            break;
        }
    }
    let all = guests.list().await?;
    let is_stale = all.iter().any(|it| it.name == "1/own" && it.revision < changed);
    ensure!(!is_stale, "the list {all:?} lacks revision {changed}");
    Ok(())
}
