//! Member addresses that the operator configures when a member is reopened.
//!
//! The addresses of members are part of the replicated state, and a change needs a quorum. If all
//! machines come back with new addresses, there is no quorum. On the other hand, the initial
//! cluster description often stays in a unit file forever, while members move by
//! [`MemberChange::Move`](crate::members::MemberChange::Move). etcd ignores such a description
//! after the first start, and has no solution for the first case. The following rules serve both:
//!
//! 1. **Other members.** A member contacts another one at the addresses in the state, and also at
//!    those configured for a member of that name. The peer that responds must authenticate as that
//!    member, so an outdated address only costs a connection attempt. Names that no member of the
//!    state has are ignored.
//! 2. **The member itself.** Its configured address takes effect only if it differs from the
//!    previously configured one. The member then publishes it as soon as there is a leader, and the
//!    data folder records it. An unchanged setting has no effect, whatever the state contains by
//!    then. The folder also records that a move has begun. If the member ends before it is
//!    published, the state may have either address, so the next opening publishes in any case.
//! 3. **Until the address is published,** the member sends it to the peers from which it hears
//!    nothing. Before that it makes sure that it is not a copy of a member that has stayed.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_kv_api::{Command, Member, MemberChangeKind, MembersChangeRequest};
use quorate_mvcc::Members;
use quorate_raft_node::core::OwnAddress;
use quorate_transport::events::defer;
use quorate_transport::tcp::TcpTransport;
use quorate_transport::{PeerAddress, Transport};
use quorate_types::MemberId;
use tracing::{Level, info, warn};

use crate::address::{self, are_same_addresses};
use crate::config::identity::{Identity, MemberOrigin};
use crate::config::{Config, Network};
use crate::data::{HeldData, contact};

/// The configured addresses of members, in addition to those in the state.
#[derive(Debug)]
pub struct GivenAddresses {
    member: MemberId,
    /// The addresses of the other members, by name. Several are separated by commas.
    others: BTreeMap<String, String>,
    own: Mutex<AddressState>,
    /// The names of the members seen so far, by id. The state forgets that of a removed member,
    /// which may have a vote for a little longer.
    names: Mutex<BTreeMap<u64, String>>,
}

/// The state of the member's own address.
#[derive(Debug)]
enum AddressState {
    /// The address in the state applies.
    Settled,
    /// The configured address has to be published.
    New(String),
    /// The state has the address, which is not yet recorded in the data folder.
    Published(String),
}

impl GivenAddresses {
    /// Creates the addresses of a member that has moved to `moved_to`, if it has. `others` are the
    /// other members by name. Several addresses of one member are separated by commas.
    pub fn new(
        member: MemberId,
        others: BTreeMap<String, String>,
        moved_to: Option<String>,
    ) -> Self {
        let own = Mutex::new(moved_to.map_or(AddressState::Settled, AddressState::New));
        Self { member, others, own, names: Mutex::default() }
    }

    /// Returns the addresses in the configuration of a member that is being opened.
    pub(crate) fn at_opening(config: &Config, identity: &Identity, folder: &HeldData) -> Self {
        let described = config.cluster.iter().chain(&config.members_at);
        let others = described.flat_map(|cluster| &cluster.members);
        let others = others.filter(|(name, address)| **name != config.name && !address.is_empty());
        let others = others.map(|(name, address)| (name.clone(), address.clone())).collect();
        let own = config.given_address().filter(|_| !matches!(config.network, Network::None));
        let moved_to = own.filter(|own| is_new(own, identity, folder)).map(str::to_owned);
        if moved_to.is_some() {
            note(folder, &format!("{}{MOVING}", former_address(identity, folder)));
        }
        Self::new(identity.member_id, others, moved_to)
    }

    /// Returns the addresses at which a member that is being opened looks for its original.
    pub(crate) fn own(
        &self,
        config: &Config,
        identity: &Identity,
        folder: &HeldData,
        transport: &dyn Transport,
        tcp: Option<&TcpTransport>,
    ) -> OwnAddress {
        let is_built_in = matches!(config.network, Network::Tcp(_) | Network::Hub(_));
        if !is_built_in && !contact::is_supported(transport) {
            return OwnAddress::default();
        }
        let former = matches!(*self.own.lock(), AddressState::New(_))
            .then(|| address::for_tcp(&former_address(identity, folder)));
        let own =
            address::for_tcp(config.given_address().or(identity.own_address()).unwrap_or_default());
        let direct = tcp
            .filter(|_| !config.dialer.is_custom())
            .map(|tcp| address::without_name(&own, tcp.local_addr().ip()));
        OwnAddress {
            direct: direct.unwrap_or_default(),
            present: address::for_tcp(config.given_address().unwrap_or_default()),
            former,
        }
    }

