//! What a member knows of its peers: their addresses, what they report about themselves, and which
//! of them must stop.
//!
//! A member that was away does not know the members that joined meanwhile. Its transport would
//! reject even the leader that could inform it. So each member reports with every message the last
//! membership change that it has applied, and receives the current [`Contacts`] if it is behind.
//! They only decide from which peers messages are accepted: votes and quorums follow from the log
//! alone.
//!
//! A member that was restarted with another address sends it to silent peers, in its own entry of
//! the contact list. They also use that address before the replicated state contains it.
//!
//! A member that was removed or has lost its data must stop, and must be notified. As a single peer
//! could be wrong, a member believes only a majority of the other voters. A new member has nothing
//! to lose and believes one. A leader is believed in a contact request; see `rivals.rs`.

mod addresses;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_transport::PeerAddress;
use quorate_types::lineage::Era;
use quorate_types::{DataId, Instant, MemberId};

use super::rivals::RivalClaim;
use crate::bootstrap::BootstrapMember;
use crate::core::{Core, CoreError};
use crate::membership::Membership;
use crate::membership::target::{Origin, TargetMembership};
use crate::wire::{Contact, ContactMessage, Contacts, PeerBody, RemovalNotice, Sender};

/// What a member knows of its peers apart from its log.
pub(crate) struct Peers {
    member: MemberId,
    /// What it reports about itself; `None` if it simulates a member of the first version.
    sender: Option<Sender>,
    target: Option<Arc<TargetMembership>>,
    /// The contact lists that peers sent for later changes than this member has applied. They are
    /// kept by sender, so that a wrong one hides no other.
    contacts: BTreeMap<MemberId, Contacts>,
    /// Addresses that peers report for themselves and that are not in the replicated state.
    moved: BTreeMap<MemberId, String>,
    /// The contact list of the latest contact request; only one is kept, to limit memory.
    requested: Option<Contacts>,
    heard: BTreeMap<MemberId, LastMessage>,
    /// When each peer was last sent the contact list.
    notified: BTreeMap<MemberId, Instant>,
    notices: BTreeMap<RemovalReason, BTreeSet<MemberId>>,
    /// Whether this incarnation began without any data.
    is_new: bool,
    /// The members when this one joined the cluster. The bootstrap members may all be gone.
    first_contacts: Vec<PeerAddress>,
    /// Whether the transport must get a new list of peers.
    has_changed: bool,
    /// The IP addresses of this member.
    pub(super) direct: String,
    /// When it last had a leader, or else was opened.
    pub(super) led: Instant,
}

/// What the last message of a peer contained.
#[derive(Clone, Copy)]
struct LastMessage {
    at: Instant,
    version: u32,
    boot_id: u64,
    /// Its data folder and incarnation, if it reported them.
    origin: Option<Origin>,
    tip: Option<Era>,
    /// Whether its messages are rejected.
    is_refused: bool,
}

/// Why a member must stop taking part.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum RemovalReason {
    Removed = 1,
    DataLost = 2,
}

impl Peers {
    pub(crate) fn new(
        member: MemberId,
        sender: Option<Sender>,
        target: Option<Arc<TargetMembership>>,
        first_contacts: Vec<PeerAddress>,
        is_new: bool,
    ) -> Self {
        let mut peers = Self {
            member,
            sender,
            target: None,
            contacts: BTreeMap::new(),
            moved: BTreeMap::new(),
            requested: None,
            heard: BTreeMap::new(),
            notified: BTreeMap::new(),
            notices: BTreeMap::new(),
            is_new,
            first_contacts,
            has_changed: false,
            direct: String::new(),
            led: Instant::ZERO,
        };
        peers.update(target);
        peers
    }

    /// Returns what this member reports about itself with every message.
    pub(crate) fn sender(&self) -> Option<Sender> {
        self.sender
    }

    pub(crate) fn set_tip(&mut self, tip: Option<Era>) {
        self.sender.iter_mut().for_each(|sender| sender.tip = tip);
    }

    pub(crate) fn tip_of(&self, peer: MemberId) -> Option<Era> {
        self.heard.get(&peer)?.tip
    }

    pub(crate) fn target(&self) -> Option<&Arc<TargetMembership>> {
        self.target.as_ref()
    }

