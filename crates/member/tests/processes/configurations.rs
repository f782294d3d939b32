//! Tests with configurations that are usual with etcd.

use std::fs;

use crate::cluster::{Cluster, get, page, put, text};

/// Starts a cluster of one member.
pub(crate) fn serving(flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(1, "http", flags);
    cluster.start(0);
    cluster.until_served(0);
    cluster
}

#[test]
fn a_file_with_the_defaults_of_templates_is_served() {
    let mut cluster = Cluster::new(1, "http", &[]);
    let file = cluster.folder.path().join("etcd.yml");
    let folder = cluster.folder.path().display().to_string();
    let settings = format!(
        "name: {}\ndata-dir: {folder}/data\nlisten-client-urls: {},unix://{folder}/socket\n\
         listen-peer-urls: http://127.0.0.1:0\nlog-outputs: [stderr, {folder}/member.log]\n\
         enable-grpc-gateway: true\ngrpc-keepalive-timeout: 20000000000\nsnapshot-count:\n\
         grpc-keepalive-interval: 0\ndiscovery-fallback: proxy\nproxy: 'off'\nunheard-of: 1\n\
         auto-compaction-retention: 0s\nquota-backend-bytes: -1\nmax-txn-ops: 1000000\n",
        "long-name.".repeat(20),
        cluster.members[0].client_url,
    );
    fs::write(&file, settings).unwrap();
    cluster.configure(&file);
    cluster.start(0);
    cluster.until_served(0);
    for log in [cluster.log(0), cluster.folder.path().join("member.log")] {
        assert!(text(&log).contains("(unheard-of) is unknown"), "{}", text(&log));
    }
    std::os::unix::net::UnixStream::connect(format!("{folder}/socket")).unwrap();
    // The checkpoint engine always has a quota.
    let has_quota =
        cluster.page(0, "/metrics").unwrap().contains("etcd_server_quota_backend_bytes");
    assert_eq!(has_quota, !cfg!(feature = "rocksdb"));
}

#[test]
fn one_flag_raises_all_limits_of_a_request() {
    let cluster = serving(&["--max-request-bytes=3500000"]);
    let mut client = cluster.client(0);
    assert!(put(&mut client, "key", &"x".repeat(3_400_000)));
    assert!(!put(&mut client, "key", &"x".repeat(3_600_000)));
    assert_eq!(get(&mut client, "key").map(|value| value.len()), Some(3_400_000));
}

#[test]
fn flags_for_a_new_cluster_never_prevent_a_restart() {
    let mut cluster = serving(&[]);
    for flags in [
        "--initial-cluster-state=existing",
        "--initial-advertise-peer-urls=https://127.0.0.1:1",
        "--initial-cluster=garbage --initial-advertise-peer-urls=garbage",
        "--discovery=http://127.0.0.1:1/x --discovery-token=t --initial-cluster-token=other",
    ] {
        cluster.kill(0);
        cluster.members[0].flags = flags.split(' ').map(str::to_owned).collect();
        cluster.start(0);
        cluster.until_served(0);
    }
}

#[test]
fn a_member_that_should_join_is_refused_without_a_trace() {
    let mut cluster = Cluster::new(2, "http", &[]);
    cluster.members[0].is_alone = true;
    cluster.start(0);
    cluster.until_served(0);
    cluster.start(1);
    assert_eq!(cluster.wait(1), Some(2));
    cluster.until_logged(1, "--initial-cluster-state existing");
    assert!(!cluster.data(1).exists());
    cluster.members[1].flags.push("--initial-cluster-state=existing".to_owned());
    cluster.start(1);
    cluster.until_served(1);
}

#[test]
fn both_ports_have_the_pages_for_monitoring() {
    let cluster = serving(&["--enable-grpc-gateway=False"]);
    let member = &cluster.members[0];
    for (url, path, expected) in [
        (&member.peer_url, "/version", r#""etcdserver":"3.6"#),
        (&member.peer_url, "/members", &format!(r#""peerURLs":["{}"],"name""#, member.peer_url)),
        (&member.peer_url, "/other", "404 Not Found"),
        (&member.client_url, "/readyz/non_learner", "200 OK"),
        (&member.client_url, "/v3/kv/range", "404 Not Found"),
    ] {
        let page = page(url, path).unwrap();
        assert!(page.contains(expected), "{path}: {page}");
    }
}
