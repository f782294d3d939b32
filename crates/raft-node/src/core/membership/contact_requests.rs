//! Contact requests, by which members find each other that do not know each other yet.
//!
//! A member that was away while all others were replaced receives messages from members that it
//! does not know, and its transport rejects them; the members that it knows are gone. So a member
//! that receives nothing from a peer sends it a contact request over the channel that is open to
//! unknown peers. Each side adds the members that it did not know, and from then on they exchange
//! ordinary messages. A contact request grants no vote and acknowledges nothing: quorums follow
//! from the log alone.
//!
//! Any process can send a contact request. Its content counts only if the sender knows the
//! receiver's data folder, as all members do, or if the receiver is so new that no member knows it.
//! Even then it only adds members and never replaces what other members have reported. If the
//! sender knows a later incarnation of the receiver, the receiver's folder was restored from an
//! older copy. That receiver must not take part, and it ignores the content.
//!
//! Contact requests also find copies of members (`copies.rs`) and second clusters (`rivals.rs`).

use bytes::Bytes;
use prost::Message as _;
use quorate_types::{ClusterId, Instant, MemberId};

use crate::core::outputs::OutboundContact;
use crate::core::{Core, CoreError, Tuning};
use crate::wire::{ContactMessage, RemovalNotice, Sender};

/// The state for sending contact requests.
pub(crate) struct ContactState {
    cluster: ClusterId,
    /// The address of some member of the cluster.
    pub(crate) via: Option<String>,
    /// When this member sends the next contact requests, if it receives nothing from a peer.
    next: Instant,
    /// The number of rounds sent. The addresses of a peer are tried in turn, as another member may
    /// respond at the first one.
    count: usize,
    /// The time of the last poll or request.
    now: Instant,
}

impl ContactState {
    pub(crate) fn new(
        cluster: ClusterId,
        via: Option<String>,
        is_new: bool,
        now: Instant,
        tuning: &Tuning,
    ) -> Self {
        // An empty member looks for an existing cluster before it can elect a leader.
        let next = if is_new { now } else { now + tuning.election_timeout * PAUSE };
        Self { cluster, via, next, count: 0, now }
    }
}

impl<T, R> Core<T, R> {
    /// Sends contact requests to all peers from which this member receives nothing. A follower
    /// leaves that to its leader.
    pub(in crate::core) fn contact_peers(&mut self, now: Instant) {
        self.contacting.now = now;
        let timeout = self.tuning.election_timeout;
        let follows = self.follows_live_leader(now);
        if follows || self.leads() {
            self.peers.led = now;
        }
        if follows || self.copies.is_moving() || now < self.contacting.next {
            return;
        }
        self.contacting.next = now + timeout * PAUSE;
        let silent = self.peers.silent_for(timeout * PAUSE, now);
        let count = self.contacting.count;
        self.contacting.count = count.wrapping_add(1);
        let silent =
            silent.into_iter().map(|peer| (Some(peer.member), one_of(&peer.address, count)));
        let via = self.contacting.via.iter().filter(|_| !self.leads());
        let all: Vec<_> = silent.chain(via.map(|address| (None, address.clone()))).collect();
        let has_contacts = !self.leads() || count.is_multiple_of(ROUNDS_OF_LEADER);
        for (to, address) in all {
            let contacts = self.peers.contacts_to_send(&self.membership_shown.members());
            let contacts = contacts.filter(|_| has_contacts);
            self.send_contact_request(
                to,
                address,
                ContactMessage { contacts, ..Default::default() },
            );
        }
        if count > 0 {
            self.ask_own_address(count);
        }
    }

    /// Returns whether this member has recently heard its leader. One without a vote starts no
    /// election, so it never forgets a leader that is gone.
    pub(in crate::core) fn follows_live_leader(&self, now: Instant) -> bool {
        let silence = self.leader().and_then(|leader| self.peers.silence(leader, now));
        silence.is_some_and(|(silent, _)| silent < self.tuning.election_timeout * PAUSE)
    }

    /// Completes a contact request for `to`, which may be unknown, and sends it. A member that
    /// simulates the first version sends none.
    pub(in crate::core) fn send_contact_request(
        &mut self,
        to: Option<MemberId>,
        address: String,
        content: ContactMessage,
    ) {
        let Some(sender) = self.peers.sender() else { return };
        let ContactMessage { contacts, arrival, removal: notice, .. } = content;
        let request = ContactMessage {
            sender: Some(sender),
            to: to.map_or(0, MemberId::get),
            contacts,
            arrival,
            removal: notice,
            ..self.contact_message(to)
        };
        let request = request.encode_to_vec().into();
        // A transport that finds members by id would deliver it to this very process.
        let to = to.filter(|to| *to != self.member);
        self.outputs.contact_requests.push(OutboundContact { to, address, request });
    }

    /// Returns the common part of requests and responses for `to`.
    fn contact_message(&self, to: Option<MemberId>) -> ContactMessage {
        ContactMessage {
            cluster: self.contacting.cluster.get(),
            from: self.member.get(),
            receiver: to.and_then(|to| self.peers.known_origin(to)).map(|origin| Sender {
                data: origin.data.get(),
                incarnation: origin.incarnation,
                boot_id: origin.boot_id,
                ..Sender::default()
            }),
            seniority: Some(self.seniority(self.contacting.now)),
            ..ContactMessage::default()
        }
    }

