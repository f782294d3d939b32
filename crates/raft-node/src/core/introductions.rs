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

use bytes::Bytes;
use prost::Message as _;
use quorate_types::{ClusterId, Instant, MemberId};

use super::outputs::OutboundIntroduction;
use super::{Core, CoreError};
use crate::wire::{Dismissal, Introduction, Sender};

/// The state for sending contact requests.
pub(super) struct Introductions {
    cluster: ClusterId,
    /// The address of some member of the cluster.
    via: Option<String>,
    /// When this member sends the next contact requests, if it receives nothing from a peer.
    next: Instant,
    /// The number of rounds sent. The addresses of a peer are tried in turn, as another member may
    /// respond at the first one.
    count: usize,
}

impl Introductions {
    pub(super) fn new(cluster: ClusterId, via: Option<String>, next: Instant) -> Self {
        Self { cluster, via, next, count: 0 }
    }
}

impl<T, R> Core<T, R> {
    /// Sends contact requests to all peers from which this member receives nothing. A follower
    /// leaves that to its leader.
    pub(super) fn introduce_itself(&mut self, now: Instant) {
        let timeout = self.tuning.election_timeout;
        // A member without a vote starts no election, so it never forgets a leader that is gone.
        let silence = self.leader().and_then(|leader| self.peers.silence(leader, now));
        let follows = silence.is_some_and(|(silent, _)| silent < timeout * PAUSE);
        if follows || now < self.introductions.next {
            return;
        }
        let pause = if self.leads() { PAUSE_OF_LEADER } else { PAUSE };
        self.introductions.next = now + timeout * pause;
        let silent = self.peers.silent_for(timeout * PAUSE, now);
        let count = self.introductions.count;
        self.introductions.count = count.wrapping_add(1);
        let silent =
            silent.into_iter().map(|peer| (Some(peer.member), one_of(&peer.address, count)));
        let via = self.introductions.via.iter().filter(|_| !self.leads());
        let all: Vec<_> = silent.chain(via.map(|address| (None, address.clone()))).collect();
        for (to, address) in all {
            let Some(mut introduction) = self.introduction_for(to) else { return };
            introduction.sender = self.peers.sender();
            let request = introduction.encode_to_vec().into();
            self.outputs.introductions.push(OutboundIntroduction { to, address, request });
        }
    }

    /// Returns the contact request or response for `to`, which may be unknown. `None` if this
    /// member simulates the first version, which reports nothing about itself.
    fn introduction_for(&self, to: Option<MemberId>) -> Option<Introduction> {
        self.peers.sender()?;
        Some(Introduction {
            cluster: self.introductions.cluster.get(),
            from: self.member.get(),
            receiver: to.and_then(|to| self.peers.known_origin(to)).map(|origin| Sender {
                data: origin.data.get(),
                life: origin.life,
                birth: origin.birth,
                ..Sender::default()
            }),
            contacts: self.peers.contacts_told(&self.membership_shown.members()),
            ..Introduction::default()
        })
    }

    /// Handles a contact request from a peer and returns the response. Call [`Self::poll`]
    /// afterwards, as for an input.
    ///
    /// # Errors
    ///
    /// What is wrong with the request.
    pub fn introduced(&mut self, request: Bytes) -> Result<Bytes, &'static str> {
        let (from, introduction) = self.read_introduction(request)?;
        let sender = introduction.sender.ok_or("contact request without sender information")?;
        let refusal = self.peers.refusal(from, sender, self.is_needed(from));
        let mut answer = self
            .introduction_for(Some(from))
            .ok_or("this member does not support contact requests")?;
        if let Some(reason) = refusal {
            let dismissal = Dismissal::new(sender.birth, reason as u32);
            (answer.dismissal, answer.receiver) = (Some(dismissal), None);
        } else {
            self.peers.take_introduction(&introduction);
        }
        // Unknown peers learn nothing about the members.
        if refusal.is_some() || !self.peers.is_listed(from) {
            answer.contacts = None;
        }
        Ok(answer.encode_to_vec().into())
    }

    /// Handles the response to a contact request that was meant for `to`.
    pub(super) fn on_answered(
        &mut self,
        to: Option<MemberId>,
        answer: Bytes,
    ) -> Result<(), CoreError> {
        let (from, introduction) = match self.read_introduction(answer) {
            Ok(read) => read,
            Err(reason) => {
                self.refuse(reason);
                return Ok(());
            }
        };
        match introduction.dismissal {
            // A process that listens at one address could otherwise speak for many members.
            Some(dismissal) if to == Some(from) || self.peers.is_new() => {
                self.on_dismissal(from, dismissal)
            }
            Some(_) => Ok(()),
            None => {
                self.peers.take_introduction(&introduction);
                Ok(())
            }
        }
    }

    fn read_introduction(&self, bytes: Bytes) -> Result<(MemberId, Introduction), &'static str> {
        let introduction =
            Introduction::decode(bytes).map_err(|_| "contact message cannot be decoded")?;
        if introduction.cluster != self.introductions.cluster.get() {
            return Err("contact message from another cluster");
        }
        let from = MemberId::from_u64(introduction.from).filter(|from| *from != self.member);
        Ok((from.ok_or("contact message without a valid sender")?, introduction))
    }
}

/// Returns one of several comma-separated addresses, the next one each time `count` grows.
fn one_of(addresses: &str, count: usize) -> String {
    let all: Vec<&str> = addresses.split(',').collect();
    all[count % all.len()].to_owned()
}

/// While there is no leader, a member sends contact requests to peers that were silent for this
/// many election timeouts, and repeats them after as many.
const PAUSE: u32 = 2;

/// The pause of a leader in election timeouts. It has its quorum, and silent peers may be gone for
/// long.
const PAUSE_OF_LEADER: u32 = 10;
