//! The threads that run a script on simulated members.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate::Client;
use quorate_types::Instant;

use super::actor::{Actor, ActorEnv, QuotaUsage};
use super::backend::SimulatedMember;
use super::record::{HistoryLog, RecordingBackend};
use super::remote::{check_progress, connect};
use super::script::{PartOutcome, Script, ScriptPart, play};
use super::stage::ActorHub;

/// The actors of one run and the stage that they share.
pub(crate) struct ActorSet {
    pub(crate) stage: Arc<ActorHub>,
    pub(crate) kept_history: Option<quorate::simulation::KeptHistory>,
    /// The longest time that members take to delete one key, if it matters.
    pub(crate) deletion_time_max: Option<std::time::Duration>,
    pub(crate) audit: Option<super::script::AuditFn>,
    notebook: Arc<HistoryLog>,
    /// Names of the parts; the setup is the first, the end the last.
    names: Vec<String>,
    /// Node of each part.
    nodes: Vec<usize>,
    /// Whether each part uses a remote client.
    remote: Vec<bool>,
    ended: Arc<Mutex<Vec<Option<PartOutcome>>>>,
    threads: Vec<JoinHandle<()>>,
    /// Whether an actor never yielded: its thread is abandoned then.
    stuck: bool,
}

impl ActorSet {
    /// Starts the threads; each waits for its first turn.
    ///
    /// # Errors
    ///
    /// Returns an error if the operating system cannot create a thread.
    pub(crate) fn start(script: &Script, nodes: usize, seed: u64) -> std::io::Result<Self> {
        let notebook = Arc::new(HistoryLog::default());
        let parts = script.parts(&notebook);
        let stage = Arc::new(ActorHub::new(parts.len()));
        let ended = Arc::new(Mutex::new(parts.iter().map(|_| None).collect::<Vec<_>>()));
        let names = parts.iter().map(|part| part.name.clone()).collect();
        let actors = parts.len() - 2;
        // Actors have the first numbers; setup and end follow.
        let number_of = |slot| match slot {
            0 => actors,
            slot if slot > actors => actors + 1,
            slot => slot - 1,
        };
        let positions = (0..parts.len()).map(|slot| number_of(slot) % nodes).collect();
        let is_remote =
            |number| number < actors && script.remote.as_ref().is_some_and(|it| it(number));
        let remote = (0..parts.len()).map(|slot| is_remote(number_of(slot))).collect();
        let threads = Vec::new();
        let kept_history = script.kept_history;
        let mut cast = Self {
            stage,
            kept_history,
            deletion_time_max: script.deletion_time_max,
            audit: script.audit,
            notebook,
            names,
            nodes: positions,
            remote,
            ended,
            threads,
            stuck: false,
        };
        for (slot, part) in parts.into_iter().enumerate() {
            let number = number_of(slot);
            let is_remote = cast.remote[slot];
            let part = if is_remote { with_progress_check(part) } else { part };
            let scene = SimulatedScene {
                stage: cast.stage.clone(),
                notebook: cast.notebook.clone(),
                slot,
                number,
                remote: is_remote.then(|| (seed, OnceLock::new())),
            };
            let stage = cast.stage.clone();
            let ended = cast.ended.clone();
            let notebook = cast.notebook.clone();
            #[cfg(feature = "mutants")]
            let inherited = quorate_types::mutants::inherit();
            let body = move || {
                #[cfg(feature = "mutants")]
                let _entered = inherited.map(|inherited| inherited.enter());
                let _counted = quorate_runtime::time_slice::counted();
                let actor = Actor::new(Arc::new(scene), notebook, number, nodes, seed);
                let how =
                    if stage.enter(slot) { play(&part, &actor) } else { PartOutcome::Unfinished };
                // Its remote client ends within its turn.
                drop(actor);
                ended.lock().unwrap_or_else(PoisonError::into_inner)[slot] = Some(how);
                stage.leave(slot);
            };
            let thread = std::thread::Builder::new().name(THREAD.to_owned()).spawn(body)?;
            cast.threads.push(thread);
        }
        Ok(cast)
    }

    /// Returns the positions of the actors: after the setup and before the end.
    pub(crate) fn actors(&self) -> std::ops::Range<usize> {
        1..self.names.len() - 1
    }

