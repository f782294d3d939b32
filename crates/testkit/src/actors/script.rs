//! Scripts: the code of a test, and its execution on actor threads.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use quorate_runtime::threads::RunOver;

use super::actor::{Actor, ActorError};
use super::record::{HistoryLog, RunHistory};
use crate::oracle::facts::Facts;
use quorate::Client;

/// Application code that runs as an actor.
pub(crate) type ActorBody = Arc<dyn Fn(&Actor) -> Result<(), ActorError> + Send + Sync>;

/// Code that checks the result at the end, with a client of the healed cluster.
pub(crate) type EndBody = Arc<dyn Fn(&RunHistory, &Client) -> Result<(), ActorError> + Send + Sync>;

/// Code that compares the notes of the actors with what has really happened.
pub(crate) type AuditFn = fn(&RunHistory, &Facts<'_>) -> Result<(), ActorError>;

/// The parts of a run, in order: first the setup alone, then all actors, then the end alone.
#[derive(Clone, Default)]
pub(crate) struct Script {
    pub(crate) setup: Option<ActorBody>,
    pub(crate) actors: Vec<ActorBody>,
    pub(crate) end: Option<EndBody>,
    /// The history that the members keep; `None` if they note no times.
    pub(crate) kept_history: Option<quorate::simulation::KeptHistory>,
    /// The longest time that members take to delete one key, if it matters.
    pub(crate) deletion_time_max: Option<std::time::Duration>,
    /// Runs in place of `end`, as an actor.
    pub(crate) trials: Option<ActorBody>,
    /// A script with an audit also runs under a quota and with membership changes.
    pub(crate) audit: Option<AuditFn>,
    /// Selects the actors that use a remote client, by their numbers.
    pub(crate) remote: Option<Arc<dyn Fn(usize) -> bool + Send + Sync>>,
}

/// A part of a script, and whether it restarts after it ended because of a fault.
#[derive(Clone)]
pub(crate) struct ScriptPart {
    pub(crate) body: ActorBody,
    pub(crate) begins_anew: bool,
    pub(crate) name: String,
}

impl Script {
    /// Returns all parts: the setup first, the end last, both always present.
    pub(crate) fn parts(&self, notebook: &Arc<HistoryLog>) -> Vec<ScriptPart> {
        let nothing: ActorBody = Arc::new(|_| Ok(()));
        let setup = self.setup.clone().unwrap_or(nothing);
        let end = self.end.clone();
        let notebook = notebook.clone();
        let end: ActorBody = Arc::new(move |actor| match &end {
            Some(end) => end(&notebook.history(), &actor.db()),
            None => Ok(()),
        });
        let end = self.trials.clone().unwrap_or(end);
        let alone =
            |body, name: &str| ScriptPart { body, begins_anew: false, name: name.to_owned() };
        let mut parts = vec![alone(setup, "setup")];
        parts.extend(self.actors.iter().enumerate().map(|(number, body)| ScriptPart {
            body: body.clone(),
            begins_anew: true,
            name: format!("actor {number}"),
        }));
        parts.push(alone(end, "end check"));
        parts
    }
}

/// Outcome of a part.
#[derive(Clone, Debug)]
pub(crate) enum PartOutcome {
    Well,
    ActorError(ActorError),
    Panicked(String),
    /// The run ended first.
    Unfinished,
}

/// Runs a part to its end.
pub(crate) fn play(part: &ScriptPart, actor: &Actor) -> PartOutcome {
    let mut late_losses = 0;
    loop {
        let played = catch_unwind(AssertUnwindSafe(|| {
            let begun = actor.now();
            let is_late = actor.faults_over();
            let result = (part.body)(actor);
            let is_loss = result.as_ref().is_err_and(|error| actor.is_loss(error, begun));
            late_losses += u32::from(is_loss && is_late);
            let is_fault = result.as_ref().is_err_and(ActorError::is_fault)
                || (is_loss && late_losses <= LATE_LOSSES_MAX);
            if part.begins_anew && is_fault {
                actor.sleep(PAUSE_BEFORE_ANEW);
                return None;
            }
            Some(result)
        }));
        match played {
            Ok(None) => {}
            Ok(Some(Ok(()))) => return PartOutcome::Well,
            Ok(Some(Err(trouble))) => return PartOutcome::ActorError(trouble),
            Err(payload) if payload.is::<RunOver>() => return PartOutcome::Unfinished,
            Err(payload) => {
                return PartOutcome::Panicked(crate::panics::text_of(&*payload).to_owned());
            }
        }
    }
}

/// Delay before a part restarts, similar to that of a supervisor.
const PAUSE_BEFORE_ANEW: Duration = Duration::from_millis(100);

/// Restarts for a lost lease that an actor gets after the faults: leases of that time may still
/// end, but an actor that loses one again and again has a bug.
const LATE_LOSSES_MAX: u32 = 3;
