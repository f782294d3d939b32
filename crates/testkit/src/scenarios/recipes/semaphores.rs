//! Actors that share the permits of a semaphore.

use quorate::recipes::RecipeError;
use quorate::recipes::{Semaphore, Session};
use quorate::{Error, Range, Txn, delete, put};

use super::{faults, forgive, forgive_failure, goes_on, open_session};
use crate::actors::actor::{Actor, ActorError};
use crate::sim::{Sim, millis, secs};
use crate::{check, ensure};

/// Returns a simulation in which actors acquire permits. Each holder creates a key together with
/// its permit, and there must never be more of these keys than permits: this holds exactly, however
/// late an actor learns about a lost permit.
pub fn semaphores() -> Sim {
    let sim = Sim::new("semaphores").nodes(1..=5).run_for(secs(12)).faults(faults());
    let sim = sim.actors(5, |me| {
        while !me.faults_over() {
            let session = open_session(me)?;
            while !me.faults_over() && pass(me, &session)? {}
        }
        Ok(())
    });
    sim.check(check::leases())
}

/// Holds a permit once, if it is granted; returns whether the session can still be used.
fn pass(me: &Actor, session: &Session) -> Result<bool, ActorError> {
    let semaphore = Semaphore::new(session, "semaphore", PERMITS);
    let acquired = match me.random(0..3) {
        0 => semaphore.try_acquire().wait(),
        1 => semaphore.acquire_timeout(millis(me.random(0..2000))).wait(),
        _ => semaphore.acquire().wait().map(Some),
    };
    let Some(Some(guard)) = forgive(session, acquired)? else {
        me.sleep(millis(50));
        return Ok(goes_on(me, session));
    };
    let db = session.client();
    let key = format!("{HOLDING}{}", guard.token());
    let enter = db.txn().fenced(&guard).then(put(key.clone(), "").lease(session.lease()));
    if !commit(me, session, enter)? {
        return Ok(false);
    }
    me.sleep(millis(me.random(0..300)));
    if let Some(holding) = forgive(session, db.range(Range::prefix(HOLDING).count_only()).wait())? {
        ensure!(
            holding.count <= i64::from(PERMITS),
            "there are {} holders of {PERMITS} permits",
            holding.count
        );
        me.note("held", holding.count);
    }
    if !commit(me, session, db.txn().then(delete(key)))? {
        return Ok(false);
    }
    forgive_failure(session, guard.unlock().wait())?;
    Ok(goes_on(me, session))
}

/// Returns whether a transaction was applied. If that is unknown, the session is closed first, so
/// that key and permit are deleted together.
fn commit(me: &Actor, session: &Session, txn: Txn) -> Result<bool, ActorError> {
    let error = match txn.commit().wait() {
        Ok(_) => return Ok(true),
        Err(quorate::Error::Recipe(RecipeError::RequirementFailed { .. })) => {
            ensure!(session.is_lost(), "the loss of a permit was not reported");
            return Ok(false);
        }
        Err(error) => error,
    };
    while !session.is_lost() {
        match session.client().lease_revoke(session.lease()).wait() {
            Ok(_) | Err(Error::Refused(_) | Error::Stopped(_)) => break,
            Err(_) => me.sleep(millis(100)),
        }
    }
    forgive_failure(session, Err(error)).map(|()| false)
}

const PERMITS: u32 = 2;

/// Prefix of the keys of permit holders.
const HOLDING: &str = "holding/";