    /// Replaces the members recorded by the state machine.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M149))]
    pub(crate) fn update(&mut self, target: Option<Arc<TargetMembership>>) {
        let Some(target) = target else { return };
        if let Some(sender) = &mut self.sender {
            sender.changed = target.changed.get();
        }
        let is_newer = |contacts: &Contacts| contacts.changed > target.changed.get();
        self.contacts.retain(|_, contacts| is_newer(contacts));
        self.requested.take_if(|contacts| !is_newer(contacts));
        self.forget_moves(&target);
        self.target = Some(target);
        // From here on its vote may be needed, even for its own removal.
        self.is_new = false;
        self.has_changed = true;
    }

    /// Whether messages from `member` are accepted, though it may not be in the membership applied
    /// last. As long as a new member's state records no members, it accepts the contacts that it
    /// received when it joined.
    pub(crate) fn is_known(&self, member: MemberId) -> bool {
        if self.initial_contacts().any(|contact| contact == member) {
            return true;
        }
        let is_named = |contact: &Contact| contact.member == member.get();
        let was_removed = |target: &Arc<TargetMembership>| target.was_removed(member);
        self.contacts().any(is_named)
            || self.is_listed(member)
            || self.target.as_ref().is_some_and(was_removed)
    }

    /// Whether the replicated state lists `member`.
    pub(crate) fn is_listed(&self, member: MemberId) -> bool {
        self.target.as_ref().is_some_and(|target| target.get(member).is_some())
    }

