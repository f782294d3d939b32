//! Tests of members that restart with their data at other addresses.

use std::thread;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, TIMEOUT, free_address, get, put, text};

/// Waits until a member lists the present addresses of all members.
fn until_listed(cluster: &Cluster, slot: usize) {
    let until = Instant::now() + TIMEOUT;
    loop {
        let listed = cluster.page(slot, "/v2/members").unwrap_or_default();
        if cluster.members.iter().all(|member| listed.contains(&member.advertised_url)) {
            return;
        }
        let log = text(&cluster.log(slot));
        assert!(Instant::now() < until, "{listed}\nIt said:\n{log}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// Gives a member another address.
fn relocate(cluster: &mut Cluster, slot: usize) {
    let url = format!("http://{}", free_address());
    let member = &mut cluster.members[slot];
    (member.peer_url, member.advertised_url) = (url.clone(), url);
}

#[test]
fn all_members_can_restart_with_new_addresses() {
    let mut cluster = Cluster::new(3, "http", &["--enable-v2"]);
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_served(slot));
    assert!(put(&mut cluster.client(0), "kept", "on disk"));
    (0..3).for_each(|slot| cluster.kill(slot));
    (0..3).for_each(|slot| relocate(&mut cluster, slot));
    cluster.start_all();
    (0..3).for_each(|slot| cluster.until_served(slot));
    assert_eq!(get(&mut cluster.client(1), "kept").as_deref(), Some("on disk"));
    (0..3).for_each(|slot| until_listed(&cluster, slot));
}

/// A single member was started without any flags, and gets an address once others need to join it.
#[test]
fn a_single_member_gets_an_address_that_others_can_reach() {
    let mut cluster = Cluster::new(2, "http", &["--enable-v2"]);
    cluster.members[0].is_alone = true;
    cluster.start(0);
    cluster.until_served(0);
    cluster.kill(0);
    relocate(&mut cluster, 0);
    cluster.start(0);
    cluster.until_served(0);
    cluster.members[1].flags.push("--initial-cluster-state=existing".to_owned());
    cluster.start(1);
    cluster.until_served(1);
    (0..2).for_each(|slot| until_listed(&cluster, slot));
    cluster.kill(1);
    cluster.kill(0);
    relocate(&mut cluster, 0);
    cluster.members[0].flags.push("--force-new-cluster".to_owned());
    cluster.start(0);
    cluster.until_served(0);
    std::fs::remove_dir_all(cluster.data(1)).expect("it has data");
    cluster.start(1);
    cluster.until_served(1);
    (0..2).for_each(|slot| until_listed(&cluster, slot));
}
