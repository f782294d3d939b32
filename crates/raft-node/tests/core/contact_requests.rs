//! Contact requests between members that may not know each other.

use bytes::Bytes;
use quorate_raft_node::core::{CoreError, Input, OutboundContact};

use super::Cluster;

impl Cluster {
    /// Delivers all contact requests and their responses.
    pub(super) fn carry_contact_requests(&mut self) -> Result<(), (usize, CoreError)> {
        for (from, message) in std::mem::take(&mut self.contact_requests) {
            let OutboundContact { to, address, request } = message;
            let receiver = match to {
                Some(to) => self.members.iter().position(|member| member.id == to),
                None => address.parse().ok().filter(|slot| *slot < self.members.len()),
            };
            // Some receivers may not have been started yet.
            let Some(receiver) = receiver else { continue };
            if self.away.contains(&from) || self.away.contains(&receiver) {
                continue;
            }
            if let Ok(response) = self.contact(receiver, request) {
                self.input_or_removal(from, Input::ContactResponse { to, response })?;
            }
        }
        Ok(())
    }

    /// Starts a new member that contacts the member at the index `via` to join.
    pub(crate) fn join_via(&mut self, via: usize) -> usize {
        self.via = Some(via);
        self.join()
    }

    /// Delivers a contact request to a member.
    pub(crate) fn contact(&mut self, to: usize, request: Bytes) -> Result<Bytes, &'static str> {
        let response = self.members[to].core.on_contact(request);
        match self.poll(to) {
            Err(error @ CoreError::DataLost) => {
                self.members[to].stopped = Some(error);
                self.away.insert(to);
            }
            other => other.expect("the member goes on"),
        }
        response
    }
}
