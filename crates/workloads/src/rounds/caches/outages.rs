//! A cache and a live value, compared with a model while their member has trouble.

use std::collections::BTreeMap;

use quorate::recipes::LiveConfig;
use quorate::{Cached, Client, Error, Instant, delete, put};
use tokio::time::{sleep, timeout};
use tokio::{join, try_join};

use super::super::staged_member::{FRAGMENT_TIME, MemberStage, StagedBackend};
use crate::caller::{AT_ONCE, Caller, SLACK, Tried, unique};
use crate::platform::{chance, ensure, millis, pick, secs};

#[derive(Clone, Default, Debug)]
struct CacheModel {
    /// `None` for an invalid value.
    values: BTreeMap<String, Option<i64>>,
    /// The live value of the name `0`; `None` if its key has never had a valid one.
    live: Option<i64>,
    revision: i64,
    acknowledged: Instant,
}

impl CacheModel {
    async fn changed(&self, db: &Client, count: usize) -> Tried<Self> {
        let mut next = self.clone();
        let mut txn = db.txn().then(put("values0", ""));
        for name in (0..count).filter(|_| chance(65)).map(|it| it.to_string()) {
            let key = format!("values/{name}");
            let value = chance(70).then(unique);
            if self.values.contains_key(&name) && chance(40) {
                next.values.remove(&name);
                txn = txn.then(delete(key));
            } else {
                next.values.insert(name, value);
                txn = txn.then(put(key, value.map_or(String::new(), |it| format!(" {it}\n"))));
            }
        }
        let kept = self.live.filter(|_| self.values.contains_key("0"));
        next.live = next.values.get("0").map_or(Some(0), |it| it.or(kept));
        next.revision = txn.commit().await?.header.revision;
        next.acknowledged = db.now();
        Ok(next)
    }

    /// Checks a cache that has reached `before`. Returns whether it has reached this state.
    fn check(&self, before: &Self, db: &Client, cache: &Cached<i64>) -> bool {
        let view = cache.view().expect("its updates go on");
        let is_reached = view.revision() >= self.revision;
        let due = if is_reached { self } else { before };
        let text = |name: &[u8]| name.escape_ascii().to_string();
        let valid = view.iter().flatten().map(|(name, value)| (text(name), Some(*value)));
        let found = BTreeMap::from_iter(valid.chain(view.invalid().map(|it| (text(it.0), None))));
        let is_equal = view.revision() >= due.revision && found == due.values;
        ensure(is_equal, "a cache equals the store at its revision", (&view, found, due));
        let is_honest = is_reached || db.now().saturating_since(self.acknowledged) <= cache.age();
        ensure(is_honest, "a cache has all writes before its age", cache.age());
        is_reached
    }

    async fn check_live(&self, me: &Caller, live: &LiveConfig<i64>) -> Tried {
        let stored = self.values.get("0");
        let is_right = || match live.state() {
            Ok(it) => {
                Some(*it.value) == self.live && it.problem.is_some() == (stored == Some(&None))
            }
            Err(_) => self.live.is_none(),
        };
        me.until(secs(1), "a live value follows its key", async || Ok(is_right())).await?;
        let Ok(known) = live.state().map(|state| state.revision) else { return Ok(()) };
        let later = timeout(millis(400), live.changed(known)).await.ok().transpose()?;
        let is_new = later.is_none_or(|it| {
            it.revision > known && (it.revision <= self.revision || stored.is_none())
        });
        ensure(is_right() && is_new, "a live value changes only with its key", (live, self));
        Ok(())
    }
}

pub(in super::super) async fn catch_up(me: &Caller) -> Tried {
    use MemberStage::{Compacted, CutOff, Overloaded, Serving, Silent, Stopped};
    let (db, member) = StagedBackend::wrap(&me.without_gaps().with_timeout(secs(2)));
    let count = pick(&[2, 8, 20]);
    let mut model = CacheModel::default().changed(&db, count).await?;
    let parse = |value: &[u8]| String::from_utf8_lossy(value).trim().parse::<i64>();
    let opened =
        try_join!(db.cached_with("values/", parse), LiveConfig::from_text(&db, "values/0", 0))?;
    let (cache, live) = opened.clone();
    drop(opened);
    for _ in 0..6 {
        let stage = pick(&[Serving, CutOff(model.revision), Silent, Silent, Overloaded]);
        member.enter(stage);
        let next = model.changed(&db, count).await?;
        if stage == Silent && chance(30) {
            let result =
                me.within(secs(2), "a request ends at its timeout", cache.at_least(i64::MAX)).await;
            let is_due =
                matches!(result, Err(Error::TimedOut)) && db.now() >= next.acknowledged + secs(2);
            me.expect(is_due, "a request waits until its timeout", result);
        } else if stage != Serving {
            sleep(millis(pick(&[100, 800]))).await;
        }
        member.enter(pick(&[Serving, Compacted(next.revision)]));
        let looking = async {
            while !next.check(&model, &db, &cache) {
                sleep(FRAGMENT_TIME).await;
            }
        };
        me.within(secs(2), "a cache outlasts outages and compactions", looking).await;
        next.check_live(me, &live).await?;
        model = next;
    }
    if chance(50) {
        drop((cache, live));
        sleep(millis(500)).await;
        let count = member.query_count();
        db.put("values/0", "").await?;
        sleep(SLACK).await;
        me.expect(member.query_count() == count, "a dropped cache sends no requests", count);
        return Ok(());
    }
    let waiting = async {
        join!(cache.at_least(i64::MAX), live.changed(i64::MAX), async { member.enter(Stopped) })
    };
    let ends = me.within(AT_ONCE, "a stop ends the updates and their waits", waiting).await;
    let has_ended = matches!(ends, (Err(Error::Stopped(_)), Err(Error::Stopped(_)), ()));
    me.expect(
        has_ended && cache.failure().is_some(),
        "a stop ends the updates and their waits",
        ends,
    );
    let reads = (cache.get("0"), live.get());
    me.expect(
        reads.0.is_err() && reads.1.is_err(),
        "a cache that has ended fails its reads",
        reads,
    );
    cache.at_least(model.revision).await.map(drop)
}
