//! Histories, restores, undos and compactions of the keys of all features.

use std::time::Duration;

use quorate::history::{At, Keys};
use quorate::put;

use super::tenant::{self, HOME};
use super::{Feature, Outcome, repeat};
use crate::actors::actor::Actor;
use crate::ensure;
use crate::recipes::{deliveries, undo};

pub(super) const FEATURE: Feature = Feature {
    actors: &[
        |me| repeat(me, 400, |me| Ok(undo::write(me)?)),
        |me| repeat(me, 500, look_or_go_back),
        |me| deliveries::compact(me, 3_000),
    ],
    ..Feature::NONE
};

fn look_or_go_back(me: &Actor) -> Outcome {
    match me.random(0..9) {
        0 => undo::look_back(me),
        1 => undo::go_back(me),
        2 => restore_into_foreign_lease(me),
        3 => undo::undo_some(me, &me.db(), undo::pick(me, ["a/", "b/", "n/a/"]).into()),
        4 => {
            let prefix = undo::pick(me, ["lock/", "election/"]);
            undo::undo_some(me, &tenant::user(me.db()), prefix.into())
        }
        _ => restore_recipes(me),
    }
}

/// Restores keys that recipes are using.
fn restore_recipes(me: &Actor) -> Outcome {
    let db = me.db();
    let at = (db.revision_at(At::Now).wait()? - me.random(0..30) as i64).max(1);
    let restore = match me.random(0..4) {
        0 => db.restore(Keys::all(), at),
        1 => db.restore(HOME, at),
        2 => tenant::user(db).restore(Keys::all(), at),
        _ => tenant::user(db).restore(undo::pick(me, ["lock/", "election/"]), at),
    };
    restore.wait()?;
    Ok(())
}

/// Lets the tenant ask for a key whose lease also has a key of another user.
fn restore_into_foreign_lease(me: &Actor) -> Outcome {
    let db = me.db();
    let lease = db.lease(Duration::from_secs(2)).wait()?.id();
    let key = format!("cart/{lease}");
    let own = put(format!("{HOME}{key}"), "").lease(lease);
    let at = db.txn().then(own).then(put(key.clone(), "").lease(lease)).commit().wait()?;
    db.delete(format!("{HOME}{key}")).wait()?;
    let keys = Keys::key(key).including_leased();
    let restored = tenant::user(db).restore(keys, at.header.revision).wait();
    ensure!(!restored.is_ok_and(|it| it.put > 0), "the tenant has attached a key to lease {lease}");
    Ok(())
}
