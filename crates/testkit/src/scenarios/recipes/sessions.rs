//! Actors that keep sessions and ask whether they live.

use quorate::recipes::Session;
use quorate_types::Instant;

use super::{LongPauses, faults, goes_on};
use crate::actors::actor::{Actor, ActorError};
use crate::check;
use crate::plan::{FaultClass, Faults, Level};
use crate::sim::{Sim, millis, secs};

/// Actors keep sessions and ask every moment whether they live, while responses come late or not at
/// all. No session is said to live longer than its lease.
///
/// An actor that does more would wait for its own calls just when it should ask.
pub fn sessions() -> Sim {
    // A renewal that is served late, and then none that is served at all.
    let faults = faults().with(FaultClass::SlowReceivers, Level::High);
    let faults = faults.with(FaultClass::Partitions, Level::High);
    let sim = Sim::new("sessions").nodes(3..=5).run_for(secs(15)).faults(faults);
    sim.nemesis(LongPauses).actors(5, keep).check(check::leases())
}

fn keep(me: &Actor) -> Result<(), ActorError> {
    while !me.faults_over() {
        let seconds = if me.random(0..2) == 0 { 1 } else { 2 };
        let session = Session::start(&me.db(), secs(seconds)).wait()?;
        let end = me.now() + secs(me.random(1..10));
        while me.now() < end && goes_on(me, &session) {
            me.sleep(millis(me.random(5..100)));
        }
    }
    Ok(())
}

/// Deletions take several times as long as sessions live, and longer at some members than at
/// others. There are no faults, so no session may end.
#[doc(hidden)]
pub fn long_commands() -> Sim {
    let mut sim = Sim::new("long-commands").nodes(1..=5).run_for(secs(25)).faults(Faults::none());
    sim.script.deletion_time_max = Some(secs(3));
    sim.actors(5, hold).actors(1, delete).check(check::leases())
}

fn hold(me: &Actor) -> Result<(), ActorError> {
    // After that, the simulation takes members down to check the recovery.
    let is_running = || me.now() < Instant::ZERO + secs(24);
    if !is_running() {
        return Ok(());
    }
    let session = Session::start(&me.db(), secs(3)).wait()?;
    while is_running() {
        crate::ensure!(goes_on(me, &session), "a long command has ended {session:?}");
        me.sleep(millis(100));
    }
    Ok(())
}

/// Also revokes a lease behind the deletion, and renews it then. All that ends before the recovery.
fn delete(me: &Actor) -> Result<(), ActorError> {
    let db = me.db().with_timeout(secs(60));
    me.sleep(secs(5));
    let lease = db.lease(secs(60)).wait()?.id();
    for key in 0..4 {
        db.put(format!("many/{key}"), "").wait()?;
    }
    let deletion = db.delete_prefix("many/");
    me.sleep(millis(500));
    let revocation = db.lease_revoke(lease);
    me.sleep(millis(500));
    let renewal = db.lease_keep_alive_as_etcd(lease).wait()?;
    let revoked = revocation.wait()?;
    deletion.wait()?;
    crate::ensure!(renewal.ttl == 0, "{renewal:?} follows {revoked:?}");
    Ok(())
}
