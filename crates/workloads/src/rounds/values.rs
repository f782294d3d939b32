//! The lines that a new user writes: each gives the right result, or an error.

use quorate::error::KvError;
use quorate::history::Keys;
use quorate::recipes::RecipeError;
use quorate::{Client, Error, Range, put};
use quorate_types::since;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::try_join;

use crate::caller::{Caller, Tried, is_refused};
use crate::platform::{chance, ensure, now, pick, random, secs};

async fn has_version(db: &Client, version: u32) -> Tried<bool> {
    Ok(db.members().await?.version >= version)
}

/// Counts a wrong guess at a code that expires.
pub(super) async fn guess(me: &Caller) -> Tried {
    let db = &me.own;
    let is_guarded = has_version(db, since::GUARDED_EXPIRIES).await?;
    let codes = db.typed::<u32>("codes/");
    let (ttl, begun) = (secs(5), now());
    if chance(50) {
        codes.put_with_ttl("a", &0, ttl).await?;
    } else {
        let lease = db.lease(ttl).await?;
        db.txn().then(codes.overwriting("a", &0)?.lease(&lease)).commit().await?;
    }
    let count = |is_stated: bool| {
        let codes = &codes;
        db.transact(async move |tx| {
            let Some(guesses) = tx.get(codes, "a").await? else { return Ok(false) };
            match is_stated {
                true => tx.put_keeping_expiry(codes, "a", &(guesses + 1)).await?,
                false => tx.put(codes, "a", &(guesses + 1)).await?,
            }
            Tried::Ok(true)
        })
    };
    if is_guarded {
        match count(false).await {
            Err(Error::Refused(KvError::WouldEndExpiry { .. })) => {}
            other => ensure(!other?.value, "a plain put ends no expiry that was read", "a code"),
        }
    }
    count(true).await?;
    if let Some(entry) = codes.get("a").await? {
        let txn = db.txn().when(codes.unchanged(&entry)).then(codes.putting(&entry, &9)?);
        _ = txn.commit().await?;
    }
    let is_gone = async || Ok(codes.get("a").await?.is_none());
    me.until(ttl + secs(4), "a key expires", is_gone).await?;
    ensure(now() >= begun + ttl, "a key never expires early", "a code");
    Ok(())
}

/// Takes back a put that has changed only the time to live.
pub(super) async fn revert_an_expiry(me: &Caller) -> Tried {
    let db = &me.own;
    if !has_version(db, since::COMPARED_TTLS).await? {
        return Ok(());
    }
    let [right, wrong] = pick(&[[4, 900], [900, 4]]).map(secs);
    let good = db.put_with_ttl("cart", "tea", right).await?.header.revision;
    let bad = db.put_with_ttl("cart", "tea", wrong).await?.header.revision;
    let reverted = match chance(50) {
        true => db.restore(Keys::key("cart"), good).await?,
        false => db.undo(Keys::key("cart"), bad).skip_conflicts().commit().await?,
    };
    let expiry = db.describe_expiry("cart".into()).await?;
    let is_right =
        reverted.put == 1 && expiry == Some(format!("time to live of {} s", right.as_secs()));
    me.expect(is_right, "a time to live is a part of its value", (reverted, expiry));
    db.delete("cart").await.map(drop)
}

