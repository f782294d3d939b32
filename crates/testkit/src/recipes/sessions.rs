//! Actors that keep sessions and ask whether they live.

use quorate::recipes::Session;

use super::{LongPauses, faults, goes_on};
use crate::actors::actor::{Actor, ActorError};
use crate::check;
use crate::plan::{FaultClass, Level};
use crate::sim::{Sim, millis, secs};

/// Actors keep sessions and ask every moment whether they live, while answers come late or not at
/// all. No session is said to live longer than its lease.
///
/// An actor that does more would wait for its own calls just when it should ask.
pub fn sessions() -> Sim {
    // A renewal that is answered late, and then none that is answered at all.
    let faults = faults().with(FaultClass::SlowReceivers, Level::High);
    let faults = faults.with(FaultClass::Partitions, Level::High);
    let sim = Sim::new("sessions").nodes(3..=5).run_for(secs(15)).faults(faults);
    sim.nemesis(LongPauses).actors(5, keep).check(check::leases())
}

fn keep(me: &Actor) -> Result<(), ActorError> {
    while !me.faults_over() {
        let seconds = if me.random(0..2) == 0 { 1 } else { 2 };
        let session = Session::open(&me.db(), seconds).wait()?;
        let end = me.now() + secs(me.random(1..10));
        while me.now() < end && goes_on(me, &session) {
            me.sleep(millis(me.random(5..100)));
        }
    }
    Ok(())
}
