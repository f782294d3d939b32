//! Tests of members that restart with their data at other addresses.

use std::collections::BTreeMap;
use std::net::TcpListener;

use quorate::hub::Hub;
use quorate::members::{Member, MemberChange};
use quorate::{Cluster, Config, MemberId, Node, OpenError, Security, repair};
use tempfile::TempDir;

use super::group::{NAMES, quicken, wait_for};
use super::networks::free_addresses;

/// Three members over TCP, with their addresses.
struct TcpCluster {
    folder: TempDir,
    addresses: [String; 3],
    nodes: Vec<Node>,
}

impl TcpCluster {
    fn new() -> Self {
        let folder = TempDir::new().expect("a temporary folder");
        let mut town = Self { folder, addresses: free_addresses(), nodes: Vec::new() };
        // Another program may take a free port first. Nothing is written before all members are
        // open.
        town.nodes = loop {
            match town.open_all(|config| config) {
                Some(nodes) => break nodes,
                None => town.folder = TempDir::new().expect("a temporary folder"),
            }
            town.addresses = free_addresses();
        };
        town.nodes[0].put("kept", "on disk").wait().expect("written");
        town.until_reached_at(&town.addresses);
        town
    }

    fn config(&self, name: &str) -> Config {
        let config = Config::new(self.folder.path().join(name)).named(name);
        quicken(config.over_tcp(Security::Insecure))
    }

    fn cluster(&self) -> Cluster {
        let members = NAMES.iter().zip(&self.addresses);
        members.fold(Cluster::new("town"), |all, (name, address)| all.member(*name, address))
    }

    /// Opens all members with their present addresses, unless another program uses one of them.
    fn open_all(&self, change: impl Fn(Config) -> Config) -> Option<Vec<Node>> {
        let open = |name| Node::open(change(self.config(name).cluster(self.cluster())));
        let opened: Result<Vec<Node>, OpenError> = NAMES.into_iter().map(open).collect();
        match opened {
            Ok(nodes) => Some(nodes),
            Err(OpenError::Transport(_)) => None,
            Err(error) => panic!("{error}"),
        }
    }

    fn close_all(&mut self) {
        self.nodes.drain(..).for_each(|node| node.close().wait().expect("closed"));
    }

    /// Opens all members again at other addresses.
    fn return_elsewhere(&mut self, change: impl Fn(Config) -> Config) {
        while self.nodes.is_empty() {
            self.addresses = free_addresses();
            self.nodes = self.open_all(&change).unwrap_or_default();
        }
    }

    fn until_reached_at(&self, addresses: &[String; 3]) {
        for node in &self.nodes {
            until_reached_at(node, addresses.iter());
        }
    }
}

/// Opens a member, unless another program uses its port.
fn open_if_free(config: Config) -> Option<Node> {
    match Node::open(config) {
        Ok(node) => Some(node),
        Err(OpenError::Transport(_)) => None,
        Err(error) => panic!("{error}"),
    }
}

fn until(node: &Node, wanted: impl Fn(&Vec<Member>) -> bool) {
    node.member_changes().find(wanted).expect("the member runs");
}

/// Waits until the replicated state has these addresses for the members, by name.
fn until_reached_at<'a>(node: &Node, addresses: impl Iterator<Item = &'a String>) {
    let wanted: BTreeMap<&str, Vec<String>> =
        NAMES.into_iter().zip(addresses.map(|address| vec![address.clone()])).collect();
    until(node, |members| {
        let known = members.iter().map(|member| (&*member.name, member.peer_urls.clone()));
        known.collect::<BTreeMap<_, _>>() == wanted
    });
}

fn check_kept(node: &Node) {
    assert!(node.get("kept").wait().expect("read").is_some());
}

