//! Two versions of an application with different fields and indexes. The pods change between them
//! one after the other, forwards and back.

use std::fmt::Debug;

use quorate::recipes::RecipeError;
use quorate::typed::{Indexed, PageQuery};
use quorate::{Client, Error, Range, put};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tokio::try_join;

use crate::caller::{Caller, Tried, is_refused, some_time};
use crate::platform::{chance, ensure, millis, now, pick, platform, random, secs, up_to};

#[derive(Serialize, Deserialize, Default, PartialEq, Debug)]
struct OldUser {
    level: u64,
    /// The changes by the new version.
    edits: u64,
}

#[derive(Serialize, Deserialize, Default, PartialEq, Debug)]
struct NewUser {
    level: u64,
    edits: u64,
    /// Equals `edits`, unless it was erased.
    witness: u64,
}

trait AppVersion:
    Serialize + DeserializeOwned + Default + PartialEq + Debug + Send + Unpin + 'static
{
    const INDEX: &str;
    fn users(db: &Client) -> Tried<Indexed<Self>>;
    fn terms(&self) -> Vec<u64>;
    fn change(&mut self, level: u64);
}

impl AppVersion for OldUser {
    const INDEX: &str = "old";

    fn users(db: &Client) -> Tried<Indexed<Self>> {
        Ok(db
            .typed("users/")
            .keep_unknown_fields()
            .indexed("users-by/")?
            .sorted_index(Self::INDEX, Self::terms))
    }

    fn terms(&self) -> Vec<u64> {
        [self.level / 2, self.level].into_iter().filter(|it| *it > 0).collect()
    }

    fn change(&mut self, level: u64) {
        self.level = level;
    }
}

impl AppVersion for NewUser {
    const INDEX: &str = "new";

    fn users(db: &Client) -> Tried<Indexed<Self>> {
        let users = db
            .typed("users/")
            .convert(|it| it["witness"] = it["witness"].as_u64().unwrap_or(0).into());
        Ok(users.indexed("users-by/")?.sorted_unique(Self::INDEX, Self::terms))
    }

    fn terms(&self) -> Vec<u64> {
        ensure(self.witness == self.edits, "an old version erases no field", self);
        Vec::from_iter((self.level > 0).then_some(self.level))
    }

    fn change(&mut self, level: u64) {
        *self = Self { level, edits: self.edits + 1, witness: self.witness + 1 };
    }
}

pub(in super::super) async fn roll(me: &Caller) -> Tried {
    // So many values that a build takes two steps. Those that change are in both.
    let users = me.db.typed("users/");
    let filled = me.db.transact(async |tx| {
        let count = if tx.read("users/m0").await?.is_none() { 260 } else { 0 };
        for number in 0..count {
            tx.put(&users, &format!("m{number}"), &OldUser::default()).await?;
        }
        Tried::Ok(())
    });
    filled.await?;
    match (now().as_secs() + 2 * platform().number() as u64) / 15 % 2 {
        0 => serve::<OldUser, NewUser>(me).await,
        _ => serve::<NewUser, OldUser>(me).await,
    }
}

async fn serve<V: AppVersion, Other: AppVersion>(me: &Caller) -> Tried {
    let users = V::users(&me.db)?;
    for _ in 0..3 {
        try_join!(write(me, &users), write(me, &users), query(me, &users))?;
    }
    if chance(15) {
        let is_used = |it: &Error| matches!(it, Error::Recipe(RecipeError::InvalidSetting { .. }));
        is_refused(users.drop_index(Other::INDEX).await, is_used)?;
    }
    Ok(())
}

async fn write<V: AppVersion>(me: &Caller, users: &Indexed<V>) -> Tried {
    let name = pick(&["a", "a/b", "b", "c", "x", "y", "z"]);
    let level = random(0..12);
    let kind = random(0..9);
    if kind == 8 {
        let mut user = V::default();
        user.change(level);
        let inserted = me.db.txn().then_insert(users, name, &user).commit().await;
        return is_refused(inserted, |it| it.http_status() == 409).map(drop);
    }
    let written = me.db.transact(async |tx| {
        let mut user = tx.get(users, name).await?.unwrap_or_default();
        user.change(level);
        match kind {
            0 => tx.delete(users, name).await,
            1 => tx.put_with_ttl(users, name, &user, some_time()).await,
            2 | 3 => tx.put_keeping_expiry(users, name, &user).await,
            _ => tx.put_permanent(users, name, &user).await,
        }
    });
    is_refused(written.await, |it| matches!(it, Error::Recipe(RecipeError::NotUnique { .. })))
        .map(drop)
}

/// Compares a query with the values at its revision.
async fn query<V: AppVersion>(me: &Caller, users: &Indexed<V>) -> Tried {
    sleep(up_to(millis(100))).await;
    let range = random(0..5)..random(5..13);
    let mut found = Vec::new();
    let mut revision = 0;
    if chance(30) {
        let read =
            me.db.transact(async |tx| tx.find_range(users, V::INDEX, range.clone()).await).await?;
        (found, revision) = (read.value, read.revision);
    }
    let mut next = (revision == 0).then(|| PageQuery::first(pick(&[1, 3, u32::MAX])));
    while let Some(query) = next {
        let page = users.find_range(V::INDEX, range.clone(), query).await?;
        found.extend(page.entries.into_iter().map(|it| (it.name, it.value)));
        (next, revision) = (page.next, page.revision);
    }
    let first = |user: &V| user.terms().into_iter().find(|it| range.contains(it));
    let all = users.page(PageQuery::all().revision(revision)).await?.entries;
    let mut expected = Vec::from_iter(
        all.into_iter().map(|it| (it.name, it.value)).filter(|it| first(&it.1).is_some()),
    );
    expected.sort_by_key(|it| first(&it.1));
    ensure(
        found == expected,
        "a query is complete beside writers that lack its index",
        (V::INDEX, revision, &range, found, expected),
    );
    Ok(())
}

/// Lets both versions take one seat at once. Only the new one has the index.
pub(in super::super) async fn fill_last_seat(me: &Caller) -> Tried {
    let users = NewUser::users(&me.own)?;
    if chance(70) {
        users.put("other", &NewUser { level: 9, ..NewUser::default() }).await?;
    }
    let new = me.own.transact(async |tx| {
        let (found, _) = try_join!(tx.find_range(&users, NewUser::INDEX, 1), tx.read("taken"))?;
        sleep(up_to(millis(100))).await;
        tx.write(put("taken", if found.is_empty() { "yes" } else { "" }));
        Tried::Ok(found.is_empty())
    });
    let old = me.own.transact(async |tx| {
        let is_free = tx.read("taken").await?.is_none();
        tx.put(&me.own.typed("users/"), "old", &OldUser { level: is_free.into(), edits: 0 })
            .await
            .map(|()| is_free)
    });
    let (new, old) = try_join!(new, old)?;
    ensure(new.value != old.value, "a find in a transaction is serializable", (new, old));
    Ok(())
}

pub(in super::super) async fn audit(me: &Caller) -> Tried {
    let users = OldUser::users(&me.db)?;
    users.drop_index(NewUser::INDEX).await?;
    me.until(secs(10), "an index catches up, and keeps no other keys", async || {
        users.ready().await?;
        let all = users.page(PageQuery::all()).await?;
        let keys = me.db.list(Range::prefix("users-by/").revision(all.revision)).await?;
        let terms: usize = all.entries.iter().map(|it| it.value.terms().len()).sum();
        Ok(keys.len() == terms + usize::from(!all.entries.is_empty()))
    })
    .await
}