    /// Whether this member began without any data and has nothing to lose.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns the members at the time when this one joined, as long as its state has nothing
    /// newer.
    fn initial_contacts(&self) -> impl Iterator<Item = MemberId> + '_ {
        let counts = self.target.is_none();
        let all = self.first_contacts.iter().map(|contact| contact.member);
        all.filter(move |member| counts && *member != self.member)
    }

    /// Returns every contact received from other members.
    fn contacts(&self) -> impl Iterator<Item = &Contact> {
        let requested = self.requested.iter().flat_map(|contacts| &contacts.members);
        requested.chain(self.contacts_of_peers())
    }

    /// Returns the contacts received from peers; those of later changes come last.
    fn contacts_of_peers(&self) -> impl Iterator<Item = &Contact> {
        let mut contacts: Vec<&Contacts> = self.contacts.values().collect();
        contacts.sort_by_key(|contacts| contacts.changed);
        contacts.into_iter().flat_map(|contacts| &contacts.members)
    }

    /// Returns the other members from which nothing was accepted for `silence`.
    pub(crate) fn silent_for(&self, silence: Duration, now: Instant) -> Vec<PeerAddress> {
        let is_heard = |peer: &MemberId| self.silence(*peer, now).is_some_and(|it| it.0 < silence);
        let silent = self.addresses().into_iter().filter(|(member, _)| !is_heard(member));
        silent.map(|(member, address)| PeerAddress { member, address }).collect()
    }

    /// Returns what a member has reported about itself, to register it in a new cluster.
    pub(crate) fn reported_by(&self, id: MemberId) -> BootstrapMember {
        let heard = self.heard.get(&id);
        let (version, origin) = match self.sender.filter(|_| id == self.member) {
            Some(sender) => (Some(sender.version), origin_of(sender)),
            None => (heard.map(|it| it.version), heard.and_then(|it| it.origin)),
        };
        BootstrapMember { id, version, origin }
    }

    /// Returns the boot id that a peer reported last, if it reports one.
    pub(crate) fn boot_id(&self, peer: MemberId) -> Option<u64> {
        self.heard.get(&peer).filter(|heard| heard.version > 0).map(|heard| heard.boot_id)
    }

    /// Whether a peer has reported an earlier command version than `version`.
    pub(crate) fn is_older_than(&self, peer: MemberId, version: u32) -> bool {
        self.heard.get(&peer).is_some_and(|heard| heard.version < version)
    }

    /// Whether `boot_id` is the boot id of this member's current incarnation.
    pub(crate) fn is_own_boot_id(&self, boot_id: u64) -> bool {
        self.sender.is_some_and(|sender| sender.boot_id == boot_id)
    }

    /// Whether a peer last reported another data folder than the replicated state has.
    pub(crate) fn has_other_data(&self, peer: MemberId) -> bool {
        let reported = self.heard.get(&peer).and_then(|heard| heard.origin);
        reported.is_some_and(|reported| self.is_other_folder(peer, reported.data.get()))
    }

    /// Whether the replicated state has another data folder of a peer than `data`.
    pub(crate) fn is_other_folder(&self, peer: MemberId, data: u64) -> bool {
        self.known_origin(peer).is_some_and(|known| known.data.get() != data)
    }

    /// Whether the replicated state has another data folder of this member, or a later incarnation
    /// of it.
    pub(crate) fn has_lost_data(&self) -> bool {
        let own = self.sender.and_then(origin_of);
        let known = self.known_origin(self.member);
        known.zip(own).is_some_and(|(known, own)| !known.may_become(&own))
    }

    /// Whether a peer that knows this member as `known` knows other data of it.
    pub(crate) fn is_other_than(&self, known: Sender) -> bool {
        let own = self.sender.and_then(origin_of);
        origin_of(known).zip(own).is_some_and(|(known, own)| !known.may_become(&own))
    }

    /// Returns the data folder and incarnation of a member in the replicated state.
    pub(crate) fn known_origin(&self, member: MemberId) -> Option<Origin> {
        self.target.as_ref()?.origin(member)
    }

    /// Notes a message from a peer and returns whether the peer may take part. A removed member
    /// stays needed until the membership that contains it is left.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M129, M134))]
    fn hear(
        &mut self,
        from: MemberId,
        sender: Option<Sender>,
        is_needed: bool,
        now: Instant,
    ) -> PeerVerdict {
        let Some(sender) = sender else {
            let unknown = LastMessage {
                at: now,
                version: 0,
                boot_id: 0,
                origin: None,
                tip: None,
                is_refused: false,
            };
            self.heard.insert(from, unknown);
            return PeerVerdict::Yes;
        };
        let Sender { version, boot_id, changed, tip, .. } = sender;
        let refusal = self.refusal(from, sender, is_needed);
        // It must not count as alive for membership changes, because it cannot contribute to a
        // quorum.
        let is_refused = refusal.is_some();
        let origin = origin_of(sender);
        self.heard.insert(from, LastMessage { at: now, version, boot_id, origin, tip, is_refused });
        if let Some(reason) = refusal {
            return PeerVerdict::No(reason);
        }

        let known = self.target.as_ref().map_or(0, |target| target.changed.get());
        let is_behind = changed < known && !self.was_notified(from, now);
        if is_behind { PeerVerdict::Behind } else { PeerVerdict::Yes }
    }

    /// Returns why a peer must not take part any more, or `None` if it may.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M135, M146, M37))]
    pub(crate) fn refusal(
        &self,
        from: MemberId,
        sender: Sender,
        is_needed: bool,
    ) -> Option<RemovalReason> {
        let target = self.target.as_ref()?;
        if target.was_removed(from) && !is_needed {
            return Some(RemovalReason::Removed);
        }
        // A removed member has a vote until its membership is left, and must still be the
        // incarnation that voted before.
        let known = target.origin(from)?;
        let is_same = origin_of(sender).is_none_or(|reported| known.may_become(&reported));
        (!is_same).then_some(RemovalReason::DataLost)
    }

    fn was_notified(&self, peer: MemberId, now: Instant) -> bool {
        self.notified
            .get(&peer)
            .is_some_and(|reported| now.saturating_since(*reported) < CONTACTS_PAUSE)
    }

    /// Returns the silent members, and those removed members that are `needed`. They may receive
    /// this member's messages and respond to its old address.
    fn silent(&self, needed: &[MemberId], now: Instant) -> Vec<MemberId> {
        let is_silent = |peer: &MemberId| {
            let heard = self.heard.get(peer).map(|heard| now.saturating_since(heard.at));
            heard.is_none_or(|silence| silence > CONTACTS_PAUSE)
        };
        // Without a recorded membership there is nothing to send.
        if self.target.is_none() {
            return Vec::new();
        }
        let mut peers: BTreeSet<MemberId> = self.addresses().into_keys().collect();
        peers.extend(needed.iter().filter(|member| **member != self.member));
        let silent = peers.into_iter().filter(is_silent);
        silent.filter(|peer| !self.was_notified(*peer, now)).collect()
    }

    /// Returns the members that this member has applied, and those removed members that are
    /// `needed`.
    pub(crate) fn contacts_to_send(&self, needed: &[MemberId]) -> Option<Contacts> {
        let target = self.target.as_ref()?;
        let contact = |member: MemberId, address: &String| Contact {
            member: member.get(),
            address: address.clone(),
        };
        let members = target.members.iter().map(|member| contact(member.id, &member.address));
        let removed = target.removed.iter().filter(|removed| needed.contains(&removed.id));
        let removed = removed.filter_map(|it| Some(contact(it.id, it.address.as_ref()?)));
        let members = members.chain(removed).collect();
        Some(Contacts { changed: target.changed.get(), members })
    }

    /// Returns the same for a peer, and notes that it was sent.
    fn contacts_for(
        &mut self,
        peer: MemberId,
        needed: &[MemberId],
        now: Instant,
    ) -> Option<Contacts> {
        self.notified.insert(peer, now);
        self.contacts_to_send(needed)
    }

    /// Handles the contact list of a peer. It counts if it is of a later change than this member
    /// has applied.
    fn take_contacts(&mut self, from: MemberId, contacts: Contacts) {
        self.take_own_address(from, &contacts);
        let known = self.target.as_ref().map_or(0, |target| target.changed.get());
        if contacts.changed > known && contacts.members.len() <= CONTACTS_MAX {
            self.contacts.insert(from, contacts);
            self.has_changed = true;
        }
    }

    /// Handles the contact list in a contact request or response. It counts if the sender knows
    /// this member's data folder, as only members do, or if this member is so new that no member
    /// knows it.
    pub(crate) fn take_contact(&mut self, message: &ContactMessage) {
        let Some(contacts) = &message.contacts else { return };
        let known = self.target.as_ref().map_or(0, |target| target.changed.get());
        let own = self.sender.and_then(origin_of);
        let is_meant = match message.receiver.and_then(origin_of) {
            None => self.known_origin(self.member).is_none(),
            Some(reported) => own.is_some_and(|own| reported.may_become(&own)),
        };
        if !is_meant {
            return;
        }
        if let Some(from) = MemberId::from_u64(message.from) {
            self.take_own_address(from, contacts);
        }
        if contacts.changed > known && contacts.members.len() <= CONTACTS_MAX {
            self.requested = Some(contacts.clone());
            self.has_changed = true;
        }
    }

    /// Handles a notice that this member must stop. Returns the reason once enough peers have sent
    /// it.
    fn take_removal_notice(
        &mut self,
        from: MemberId,
        notice: RemovalNotice,
        membership: &Membership,
    ) -> Option<RemovalReason> {
        let own = self.sender.map_or(0, |sender| sender.boot_id);
        let reason = match notice.reason {
            1 => RemovalReason::Removed,
            2 => RemovalReason::DataLost,
            _ => return None,
        };
        if notice.boot_id != own {
            return None;
        }
        let by = self.notices.entry(reason).or_default();
        by.insert(from);
        let others = membership.voters().filter(|voter| *voter != self.member);
        let (said, all) = others
            .fold((0, 0), |(said, all), voter| (said + usize::from(by.contains(&voter)), all + 1));
        // The voters that a new member knows may all be gone.
        (said > all / 2 || self.is_new).then_some(reason)
    }

    /// Returns how long an accepted peer has been silent, and the version that it reported.
    pub(crate) fn silence(&self, peer: MemberId, now: Instant) -> Option<(Duration, u32)> {
        let heard = self.heard.get(&peer).filter(|heard| !heard.is_refused)?;
        Some((now.saturating_since(heard.at), heard.version))
    }
}

