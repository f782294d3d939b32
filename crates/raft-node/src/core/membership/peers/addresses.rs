//! The addresses of a member's peers: those in the replicated state, and newer ones that the peers
//! report.

use std::collections::BTreeMap;

use quorate_transport::PeerAddress;
use quorate_types::{Instant, MemberId};

use super::Peers;
use crate::core::Core;
use crate::membership::target::TargetMembership;
use crate::wire::{Contact, Contacts};

impl Peers {
    /// Returns the peers for the transport if they have changed. `None` also as long as no peer has
    /// sent a contact list: then the configured peers are used.
    pub(in crate::core) fn take_addresses(&mut self) -> Option<Vec<PeerAddress>> {
        if !std::mem::take(&mut self.has_changed) {
            return None;
        }
        if self.target.is_none() && self.contacts.is_empty() && self.requested.is_none() {
            return None;
        }
        Some(self.all_addresses())
    }

    /// Returns the addresses of a peer, separated by commas; empty if it has none.
    pub(in crate::core) fn address_of(&self, peer: MemberId) -> String {
        self.addresses().remove(&peer).unwrap_or_default()
    }

    /// Whether no other member is known.
    pub(in crate::core) fn has_no_others(&self) -> bool {
        self.addresses().is_empty()
    }

    /// Returns the other members, and the removed ones that are still notified.
    pub(in crate::core) fn all_addresses(&self) -> Vec<PeerAddress> {
        let mut addresses = self.addresses();
        let removed = self.target.iter().flat_map(|target| &target.removed);
        for (peer, address) in removed.filter_map(|peer| Some((peer.id, peer.address.as_ref()?))) {
            addresses.entry(peer).or_insert_with(|| {
                let mut address = address.clone();
                add_addresses(&mut address, self.moved.get(&peer).map_or("", String::as_str));
                address
            });
        }
        let address = |(member, address)| PeerAddress { member, address };
        addresses.into_iter().map(address).collect()
    }

    /// Returns the addresses of all other members, as far as this member knows them.
    pub(in crate::core) fn addresses(&self) -> BTreeMap<MemberId, String> {
        let first = self.first_contacts.iter().filter(|_| self.target.is_none());
        let members = self.target.iter().flat_map(|target| &target.members);
        let reported = |contact: &Contact| {
            Some((MemberId::from_u64(contact.member)?, contact.address.clone()))
        };
        let mut addresses = BTreeMap::new();
        // A contact request may add members but replaces no address.
        addresses.extend(self.requested.iter().flat_map(|it| &it.members).filter_map(reported));
        addresses.extend(first.map(|peer| (peer.member, peer.address.clone())));
        addresses.extend(members.map(|member| (member.id, member.address.clone())));
        // Peers report later changes, the latest last. An earlier address is kept, because it may
        // have been configured on this member only.
        let known = addresses.clone();
        for (member, mut address) in self.contacts_of_peers().filter_map(reported) {
            add_addresses(&mut address, known.get(&member).map_or("", String::as_str));
            addresses.insert(member, address);
        }
        // All first contacts may have moved before this member got its state.
        let requested = self.requested.iter().filter(|_| self.target.is_none());
        for (member, address) in requested.flat_map(|it| &it.members).filter_map(reported) {
            if address.len() <= ADDRESS_SIZE_MAX {
                add_addresses(addresses.entry(member).or_default(), &address);
            }
        }
        for (member, moved) in &self.moved {
            addresses.entry(*member).and_modify(|address| add_addresses(address, moved));
        }
        addresses.remove(&self.member);
        addresses
    }

    /// Returns the addresses of this member while it has no state: the configured one, and those
    /// that peers have for it.
    pub(super) fn own_contact(&self) -> Option<Contact> {
        let configured = self.first_contacts.iter().filter(|it| it.member == self.member);
        let reported = self.contacts_of_peers().filter(|it| it.member == self.member.get());
        let mut address = String::new();
        for more in configured.map(|it| &it.address).chain(reported.map(|it| &it.address)) {
            add_addresses(&mut address, more);
        }
        (!address.is_empty()).then(|| Contact { member: self.member.get(), address })
    }

    /// Handles the address that a peer reports for itself.
    pub(super) fn take_own_address(&mut self, from: MemberId, contacts: &Contacts) {
        let own = contacts.members.iter().find(|contact| contact.member == from.get());
        let Some(Contact { address, .. }) = own else { return };
        // The vote of a removed member may be needed until the membership without it is in effect.
        let known = self.target.as_ref().and_then(|target| target.address(from));
        // Only some messages have its IP addresses, and each change restarts the dialing.
        let moved = self.moved.get(&from).map(String::as_str);
        let is_news = !is_among(address, moved) && !is_among(address, known);
        if is_news && known.is_some() && address.len() <= ADDRESS_SIZE_MAX {
            self.moved.insert(from, address.clone());
            self.has_changed = true;
        }
    }

