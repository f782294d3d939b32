//! The state machine of the tests: a list of commands, some of which change the members.

use std::sync::Arc;

use bytes::Bytes;
use quorate_raft_node::{Origin, RemovedPeer, TargetMember, TargetMembership};
use quorate_types::{CommandId, CommittedEntry, DataId, LogIndex, LogPosition, MemberId};

/// All applied commands.
///
/// Two commands have a meaning. `members 1 2 | 3` sets the voters and learners. `folder 1 7 1 101`
/// records that member 1 has data folder 7 and is in incarnation 1 with boot id 101.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct State {
    pub(crate) position: LogPosition,
    pub(crate) applied: Vec<(CommandId, String)>,
    pub(crate) membership: Bytes,
}

impl State {
    pub(crate) fn apply(
        &mut self,
        entry: CommittedEntry,
        responses: &mut Vec<(CommandId, String)>,
    ) {
        for command in entry.commands {
            if self.applied.iter().all(|(id, _)| *id != command.id) {
                let text = String::from_utf8_lossy(&command.payload).into_owned();
                self.applied.push((command.id, text.clone()));
                responses.push((command.id, text));
            }
        }
        self.membership = entry.membership.unwrap_or(std::mem::take(&mut self.membership));
        self.position = entry.position;
    }

    pub(crate) fn has_applied(&self, id: CommandId) -> bool {
        self.applied.iter().any(|(applied, _)| *applied == id)
    }

    /// Returns the recorded members.
    pub(crate) fn target_membership(&self) -> Option<Arc<TargetMembership>> {
        let mut target = TargetMembership::default();
        for (_, command) in &self.applied {
            if let Some(members) = command.strip_prefix("members ") {
                list(&mut target, members);
            } else if let Some(folder) = command.strip_prefix("folder ") {
                let numbers: Vec<u64> = folder.split(' ').map(number).collect();
                let origin = Origin {
                    data: DataId::new(numbers[1]),
                    incarnation: numbers[2],
                    boot_id: numbers[3],
                };
                let member = target.members.iter_mut().find(|member| member.id.get() == numbers[0]);
                member.expect("a member").origin = Some(origin);
            }
        }
        (!target.members.is_empty()).then(|| Arc::new(target))
    }
}

fn list(target: &mut TargetMembership, members: &str) {
    let (voters, learners) = members.split_once('|').unwrap_or((members, ""));
    let listed = |ids: &str, votes| -> Vec<TargetMember> {
        let member = |id| TargetMember {
            id: MemberId::new(number(id)),
            address: String::new(),
            votes,
            origin: target.get(MemberId::new(number(id))).and_then(|member| member.origin),
        };
        ids.split_whitespace().map(member).collect()
    };
    let mut now = listed(voters, true);
    now.extend(listed(learners, false));
    now.sort_by_key(|member| member.id);
    let gone = target.members.iter().filter(|member| now.iter().all(|it| it.id != member.id));
    let gone: Vec<RemovedPeer> = gone
        .map(|member| RemovedPeer {
            id: member.id,
            address: Some(String::new()),
            origin: member.origin,
        })
        .collect();
    target.removed.extend(gone);
    target.members = now;
    target.changed = LogIndex::new(target.changed.get() + 1);
}

fn number(text: &str) -> u64 {
    text.parse().expect("a number")
}
