//! Requests of unknown peers inside one process.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use crossbeam::channel;
use quorate_types::MemberId;

use super::slot::{MemberTable, Slot};
use super::{Hub, THREAD_COUNT_MAX};
use crate::strangers::{check_request, consider, deadline_after, no_response, not_asked};
use crate::{CONTACT_TIMEOUT, TransportError};

impl Hub {
    /// Sends `request` to the running member that [joined as](Hub::join_as) `address`, and returns
    /// the response. For callers that are no members yet: it needs no transport and no ids. Limits,
    /// timeout and errors are those of [`tcp::contact`](crate::tcp::contact). Of all faults,
    /// only an isolation of the member makes it unreachable for this call.
    ///
    /// # Errors
    ///
    /// As over TCP; [`TransportError::AddressUnreachable`] also if several running members have
    /// this name.
    pub fn contact(
        &self,
        address: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        check_request(&request)?;
        let slot = self.find(address).map_err(|error| not_asked(address, error))?;
        ask(&slot, address, request, timeout)
    }

    /// Sends a request from one member to another, see
    /// [`Transport::introduce`](crate::Transport::introduce).
    pub(super) fn contact_member(
        &self,
        own: &Arc<Slot>,
        to: Option<MemberId>,
        address: &str,
        request: Bytes,
    ) {
        let Some(permit) = own.contacts.enter() else { return };
        let hub = self.clone();
        let asking = Arc::clone(own);
        let address = address.to_owned();
        let body = move || {
            // The other member may take long to respond, and `stop` must not wait for that.
            if !asking.threads.leave() {
                return;
            }
            let response = hub
                .find_member(&asking, to, &address)
                .and_then(|slot| ask(&slot, &address, request, CONTACT_TIMEOUT).ok());
            let inbox = asking.inbox.lock().clone();
            if let (Some(inbox), Some(response)) = (inbox, response) {
                inbox.answered(to, response);
            }
            drop(permit);
        };
        let name = format!("quorate-hub-{}-asks", own.member);
        // If the thread cannot start, the request is dropped, as if the other member were
        // unreachable.
        let _ = own.threads.spawn(name, THREAD_COUNT_MAX, body);
    }

    /// Returns a running member by its id, or else by its name, if `own` can reach it.
    fn find_member(&self, own: &Slot, to: Option<MemberId>, name: &str) -> Option<Arc<Slot>> {
        let network = &self.shared.network;
        let by_id = to.and_then(|to| network.slots.read().get(&to).cloned());
        let slot = by_id.or_else(|| network.find_named(name).ok())?;
        (!self.shared.is_cut_either_way(own.member, slot.member)).then_some(slot)
    }

    /// Returns the member at `address`, unless it is isolated.
    fn find(&self, address: &str) -> io::Result<Arc<Slot>> {
        let slot = self.shared.network.find_named(address)?;
        if self.shared.faults.lock().is_isolated(slot.member) {
            return Err(io::Error::new(io::ErrorKind::HostUnreachable, "the member is isolated"));
        }
        Ok(slot)
    }
}

/// Sends `request` to a member and waits for the response.
fn ask(
    slot: &Arc<Slot>,
    address: &str,
    request: Bytes,
    timeout: Duration,
) -> Result<Bytes, TransportError> {
    let deadline = deadline_after(timeout);
    let busy = || TransportError::Busy { address: address.to_owned() };
    let audience = slot.strangers.enter().ok_or_else(busy)?;
    let (sender, response) = channel::bounded(1);
    let member = Arc::clone(slot);
    let body = move || {
        let inbox = member.inbox.lock().clone();
        // The inbox may take long to respond, and `stop` must not wait for that.
        let Some(inbox) = inbox.filter(|_| member.threads.leave()) else { return };
        let response = consider(inbox.as_ref(), request);
        drop(audience);
        // This fails if the requester has given up, which is harmless.
        let _ = sender.send(response);
    };
    let name = format!("quorate-hub-{}-introduction", slot.member);
    let spawned = slot.threads.spawn(name, THREAD_COUNT_MAX, body);
    spawned.map_err(|error| not_asked(address, error))?;
    slot.stop
        .receive(&response, Some(deadline))
        .map_err(|error| no_response(address, error))?
        .map_err(|reason| TransportError::Refused { address: address.to_owned(), reason })
}

impl MemberTable {
    /// Returns the only running member with this name.
    fn find_named(&self, name: &str) -> io::Result<Arc<Slot>> {
        let slots = self.slots.read();
        let mut named = slots.values().filter(|slot| slot.name.as_deref() == Some(name));
        let error = match (named.next(), named.next()) {
            (Some(slot), None) => return Ok(Arc::clone(slot)),
            (None, _) => "no running member has this name",
            (Some(_), Some(_)) => "several running members have this name",
        };
        Err(io::Error::new(io::ErrorKind::AddrNotAvailable, error))
    }
}
