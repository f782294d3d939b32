//! Tests of what a member refuses with its default flags.

use std::fs;
use std::process::Command;

use quorate::auth::PasswordHash;
use quorate::{Client, ClientCredentials, Connector};

use crate::cluster::{Cluster, TIMEOUT, get, put};
use crate::failed_disk::break_disk;
use crate::replicas::until;

fn connect(cluster: &Cluster, credentials: ClientCredentials) -> Client {
    let address = cluster.members[0].peer_url.trim_start_matches("http://");
    let client = Connector::new([address], credentials).connect().wait();
    client.expect("the replica takes remote clients").with_timeout(TIMEOUT)
}

#[test]
fn authentication_guards_the_port_of_replicas_and_those_without_data_go_on() {
    let mut cluster = Cluster::new(3, "http", &["--replicas-voters=1"]).of_replicas();
    (0..2).for_each(|slot| cluster.start(slot));
    (0..2).for_each(|slot| cluster.until_served(slot));
    cluster.start(2);
    cluster.until_logged(2, "the replica is ready: stand-by");
    // Only a replica whose disk fails holds no data.
    break_disk(&cluster, 2);
    cluster.until_logged(2, "the replica is ready: client");
    let guest = connect(&cluster, ClientCredentials::insecure());
    until(|| guest.members().wait().is_ok_and(|members| members.version >= 9));
    guest.put("k", "secret").wait().unwrap();
    let auth = guest.auth();
    auth.add_user("root", Some(PasswordHash::with_cost("root", 4).unwrap())).wait().unwrap();
    auth.grant_role("root", "root").wait().unwrap();
    let guest = connect(&cluster, ClientCredentials::insecure());
    auth.enable().wait().unwrap();

    for guest in [guest, connect(&cluster, ClientCredentials::insecure())] {
        assert!(guest.get("k").wait().is_err() && guest.put("k", "forged").wait().is_err());
        assert!(guest.auth().disable().wait().is_err());
    }
    until(|| cluster.page(2, "/health").is_some_and(|page| page.contains(r#""health":"true""#)));
    assert!(!put(&mut cluster.client(2), "k", "forged"));
    let root = connect(&cluster, ClientCredentials::insecure().user("root", "root"));
    root.auth().disable().wait().unwrap();
    assert_eq!(get(&mut cluster.client(2), "k").as_deref(), Some("secret"));
}

#[test]
fn plain_text_beyond_loopback_must_be_chosen_for_a_new_cluster_and_is_a_problem_later() {
    let mut cluster = Cluster::new(1, "http", &["--replicas-voters=1"]).of_replicas();
    let port = cluster.members[0].peer_url.rsplit_once(':').unwrap().1.to_owned();
    // The name of a host may lead anywhere. The resolver reads this one as 127.0.0.1.
    cluster.members[0].advertised_url = format!("http://127.1:{port}");
    cluster.start(0);
    cluster.until_logged(0, "no cluster is created");
    cluster.kill(0);

    let problem = |cluster: &Cluster| cluster.has_warning(0, "plain_text");
    cluster.members[0].variables.push(("ETCD_REPLICAS_INSECURE", "true".to_owned()));
    cluster.start(0);
    cluster.until_served(0);
    assert!(put(&mut cluster.client(0), "k", "v") && !problem(&cluster));
    cluster.kill(0);

    cluster.members[0].variables.clear();
    cluster.start(0);
    cluster.until_served(0);
    assert_eq!(get(&mut cluster.client(0), "k").as_deref(), Some("v"));
    until(|| problem(&cluster));
}

#[test]
fn a_new_member_refuses_to_start_beside_the_default_folder_of_etcd() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir_all(folder.path().join("a.etcd/member/snap")).unwrap();
    fs::write(folder.path().join("a.etcd/member/snap/db"), "").unwrap();
    let mut member = Command::new(env!("CARGO_BIN_EXE_member"));
    let output = member.args(["--name", "a"]).env_clear().current_dir(&folder).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(2) && said.contains("quorate import a.etcd"), "{said}");
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
}
