//! Checks whether a folder has a content that the in-memory stores permit after the same calls.

use std::path::Path;

use super::stores::{StoreContent, Survival, explain_content, explain_log, read_folder};
use super::stream::{Step, applied_in};

/// The content of a folder.
pub(crate) struct FolderContent {
    pub(crate) held: StoreContent,
    pub(crate) log: Survival,
    pub(crate) engine: Survival,
}

/// Opens the folder and compares its content with what the in-memory stores permit after a crash:
/// their content was `before`, `done` of `steps` returned, and the next one may have begun. Returns
/// a description if it does not match.
pub(crate) fn judge(
    folder: &Path,
    before: &StoreContent,
    steps: &[Step],
    done: usize,
) -> Result<FolderContent, String> {
    let held = read_folder(folder).map_err(|error| format!("after {done} calls {error:?}"))?;
    let log = explain_log(&before.log, steps, done, &held.log);
    let engine = explain_content(&before.content, steps, done, &held.content);
    let start = held.log.state.start;
    let applied = applied_in(&held.content);
    let (Some(log), Some(engine)) = (log, engine) else {
        let next = steps.get(done).map_or("closing", Step::name);
        return Err(format!(
            "after {done} calls, then {next}, the log ({log:?}) holds {:?} and the engine \
             ({engine:?}) is at {applied:?}, which no crash of the in-memory stores explains",
            held.log.state
        ));
    };
    if start.index > applied.index {
        return Err(format!("entries up to {start} are gone, applied are those up to {applied}"));
    }
    Ok(FolderContent { held, log, engine })
}

/// How often data was at risk, and how often it survived.
#[derive(Default)]
pub(crate) struct SurvivalCounts {
    whole: usize,
    part: usize,
    nothing: usize,
}

impl SurvivalCounts {
    pub(crate) fn count(&mut self, survival: Survival) {
        match survival {
            Survival { at_risk: 0, .. } => {}
            Survival { at_risk, kept } if kept == at_risk => self.whole += 1,
            Survival { kept: 0, .. } => self.nothing += 1,
            Survival { .. } => self.part += 1,
        }
    }

    pub(crate) fn text(&self) -> String {
        format!("kept {} times, in part {}, lost {}", self.whole, self.part, self.nothing)
    }
}
