//! A live run from beginning to end.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use quorate::monitoring::StoreHash;

use super::Live;
use super::cluster::LiveCluster;
use super::nemesis::{FaultSums, carry_out};
use super::scene::{LiveScene, LiveWorld};
use crate::actors::actor::Actor;
use crate::actors::record::{HistoryLog, RunHistory};
use crate::actors::script::{PartOutcome, Script, ScriptPart, play};
use crate::plan::Plan;
use crate::violation::Violation;

/// Runs a script on live members under the faults of a plan.
pub(crate) fn run_live(
    live: &Live,
    plan: &Plan,
    script: &Script,
) -> (Result<FaultSums, Violation>, RunHistory) {
    let folder = live.folder.as_ref().map(|folder| folder.join(format!("seed-{}", plan.seed)));
    let cluster = match LiveCluster::open(plan, folder.as_ref()) {
        Ok(cluster) => cluster,
        Err(error) => {
            let violation = Violation::new("open", error.to_string());
            return (Err(violation), RunHistory::default());
        }
    };
    let world = Arc::new(LiveWorld {
        cluster,
        notebook: Arc::new(HistoryLog::default()),
        begun: std::time::Instant::now(),
        healed: AtomicBool::new(false),
        over: AtomicBool::new(false),
    });
    let result = play_all(plan, script, &world);
    world.over.store(true, Ordering::Relaxed);
    let history = world.notebook.history();
    if result.is_ok()
        && let Some(folder) = folder
    {
        drop(world);
        // This only removes the data of a successful run.
        let _removed = std::fs::remove_dir_all(folder);
    }
    (result, history)
}

fn play_all(plan: &Plan, script: &Script, world: &Arc<LiveWorld>) -> Result<FaultSums, Violation> {
    let mut parts = script.parts(&world.notebook);
    let end = parts.pop().expect("the end is always there");
    let mut parts = parts.into_iter();
    let setup = parts.next().expect("the setup is always there");
    let actors: Vec<ScriptPart> = parts.collect();
    let count = actors.len();
    let (sender, ends) = mpsc::channel();
    let start = |number: usize, part: ScriptPart| {
        let actor = Actor::new(
            Arc::new(LiveScene { world: world.clone(), number }),
            world.notebook.clone(),
            number,
            plan.members,
            plan.seed,
        );
        let sender = sender.clone();
        let body = move || {
            let ended = play(&part, &actor);
            // Otherwise the members could still run when their folders are removed.
            drop(actor);
            // The receiver is gone once the run has failed.
            let _sent = sender.send((part.name, ended));
        };
        let name = crate::actors::cast::THREAD.to_owned();
        let thread = std::thread::Builder::new().name(name).spawn(body);
        thread.map_err(|error| Violation::new("threads", error.to_string()))
    };
    start(count, setup)?;
    await_ends(&ends, 1)?;
    world.cluster.begin_noise();
    for (number, part) in actors.into_iter().enumerate() {
        start(number, part)?;
    }
    let carried = carry_out(plan, world)?;
    world.healed.store(true, Ordering::Relaxed);
    await_ends(&ends, count)?;
    start(count + 1, end)?;
    await_ends(&ends, 1)?;
    compare(world)?;
    Ok(carried)
}

fn await_ends(ends: &mpsc::Receiver<(String, PartOutcome)>, count: usize) -> Result<(), Violation> {
    for _ in 0..count {
        let ended = ends.recv_timeout(FINISH_MAX).map_err(|_| {
            let detail = format!("some actors did not end within {FINISH_MAX:?} without faults");
            Violation::new("actors-finish", detail)
        })?;
        match ended {
            (_, PartOutcome::Well | PartOutcome::Unfinished) => {}
            (name, PartOutcome::ActorError(trouble)) => {
                let violation = Violation::new("user-check", format!("{name}: {trouble}"));
                return Err(violation.found_at(trouble.location()));
            }
            (name, PartOutcome::Panicked(text)) => {
                return Err(Violation::new("actor-panicked", format!("{name}: {text}")));
            }
        }
    }
    Ok(())
}

/// Checks that all members have the same history.
fn compare(world: &LiveWorld) -> Result<(), Violation> {
    let hash = |slot: usize| -> Result<StoreHash, Violation> {
        let failed = |why: String| Violation::new("convergence", format!("node {slot}: {why}"));
        let client = world.cluster.client(slot).ok_or_else(|| failed("is down".to_owned()))?;
        client.with_timeout(FINISH_MAX).hash(0).wait().map_err(|error| failed(error.to_string()))
    };
    for slot in 1..world.cluster.count() {
        let mut first = hash(0)?;
        let mut other = hash(slot)?;
        // Leases still expire, and sessions of the end check are revoked in the background.
        let begun = world.now();
        while other != first && world.now() - begun < FINISH_MAX {
            let again = hash(0)?;
            if again == first {
                break;
            }
            first = again;
            other = hash(slot)?;
        }
        Violation::unless(other == first, "convergence", || {
            format!("node 0 has {first:?}, node {slot} has {other:?}")
        })?;
    }
    Ok(())
}

/// Time limit for actors after everything is healed.
const FINISH_MAX: Duration = Duration::from_secs(60);
