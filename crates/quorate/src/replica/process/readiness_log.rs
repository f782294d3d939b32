//! Logs the readiness of a replica when it changes, and repeats a wait.

use std::time::Duration;

use quorate_supervisor::Readiness;
use quorate_types::Instant;
use tracing::{info, warn};

#[derive(Default)]
pub(super) struct ReadinessLog {
    logged: Option<(Readiness, Instant)>,
    waiting_since: Option<Instant>,
}

impl ReadinessLog {
    pub(super) fn note(&mut self, readiness: &Readiness, now: Instant) {
        let is_waiting = matches!(readiness, Readiness::Waiting(_));
        self.waiting_since = self.waiting_since.or(Some(now)).filter(|_| is_waiting);
        let is_due = match (&self.logged, self.waiting_since) {
            (_, Some(since)) if now < since + QUIET_TIME => false,
            (Some((logged, at)), Some(_)) => {
                now >= *at + if logged == readiness { REPETITION_INTERVAL } else { QUIET_TIME }
            }
            (logged, _) => logged.as_ref().is_none_or(|(logged, _)| logged != readiness),
        };
        if is_due {
            self.logged = Some((readiness.clone(), now));
            if is_waiting {
                warn!(target: TARGET, "the replica is {readiness}")
            } else {
                info!(target: TARGET, "the replica is {readiness}")
            }
        }
    }
}

/// That of the replica's other messages.
const TARGET: &str = "quorate::replica::process";

/// Shorter waits are a part of every start, and are not logged.
const QUIET_TIME: Duration = Duration::from_secs(3);
const REPETITION_INTERVAL: Duration = Duration::from_secs(60);
