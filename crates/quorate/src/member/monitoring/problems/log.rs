//! Logs the problems of a process that have lasted, and their end.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_client::monitoring::{ProblemKind, Severity};
use quorate_transport::events::defer;
use quorate_types::Instant;
use tracing::{Level, error, info, warn};

use super::Problem;
use crate::member::Member;

/// Runners log their own problems, because a worker has no member. A wait is logged with the
/// readiness, and a stop with its error.
#[derive(Default)]
pub(crate) struct ProblemLog {
    present: BTreeMap<ProblemKind, PresentProblem>,
    next_look: Instant,
}

struct PresentProblem {
    /// When it is logged next.
    due: Instant,
    is_logged: bool,
}

impl ProblemLog {
    /// Logs what is due. It asks for the `problems` once a second.
    pub(crate) fn look(
        &mut self,
        member: Option<&Member>,
        problems: impl FnOnce() -> Vec<Problem>,
        now: Instant,
    ) {
        if now < self.next_look {
            return;
        }
        self.next_look = now + LOOK_INTERVAL;
        let mut problems = problems();
        let is_waiting = problems.iter().any(|problem| matches!(problem, Problem::Waiting { .. }));
        problems.retain(|problem| match problem {
            Problem::Work(_) | Problem::Waiting { .. } | Problem::Stopped(_) => false,
            Problem::NoLeader => !is_waiting,
            _ => true,
        });
        let id = member.map(|member| member.member_id.to_string());
        self.present.retain(|kind, known| {
            let lasts = problems.iter().any(|problem| problem.kind() == *kind);
            if !lasts && known.is_logged {
                let (member, problem) = (id.clone(), kind.row().name);
                defer(Level::INFO, move || info!(member, problem, "the problem has ended"));
            }
            lasts
        });
        for kind in ProblemKind::ALL {
            let of_kind = Vec::from_iter(problems.iter().filter(|one| one.kind() == *kind));
            if of_kind.is_empty() {
                continue;
            }
            let new = PresentProblem { due: now + kind.row().after, is_logged: false };
            let known = self.present.entry(*kind).or_insert(new);
            if now >= known.due {
                *known = PresentProblem { due: now + REPETITION_INTERVAL, is_logged: true };
                of_kind.into_iter().for_each(|problem| log(problem, member));
            }
        }
    }
}

fn log(found: &Problem, member: Option<&Member>) {
    let text = member.map_or_else(|| found.to_string(), |member| member.with_names(found));
    let detail = member.and_then(|member| member.detail_of(found));
    let member = member.map(|member| member.member_id.to_string());
    let problem = found.name();
    match found.severity() {
        Severity::Critical => {
            defer(Level::ERROR, move || error!(member, problem, detail, "{text}"))
        }
        Severity::Warning => defer(Level::WARN, move || warn!(member, problem, detail, "{text}")),
        _ => defer(Level::INFO, move || info!(member, problem, detail, "{text}")),
    }
}

impl Member {
    /// Returns a text with the name of each member before its id.
    pub(crate) fn with_names(&self, text: &dyn std::fmt::Display) -> String {
        let mut text = text.to_string();
        let Ok(members) = self.reader().map(|reader| reader.members()) else { return text };
        for member in members.list().filter(|member| !member.name.is_empty()) {
            let id = format!("{:016x}", member.id);
            text = text.replace(&format!(" {id}"), &format!(" {} ({id})", member.name));
        }
        text
    }

    /// Returns what else this member knows about the cause of a problem.
    fn detail_of(&self, problem: &Problem) -> Option<String> {
        match problem.kind() {
            ProblemKind::NoLeader | ProblemKind::VoterMissing => {
                let error = self.tcp.as_ref()?.stats().last_error?;
                Some(self.with_names(&format_args!("the last error of a connection: {error}")))
            }
            ProblemKind::DiskFull => {
                let fullest = self.room.measured.lock().fullest.unwrap_or(self.member_id);
                Some(self.with_names(&format_args!("it is the disk of {fullest}")))
            }
            _ => None,
        }
    }
}

const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// A person who reads only the end of the log still finds it.
const REPETITION_INTERVAL: Duration = Duration::from_mins(10);