/// How a message is treated, by what its sender reports about itself.
enum PeerVerdict {
    Yes,
    /// It is accepted, and its sender gets the contact list.
    Behind,
    No(RemovalReason),
}

fn origin_of(sender: Sender) -> Option<Origin> {
    let Sender { data, incarnation, boot_id, .. } = sender;
    Some(Origin { data: DataId::from_u64(data)?, incarnation, boot_id })
}

impl<T, R> Core<T, R> {
    /// Whether a message is accepted, by what its sender reports about itself. Informs a sender
    /// that is behind or must stop.
    pub(in crate::core) fn heeds(
        &mut self,
        from: MemberId,
        sender: Option<Sender>,
        now: Instant,
    ) -> bool {
        match self.peers.hear(from, sender, self.is_needed(from), now) {
            PeerVerdict::Yes => true,
            PeerVerdict::Behind => {
                self.send_contacts(from, now);
                true
            }
            PeerVerdict::No(reason) => {
                self.refuse(match reason {
                    RemovalReason::Removed => "sender was removed from the cluster",
                    RemovalReason::DataLost => "sender has lost its data",
                });
                if self.peers.has_other_data(from) {
                    self.rivals.note(RivalClaim::LostData { member: from }, now);
                }
                self.notify_removed(from, reason);
                false
            }
        }
    }

