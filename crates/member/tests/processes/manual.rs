//! Compares the tables of flags and of metrics in the manual with the program and the gateway.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use quorate::hub::Hub;
use quorate::limits::PrefixLimits;
use quorate::security::{Pem, Tls, TlsConfig};
use quorate::{Archive, ByteSize, Config, MemoryData, Node, Replica, Replicas};
use quorate_gateway::Gateway;

use crate::cluster::{TIMEOUT, free_address, page};

#[test]
fn the_settings_have_every_flag_with_an_effect() {
    let output = Command::new(env!("CARGO_BIN_EXE_member")).arg("--help").output();
    let help = String::from_utf8(output.expect("it was built").stdout).expect("it is text");
    let (help, _) = help.split_once("Flags of etcd that have no effect").expect("they follow");
    let name = |flag: &str| flag.split(' ').next().expect("one part").to_owned();
    let flags = help.lines().filter_map(|line| line.strip_prefix("  --")).map(name);
    let existing = flags.filter(|flag| flag != "version").collect();

    let code = include_str!("../../../../docs/settings.md").lines().flat_map(code_in);
    let listed = code.filter_map(|code| code.strip_prefix("--")).map(name).collect();
    assert_same(&listed, &existing);
}

#[test]
fn the_table_of_metrics_has_those_that_are_served() {
    let rows = include_str!("../../../../docs/metrics.md").lines();
    let cells = rows.filter_map(|row| row.strip_prefix('|')?.split('|').next());
    let listed: BTreeSet<String> = cells.flat_map(code_in).flat_map(expand).collect();

    let folder = tempfile::tempdir().expect("there is room");
    let node = member_with_all_metrics(folder.path());
    let gateway = Gateway::builder(&node).listen("http://127.0.0.1:0").serve().expect("it listens");
    // The first scrub must end, and a busy machine may not count the keys in time.
    let work =
        quorate::recipes::Jobs::new(&node, "jobs").runner().run(async |_| Err("no job is added"));
    thread::spawn(|| work.wait());
    let schedule = quorate::recipes::Schedule::every(&node, "schedule", TIMEOUT);
    thread::spawn(move || schedule.runner().run(async |_| Ok::<_, String>(())).wait());
    let late = [
        "quorate_jobs",
        "quorate_ticks_skipped_total",
        "quorate_scrub_age_seconds",
        "etcd_debugging_mvcc_keys_total",
    ];
    let deadline = Instant::now() + TIMEOUT;
    let mut served = BTreeSet::new();
    while !late.iter().all(|name| served.contains(*name)) && Instant::now() < deadline {
        thread::sleep(Duration::from_millis(100));
        let page = page(&gateway.urls()[0], "/metrics").expect("it is served");
        let names = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
        served.extend(names.map(str::to_owned));
    }
    let [archive, backups] = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    let replicas = || Replicas::list(["a"]).voters(1);
    let archive = replicas().archive(Archive::folder(archive.path()));
    served.extend(metrics_of_a_replica(archive, "quorate_archive_age_seconds"));
    let backups = replicas().backups(backups.path(), Duration::from_secs(1), 1);
    served.extend(metrics_of_a_replica(backups, "quorate_backup_age_seconds"));
    assert_same(&listed, &served);
}

/// Returns the names of the metrics of a replica, once it has the `late` one.
fn metrics_of_a_replica(replicas: Replicas, late: &str) -> Vec<String> {
    let config = Config::in_memory(&MemoryData::new()).named("a").in_process(&Hub::new());
    let replica = Replica::start(config, replicas).expect("it starts");
    let deadline = std::time::Instant::now() + TIMEOUT;
    loop {
        let page = replica.metrics().render_prometheus();
        let names = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
        let own = Vec::from_iter(names.map(str::to_owned));
        if own.iter().any(|name| name == late) || std::time::Instant::now() > deadline {
            return own;
        }
        std::thread::park_timeout(Duration::from_millis(20));
    }
}

/// Opens a member with everything that some metric needs.
fn member_with_all_metrics(folder: &Path) -> Node {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("it is valid");
    let certificate = Pem::Text(made.cert.pem().into_bytes());
    let tls = Tls::new(TlsConfig {
        authorities: certificate.clone(),
        certificate,
        key: Pem::Text(made.signing_key.serialize_pem().into_bytes()),
        ..TlsConfig::default()
    });
    let config = Config::new(folder).at(free_address()).over_tcp(tls.into());
    let config = config.space_quota(ByteSize::gib(1)).scrub_interval(Duration::from_secs(1));
    let node = Node::open(config.request_timeout(TIMEOUT)).expect("it opens");
    let limits = PrefixLimits::default().keys(1).bytes(1);
    node.set_limits("tenant/", limits).wait().expect("it leads");
    node
}

/// Returns the pieces of a line that are in backticks.
fn code_in(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

/// Returns `a_b` and `a_c` for `a_{b,c}`.
fn expand(pattern: &str) -> Vec<String> {
    let Some((start, rest)) = pattern.split_once('{') else { return vec![pattern.to_owned()] };
    let (choices, end) = rest.split_once('}').expect("the brace is closed");
    choices.split(',').flat_map(|choice| expand(&format!("{start}{choice}{end}"))).collect()
}

fn assert_same(listed: &BTreeSet<String>, existing: &BTreeSet<String>) {
    let missing: Vec<_> = existing.difference(listed).collect();
    let unknown: Vec<_> = listed.difference(existing).collect();
    assert!(missing.is_empty(), "the page lacks {missing:?}");
    assert!(unknown.is_empty(), "the page has the unknown {unknown:?}");
}
