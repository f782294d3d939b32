//! The calls of a member to its stores on a recorded disk.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_storage::{Engine, LogStore, StorageError};

use super::disk::{Change, Failure, FileTree, Outage, RecordedFolder, folder_in_memory};
use super::process::{end_after, planned, say};
use super::stores::{StoreContent, open_any_engine, open_log};
use super::stream::{Member, Step};
use super::verdict::{FolderContent, judge};

/// Everything that both stores did from opening to closing.
pub(crate) struct StoreRun {
    pub(crate) disk: RecordedFolder,
    /// Content of the stores before.
    before: StoreContent,
    steps: Vec<Step>,
}

impl StoreRun {
    /// Runs the test `name` as a child that must call [`live`], in a folder with `start`, which are
    /// the stores with the content `before`.
    pub(crate) fn record(
        name: &str,
        seed: u64,
        start: &FileTree,
        before: &StoreContent,
        failure: Option<&Failure>,
    ) -> Self {
        let disk = RecordedFolder::run(name, &[("SEED", seed.to_string())], start, failure);
        disk.check_recording();
        Self { disk, before: before.clone(), steps: Member::steps(seed, before, STEPS) }
    }

    /// Returns what the stores were doing at each change.
    pub(crate) fn phases(&self) -> Vec<&'static str> {
        let is_created = self.before.log.state.incarnation > 0;
        let mut phase = if is_created { "opening" } else { "foundation" };
        let mut steps = self.steps.iter();
        let phase_at = |change: &Change| {
            match change {
                Change::Note(note) if note == "next" => {
                    phase = steps.next().map_or("closing", Step::name);
                }
                // The draft of the file that names the valid content.
                Change::Enter { entry, .. }
                    if phase == "restore" && entry.name.starts_with("CURRENT-GENERATION") =>
                {
                    phase = "switch";
                }
                _ => {}
            }
            phase
        };
        self.disk.recording.changes.iter().map(phase_at).collect()
    }

    /// Opens the folder after a power failure and compares it with the in-memory stores.
    pub(crate) fn judge(&self, outage: Outage) -> Result<FolderContent, String> {
        let folder = folder_in_memory();
        self.disk.recording.image(outage).write(folder.path()).expect("writable");
        self.judge_after(folder.path(), outage.after)
    }

    /// Does the same for the folder as the stores left it.
    pub(crate) fn judge_folder(&self) -> Result<FolderContent, String> {
        self.judge_after(&self.disk.folder(), self.disk.recording.changes.len())
    }

    fn judge_after(&self, folder: &Path, changes: usize) -> Result<FolderContent, String> {
        let notes = self.disk.recording.notes(changes);
        let done = notes.filter(|note| *note == "done").count();
        judge(folder, &self.before, &self.steps, done)
    }
}

/// Runs the child: opens the stores, makes the calls of a member and closes them. Ends at the first
/// failure.
pub(crate) fn live() {
    end_after(RUN_TIME_MAX);
    let seed = planned("SEED").parse().expect("a number");
    say("");
    let folder = PathBuf::from(planned("FOLDER"));
    match open_log(&folder, None).and_then(|log| Ok((log, open_any_engine(&folder)?))) {
        Err(error) => say(&format!("not opened {error:?}")),
        Ok((log, engine)) => {
            if let Err(error) = work(log, &*engine, seed) {
                say(&format!("failed {error:?}"));
            }
        }
    }
    say("end");
}

fn work(mut log: impl LogStore, engine: &dyn Engine, seed: u64) -> Result<(), StorageError> {
    let mut member = Member::new(seed, &StoreContent::of(&log, engine)?);
    for _ in 0..STEPS {
        let step = member.next();
        say("next");
        let result = step.run(&mut log, engine, &|| {});
        result.inspect_err(|_| try_again(&step, &mut log, engine))?;
        say("done");
    }
    say("next");
    Ok(())
}

/// Reports whether a store that failed refuses to do the same again.
pub(crate) fn try_again(step: &Step, log: &mut dyn LogStore, engine: &dyn Engine) {
    for _ in 0..5 {
        match (step.run(log, engine, &|| {}), step) {
            (Err(StorageError::Stopped { .. }), _) => say("refused"),
            // Collecting new content changes nothing, so it may fail repeatedly, or succeed.
            (Err(_), Step::Restore(_)) => say("refused"),
            (Ok(()), Step::Restore(_)) => say("restored"),
            (other, _) => say(&format!("accepted {other:?}")),
        }
    }
}

/// Number of calls in one run.
const STEPS: usize = 150;
const RUN_TIME_MAX: Duration = Duration::from_secs(60);
