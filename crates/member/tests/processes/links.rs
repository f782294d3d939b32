//! Test of members in their own networks, with links that go down and up.

use std::process::Command;

use crate::alone::is_alone;
use crate::cluster::Cluster;
use crate::load::{outlive, rounds, under_load};

/// Runs `ip` with these arguments.
fn ip(words: &str) {
    let done = Command::new("ip").args(words.split_whitespace()).output();
    let done = done.expect("there is a program `ip`");
    assert!(done.status.success(), "ip {words}: {}", String::from_utf8_lossy(&done.stderr));
}

/// Returns a cluster with one network between the members, and another one for clients.
fn cluster_of_machines() -> Cluster {
    let flags = ["--heartbeat-interval=50", "--election-timeout=500"];
    let mut cluster = Cluster::new(3, "http", &flags);
    for network in ["peers", "clients"] {
        ip(&format!("link add {network} type bridge"));
        ip(&format!("link set {network} up"));
    }
    ip("addr add 10.1.0.100/24 dev clients");
    for (slot, member) in cluster.members.iter_mut().enumerate() {
        ip(&format!("netns add m{slot}"));
        ip(&format!("-n m{slot} link set lo up"));
        for (subnet, network) in ["peers", "clients"].into_iter().enumerate() {
            let own = format!("{network}-own");
            let port = format!("{network}-m{slot}");
            ip(&format!("link add {port} type veth peer name {own} netns m{slot}"));
            ip(&format!("link set {port} master {network} up"));
            ip(&format!("-n m{slot} addr add 10.{subnet}.0.{}/24 dev {own}", slot + 1));
            ip(&format!("-n m{slot} link set {own} up"));
        }
        member.peer_url = format!("http://10.0.0.{}:2380", slot + 1);
        member.advertised_url.clone_from(&member.peer_url);
        member.client_url = format!("http://10.1.0.{}:2379", slot + 1);
        member.runner = format!("ip netns exec m{slot}").split(' ').map(str::to_owned).collect();
    }
    cluster
}

#[test]
fn a_cluster_survives_links_that_go_down_and_up() {
    if !is_alone("links::a_cluster_survives_links_that_go_down_and_up") {
        return;
    }
    let mut cluster = cluster_of_machines();
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_served(slot));
    under_load(&mut cluster, |cluster, _| {
        for round in 0..rounds(4) {
            let leader = cluster.leader();
            let others = [(leader + 1) % 3, (leader + 2) % 3];
            let (cut, kind) = match round % 4 {
                0 => (vec![leader], DOWN),
                1 => (vec![leader, others[0]], ISOLATED),
                2 => (vec![others[0]], DOWN),
                _ => (others.to_vec(), ISOLATED),
            };
            // A member that reaches the others, but not their leader, has to wait.
            let well: Vec<usize> = (0..3).filter(|slot| !cut.contains(slot)).collect();
            let set = |state| {
                cut.iter().for_each(|slot| ip(&format!("link set peers-m{slot} {state}")));
            };
            set(kind.0);
            let what = format!("member {leader} leads, {cut:?} {}", kind.0);
            outlive(round, &what, cluster, &well, || set(kind.1));
        }
    });
}

/// Arguments that cut a link, and that restore it.
type Cut = (&'static str, &'static str);

const DOWN: Cut = ("down", "up");
/// Isolated members only reach those that are not isolated.
const ISOLATED: Cut = ("type bridge_slave isolated on", "type bridge_slave isolated off");
