//! The threads that run a script on simulated members.

use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate::Client;
use quorate_types::Instant;

use super::actor::{Actor, Scene, Space};
use super::backend::SimulatedMember;
use super::record::{Notebook, Recording};
use super::script::{Ended, Script, play};
use super::stage::Stage;

/// The actors of one run and the stage that they share.
pub(crate) struct Cast {
    pub(crate) stage: Arc<Stage>,
    pub(crate) kept_history: Option<quorate::simulation::KeptHistory>,
    /// The longest time that members take to delete one key, if it matters.
    pub(crate) deletion_time_max: Option<std::time::Duration>,
    pub(crate) audit: Option<super::script::Audit>,
    notebook: Arc<Notebook>,
    /// Names of the parts; the setup is the first, the end the last.
    names: Vec<String>,
    /// Node of each part.
    nodes: Vec<usize>,
    ended: Arc<Mutex<Vec<Option<Ended>>>>,
    threads: Vec<JoinHandle<()>>,
    /// Whether an actor never yielded: its thread is abandoned then.
    stuck: bool,
}

impl Cast {
    /// Starts the threads; each waits for its first turn.
    ///
    /// # Errors
    ///
    /// Returns an error if the operating system cannot create a thread.
    pub(crate) fn start(script: &Script, nodes: usize, seed: u64) -> std::io::Result<Self> {
        let notebook = Arc::new(Notebook::default());
        let parts = script.parts(&notebook);
        let stage = Arc::new(Stage::new(parts.len()));
        let ended = Arc::new(Mutex::new(parts.iter().map(|_| None).collect::<Vec<_>>()));
        let names = parts.iter().map(|part| part.name.clone()).collect();
        let actors = parts.len() - 2;
        // Actors have the first numbers; setup and end follow.
        let number_of = |place| match place {
            0 => actors,
            place if place > actors => actors + 1,
            place => place - 1,
        };
        let places = (0..parts.len()).map(|place| number_of(place) % nodes).collect();
        let threads = Vec::new();
        let kept_history = script.kept_history;
        let mut cast = Self {
            stage,
            kept_history,
            deletion_time_max: script.deletion_time_max,
            audit: script.audit,
            notebook,
            names,
            nodes: places,
            ended,
            threads,
            stuck: false,
        };
        for (place, part) in parts.into_iter().enumerate() {
            let number = number_of(place);
            let scene = SimulatedScene {
                stage: cast.stage.clone(),
                notebook: cast.notebook.clone(),
                place,
                number,
            };
            let stage = cast.stage.clone();
            let ended = cast.ended.clone();
            let notebook = cast.notebook.clone();
            #[cfg(feature = "mutants")]
            let inherited = quorate_types::mutants::inherit();
            let body = move || {
                #[cfg(feature = "mutants")]
                let _entered = inherited.map(|inherited| inherited.enter());
                let actor = Actor::new(Arc::new(scene), notebook, number, nodes, seed);
                let how = if stage.enter(place) { play(&part, &actor) } else { Ended::Unfinished };
                ended.lock().unwrap_or_else(PoisonError::into_inner)[place] = Some(how);
                stage.leave(place);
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
    pub(crate) fn end_place(&self) -> usize {
        self.names.len() - 1
    }

    pub(crate) fn name(&self, place: usize) -> &str {
        &self.names[place]
    }

    /// Returns the node with the process that runs a part.
    pub(crate) fn node(&self, place: usize) -> usize {
        self.nodes[place]
    }

    /// Returns how a part ended; `None` while it runs.
    pub(crate) fn ended(&self, place: usize) -> Option<Ended> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)[place].clone()
    }

    /// Returns the positions of the actors that have not ended.
    pub(crate) fn unfinished(&self) -> Vec<usize> {
        self.actors().filter(|place| self.stage.waiting(*place).is_some()).collect()
    }

    /// Records that a thread is blocked for ever.
    pub(crate) fn give_up(&mut self) {
        self.stuck = true;
    }

    /// Returns the notebook of the actors.
    pub(crate) fn notebook(&self) -> Arc<Notebook> {
        self.notebook.clone()
    }
}

impl Drop for Cast {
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

/// The simulated cluster from the point of view of one actor.
struct SimulatedScene {
    stage: Arc<Stage>,
    notebook: Arc<Notebook>,
    place: usize,
    number: usize,
}

impl Scene for SimulatedScene {
    fn client(&self, node: usize, timeout: Duration) -> Client {
        let (node, life) = loop {
            let host = self.stage.seen(|seen| seen.hosts.get(node).copied().unwrap_or(node));
            match self.stage.seen(|seen| seen.lives.get(host).copied().flatten()) {
                Some(life) => break (host, life),
                None => self.stage.sleep(self.place, DOWN_POLL_INTERVAL),
            }
        };
        let stage = self.stage.clone();
        let member = Arc::new(SimulatedMember::new(stage, node, life));
        let stage = self.stage.clone();
        let recording = Recording {
            backend: member.clone(),
            notebook: self.notebook.clone(),
            clock: Arc::new(move || stage.seen(|seen| seen.now)),
            actor: self.number,
            node,
        };
        Client::over(Arc::new(recording), member, timeout)
    }

    fn now(&self) -> Instant {
        self.stage.seen(|seen| seen.now)
    }

    fn sleep(&self, duration: Duration) {
        self.stage.sleep(self.place, duration);
    }

    fn space(&self) -> Space {
        self.stage.seen(|seen| seen.space)
    }

    fn faults_over(&self) -> bool {
        self.stage.seen(|seen| seen.healed)
    }

    fn block_on(&self, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) {
        self.stage.block_on(self.place, None, poll);
    }
}

/// Name of the actors' threads.
pub(crate) const THREAD: &str = "quorate-actor";

/// Interval at which an actor checks whether its node is running again.
const DOWN_POLL_INTERVAL: Duration = Duration::from_millis(10);