#[test]
fn all_members_return_with_new_addresses() {
    let mut town = TcpCluster::new();
    town.close_all();
    let stranger = TcpListener::bind("127.0.0.1:0").expect("a free port");
    stranger.set_nonblocking(true).expect("it can be asked");
    let unknown = Cluster::new("").member("x", stranger.local_addr().expect("bound").to_string());
    town.return_elsewhere(|config| config.members_at(unknown.clone()));
    town.nodes.iter().for_each(check_kept);
    town.until_reached_at(&town.addresses);
    // The addresses in the state are enough now, also for members that are opened later.
    town.close_all();
    let open = |name| Node::open(town.config(name)).expect("it listens where it did");
    town.nodes = NAMES.into_iter().map(open).collect();
    let joiner = wait_for("a free port", || {
        let [address] = free_addresses();
        open_if_free(town.config("d").at(address).join(&town.addresses[1]))
    });
    until(&joiner, |members| members.iter().filter(|member| !member.is_learner).count() == 4);
    check_kept(&joiner);
    assert!(stranger.accept().is_err(), "a member used an address that belongs to no member");
}

/// The same addresses in another order, as after a restart of containers.
#[test]
fn members_that_swapped_their_addresses_find_each_other() {
    let mut town = TcpCluster::new();
    town.close_all();
    town.addresses.rotate_left(1);
    town.nodes = wait_for("the ports to be free again", || town.open_all(|config| config));
    town.nodes.iter().for_each(check_kept);
    town.until_reached_at(&town.addresses);
}

#[test]
fn one_member_returns_with_a_new_address_while_the_others_stay() {
    let mut town = TcpCluster::new();
    for slot in [2, 0] {
        town.nodes.remove(slot).close().wait().expect("closed");
        let node = wait_for("a free port", || {
            let [address] = free_addresses();
            let node = open_if_free(town.config(NAMES[slot]).at(&address))?;
            Some((address, node))
        });
        town.addresses[slot] = node.0;
        town.nodes.insert(slot, node.1);
        check_kept(&town.nodes[slot]);
        town.until_reached_at(&town.addresses);
    }
}

/// The member ends before it learns whether its move has taken effect.
#[test]
fn a_member_that_returns_from_an_unfinished_move_publishes_its_former_address() {
    for has_taken_effect in [true, false] {
        let mut town = TcpCluster::new();
        let moved = town.nodes[2].member_id();
        town.close_all();
        let (elsewhere, without_quorum) = wait_for("a free port", || {
            let [address] = free_addresses();
            let node = open_if_free(town.config(NAMES[2]).at(&address))?;
            Some((address, node))
        });
        without_quorum.close().wait().expect("closed");

        let open_at_home = |slot: usize| {
            let config = town.config(NAMES[slot]).at(&town.addresses[slot]);
            wait_for("the port to be free", || open_if_free(config.clone()))
        };
        let others = [0, 1].map(open_at_home);
        if has_taken_effect {
            let change = || MemberChange::Move(moved, vec![elsewhere.clone()]);
            wait_for("the move", || others[0].change_members([change()]).wait().ok());
        }
        let returned = open_at_home(2);
        wait_for("a write", || returned.put("returned", "").wait().ok());
        wait_for("the former address", || {
            (known(&others[0], moved).peer_urls == [town.addresses[2].clone()]).then_some(())
        });
    }
}

/// Many operators leave the first description in a unit file for ever.
#[test]
fn an_outdated_description_changes_nothing() {
    let mut town = TcpCluster::new();
    let first = town.cluster();
    let [moved_to] = free_addresses();
    let moved = town.nodes[2].member_id();
    town.nodes.remove(2).close().wait().expect("closed");
    let change = MemberChange::Move(moved, vec![moved_to.clone()]);
    town.nodes[0].change_members([change]).wait().expect("two of three agree");
    town.addresses[2] = moved_to;
    for _ in 0..2 {
        let before = known(&town.nodes[0], moved).incarnation;
        let listen = town.addresses[2].strip_prefix("http://").expect("as given").to_owned();
        let config = town.config(NAMES[2]).cluster(first.clone()).listen(listen);
        let node = wait_for("the port to be free", || open_if_free(config.clone()));
        check_kept(&node);
        // A published incarnation would come with a published address.
        let is_published =
            |member: &Member| member.id == moved.get() && member.incarnation > before;
        until(&town.nodes[0], |members| members.iter().any(is_published));
        until_reached_at(&town.nodes[0], town.addresses.iter());
        node.close().wait().expect("closed");
    }
    assert_eq!(known(&town.nodes[0], moved).peer_urls, [town.addresses[2].clone()]);
}