    /// Whether a removed member still is in the membership, or may have to be added once more.
    pub(in crate::core) fn is_needed(&self, member: MemberId) -> bool {
        let takes_part = self.raw.raft.prs().get(member.get()).is_some();
        takes_part || self.reconfiguration.may_need(member)
    }

    /// Sends the contact list to all silent peers.
    pub(in crate::core) fn notify_silent_peers(&mut self, now: Instant) {
        let needed = self.membership_shown.members();
        for peer in self.peers.silent(&needed, now) {
            self.send_contacts(peer, now);
        }
    }

    /// Sends the contact list to a peer. It contains removed members that are still in the
    /// membership, as one of them may lead until then.
    fn send_contacts(&mut self, peer: MemberId, now: Instant) {
        let needed = self.membership_shown.members();
        if let Some(mut contacts) = self.peers.contacts_for(peer, &needed, now) {
            self.add_direct_address(&mut contacts, now);
            self.send(peer, PeerBody::Contacts(contacts));
        }
    }

    /// Notifies a member that it must stop.
    pub(in crate::core) fn notify_removed(&mut self, member: MemberId, reason: RemovalReason) {
        if let Some(boot_id) = self.peers.boot_id(member) {
            self.send(member, PeerBody::RemovalNotice(RemovalNotice::new(boot_id, reason as u32)));
        }
    }

    /// Handles a new set of members from the state machine.
    ///
    /// # Errors
    ///
    /// [`CoreError::DataLost`] if it contains other data of this member. The log of this member was
    /// then filled by others.
    pub(in crate::core) fn learn_members(
        &mut self,
        target: Option<Arc<TargetMembership>>,
    ) -> Result<(), CoreError> {
        self.reconfiguration.is_settled &= target.is_none();
        self.peers.update(target);
        if self.peers.has_lost_data() {
            return Err(CoreError::DataLost);
        }
        Ok(())
    }

    pub(in crate::core) fn on_contacts(&mut self, from: MemberId, contacts: Contacts) {
        self.peers.take_contacts(from, contacts);
    }

    pub(in crate::core) fn on_removal_notice(
        &mut self,
        from: MemberId,
        notice: RemovalNotice,
    ) -> Result<(), CoreError> {
        self.check_end_of_log(from, notice)?;
        let membership = self.membership();
        match self.peers.take_removal_notice(from, notice, &membership) {
            None => Ok(()),
            Some(RemovalReason::Removed) => Err(CoreError::Removed),
            Some(RemovalReason::DataLost) => Err(CoreError::DataLost),
        }
    }

    /// Asks all peers whether this member still takes part, if its leader is silent. A member
    /// without a vote starts no elections, so it would never learn of its own removal or of new
    /// members. The message is a contact list that is empty, or has the address of a new member.
    pub(in crate::core) fn ask_if_forgotten(&mut self, now: Instant) {
        if now < self.next_question || self.raw.raft.promotable() {
            return;
        }
        self.next_question = now + self.tuning.election_timeout;
        let silence = self.leader().and_then(|leader| self.peers.silence(leader, now));
        if silence.is_some_and(|(silent, _)| silent < self.tuning.election_timeout) {
            return;
        }
        let mut others = self.membership_shown.members();
        others.extend(self.peers.initial_contacts());
        others.extend(self.peers.target().into_iter().flat_map(|target| target.ids(true)));
        let mut question = Contacts::default();
        if self.peers.target.is_none() {
            // A member without state cannot publish a new address, and the leader may not know it.
            others.extend(self.peers.addresses().into_keys());
            question.members.extend(self.peers.own_contact());
        }
        self.add_direct_address(&mut question, now);
        others.sort_unstable();
        others.dedup();
        others.retain(|other| *other != self.member);
        for other in others {
            self.send(other, PeerBody::Contacts(question.clone()));
        }
    }
}

/// The shortest interval between contact lists sent to one peer.
const CONTACTS_PAUSE: Duration = Duration::from_secs(1);

/// More than any cluster has members.
const CONTACTS_MAX: usize = 64;

#[cfg(test)]
mod tests;
