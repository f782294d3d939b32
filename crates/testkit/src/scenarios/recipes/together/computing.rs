//! Additions, next keys, times to live, idempotency keys and rate limits. The model checks each
//! response; this adds what it cannot know.

use std::collections::BTreeSet;

use quorate::api::{AddOp, TxnOp};
use quorate::error::KvError;
use quorate::recipes::RateLimit;
use quorate::{Client, Error, Range, add, delete, put, put_next, put_with_ttl, version};

use super::tenant::{self, HOME};
use super::{Feature, Outcome, repeat};
use crate::actors::actor::Actor;
use crate::actors::record::RunHistory;
use crate::ensure;
use crate::oracle::facts::Facts;
use crate::sim::{millis, secs};

pub(super) const FEATURE: Feature = Feature {
    actors: &[
        |me| repeat(me.through(tenant::user), 600, step),
        |me| repeat(me.through(tenant::owner), 900, step),
    ],
    trial,
    audit,
    ..Feature::NONE
};

fn step(me: &Actor) -> Outcome {
    let db = me.db();
    match me.random(0..6) {
        0 | 1 => pay(me, &db),
        2 => {
            let verdict = RateLimit::new(&db, "s/rate", 3, secs(5)).acquire("a", 2).wait()?;
            ensure!(verdict.remaining == 1, "one grant fits into a window: {verdict:?}");
            Ok(())
        }
        _ => {
            let key = |number| format!("s/key/{number}");
            let op = |number| any_operation(me, key(number));
            let inner = db.txn().when(version(key(0)).greater(1)).then(op(1)).or_else(op(1));
            let txn = db.txn().when(version(key(1)).less(4)).then(op(0)).then(inner).then(op(2));
            let txn = txn.or_else(op(1)).or_else(op(2));
            match txn.run().wait() {
                Err(Error::Refused(
                    KvError::OutOfBounds { .. }
                    | KvError::Overflow { .. }
                    | KvError::NotANumber { .. },
                )) => Ok(()),
                other => Ok(other.map(drop)?),
            }
        }
    }
}

fn any_operation(me: &Actor, key: String) -> TxnOp {
    let ttl = millis(me.random(1..1_500));
    match me.random(0..12) {
        0..3 => {
            let addition: AddOp = add(key, me.random(0..5) as i64 - 1);
            addition.at_least(0).at_most(9).ttl(ttl).into()
        }
        3 => add(key, i64::MAX).into(),
        4..7 => put_with_ttl(key, "1", ttl),
        7 => put_next("s/next/", ""),
        8 => put(key, "text").into(),
        9 => Range::key(key).into(),
        _ => delete(key).into(),
    }
}

/// Repeats one of a few requests. The user and the application give theirs the same keys.
fn pay(me: &Actor, db: &Client) -> Outcome {
    let number = me.random(0..4);
    let name = number.to_string();
    let account = format!("{PAID}{}{name}", db.backend().caller().user().unwrap_or_default());
    let payment = add(account.clone(), 1);
    let (sum, revision) = if number.is_multiple_of(2) {
        let paid = db.txn().then(payment).run_once(&name).wait()?;
        (paid.number(0), paid.header.revision)
    } else {
        let paid =
            db.transact_once(&name, (), async move |tx| tx.read_and_add(payment).await).wait()?;
        (Some(paid.value), paid.revision)
    };
    ensure!(sum == Some(1), "payment {name} has made {sum:?}");
    me.note("paid", format!("{HOME}{account} {revision}"));
    Ok(())
}

fn trial(me: &Actor) -> Outcome {
    let db = tenant::user(me.db());
    db.delete_prefix("s/next/").wait()?;
    db.put_with_ttl("s/brief", "", millis(100)).wait()?;
    super::within(me, secs(5), "a key expires", || Ok(db.get("s/brief").wait()?.is_none()))
}

fn audit(history: &RunHistory, facts: &Facts<'_>) -> Outcome {
    for (ttl, lasted) in facts.expiries() {
        ensure!(lasted >= ttl, "a key with a time to live of {ttl:?} has ended after {lasted:?}");
    }
    let mut keys = BTreeSet::new();
    let mut payments = BTreeSet::new();
    for change in facts.changes_of(&format!("{HOME}{PAID}")).filter(|it| !facts.is_of_restore(it)) {
        ensure!(keys.insert(&change.key), "a repeated request has had an effect: {change:?}");
        payments.insert(format!("{} {}", change.key.escape_ascii(), change.at.0));
    }
    let invented = history.notes("paid").iter().find(|paid| !payments.contains(*paid));
    ensure!(invented.is_none(), "{invented:?} is not among the first results {payments:?}");
    Ok(())
}

const PAID: &str = "s/paid/";
