//! Users and limits: the tenant in whose namespace the recipes work.

use quorate::Client;
use quorate::auth::{Access, Permission};
use quorate::limits::PrefixLimits;

use super::{Feature, Outcome, repeat};
use crate::actors::actor::Actor;
use crate::recipes::undo;
use crate::sim::millis;

pub(super) const FEATURE: Feature = Feature {
    setup: undo::set_up,
    actors: &[|me| repeat(me, 1_500, administer)],
    trial: |me| relent(&me.db()).and_then(|()| super::space::recover(me)),
    ..Feature::NONE
};

/// The prefix of the tenant's keys.
pub(super) const HOME: &str = "n/";

/// Returns the handle of the tenant's user.
pub(super) fn user(db: Client) -> Client {
    db.as_user(NAME).namespaced(HOME)
}

/// Returns a handle on the tenant's keys that needs no permission.
pub(super) fn owner(db: Client) -> Client {
    db.namespaced(HOME)
}

/// Allows the tenant no further key.
pub(super) fn allow_no_key(db: &Client) -> Outcome {
    Ok(db.set_limits(HOME, PrefixLimits::default().keys(0)).wait()?)
}

/// Gives the tenant its permission, and limits that it does not reach.
pub(super) fn relent(db: &Client) -> Outcome {
    db.auth().grant(NAME, Permission::prefix(HOME, Access::ReadWrite)).wait()?;
    Ok(db.set_limits(HOME, PrefixLimits::default().keys(10_000).bytes(1 << 20)).wait()?)
}

/// Restricts the tenant for a moment, or changes other limits.
fn administer(me: &Actor) -> Outcome {
    let db = me.db();
    relent(&db)?;
    match me.random(0..6) {
        0 => db.auth().grant(NAME, Permission::prefix(HOME, Access::Read)).wait()?,
        1 | 2 => allow_no_key(&db)?,
        3 => return undo::load(me),
        _ => return Ok(undo::limit(me, ["a", "a/", "b/"])?),
    }
    me.sleep(millis(me.random(0..500)));
    relent(&db)
}

/// The name of the user and of its role.
const NAME: &str = "tenant";
