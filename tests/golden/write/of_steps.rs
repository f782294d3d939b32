//! Writes jobs that have stored steps: an abandoned one, two that sleep, and one with a result.

use std::assert_matches;
use std::path::Path;
use std::time::Duration;

use pollster::block_on;
use quorate::recipes::RecipeError;
use quorate::settings::Engine;
use quorate::{Client, Error, Node};
use tempfile::TempDir;

use super::folders::{copy, one_member};
use super::services::PARTS;
use super::{Outcome, steps, trim};

const LONG: Duration = Duration::from_secs(100 * 365 * 86_400);

pub(super) fn write(golden: &Path) -> Outcome {
    let live = TempDir::new()?;
    for part in PARTS {
        let node = Node::open(one_member(live.path()).remove(0).engine(Engine::Checkpoint))?;
        block_on(leave_jobs(&node.namespaced(part)))?;
        if part == PARTS[1] {
            copy(live.path(), golden);
        }
        node.close().wait()?;
    }
    trim(golden)
}

async fn leave_jobs(db: &Client) -> Outcome {
    let payments = steps::payments(db);
    let id = payments.enqueue(&"done".to_owned()).await?;
    db.put("id of done", id).await?;
    let job = payments.claim().await?;
    job.leave_result(&steps::charge(&job, "first").await?, LONG)?;
    job.acknowledge().await?;

    let sleeps = [(steps::reminders(db), LONG), (payments.clone(), Duration::from_secs(3))];
    for (jobs, duration) in sleeps {
        jobs.enqueue(&"asleep".to_owned()).await?;
        let job = jobs.claim().await?;
        steps::charge(&job, "first").await?;
        let slept = job.sleep("pause", duration).await;
        assert_matches!(slept, Err(Error::Recipe(RecipeError::Asleep { .. })));
    }

    payments.enqueue(&"abandoned".to_owned()).await?;
    let job = payments.claim().await?;
    assert_eq!(job.payload(), "abandoned");
    steps::charge(&job, "first").await?;
    Ok(())
}