/// Sends the parts that one tenant has built in the transaction of another.
pub(super) async fn mix_tenants(me: &Caller) -> Tried {
    let [one, other] = ["1/", "12/"].map(|it| me.own.namespaced(it));
    let values = one.typed::<u32>("v/");
    try_join!(values.put("a", &1), other.put("v/a", "2"))?;
    let entry = values.get("a").await?.expect("it was put");
    let txn = other.txn().when_all(chance(20).then(|| quorate::version("never").equals(0)));
    let txn = match random(0..5) {
        0 => txn.then(values.putting(&entry, &3)?),
        1 => txn.then(values.overwriting("a", &3)?),
        2 => txn.then(values.deleting("a")),
        3 => txn.when(values.absent("b")).then(put("v/a", "3")),
        _ => txn.then(one.txn().then(put("v/a", "3"))),
    };
    let is_foreign = |it: &Error| matches!(it, Error::Recipe(RecipeError::OtherNamespace));
    let is_invalid = |it: &Error| matches!(it, Error::Recipe(RecipeError::InvalidSetting { .. }));
    let refused = [
        is_refused(txn.commit().await, is_foreign)?,
        is_refused(me.own.namespaced("1").list(Range::all()).await, is_invalid)?,
        is_refused(me.own.restore("1", entry.revision).await, is_invalid)?,
    ];
    let found = other.get("v/a").await?.map(|it| it.value);
    let is_right = refused == [true; 3] && found.as_deref() == Some(b"2");
    ensure(is_right, "a transaction keeps to its namespace", (refused, found));
    Ok(())
}

#[derive(Serialize, Deserialize, Clone)]
struct OldUser {
    logins: u32,
}

/// Counts a login as a version that does not know of blocked users.
pub(super) async fn count_a_login(me: &Caller) -> Tried {
    let db = &me.own;
    let new = db.typed::<serde_json::Value>("users/");
    let old = db.typed::<OldUser>("users/");
    new.put("a", &json!({"logins": 0, "is_blocked": true})).await?;
    let counted = OldUser { logins: 1 };
    match random(0..3) {
        0 => {
            let counting = db.transact(async |tx| {
                tx.get(&old, "a").await?;
                tx.put(&old, "a", &counted).await
            });
            counting.await?;
        }
        form => {
            let entry = old.get("a").await?.expect("it was put");
            match form {
                1 => drop(old.put("a", &counted).await?),
                _ => drop(db.txn().then(old.putting(&entry, &counted)?).commit().await?),
            }
        }
    }
    let found = new.get("a").await?.map(|it| it.value);
    let is_kept = found == Some(json!({"logins": 1, "is_blocked": true}));
    ensure(is_kept, "what was read is written back whole", found);
    Ok(())
}

/// Declares a unique index of values that exist, and takes one of their terms at once.
pub(super) async fn duplicate_during_a_build(me: &Caller) -> Tried {
    let count = pick(&[3, 40, 300]);
    fill(&me.own, count).await?;
    let mails = me.own.typed::<String>("mails/").indexed("by/")?.unique("mail", String::clone);
    let is_taken = |it: &Error| matches!(it, Error::Recipe(RecipeError::NotUnique { .. }));
    let mail = format!("Mail{}", random(0..count));
    let is_refused = is_refused(mails.put("new", &mail).await, is_taken)?;
    ensure(is_refused, "a unique index has no duplicates", mail);
    mails.put("new", &"free".to_owned()).await.map(drop)
}

/// Changes the function of an index without a new version of it.
pub(super) async fn change_a_function(me: &Caller) -> Tried {
    fill(&me.own, 5).await?;
    let mails = || me.own.typed::<String>("mails/").indexed("by/");
    mails()?.unique("mail", String::clone).reindex().await?;
    let lower = mails()?.unique("mail", |it| it.to_lowercase());
    let differs = |it: &Error| matches!(it, Error::Recipe(RecipeError::IndexDiffers { .. }));
    let is_noticed = is_refused(lower.find_one("mail", "mail1").await, differs)?;
    let is_served = lower.get("1").await?.is_some();
    ensure(is_noticed && is_served, "an index with other terms answers no query", is_noticed);
    lower.reindex().await?;
    let found = lower.find_one("mail", "mail1").await?;
    ensure(found.is_some(), "an index has one entry for each term", found);
    Ok(())
}

async fn fill(db: &Client, count: u64) -> Tried {
    let puts =
        Vec::from_iter((0..count).map(|it| put(format!("mails/{it}"), format!("\"Mail{it}\""))));
    for part in puts.chunks(100) {
        part.iter().cloned().fold(db.txn(), quorate::Txn::then).commit().await?;
    }
    Ok(())
}
