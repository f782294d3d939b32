//! A feed of typed values, compared with the store while its member has trouble.

use std::collections::BTreeMap;
use std::future::poll_fn;

use quorate::typed::{Entry, Feed, FeedUpdate, PageQuery, Typed};
use quorate::{Client, Error};
use tokio::time::timeout;

use super::super::staged_member::{MemberStage, StagedBackend};
use crate::caller::{Caller, Tried, unique};
use crate::platform::{chance, ensure, millis, pick, secs};

/// What an application makes of a feed.
struct FeedView {
    feed: Feed<i64>,
    values: BTreeMap<String, Entry<i64>>,
    /// The revision that was reached since the last reset.
    revision: Option<i64>,
    reset_count: u32,
}

impl FeedView {
    /// Applies the updates until the view has a revision.
    async fn reach(&mut self, revision: i64) -> Tried<i64> {
        loop {
            let update = poll_fn(|context| self.feed.poll_next(context)).await;
            match update.expect("only an error ends a feed")? {
                FeedUpdate::Reset => {
                    self.values.clear();
                    self.revision = None;
                    self.reset_count += 1;
                }
                FeedUpdate::Put(entry) => {
                    self.check_new(entry.revision);
                    self.values.insert(entry.name.clone(), entry);
                }
                FeedUpdate::Deleted { name, revision } => {
                    self.check_new(revision);
                    ensure(self.values.remove(&name).is_some(), ONCE, name);
                }
                FeedUpdate::Reached { revision: reached } => {
                    self.revision = Some(reached);
                    if reached >= revision {
                        return Ok(reached);
                    }
                }
            }
        }
    }

    fn check_new(&self, revision: i64) {
        let is_new = self.reset_count > 0 && self.revision.is_none_or(|known| known < revision);
        ensure(is_new, ONCE, (revision, self.revision));
    }
}

/// Changes some values, and one beside them. Returns the revision.
async fn change(db: &Client, values: &Typed<i64>, count: usize) -> Tried<i64> {
    let mut txn = db.txn().then(values.overwriting("in/last", &unique())?);
    txn = txn.then(values.overwriting("out", &0)?);
    for name in (0..count).filter(|_| chance(65)).map(|number| format!("in/{number}")) {
        txn = match chance(35) {
            true => txn.then(values.deleting(&name)),
            false => txn.then(values.overwriting(&name, &unique())?),
        };
    }
    Ok(txn.commit().await?.header.revision)
}

pub(in super::super) async fn feed(me: &Caller) -> Tried {
    use MemberStage::{Compacted, CutOff, Overloaded, Serving, Silent, Stopped};
    let direct = me.without_gaps();
    let (db, member) = StagedBackend::wrap(&direct.with_timeout(secs(2)));
    let values = direct.typed::<i64>("values/");
    let count = pick(&[2, 8, 25]);
    let mut revision = change(&direct, &values, count).await?;
    let feed = db.typed::<i64>("values/").follow_prefix("in/");
    let mut view = FeedView { feed, values: BTreeMap::new(), revision: None, reset_count: 0 };
    for _ in 0..6 {
        // The first changes cross the first read.
        member.enter(pick(&[Serving, Serving, CutOff(revision), Silent, Overloaded]));
        timeout(millis(pick(&[0, 5, 800])), view.reach(i64::MAX)).await.ok().transpose()?;
        revision = change(&direct, &values, count).await?;
        member.enter(pick(&[Serving, Serving, Compacted(revision)]));
        let promise = "a feed outlasts outages and compactions";
        let reached = me.within(secs(3), promise, view.reach(revision)).await?;
        let due = values.page(PageQuery::all().prefix("in/").revision(reached)).await?.entries;
        let is_equal = view.values.values().eq(&due);
        ensure(is_equal, "a feed equals the store at its revision", (&view.values, due));
    }
    member.enter(Stopped);
    let ended = me.within(secs(1), "a stop ends a feed", view.reach(i64::MAX)).await;
    let is_last = poll_fn(|context| view.feed.poll_next(context)).await.is_none();
    ensure(is_last, "a stop ends a feed", &ended);
    me.expect(matches!(ended, Err(Error::Stopped(_))), "a stop ends a feed", ended);
    Ok(())
}

const ONCE: &str = "a feed has each change once and in order";
