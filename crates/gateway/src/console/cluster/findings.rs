//! What is wrong with the cluster and what helps: one finding for each cause, with names for ids.

#[cfg(test)]
mod tests;

use quorate::api::AlarmType;
use quorate::monitoring::{InquiryResult, Problem};
use serde::Serialize;

use super::{ClusterView, Handicap, MemberView};
use crate::console::repairs::Alarm;
use crate::console::wire;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Finding {
    /// Whether requests fail.
    is_severe: bool,
    text: String,
    advice: String,
    /// Whether a compaction may help.
    lacks_space: bool,
    /// The alarm to clear afterwards.
    alarm: Option<Alarm>,
}

/// The size of this member's store, and its quota; 0 for none.
#[derive(Clone, Copy)]
pub(super) struct Space {
    pub(super) size: u64,
    pub(super) quota: u64,
}

impl Finding {
    pub(super) fn new(is_severe: bool, text: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            is_severe,
            text: text.into(),
            advice: advice.into(),
            lacks_space: false,
            alarm: None,
        }
    }
}

impl ClusterView {
    /// Returns the fault tolerance, or why there is no quorum.
    pub(super) fn verdict(&self) -> Finding {
        let Some(tolerance) = self.tolerance() else { return self.lost_quorum() };
        let quorum = self.quorum();
        let working = self.working_count();
        let text = match tolerance {
            _ if working < quorum => "too few voters can store writes".to_owned(),
            0 => "no further voter can fail".to_owned(),
            1 => "1 more voter can fail".to_owned(),
            _ => format!("{tolerance} more voters can fail"),
        };
        let voters = self.voters().count();
        let advice = match voters {
            1 => "There is one voter. Three would tolerate a failure.".to_owned(),
            _ => format!("Working voters: {working} of {voters}. A quorum is {quorum}."),
        };
        Finding::new(working < quorum, text, advice)
    }

    fn lost_quorum(&self) -> Finding {
        let leader_of = |member: &MemberView| self.member(member.profile()?.leader);
        let leader = self.voters().filter_map(leader_of).find(|_| self.leader.is_none());
        if let Some(leader) = leader {
            let text = format!("this member does not hear the leader, {}", leader.name());
            return Finding::new(true, text, "Check its network, or use another member.");
        }
        let voters = self.voters().count();
        let silent: Vec<&MemberView> = self.voters().filter(|it| !it.responds()).collect();
        let needed = self.quorum().saturating_sub(voters - silent.len());
        let is_unknown = silent.iter().any(|it| it.inquiry == InquiryResult::Unsupported);
        if voters == 0 || is_unknown {
            let advice = "Start the members that are down, and check the network between them.";
            return Finding::new(true, "no leader is known", advice);
        }
        if needed == 0 {
            let advice = "An election takes a few seconds. If this lasts, check the network \
                          between the voters, their disks and their logs.";
            return Finding::new(true, "no leader is known, although a quorum responds", advice);
        }
        let names = listed(silent.iter().map(|it| it.name()));
        let (verb, which) = match silent.len() {
            1 => ("does", "it".to_owned()),
            _ => ("do", format!("{needed} of them")),
        };
        let way_out = match self.outlook_of(Some(self.own)) {
            Some(outlook) => {
                outlook.waiting.iter().map(|cause| format!(" The replica says: {cause}.")).collect()
            }
            None => FORCE.to_owned(),
        };
        let advice = format!(
            "Writes and linearizable reads fail. Bring {which} back with the data, or repair the \
             network; nothing is lost then.{way_out}"
        );
        Finding::new(true, format!("there is no quorum: {names} {verb} not respond"), advice)
    }

