//! Checks that the voters after a membership change are alive before the change is proposed.
//!
//! A change takes effect when it is applied. If a majority of its voters is dead at that moment,
//! nothing is ever committed again, and no later change can repair that. So a leader first sends a
//! heartbeat to all members, and proposes the change once a quorum of the new voters has responded.
//! Until then the current membership stays in force, and the cluster keeps working.
//!
//! The context of such a heartbeat is the time at which it was sent. Members of every version
//! return it.

use std::collections::BTreeMap;

use quorate_types::{Instant, MemberId};
use raft::eraftpb::{Message, MessageType};

use crate::core::Core;
use crate::membership::Membership;

/// The state of the check for the next membership change.
#[derive(Default)]
pub(crate) struct QuorumCheck {
    /// The membership after the next change; `None` while no change is pending.
    target: Option<Membership>,
    /// When its members were last sent a heartbeat.
    asked: Option<Instant>,
    /// For each member, the send time of the newest heartbeat that it has responded to.
    responded: BTreeMap<MemberId, Instant>,
}

impl QuorumCheck {
    /// Whether a member has responded to a heartbeat sent at `earliest` or later.
    fn has_responded(&self, member: MemberId, earliest: Instant) -> bool {
        self.responded.get(&member).is_some_and(|sent| *sent >= earliest)
    }
}

impl<T, R> Core<T, R> {
    /// Whether a quorum of `target` has responded since `target` became the next membership. If
    /// not, sends heartbeats to its members; their responses trigger the next check.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M128))]
    pub(in crate::core) fn quorum_responds(&mut self, target: &Membership, now: Instant) -> bool {
        if self.quorum_check.target.as_ref() != Some(target) {
            self.quorum_check =
                QuorumCheck { target: Some(target.clone()), ..QuorumCheck::default() };
        }
        let earliest = now - self.tuning.election_timeout;
        let is_alive = |voter: MemberId| {
            voter == self.member || self.quorum_check.has_responded(voter, earliest)
        };
        if target.has_majority(is_alive) {
            self.quorum_check = QuorumCheck::default();
            return true;
        }
        let asked = self.quorum_check.asked;
        if asked.is_none_or(|asked| now >= asked + self.tuning.heartbeat_interval) {
            self.quorum_check.asked = Some(now);
            target.members().into_iter().for_each(|member| self.check_alive(member, now));
        }
        false
    }

    /// Sends a heartbeat. The response proves that the member was alive at `now` or later.
    fn check_alive(&mut self, member: MemberId, now: Instant) {
        let raft = &self.raw.raft;
        let progress = raft.prs().get(member.get()).filter(|_| member != self.member);
        let Some(progress) = progress.filter(|_| self.appends.is_durable(raft.term)) else {
            return;
        };
        let mut heartbeat = Message::default();
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        (heartbeat.from, heartbeat.to) = (self.member.get(), member.get());
        heartbeat.term = raft.term;
        // As in the crate: the commit index sent to a follower is at most its acknowledged index.
        heartbeat.commit = progress.matched.min(raft.raft_log.committed);
        heartbeat.context = context_of(now).to_vec().into();
        let outbound = self.outbound(heartbeat);
        self.outputs.messages.extend(outbound);
    }

    /// Notes a response to a heartbeat of this leader's term.
    pub(in crate::core) fn note_response(&mut self, from: MemberId, context: &[u8], now: Instant) {
        // A member that sends a false time affects the check of itself only.
        if let Some(sent) = sent_at(context).filter(|sent| *sent <= now) {
            let known = self.quorum_check.responded.entry(from).or_insert(sent);
            *known = sent.max(*known);
        }
    }
}

/// Returns the context of a heartbeat sent at `sent`. It is longer than that of read rounds.
fn context_of(sent: Instant) -> [u8; CONTEXT_SIZE] {
    let mut context = [0; CONTEXT_SIZE];
    context[1..].copy_from_slice(&sent.as_nanos().to_be_bytes());
    context
}

/// Returns the time in such a context; `None` for all other contexts.
fn sent_at(context: &[u8]) -> Option<Instant> {
    let context: [u8; CONTEXT_SIZE] = context.try_into().ok()?;
    let [0, nanos @ ..] = context else { return None };
    Some(Instant::from_nanos(u64::from_be_bytes(nanos)))
}

/// A zero byte and the time in nanoseconds.
const CONTEXT_SIZE: usize = 9;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contexts_contain_the_send_time() {
        let sent = Instant::from_nanos(1 << 40 | 7);
        assert_eq!(sent_at(&context_of(sent)), Some(sent));
        assert_eq!(sent_at(&7_u64.to_be_bytes()), None, "a round of reads");
        assert_eq!(sent_at(&[1; CONTEXT_SIZE]), None);
        assert_eq!(sent_at(&[]), None);
    }

    #[test]
    fn only_responses_to_recent_heartbeats_count() {
        let member = MemberId::new(2);
        let second = std::time::Duration::from_secs(1);
        let sent = Instant::ZERO + second;
        let mut check = QuorumCheck::default();
        assert!(!check.has_responded(member, Instant::ZERO));
        check.responded.insert(member, sent);
        assert!(check.has_responded(member, sent));
        assert!(!check.has_responded(member, sent + second));
    }
}
