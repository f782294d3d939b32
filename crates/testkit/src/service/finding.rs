//! The report of a test that has failed.

use std::fmt;
use std::path::{Path, PathBuf};

use super::causes;
use super::plan::ServicePlan;
use super::shrink::Smallest;
use super::system::refusal;
use crate::sim::Sim;
use crate::timeline::Timeline;
use crate::violation::Violation;

/// Why a test of services has failed. Its text is the whole report.
#[derive(Clone)]
#[non_exhaustive]
pub struct Finding {
    /// What was found, and by which checker.
    pub violation: Violation,
    /// The seed; `None` if all seeds passed, but did not reach what they must.
    pub seed: Option<u64>,
    /// The smallest run that fails in this way. It is empty without a seed.
    pub timeline: Timeline,
    /// The folder with its plan and its timeline, if they were written.
    pub folder: Option<PathBuf>,
    text: String,
}

impl Finding {
    pub(super) fn of_all_seeds(name: &str, detail: String) -> Self {
        let text = format!("{name}: {detail}");
        let violation = Violation::new("not-reached", detail);
        Self { violation, seed: None, timeline: Timeline::default(), folder: None, text }
    }

    pub(super) fn of_run(sim: &Sim, full: &ServicePlan, smallest: Smallest) -> Self {
        let Smallest { plan, mut journal, runs } = smallest;
        let violation = journal.violation.take().expect("only a failure is reported");
        let timeline = *Box::new(causes::explain(journal, &violation.detail)).broken_by(&violation);
        let seed = plan.seed;
        let Violation { checker, detail, .. } = &violation;
        let mut lines = vec![
            format!("{}: {detail}", sim.name),
            format!("Found by `{checker}`. Run again with QUORATE_SEED={seed}"),
        ];
        lines.extend(refusal::hint(&violation).map(str::to_owned));
        if runs > 0 {
            let [from, to] = [full, &plan].map(|plan| plan.fault_count());
            lines.push(format!("Shrunk in {runs} runs from {from} faults to {to}."));
        }
        let mut folder = sim.export.as_ref().map(|it| it.join(format!("{}-seed-{seed}", sim.name)));
        match folder.as_ref().map(|it| (it.display(), export(it, &plan, &timeline))) {
            None => {
                lines.push("For all events and the small plan, add `.export(folder)`.".to_owned())
            }
            Some((path, Ok(()))) => {
                lines.push(format!("Run the small plan with QUORATE_PLAN={path}/plan.json"));
                lines.push(format!("All events: {path}/timeline.html and timeline.txt"));
            }
            Some((path, Err(error))) => {
                lines.push(format!("The export to {path} failed: {error}"));
                folder = None;
            }
        }
        if timeline.members > 0 {
            lines.push(format!("\n{}", timeline.to_report().trim_end()));
        }
        Self { violation, seed: Some(seed), timeline, folder, text: lines.join("\n") }
    }

    /// Returns `false`: the same run fails again.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: the result of a check is certain.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

fn export(folder: &Path, plan: &ServicePlan, timeline: &Timeline) -> std::io::Result<()> {
    std::fs::create_dir_all(folder)?;
    std::fs::write(folder.join("plan.json"), plan.to_json())?;
    std::fs::write(folder.join("timeline.txt"), timeline.to_full_text())?;
    std::fs::write(folder.join("timeline.html"), timeline.to_html())
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Finding {}