    /// Returns what the verdict does not say, the severe findings first.
    pub(super) fn findings(
        &self,
        problems: &[Problem],
        space: Space,
        shows_work: bool,
    ) -> Vec<Finding> {
        let mut findings = Vec::new();
        findings.extend(self.damage(problems));
        let disk = self.full_disk(problems);
        let space = self.lack_of_space(problems, space);
        findings.extend(space.filter(|it| it.is_severe || disk.is_none()));
        findings.extend(disk);
        if self.tolerance().is_some() {
            let waiting = self.outlook_of(Some(self.own)).and_then(|it| it.waiting.as_ref());
            let text = "this replica does not serve";
            findings.extend(waiting.map(|cause| Finding::new(true, text, sentence(cause))));
            let silent = self.members.iter().filter(|it| !self.is_alive(it));
            findings.extend(silent.filter_map(|member| self.silence(member, problems)));
            let alive = self.members.iter().filter(|it| self.is_alive(it));
            findings.extend(alive.filter_map(|member| self.handicap(member, problems)));
        }
        findings.extend(self.reported(problems, shows_work));
        for finding in &mut findings {
            for member in &self.members {
                let id = wire::id(member.health.member.id);
                finding.text = finding.text.replace(&id, &member.name());
            }
        }
        findings.sort_by_key(|finding| !finding.is_severe);
        findings
    }

    /// Names the members whose disks are full.
    fn full_disk(&self, problems: &[Problem]) -> Option<Finding> {
        let full = self.members.iter().filter(|it| it.handicap() == Some(Handicap::Full));
        let names = listed(full.map(MemberView::name));
        let refuses = problems.iter().any(|it| matches!(it, Problem::DiskFull));
        let mut text = match names.as_str() {
            "" if !refuses => return None,
            "" => "a member's disk is full".to_owned(),
            names => format!("the disk is full at {names}"),
        };
        text += if refuses { ", so this member refuses writes" } else { "" };
        let advice = "Free space there, or enlarge the disk. If the store fills it, delete keys, \
                      and keep less history.";
        Some(Finding { lacks_space: true, ..Finding::new(refuses, text, advice) })
    }

    /// Joins the alarms about the quota, its use, and a large history.
    fn lack_of_space(&self, problems: &[Problem], space: Space) -> Option<Finding> {
        let alarmed = self.alarmed(problems, AlarmType::NoSpace);
        let alarm = (!alarmed.is_empty()).then_some(Alarm::NoSpace);
        let history = problems.iter().find_map(|problem| match problem {
            Problem::HistoryGrows { percent } => Some(format!("{percent} % of it is history. ")),
            _ => None,
        });
        let used = space.size.saturating_mul(100).checked_div(space.quota);
        let text = match alarm {
            Some(_) => &format!("the quota was reached at {alarmed}, so writes are refused"),
            None if used > Some(QUOTA_USED_PERCENT_MAX) || history.is_some() => {
                "space is running out"
            }
            None => return None,
        };
        let lacks_space = history.is_some() || used.is_none_or(|percent| percent >= 50);
        let mut advice: String =
            used.iter().map(|it| format!("This member uses {it} % of its quota. ")).collect();
        advice.extend(history);
        let is_of_replicas = self.outlook_of(self.leader).is_some();
        advice += match alarm {
            Some(_) if is_of_replicas => {
                "Delete keys, or give the store more room. The alarm then ends by itself."
            }
            Some(_) if !lacks_space => "There is room again, so clear the alarm.",
            Some(_) => "Delete keys and compact, or raise the quota. Then clear the alarm.",
            None => "Delete keys and compact, or give the store more room.",
        };
        Some(Finding { lacks_space, alarm, ..Finding::new(alarm.is_some(), text, advice) })
    }