    /// Handles a contact request from a peer and returns the response. Call [`Self::poll`]
    /// afterwards, as for an input.
    ///
    /// # Errors
    ///
    /// What is wrong with the request.
    pub fn on_contact(&mut self, request: Bytes) -> Result<Bytes, &'static str> {
        self.on_contact_at(request, self.contacting.now)
    }

    /// Does the same for a caller that knows the time.
    pub(crate) fn on_contact_at(
        &mut self,
        request: Bytes,
        now: Instant,
    ) -> Result<Bytes, &'static str> {
        self.contacting.now = now;
        let (cluster, from, request) = read_contact(request)?;
        let sender = request.sender.ok_or("contact request without sender information")?;
        self.peers.sender().ok_or("this member does not support contact requests")?;
        let mut response = self.contact_message(None);
        if cluster != self.contacting.cluster {
            if request.seniority.is_none() {
                // Earlier versions do not expect a response.
                return Err("contact message from another cluster");
            }
            response.boot_id = self.respond_to_other_cluster(cluster, &request, now);
        } else if from == self.member {
            let notice = self.judge_twin(&request, sender, now);
            response.removal = Some(notice.ok_or("contact message without a valid sender")?);
        } else {
            response = self.respond_to_peer((from, sender), &request, now);
        }
        Ok(response.encode_to_vec().into())
    }

    /// Returns the response to another member of this cluster.
    fn respond_to_peer(
        &mut self,
        (from, sender): (MemberId, Sender),
        request: &ContactMessage,
        now: Instant,
    ) -> ContactMessage {
        let mut response =
            ContactMessage { arrival: self.arrival(), ..self.contact_message(Some(from)) };
        if let Some(reason) = self.peers.refusal(from, sender, self.is_needed(from)) {
            // A notice would advise to discard the other side of a fork.
            let is_due =
                !self.has_forked(sender.tip) || self.peers.is_other_folder(from, sender.data);
            response.removal = is_due.then(|| RemovalNotice::new(sender.boot_id, reason as u32));
            response.receiver = None;
            return response;
        }
        self.peers.take_contact(request);
        let knows_other_data = request.receiver.is_some_and(|it| self.peers.is_other_than(it));
        if request.to == self.member.get() && knows_other_data {
            response.boot_id = self.admit_loss(from, request, now);
        } else if ![0, self.member.get()].contains(&request.to) {
            response.sender = self.peers.sender();
        }
        self.meet(from, request, now);
        // Unknown peers learn nothing about the members.
        if self.peers.is_listed(from) {
            response.contacts = self.peers.contacts_to_send(&self.membership_shown.members());
            if let Some(arrival) = &request.arrival {
                self.judge_move((from, sender), arrival, &mut response, now);
            }
        }
        response
    }

    /// Handles the response to a contact request that was meant for `to`.
    pub(in crate::core) fn on_contact_response(
        &mut self,
        to: Option<MemberId>,
        response: Bytes,
        now: Instant,
    ) -> Result<(), CoreError> {
        self.contacting.now = now;
        let (cluster, from, response) = match read_contact(response) {
            Ok(read) => read,
            Err(reason) => {
                self.refuse(reason);
                return Ok(());
            }
        };
        if cluster != self.contacting.cluster {
            return self.on_other_cluster(cluster, to, &response, now);
        }
        self.check_original((from, to), &response)?;
        if from == self.member {
            return Ok(());
        }
        self.meet(from, &response, now);
        if let Some(boot_id) = response.boot_id.filter(|_| to == Some(from)) {
            self.notify_lost(from, boot_id, now);
        }
        if let Some((meant, sender)) = to.filter(|to| *to != from).zip(response.sender) {
            self.notify_former(meant, (from, sender), now);
        }
        match response.removal {
            // A process that listens at one address could otherwise speak for many members.
            Some(notice) if to == Some(from) || self.peers.is_new() => {
                self.on_removal_notice(from, notice).map_err(|error| match error {
                    // The original was restarted since the copy was made.
                    CoreError::DataLost if self.copies.is_moving() => {
                        CoreError::Copy { witness: from }
                    }
                    other => other,
                })
            }
            Some(_) => Ok(()),
            None => {
                self.peers.take_contact(&response);
                Ok(())
            }
        }
    }
}

/// Returns the cluster and the member that have sent a request or response, and its content.
fn read_contact(bytes: Bytes) -> Result<(ClusterId, MemberId, ContactMessage), &'static str> {
    let received =
        ContactMessage::decode(bytes).map_err(|_| "contact message cannot be decoded")?;
    let ids = ClusterId::from_u64(received.cluster).zip(MemberId::from_u64(received.from));
    let (cluster, from) = ids.ok_or("contact message without a valid sender")?;
    Ok((cluster, from, received))
}

/// Returns one of several comma-separated addresses, the next one each time `count` grows.
pub(crate) fn one_of(addresses: &str, count: usize) -> String {
    let all: Vec<&str> = addresses.split(',').collect();
    all[count % all.len()].to_owned()
}

/// A leader, or a member without one, sends contact requests to peers that were silent for this
/// many election timeouts, and repeats them after as many.
const PAUSE: u32 = 2;

/// A leader sends its contact list in one of so many rounds. It has its quorum, and silent peers
/// may be gone for long.
const ROUNDS_OF_LEADER: usize = 5;
