//! Contact requests between members that may not know each other.

use bytes::Bytes;
use quorate_raft_node::core::{CoreError, Input, OutboundIntroduction};

use super::Cluster;

impl Cluster {
    /// Delivers all contact requests and their responses.
    pub(super) fn carry_introductions(&mut self) -> Result<(), (usize, CoreError)> {
        for (from, introduction) in std::mem::take(&mut self.introductions) {
            let OutboundIntroduction { to, address, request } = introduction;
            let receiver = match to {
                Some(to) => self.members.iter().position(|member| member.id == to),
                None => address.parse().ok().filter(|place| *place < self.members.len()),
            };
            // Some receivers may not have been started yet.
            let Some(receiver) = receiver else { continue };
            if self.away.contains(&from) || self.away.contains(&receiver) {
                continue;
            }
            if let Ok(answer) = self.introduce(receiver, request) {
                self.input_or_dismissal(from, Input::Answered { to, answer })?;
            }
        }
        Ok(())
    }

    /// Starts a new member that contacts the member at the place `via` to join.
    pub(crate) fn join_via(&mut self, via: usize) -> usize {
        self.via = Some(via);
        self.join()
    }

    /// Delivers a contact request to a member.
    pub(crate) fn introduce(&mut self, to: usize, request: Bytes) -> Result<Bytes, &'static str> {
        let answer = self.members[to].core.introduced(request);
        self.poll(to).expect("the member goes on");
        answer
    }
}