    /// Returns the position of the check at the end.
    pub(crate) fn end_index(&self) -> usize {
        self.names.len() - 1
    }

    pub(crate) fn name(&self, slot: usize) -> &str {
        &self.names[slot]
    }

    /// Returns the node with the process that runs a part.
    pub(crate) fn node(&self, slot: usize) -> usize {
        self.nodes[slot]
    }

    pub(crate) fn is_remote(&self, slot: usize) -> bool {
        self.remote[slot]
    }

    /// Returns how a part ended; `None` while it runs.
    pub(crate) fn ended(&self, slot: usize) -> Option<PartOutcome> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)[slot].clone()
    }

    /// Returns the positions of the actors that have not ended.
    pub(crate) fn unfinished(&self) -> Vec<usize> {
        self.actors().filter(|slot| self.stage.waiting(*slot).is_some()).collect()
    }

    /// Records that a thread is blocked for ever.
    pub(crate) fn give_up(&mut self) {
        self.stuck = true;
    }

    /// Returns the notebook of the actors.
    pub(crate) fn notebook(&self) -> Arc<HistoryLog> {
        self.notebook.clone()
    }
}

impl Drop for ActorSet {
    fn drop(&mut self) {
        self.stage.end();
        if self.stuck {
            return;
        }
        for thread in self.threads.drain(..) {
            // Panics of actors were caught inside the thread.
            let _joined = thread.join();
        }
    }
}

fn with_progress_check(part: ScriptPart) -> ScriptPart {
    let body = part.body.clone();
    ScriptPart { body: Arc::new(move |me| body(me).and_then(|()| check_progress(me))), ..part }
}

/// The simulated cluster from the point of view of one actor.
struct SimulatedScene {
    stage: Arc<ActorHub>,
    notebook: Arc<HistoryLog>,
    slot: usize,
    number: usize,
    /// For a remote actor: the seed of the run, and its client once it has asked for one.
    remote: Option<(u64, OnceLock<Client>)>,
}

impl SimulatedScene {
    /// Returns the client of a member; waits until that runs.
    fn local_client(&self, node: usize, timeout: Duration) -> (usize, Client) {
        let (node, incarnation) = loop {
            let host = self.stage.seen(|seen| seen.hosts.get(node).copied().unwrap_or(node));
            match self.stage.seen(|seen| seen.incarnations.get(host).copied().flatten()) {
                Some(incarnation) => break (host, incarnation),
                None => self.stage.sleep(self.slot, DOWN_POLL_INTERVAL),
            }
        };
        let stage = self.stage.clone();
        let member = Arc::new(SimulatedMember::new(stage, node, incarnation));
        (node, Client::over(member.clone(), member, timeout))
    }
}

impl ActorEnv for SimulatedScene {
    fn client(&self, node: usize, timeout: Duration) -> Client {
        let (node, client) = match &self.remote {
            Some((seed, client)) => {
                (node, client.get_or_init(|| connect(&self.stage, self.slot, *seed)).clone())
            }
            None => self.local_client(node, timeout),
        };
        let stage = self.stage.clone();
        let recording = RecordingBackend {
            backend: client.backend().clone(),
            notebook: self.notebook.clone(),
            clock: Arc::new(move || stage.seen(|seen| seen.now)),
            actor: self.number,
            node,
        };
        Client::over(Arc::new(recording), client.runtime(), timeout)
    }

    fn now(&self) -> Instant {
        self.stage.seen(|seen| seen.now)
    }

    fn sleep(&self, duration: Duration) {
        self.stage.sleep(self.slot, duration);
    }

    fn space(&self) -> QuotaUsage {
        self.stage.seen(|seen| seen.space)
    }

    fn is_remote(&self) -> bool {
        self.remote.is_some()
    }

    fn faults_over(&self) -> bool {
        self.stage.seen(|seen| seen.healed)
    }

    fn block_on(&self, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) {
        self.stage.block_on(self.slot, None, poll);
    }
}

/// Name of the actors' threads.
pub(crate) const THREAD: &str = "quorate-actor";

/// Interval at which an actor checks whether its node is running again.
const DOWN_POLL_INTERVAL: Duration = Duration::from_millis(10);
