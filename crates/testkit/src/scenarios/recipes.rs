//! Simulations of the recipes of `quorate`: applications that use them in every way, under faults,
//! with a check of all guarantees.
//!
//! ```
//! quorate_testkit::recipes::locks().seeds(0..2).run();
//! ```

mod accounts;
mod caches;
mod deliveries;
mod elections;
mod giving_up;
mod grants;
mod half_way;
mod handles;
mod locks;
mod permissions;
mod queues;
mod reading;
mod semaphores;
mod services;
mod sessions;
#[cfg(feature = "scenarios")]
#[doc(hidden)]
pub mod steady;
#[cfg(feature = "scenarios")]
#[doc(hidden)]
pub mod together;
mod undo;

use std::time::Duration;

use quorate::Error;
use quorate::recipes::{RecipeError, Session};
use quorate_types::Instant;

use crate::actors::actor::{Actor, ActorError};
use crate::plan::{Fault, FaultClass, Faults, Target, TimedFault};
use crate::rng::Stream;
use crate::sim::{Nemesis, Shape, secs};

pub use accounts::transactions;
pub use caches::caches;
pub use deliveries::deliveries;
pub use elections::elections;
pub use giving_up::giving_up;
pub use grants::grants;
pub use half_way::half_way;
pub use locks::{locks, locks_without_fencing};
pub use permissions::permissions;
pub use queues::queues;
pub use reading::read_locks;
pub use semaphores::semaphores;
pub use services::services;
pub use sessions::{long_commands, sessions};
pub use undo::undo;

/// Opens a session with a time to live of two to four seconds.
fn open_session(me: &Actor) -> Result<Session, ActorError> {
    let db = me.db();
    let seconds = i64::try_from(me.random(2..5)).unwrap_or(2);
    Ok(Session::start(&db, Duration::from_secs(seconds.unsigned_abs())).wait()?)
}

/// Returns the result of a recipe; `None` if it failed in a way that faults can cause. A session
/// that is reported as lost must really be lost, or have lost a key to another actor.
fn forgive<T>(session: &Session, result: Result<T, Error>) -> Result<Option<T>, ActorError> {
    match result {
        Ok(given) => Ok(Some(given)),
        Err(Error::Recipe(RecipeError::SessionLost { .. })) => {
            let is_known = || session.lost().wait_timeout(KNOWN_MAX).is_some();
            let mark = || session.client().get(eviction_mark(session.lease())).wait();
            crate::ensure!(
                is_known() || mark()?.is_some() || is_known(),
                "a session is alive although it was reported as lost: {session:?}"
            );
            Ok(None)
        }
        Err(error) if error.is_retryable() || error.is_outcome_unknown() => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns the key that an actor attaches to the lease of another one when it deletes a key of it.
fn eviction_mark(lease: i64) -> String {
    format!("evicted/{lease}")
}

/// Does the same for calls without a result.
fn forgive_failure(session: &Session, result: Result<(), Error>) -> Result<(), ActorError> {
    forgive(session, result).map(|_| ())
}

/// Returns whether a session is alive by its own account. This is noted, to be compared with the
/// lease.
fn goes_on(me: &Actor, session: &Session) -> bool {
    let is_alive = !session.is_lost();
    if is_alive {
        me.note("alive", session.lease());
    }
    is_alive
}

/// Returns the usual faults, except different clock rates: a lease ends by the clock of the leader,
/// and its holder measures with its own clock.
fn faults() -> Faults {
    Faults::swarm().without(FaultClass::ClockRates)
}

/// Pauses processes for longer than their sessions live, with messages in flight.
struct LongPauses;

impl Nemesis for LongPauses {
    fn faults(&self, shape: &Shape, stream: &mut Stream) -> Vec<TimedFault> {
        let count = stream.below(4);
        let pause = |_| {
            let at = Instant::ZERO + stream.duration(Duration::ZERO, shape.duration);
            let target = Target::Member(stream.index(shape.nodes));
            let lasting = stream.duration(secs(3), secs(7));
            TimedFault { at, fault: Fault::Pause { target, lasting, frozen: false } }
        };
        (0..count).map(pause).collect()
    }
}

/// Time until a session knows of its end: at its next renewal, or without a response at the end of
/// its time to live.
const KNOWN_MAX: Duration = Duration::from_secs(6);
