//! The findings that come straight from the table of problems: those of this process, and those
//! that the members report of theirs.

use std::collections::BTreeMap;

use quorate::api::AlarmType;
use quorate::monitoring::{Problem, ProblemKind, ReportedProblem, Severity};

use super::findings::{Finding, listed, sentence};
use super::{ClusterView, MemberView};

/// The processes that have a problem.
struct Witnesses {
    /// As the first of them describes it.
    problem: ReportedProblem,
    /// The names of those that are members.
    names: Vec<String>,
}

impl ClusterView {
    /// Returns one finding for each problem, however many processes have it. Those of runners name
    /// keys, and the causes at other members may name paths, so both need `shows_work`.
    pub(super) fn reported(&self, own: &[Problem], shows_work: bool) -> Vec<Finding> {
        let without_alarms = own.iter().filter(|problem| !matches!(problem, Problem::Alarm(_)));
        let of_process = without_alarms.map(|problem| (ReportedProblem::from(problem), None));
        let of_members = self.members.iter().flat_map(|member| {
            let problems = member.profile().into_iter().flat_map(|profile| &profile.problems);
            problems.map(move |problem| (problem.clone(), Some(member)))
        });
        let mut all: BTreeMap<(String, String), Witnesses> = BTreeMap::new();
        for (mut problem, member) in of_process.chain(of_members) {
            let kind = ProblemKind::named(&problem.name);
            let is_secret = !shows_work && may_name_keys(kind);
            if kind.is_some_and(|kind| has_own_finding(kind, own)) || is_secret {
                continue;
            }
            if let Some(kind) = kind.filter(|_| member.is_some() && !shows_work) {
                problem.cause = kind.row().meaning.to_owned();
            }
            let subject = (problem.name.clone(), problem.subject.clone());
            let witnesses = all.entry(subject).or_insert(Witnesses { problem, names: Vec::new() });
            witnesses.names.extend(member.map(MemberView::name));
        }
        all.into_values().map(Witnesses::into_finding).collect()
    }
}

impl Witnesses {
    fn into_finding(self) -> Finding {
        let Self { problem: ReportedProblem { name, cause, remedy, .. }, mut names } = self;
        let is_severe = ProblemKind::named(&name).is_some_and(is_severe);
        names.dedup();
        let text = match names.is_empty() {
            true => format!("{cause} ({name})"),
            false => format!("{cause} ({name} at {})", listed(names.into_iter())),
        };
        let advice = if remedy.is_empty() { remedy } else { sentence(&remedy) };
        Finding::new(is_severe, text, advice)
    }
}

/// Returns whether `findings` joins such problems with what else it knows of the members.
fn has_own_finding(kind: ProblemKind, own: &[Problem]) -> bool {
    use ProblemKind as Kind;
    if kind == Kind::StoreFull {
        let no_space = i32::from(AlarmType::NoSpace);
        return own.iter().any(|it| matches!(it, Problem::Alarm(alarm) if alarm.alarm == no_space));
    }
    if matches!(kind, Kind::HistoryGrows | Kind::Damaged | Kind::NeedsBackup) {
        // It knows these only of this process.
        return own.iter().any(|problem| problem.kind() == kind);
    }
    matches!(
        kind,
        Kind::NoLeader
            | Kind::VoterMissing
            | Kind::VoterReplaced
            | Kind::NeedsOrder
            | Kind::CannotReach
            | Kind::CannotStart
            | Kind::AwaitsArchive
            | Kind::Joining
            | Kind::DiskFull
            | Kind::DiskStuck
            | Kind::NoRoomForSnapshot
    )
}

/// Returns whether `quorate status` fails: requests do, or writes may get lost.
fn is_severe(kind: ProblemKind) -> bool {
    let may_lose_writes = matches!(kind, ProblemKind::ArchiveBehind | ProblemKind::OtherCluster);
    may_lose_writes || kind.row().severity == Severity::Critical
}

/// A problem of a later release may.
fn may_name_keys(kind: Option<ProblemKind>) -> bool {
    kind.is_none_or(ProblemKind::is_of_work)
}