    /// Returns all addresses of a member as one text.
    pub(crate) fn of(&self, member: &Member) -> String {
        if self.others.contains_key(&member.name) {
            self.names.lock().insert(member.id, member.name.clone());
        }
        self.with_given(member.id, &member.peer_urls, &member.name)
    }

    /// Returns the same for a member that was removed from the state.
    pub(crate) fn of_removed(&self, id: u64, peer_urls: &[String]) -> String {
        let name = self.names.lock().get(&id).cloned().unwrap_or_default();
        self.with_given(id, peer_urls, &name)
    }

    fn with_given(&self, id: u64, peer_urls: &[String], name: &str) -> String {
        let known = peer_urls.join(",");
        if id == self.member.get() {
            return match &*self.own.lock() {
                AddressState::New(address) => address.clone(),
                _ => known,
            };
        }
        let given = self.others.get(name).map_or("", String::as_str);
        let is_more = |given: &&str| !has(peer_urls, given);
        let given = address::each(given).filter(is_more);
        address::each(&known).chain(given).collect::<Vec<_>>().join(",")
    }

    /// Returns the peers of a member while its state has none, in the form of the transport.
    /// `recorded` are those of a state that is lost.
    pub(crate) fn first_peers(
        &self,
        identity: &Identity,
        recorded: Option<Vec<PeerAddress>>,
    ) -> Vec<PeerAddress> {
        if let Some(recorded) = recorded {
            return recorded;
        }
        let mut peers = identity.peers();
        for member in identity.bootstrap_members() {
            if let Some(peer) = peers.iter_mut().find(|peer| peer.member.get() == member.id) {
                peer.address = address::for_tcp(&self.of(&member));
            }
        }
        peers
    }

    /// Adds this member to `contacts` if it has a new address that is not published yet.
    pub fn with_own(&self, mut contacts: Vec<PeerAddress>) -> Vec<PeerAddress> {
        if let AddressState::New(address) = &*self.own.lock() {
            contacts.push(PeerAddress { member: self.member, address: address::for_tcp(address) });
        }
        contacts
    }

    /// Logs the configured names that no member has.
    pub(crate) fn warn_of_unknown(&self, members: &Members, identity: &Identity) {
        if !members.are_kept() && matches!(identity.beginning, MemberOrigin::Joined { .. }) {
            return;
        }
        let bootstrap_ids = identity.bootstrap_members();
        let is_known = |name: &String| match members.are_kept() {
            true => members.list().any(|member| member.name == *name),
            false => bootstrap_ids.iter().any(|voter| voter.name == *name),
        };
        for (name, address) in self.others.iter().filter(|(name, _)| !is_known(name)) {
            let name = name.clone();
            let address = address.clone();
            defer(Level::WARN, move || {
                warn!(name, address, "ignoring the configured address of an unknown member")
            });
        }
    }

    /// Returns whether the member has a new address that its data folder does not record yet.
    pub(crate) fn is_moving(&self) -> bool {
        !matches!(*self.own.lock(), AddressState::Settled)
    }

    /// Checks whether the state has the member's own address. These members must be the last ones
    /// that a quorum knows. Earlier ones may have the address from a former stay. With later ones,
    /// all could restart with the former address, and this member would not correct it.
    pub(crate) fn look(&self, members: &Members) {
        let mut own = self.own.lock();
        if let (AddressState::New(address), Some(known)) = (&*own, members.get(self.member.get()))
            && are_same(&known.peer_urls, address)
        {
            *own = AddressState::Published(address.clone());
        }
    }

