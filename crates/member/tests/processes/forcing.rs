//! Tests of `--force-new-cluster`, also if the flag is never removed.

use std::fs;

use crate::cluster::{Cluster, get, put, text};

const FORCE: &str = "--force-new-cluster";
const SECRET: &str = "--initial-cluster-token=d41d8cd98f00b204e9800998ecf8427e";

#[test]
fn a_flag_that_is_not_removed_forces_only_one_cluster() {
    let mut cluster = Cluster::new(3, "http", &[]);
    cluster.start_all();
    cluster.until_served(0);
    assert!(put(&mut cluster.client(0), "key", "value"));
    (0..3).for_each(|slot| cluster.kill(slot));

    cluster.members[0].flags.push(FORCE.to_owned());
    cluster.start(0);
    cluster.until_served(0);
    fs::remove_dir_all(cluster.data(1)).expect("the disk is lost");
    cluster.members[1].flags.push("--initial-cluster-state=existing".to_owned());
    cluster.start(1);
    cluster.until_served(1);
    assert_eq!(get(&mut cluster.client(1), "key").as_deref(), Some("value"));
    assert!(put(&mut cluster.client(1), "key", "joined"));

    // Power fails, and the flag is still set.
    (0..2).for_each(|slot| cluster.kill(slot));
    cluster.start(0);
    cluster.until_logged(0, "--force-new-cluster is ignored and should be removed");
    cluster.start(1);
    for slot in 0..2 {
        cluster.until_served(slot);
        assert_eq!(get(&mut cluster.client(slot), "key").as_deref(), Some("joined"));
    }
    assert_eq!(text(&cluster.log(0)).matches("the new cluster is").count(), 1);
}

#[test]
fn no_cluster_is_forced_while_other_members_run() {
    for (scheme, flags) in [("http", &[][..]), ("https", &["--peer-auto-tls", SECRET])] {
        let mut cluster = Cluster::new(3, scheme, flags);
        cluster.start_all();
        (0..3).for_each(|slot| cluster.until_served(slot));
        assert!(put(&mut cluster.client(0), "key", "value"));
        cluster.kill(0);
        cluster.members[0].flags.push(FORCE.to_owned());
        cluster.start(0);
        assert_eq!(cluster.wait(0), Some(2), "{}", text(&cluster.log(0)));
        let said = text(&cluster.log(0));
        let address = cluster.members[1].peer_url.split("://").last().expect("a URL has a host");
        let named = ["member \"m1\"", &format!("at {address}"), "is running", "stop the other"];
        assert!(named.iter().all(|words| said.contains(words)), "{said}");

        // The data has not changed.
        cluster.members[0].flags.clear();
        cluster.start(0);
        cluster.until_served(0);
        (0..3).for_each(|slot| cluster.kill(slot));
        cluster.members[0].flags.push(FORCE.to_owned());
        cluster.start(0);
        cluster.until_served(0);
        assert_eq!(get(&mut cluster.client(0), "key").as_deref(), Some("value"));
    }
}