    /// Forgets self-reported addresses that the state now contains, and those of peers that are no
    /// longer members.
    pub(super) fn forget_moves(&mut self, target: &TargetMembership) {
        self.moved.retain(|member, address| {
            let known = target.address(*member);
            known.is_some() && !is_among(address, known)
        });
    }
}

impl<T, R> Core<T, R> {
    /// Adds this member's IP addresses to its entry once it has been without a leader for longer
    /// than an election takes. Its name may resolve only after it has become ready.
    pub(super) fn add_direct_address(&self, contacts: &mut Contacts, now: Instant) {
        let direct = &self.peers.direct;
        if direct.is_empty() || now < self.peers.led + self.tuning.election_timeout * 2 {
            return;
        }
        let member = self.member.get();
        match contacts.members.iter_mut().find(|contact| contact.member == member) {
            Some(own) => add_addresses(&mut own.address, direct),
            None if contacts.changed == 0 => {
                contacts.members.push(Contact { member, address: direct.clone() })
            }
            None => {}
        }
    }
}

/// Whether all comma-separated `addresses` are among `known`.
fn is_among(addresses: &str, known: Option<&str>) -> bool {
    let is_known = |it| known.is_some_and(|known| known.split(',').any(|own| own == it));
    addresses.is_empty() || addresses.split(',').all(is_known)
}

/// Adds the missing ones of `more` to `addresses`, both comma-separated.
fn add_addresses(addresses: &mut String, more: &str) {
    for address in more.split(',').filter(|address| !address.is_empty()) {
        if !addresses.split(',').any(|known| known == address) {
            let comma = if addresses.is_empty() { "" } else { "," };
            *addresses += comma;
            *addresses += address;
        }
    }
}

/// More than the addresses of one member need.
const ADDRESS_SIZE_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_types::LogIndex;

    use super::*;
    use crate::membership::target::{RemovedPeer, TargetMember};

    fn target(changed: u64, address: &str) -> Option<Arc<TargetMembership>> {
        let member = |id, address: &str| TargetMember {
            id: MemberId::new(id),
            address: address.to_owned(),
            votes: true,
            origin: None,
        };
        let members = vec![member(1, "own"), member(2, address)];
        Some(Arc::new(TargetMembership {
            changed: LogIndex::new(changed),
            members,
            removed: Vec::new(),
        }))
    }

    fn note_reported(member: u64, address: &str) -> Contacts {
        let contact = Contact { member, address: address.to_owned() };
        Contacts { changed: 5, members: vec![contact] }
    }

    #[test]
    fn a_peer_that_moved_is_reached_at_its_new_address() {
        let [own, moved, other] = [1, 2, 3].map(MemberId::new);
        let mut peers = Peers::new(own, None, target(5, "old"), Vec::new(), false);
        let served = |peers: &mut Peers| {
            let served = peers.take_addresses()?;
            assert_eq!(served.len(), 1, "there is no other member: {served:?}");
            Some(served[0].address.clone())
        };
        assert_eq!(served(&mut peers).as_deref(), Some("old"));
        peers.take_contacts(other, note_reported(2, "elsewhere"));
        peers.take_contacts(other, note_reported(3, "a stranger"));
        assert_eq!(served(&mut peers), None, "each tells of itself alone");
        peers.take_contacts(moved, note_reported(2, "new"));
        assert_eq!(served(&mut peers).as_deref(), Some("old,new"));
        peers.take_contacts(moved, note_reported(2, "new"));
        assert_eq!(served(&mut peers), None, "it is known");
        peers.take_contacts(moved, note_reported(2, "new,direct"));
        assert_eq!(served(&mut peers).as_deref(), Some("old,new,direct"));
        peers.take_contacts(moved, note_reported(2, "new"));
        assert_eq!(served(&mut peers), None, "a part is no news");
        peers.take_contacts(moved, note_reported(2, "newer"));
        peers.update(target(6, "newer"));
        assert_eq!(served(&mut peers).as_deref(), Some("newer"));
    }

    /// Its vote may be needed until the membership without it is in effect.
    #[test]
    fn a_removed_peer_that_moved_is_reached_at_its_new_address() {
        let [own, removed] = [1, 2].map(MemberId::new);
        let gone = RemovedPeer { id: removed, address: Some("old".to_owned()), origin: None };
        let mut peers = Peers::new(own, None, None, Vec::new(), false);
        let changed = LogIndex::new(7);
        let members = Vec::new();
        peers.update(Some(Arc::new(TargetMembership { changed, members, removed: vec![gone] })));
        peers.take_contacts(removed, note_reported(2, "new"));
        let served = peers.take_addresses().expect("the members have changed");
        assert_eq!(served, [PeerAddress { member: removed, address: "old,new".to_owned() }]);
        assert_eq!(peers.silent(&[own, removed], Instant::ZERO), [removed]);
        assert!(peers.silent(&[own], Instant::ZERO).is_empty());
    }
}