    /// Returns the command that publishes the member's own address, if that is necessary.
    ///
    /// No two members may have the same address in the state. If another member still has the new
    /// address of this one, this one first gives up its old address. Otherwise, two members that
    /// exchange their addresses would wait for each other.
    pub(crate) fn publication(&self, members: &Members) -> Option<Command> {
        let own = self.own.lock();
        let AddressState::New(address) = &*own else { return None };
        let known = members.get(self.member.get())?;
        let mut others = members.list().filter(|other| other.id != known.id);
        let is_taken =
            others.any(|other| address::each(address).any(|it| has(&other.peer_urls, it)));
        let free = address::each(address).filter(|_| !is_taken);
        let peer_urls: Vec<String> = free.map(str::to_owned).collect();
        if known.peer_urls == peer_urls || are_same(&known.peer_urls, address) {
            return None;
        }
        let moved = Member { id: known.id, peer_urls, ..Member::default() };
        let changes = vec![MemberChangeKind::Move(moved).into()];
        Some(MembersChangeRequest { after: members.changed(), changes }.into())
    }

    /// Returns the new address of the member once, as soon as the state has it. From then on, it
    /// counts as the previously configured address.
    pub fn take_published(&self) -> Option<String> {
        let mut own = self.own.lock();
        match &*own {
            AddressState::Published(address) => {
                let address = address.clone();
                *own = AddressState::Settled;
                Some(address)
            }
            _ => None,
        }
    }

    /// Records the member's own address in its data as soon as the state has it.
    pub(crate) fn remember(&self, folder: &HeldData) {
        if let Some(address) = self.take_published() {
            remember(folder, &address);
            defer(Level::INFO, move || info!(address, "published the new address of this member"));
        }
    }
}

/// Returns whether the member's own address differs from the previously configured one, or the last
/// move is unfinished.
fn is_new(given: &str, identity: &Identity, folder: &HeldData) -> bool {
    let is_same = |before: &str| same_form(given) == same_form(before);
    if let Some(before) = folder.advertised() {
        return before.ends_with(MOVING) || !is_same(&before);
    }
    if let Some(before) = identity.own_address() {
        return !is_same(before) && !are_same_addresses(given, before);
    }
    // The member joined its cluster with an earlier version, which did not record the address.
    remember(folder, given);
    false
}

/// Returns the address that the member had before its move; empty if that is unknown.
fn former_address(identity: &Identity, folder: &HeldData) -> String {
    let former = folder.advertised().or(identity.own_address().map(str::to_owned));
    former.unwrap_or_default().trim_end_matches(MOVING).to_owned()
}

/// Records the previously configured address. If that fails, the address is published again after
/// the next opening.
fn remember(folder: &HeldData, address: &str) {
    note(folder, address.trim_end_matches(MOVING));
}

fn note(folder: &HeldData, text: &str) {
    if let Err(error) = folder.note_advertised(text) {
        defer(Level::WARN, move || warn!(%error, "cannot record the address of this member"));
    }
}

/// Records the address with which the member entered its cluster, before that identity is replaced.
pub(crate) fn keep_first(folder: &HeldData, identity: &Identity) {
    if let (None, Some(first)) = (folder.advertised(), identity.own_address()) {
        remember(folder, first);
    }
}

fn are_same(urls: &[String], addresses: &str) -> bool {
    same_form(&urls.join(",")) == same_form(addresses)
}

fn has(urls: &[String], address: &str) -> bool {
    urls.iter().any(|url| address::for_tcp(url) == address::for_tcp(address))
}

/// Normalizes a text, so that equal results name the same addresses.
fn same_form(addresses: &str) -> String {
    address::joined([address::for_tcp(addresses).as_str()])
}

/// Follows the recorded address while the member moves away from it. Earlier releases ignore it,
/// as a separator with nothing after it.
const MOVING: char = ',';

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_given_address_of_a_removed_member_is_remembered() {
        let others = BTreeMap::from([("b".to_owned(), "new:1".to_owned())]);
        let given = GivenAddresses::new(MemberId::new(1), others, None);
        let name = "b".to_owned();
        let peer_urls = vec!["old:1".to_owned()];
        let member = Member { id: 2, name, peer_urls, ..Member::default() };
        assert_eq!(given.of_removed(2, &member.peer_urls), "old:1");
        assert_eq!(given.of(&member), "old:1,new:1");
        assert_eq!(given.of_removed(2, &member.peer_urls), "old:1,new:1");
        assert_eq!(given.of_removed(3, &member.peer_urls), "old:1");
    }
}
