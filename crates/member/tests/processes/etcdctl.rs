//! Runs `etcdctl` at clusters of members and of etcd, which must print the same.

mod differences;
mod names;
mod scripts;
mod second;
mod side;

use std::env;
use std::thread;

use quorate_etcd_tests::etcd::{Binary, HOW_TO_GET, binaries};

use crate::cluster::Cluster;
use differences::Verdict;
use side::{CommandOutput, Side};

/// Runs every command except those for users and roles, with each `etcdctl` that comes with an
/// etcd. They share the output formats, unless `QUORATE_ETCDCTL` is `all`.
#[test]
fn etcdctl_prints_the_same_for_members_and_etcd() {
    let peers = peers();
    let shares_forms =
        peers.len() > 1 && env::var("QUORATE_ETCDCTL").map_or(true, |it| it != "all");
    let mut verdict = Verdict::default();
    thread::scope(|scope| {
        let compare = |(slot, peer)| {
            let forms: &[&str] = match (shares_forms, slot) {
                (false, _) => &["simple", "json", "fields", "table"],
                (true, 0) => &["simple", "fields"],
                (true, _) => &["json", "table"],
            };
            let clusters = [(1, alone as Script), (3, scripts::members)];
            clusters.map(|(size, script)| scope.spawn(move || both(peer, size, forms, script)))
        };
        let compared: Vec<_> = peers.iter().enumerate().map(compare).collect();
        for (peer, clusters) in peers.iter().zip(compared) {
            for cluster in clusters {
                let (theirs, ours) = cluster.join().expect("it panics only when it should");
                verdict.compare(peer.version, &theirs, &ours);
            }
        }
    });
    verdict.check();
}

/// The same for the v2 API. One `etcdctl` is enough: it has not changed between the versions.
#[test]
fn etcdctl_v2_prints_the_same_for_members_and_etcd() {
    let Some(peer) = peers().into_iter().next() else { return };
    let mut verdict = Verdict::default();
    for (size, script) in [(1, second::keys as Script), (3, second::members)] {
        let (theirs, ours) = both(&peer, size, &["v2"], script);
        verdict.compare(peer.version, &theirs, &ours);
    }
    verdict.check();
}

/// `etcdctl make-mirror` copies changes from one cluster to the other, in both directions.
#[test]
fn mirrors_work_from_etcd_to_members_and_back() {
    for peer in peers() {
        let etcdctl = peer.path.with_file_name("etcdctl");
        let clusters = [Cluster::of(peer.path, 1, "http", &[]), Cluster::new(1, "http", &[])];
        let [mut etcd, mut member] = clusters.map(|cluster| Side::new(cluster, etcdctl.clone()));
        mirror(&mut etcd, &mut member, "there");
        mirror(&mut member, &mut etcd, "back");
    }
}

fn mirror(from: &mut Side, to: &mut Side, name: &str) {
    from.quietly(&format!("put {name}/a 1"));
    let address = to.cluster.members[0].client_url.trim_start_matches("http://");
    let copies = format!("--prefix {name}/ --dest-prefix copy/{name}/");
    let _mirror = from.start(&format!("make-mirror {copies} {address}"), "");
    let read = "get copy/ --prefix";
    to.until_prints(read, |text| text == format!("copy/{name}/a\n1\n"));
    from.quietly(&format!("put {name}/b 2"));
    from.quietly(&format!("del {name}/a"));
    to.until_prints(read, |text| text == format!("copy/{name}/b\n2\n"));
}

/// `etcdctl check` loads a cluster for more than a minute, and evaluates it.
#[test]
fn members_pass_the_performance_checks_of_etcdctl() {
    if !has_time() {
        return;
    }
    for peer in peers() {
        let mut verdict = Verdict::default();
        let (theirs, ours) = both(&peer, 1, &["simple"], |side| {
            side.judge("check datascale --load=s --auto-compact --auto-defrag");
            side.judge("check perf --load=s --auto-compact --auto-defrag");
        });
        verdict.compare(peer.version, &theirs, &ours);
        verdict.check();
    }
}

/// Returns whether all combinations must run, however long that takes.
fn has_time() -> bool {
    env::var("QUORATE_ETCDCTL").is_ok_and(|wanted| wanted == "all")
}

type Script = fn(&mut Side);

fn alone(side: &mut Side) {
    // Only commands about members print tables.
    if side.format != "table" {
        scripts::IN_EACH_FORM.iter().for_each(|script| script(side));
    }
    scripts::maintenance(side);
}

/// Runs a script at a cluster of etcd and at one of members, and returns the output of each.
fn both(
    peer: &Binary,
    size: usize,
    forms: &[&'static str],
    script: Script,
) -> (Vec<CommandOutput>, Vec<CommandOutput>) {
    let etcdctl = peer.path.with_file_name("etcdctl");
    let run = |cluster| {
        let mut side = Side::new(cluster, etcdctl.clone());
        for form in forms {
            side.format = form;
            side.names.count_anew();
            script(&mut side);
        }
        side.transcript
    };
    let flags = ["--enable-v2"];
    thread::scope(|scope| {
        let theirs = scope.spawn(|| run(Cluster::of(peer.path.clone(), size, "http", &flags)));
        let ours = run(Cluster::new(size, "http", &flags));
        (theirs.join().expect("it panics only when it should"), ours)
    })
}

/// Returns every etcd with an `etcdctl` in the same folder.
fn peers() -> Vec<Binary> {
    let mut peers = binaries().unwrap_or_else(|cause| panic!("{cause}"));
    peers.retain(|peer| peer.path.with_file_name("etcdctl").exists());
    if peers.is_empty() {
        let required = env::var("QUORATE_REQUIRE_PEERS").is_ok_and(|value| value == "1");
        assert!(!required, "there is no etcd with its etcdctl; {HOW_TO_GET}");
        eprintln!("SKIPPED: there is no etcd with its etcdctl; {HOW_TO_GET}");
    }
    peers
}
