//! Compares what a remote client has seen with the member's history.

use quorate_client::protocol::{FrameQueue, Lane, MemberMessage, Welcome};
use quorate_types::lineage::{Era, Relation};

use super::ClientHost;
use super::greeting::for_now;

/// The part of one connection in that.
#[derive(Default)]
pub(super) struct LogHistoryCheck {
    /// Whether a quorum has confirmed the member's history since the hello.
    is_confirmed: bool,
    /// The client's tip, until the member has reached it.
    pub(super) unproven: Option<Era>,
    sent: Option<Era>,
}

impl LogHistoryCheck {
    pub(super) fn after(welcome: &Welcome) -> Self {
        Self { is_confirmed: welcome.confirmed_revision.is_some(), ..Self::default() }
    }

    /// Returns the last message of the connection if the client has seen another history.
    pub(super) fn objection(&mut self, host: &ClientHost) -> Option<MemberMessage> {
        let tip = self.unproven?;
        match host.writes.lineage().relation_of(&tip) {
            Relation::Prefix | Relation::Unknown => self.unproven = None,
            _ if self.is_confirmed => return Some(MemberMessage::HistoryLost),
            // The member may be on the side without a quorum.
            Relation::Forked => {
                return Some(MemberMessage::Refusal(for_now("the member has another history")));
            }
            Relation::Ahead => {}
        }
        None
    }

    /// Follows replies with the member's tip.
    pub(super) fn send_tip(&mut self, host: &ClientHost, queue: &mut FrameQueue) {
        if self.unproven.is_some() {
            return;
        }
        let tip = host.writes.lineage().tip();
        if let Some(tip) = tip.filter(|tip| self.sent.replace(*tip) != Some(*tip)) {
            queue.push(Lane::Quick, &MemberMessage::Tip(tip));
        }
    }
}