    /// Joins the damage of this member with the alarms about damage.
    fn damage(&self, problems: &[Problem]) -> Option<Finding> {
        let alarmed = self.alarmed(problems, AlarmType::Corrupt);
        let mut causes = Vec::new();
        let mut advice = "Replace such a member by one with an empty data folder.";
        for problem in problems {
            advice = match problem {
                Problem::Damage(cause) if cause.is_retryable() => {
                    "Check the disk. The repair needs another member that is running and intact."
                }
                Problem::Damage(_) | Problem::NeedsBackup { .. } => {
                    "Check the disk. Restore the newest backup into an empty folder."
                }
                _ => continue,
            };
            causes.push(problem.cause_text());
        }
        let alarm = (!alarmed.is_empty()).then_some(Alarm::Corrupt);
        let refusal = format!("the data of {alarmed} are damaged or differ, so writes are refused");
        causes.extend(alarm.map(|_| refusal));
        let then = if alarm.is_some() { " Then clear the alarm." } else { "" };
        let finding = Finding::new(true, causes.join("; "), [advice, then].concat());
        (!causes.is_empty()).then_some(Finding { alarm, ..finding })
    }

    /// Returns why a member that runs does not work, unless another finding says so.
    fn handicap(&self, member: &MemberView, problems: &[Problem]) -> Option<Finding> {
        let name = member.name();
        let is_own = member.health.member.id == self.own;
        let has_alarm = member.health.alarms.contains(&AlarmType::Corrupt);
        let is_said = is_own && problems.iter().any(|it| matches!(it, Problem::Behind { .. }));
        let text = match member.handicap()? {
            Handicap::Stuck => format!("the disk of {name} is stuck"),
            Handicap::Damaged if !is_own && !has_alarm => format!("the data of {name} are damaged"),
            Handicap::Behind if !is_said => format!("member {name} is catching up"),
            _ => return None,
        };
        Some(Finding::new(false, text, "If this lasts, check its disk and read its log."))
    }

    /// Joins the silence of a member with what the cluster will do about it.
    fn silence(&self, member: &MemberView, problems: &[Problem]) -> Option<Finding> {
        let id = member.health.member.id;
        let name = member.name();
        let mut text = format!("member {name} does not respond");
        let mut advice = "Start it, or check its machine and the network. If its data are lost, \
                          remove it and add a new member.";
        if member.responds() {
            text = format!("member {name} runs, but the leader does not hear it");
            advice = "Check its network, its disk and its log.";
        } else if member.health.member.data_id == 0 {
            text = format!("member {name} has not started yet");
            advice = "Start it so that it joins this cluster, or remove it.";
        }
        for problem in problems {
            match problem {
                Problem::MemberLostData { member } if member.get() == id => return None,
                Problem::MemberDown { member, .. } if member.get() == id => {
                    text = problem.cause_text();
                    advice = "Once it is replaced, it cannot return with its data.";
                }
                _ => {}
            }
        }
        let Some(outlook) = self.outlook_of(self.leader) else {
            return Some(Finding::new(false, text, advice));
        };
        let plan = outlook.plans.iter().find(|plan| plan.member == id);
        Some(Finding::new(false, text, plan.map(|plan| sentence(&plan.text)).unwrap_or_default()))
    }

    /// Returns the names of the members that have an alarm; empty if there is none.
    fn alarmed(&self, problems: &[Problem], kind: AlarmType) -> String {
        listed(problems.iter().filter_map(|problem| match problem {
            Problem::Alarm(alarm) if alarm.alarm == i32::from(kind) => {
                let member = self.member(alarm.member_id);
                Some(member.map_or("a former or unknown member".to_owned(), MemberView::name))
            }
            _ => None,
        }))
    }
}

/// Returns "a, b and c".
pub(super) fn listed(names: impl Iterator<Item = String>) -> String {
    let mut names: Vec<String> = names.collect();
    let last = names.pop().unwrap_or_default();
    if names.is_empty() { last } else { format!("{} and {last}", names.join(", ")) }
}

pub(super) fn sentence(message: &str) -> String {
    let mut letters = message.chars();
    let first = letters.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(letters).chain(['.']).collect()
}

const FORCE: &str = " Only if those data are gone for good: stop the remaining members, find the \
    newest folder with `quorate compare`, and run `quorate force-new-cluster` on it. That may \
    lose the last writes.";

/// Above this share of the quota, an operator should act.
const QUOTA_USED_PERCENT_MAX: u64 = 80;