/// Returns the record of a member in the state of another one.
fn known(node: &Node, member: MemberId) -> Member {
    let members = node.members().wait().expect("it runs").members;
    members.into_iter().find(|known| known.id == member.get()).expect("it is a member")
}

/// It was bootstrapped without an address, then got one, then another one; finally it is a single
/// member again.
#[test]
fn a_single_member_that_moved_accepts_joins_at_its_new_address() {
    let folder = TempDir::new().expect("a temporary folder");
    let open = |name: &str, via: Option<&str>| {
        wait_for("a free port", || {
            let [address] = free_addresses();
            let config = Config::new(folder.path().join(name)).named(name).at(&address);
            let config = quicken(config.over_tcp(Security::Insecure));
            match Node::open(via.iter().fold(config, |config, via| config.join(*via))) {
                Ok(node) => Some((address, node)),
                Err(OpenError::Transport(_)) => None,
                Err(error) => panic!("{error}"),
            }
        })
    };
    let is_joined_at = |name: &str, address: &str| {
        let (_, joiner) = open(name, Some(address));
        until(&joiner, |members| members.iter().filter(|member| !member.is_learner).count() == 2);
        joiner.put(name.to_owned(), "came").wait().expect("both agree");
        joiner
    };
    drop(Node::open(Config::new(folder.path().join("a")).named("a")).expect("it needs no network"));
    let (address, lone) = open("a", None);
    let second = is_joined_at("b", &address);
    lone.remove_member(second.member_id()).wait().expect("removed");
    drop((lone, second));
    let (address, lone) = open("a", None);
    let third = is_joined_at("c", &address);
    drop((lone, third));
    let plan = repair::force_new_cluster(&*folder.path().join("a")).expect("it can be done");
    plan.carry_out().expect("it is done");
    let (address, _lone) = open("a", None);
    is_joined_at("d", &address);
}

#[test]
fn new_members_get_an_error_if_they_could_not_reach_the_member() {
    let folder = TempDir::new().expect("a temporary folder");
    let config = |name: &str| {
        let config = Config::new(folder.path().join(name)).named(name);
        quicken(config.over_tcp(Security::Insecure))
    };
    let (listen, _lone) = wait_for("a free port", || {
        let [address] = free_addresses();
        let listen = address.strip_prefix("http://").expect("as given").to_owned();
        match Node::open(config("a").listen(&listen)) {
            Ok(node) => Some((listen, node)),
            Err(OpenError::Transport(_)) => None,
            Err(error) => panic!("{error}"),
        }
    });
    let refused =
        Node::open(config("b").at("127.0.0.1:1").join(listen)).expect_err("it is refused");
    assert!(refused.to_string().contains("member \"a\" has no address"), "{refused}");
}

#[test]
fn members_on_a_hub_return_under_other_names() {
    let folder = TempDir::new().expect("a temporary folder");
    let hub = Hub::new();
    let open = |name: &str, at: &str| {
        let config = Config::new(folder.path().join(name)).named(name).in_process(&hub).at(at);
        let addresses = NAMES.iter().fold(Cluster::new("hub"), |all, it| all.member(*it, *it));
        quicken(config.cluster(addresses))
    };
    let nodes = NAMES.map(|name| Node::open(open(name, name)).expect("opens"));
    nodes[0].put("kept", "on disk").wait().expect("written");
    drop(nodes);
    let elsewhere = ["a2", "b2", "c2"].map(str::to_owned);
    let open_elsewhere = |(name, at): (&str, &String)| Node::open(open(name, at)).expect("opens");
    let nodes: Vec<Node> = NAMES.into_iter().zip(&elsewhere).map(open_elsewhere).collect();
    nodes.iter().for_each(check_kept);
    until_reached_at(&nodes[0], elsewhere.iter());
}
