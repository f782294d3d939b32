//! Discovery URLs, tested with etcd 3.4 and the service that etcd's documentation names.

use std::thread;
use std::time::Duration;

use quorate_discovery::{Discovery, DiscoveryError};

use crate::member::{Disk, find, url_of, wait_until_found};
use crate::peers::{Etcd, Process, http, program, wait_for};
use crate::ports::free_port;
use crate::recorder::Recorder;

/// Starts the discovery of several members, one after the other; returns the result of each.
fn find_all(discovery: &Discovery, names: &[&str]) -> Vec<String> {
    thread::scope(|scope| {
        let mut searches = Vec::new();
        for (count, name) in names.iter().enumerate() {
            let own = discovery.clone();
            searches.push(scope.spawn(move || find(&own, name, &mut Disk::default())));
            wait_until_found(discovery, count + 1);
        }
        let found = searches.into_iter().map(|search| search.join().expect("no panic"));
        found.map(|members| members.expect("all are there")).collect()
    })
}

#[test]
fn members_are_listed_in_the_order_of_registration() {
    let Some(etcd) = Etcd::start() else { return };
    let discovery = Discovery::url(etcd.prepare("three", "3"));
    let expected: Vec<String> =
        ["a", "b", "c"].iter().map(|name| format!("{name}={}", url_of(name))).collect();
    assert_eq!(find_all(&discovery, &["a", "b", "c"]), vec![expected.join(","); 3]);
    assert_eq!((discovery.progress().found, discovery.progress().size), (3, 3));
    let error = find(&discovery, "d", &mut Disk::default()).expect_err("there were three places");
    assert_eq!(error, DiscoveryError::ClusterFull { members: expected.join(",") });
}

#[test]
fn a_killed_member_continues_unless_it_lost_its_record() {
    let Some(etcd) = Etcd::start() else { return };
    let url = etcd.prepare("killed", "2");
    let mut disk = Disk::default();
    let first = Discovery::url(&url);
    thread::scope(|scope| {
        let search = scope.spawn(|| find(&first, "a", &mut disk));
        wait_until_found(&first, 1);
        first.cancel();
        assert_eq!(search.join().expect("no panic"), Err(DiscoveryError::Cancelled));
    });
    let error =
        find(&Discovery::url(&url), "a", &mut Disk::default()).expect_err("it has forgotten");
    assert!(matches!(error, DiscoveryError::DuplicateId { .. }), "{error}");
    let again = Discovery::url(&url);
    thread::scope(|scope| {
        let search = scope.spawn(|| find(&again, "a", &mut disk));
        let other = find(&Discovery::url(&url), "b", &mut Disk::default());
        assert_eq!(search.join().expect("no panic"), other);
        assert!(other.expect("both are there").starts_with("a="));
    });
}

#[test]
fn invalid_discovery_urls_and_sizes_are_refused() {
    let Some(etcd) = Etcd::start() else { return };
    let check = |url: &str, expected: &str| {
        let error = find(&Discovery::url(url), "a", &mut Disk::default()).expect_err("it is wrong");
        assert!(error.to_string().starts_with(expected), "{url}: {error}");
    };
    check(&format!("{}/v2/keys/nothing", etcd.url), "discovery: size key not found: first write");
    check(&etcd.prepare("many", "8"), "discovery: size key is bad: found \"8\", expected");
    check(&etcd.prepare("none", "0"), "discovery: size key is bad: found \"0\"");
    check(&etcd.prepare("text", "three"), "discovery: size key is bad: found \"three\"");
    check(&format!("{}/metrics", etcd.url), "discovery: bad discovery endpoint: ");
    check("ftp://host/x", "discovery: invalid URL: found \"ftp://host/x\", expected");
}

#[test]
fn duplicate_names_are_reported() {
    let Some(etcd) = Etcd::start() else { return };
    let url = etcd.prepare("names", "2");
    let (status, _) = http("PUT", &format!("{url}/01"), "value=a=http://x:1").expect("it answers");
    assert_eq!(status, 201);
    let error =
        find(&Discovery::url(&url), "a", &mut Disk::default()).expect_err("it has the name");
    assert!(error.to_string().starts_with("discovery: found duplicate name: "), "{error}");
}

#[test]
fn a_timeout_reports_the_number_of_members() {
    let Some(etcd) = Etcd::start() else { return };
    let discovery = Discovery::url(etcd.prepare("lonely", "2")).within(Duration::from_secs(4));
    let error = find(&discovery, "a", &mut Disk::default()).expect_err("no other member registers");
    assert_eq!(error.to_string(), "discovery timed out with 1 of 2 members");
}

/// The service has a directory for each token, and forwards requests to an etcd.
#[test]
fn members_find_each_other_through_the_discovery_service() {
    let Some(path) = program("discovery.etcd.io", "etcd-discovery") else { return };
    let Some(etcd) = Etcd::start() else { return };
    let own = format!("http://127.0.0.1:{}", free_port());
    let address = format!("--addr={}", own.trim_start_matches("http://"));
    let arguments = [&address, &format!("--etcd={}", etcd.url), &format!("--host={own}")];
    let mut service = Process::start(&path, &arguments.map(String::as_str));
    wait_for(&mut service, &own);
    let (status, url) = http("GET", &format!("{own}/new?size=2"), "").expect("it answers");
    assert_eq!(status, 200, "{url}");
    let found = find_all(&Discovery::url(url), &["a", "b"]);
    assert_eq!(found, vec![format!("a={},b={}", url_of("a"), url_of("b")); 2]);
}

/// Compares two members of etcd 3.4 with two of Quorate, each behind a recorder.
#[test]
fn the_requests_equal_those_of_etcd() {
    let Some(path) = program("etcd", "etcd-server") else { return };
    let Some(etcd) = Etcd::start() else { return };
    let theirs = record(&etcd, "theirs", |url, count, recorder| {
        let peer = format!("http://127.0.0.1:{}", free_port());
        let client = format!("http://127.0.0.1:{}", free_port());
        let member = Process::start(
            &path,
            &[
                &format!("--name=n{count}"),
                "--data-dir=data",
                &format!("--discovery={url}"),
                &format!("--listen-client-urls={client}"),
                &format!("--advertise-client-urls={client}"),
                &format!("--listen-peer-urls={peer}"),
                &format!("--initial-advertise-peer-urls={peer}"),
            ],
        );
        recorder.wait_for(if count == 0 { 7 } else { 6 });
        (peer, member)
    });
    let ours = record(&etcd, "ours", |url, count, recorder| {
        let name = format!("n{count}");
        let discovery = Discovery::url(url);
        let url = url_of(&name);
        let search = thread::spawn(move || find(&discovery, &name, &mut Disk::default()));
        recorder.wait_for(if count == 0 { 7 } else { 6 });
        (url, search)
    });
    assert_eq!(ours, theirs);
    assert_eq!(ours[0].len(), 7, "{ours:?}");
}

/// Starts two members, the second when the first one waits for it. Returns their requests without
/// the parts that vary from run to run.
fn record<R>(
    etcd: &Etcd,
    token: &str,
    start: impl Fn(&str, usize, &Recorder) -> (String, R),
) -> Vec<Vec<String>> {
    let directory = etcd.prepare(token, "2");
    let path = directory.trim_start_matches(&etcd.url);
    let recorders = [Recorder::before(&etcd.url), Recorder::before(&etcd.url)];
    let mut running = Vec::new();
    for (count, recorder) in recorders.iter().enumerate() {
        running.push(start(&format!("{}{path}", recorder.url), count, recorder));
    }
    let plain = |recorder: &Recorder, url: &str| -> Vec<String> {
        let url = url.replace(':', "%3A").replace('/', "%2F");
        let mut first_index = None;
        let requests = recorder.requests();
        let plain = requests.iter().map(|request| {
            let request = request.replace(path, "").replace(&url, "URL");
            let mut parts: Vec<String> = request.split(['/', '?', ' ', '&']).map(hide_id).collect();
            for part in &mut parts {
                if let Some(index) = part.strip_prefix("waitIndex=") {
                    let index: u64 = index.parse().expect("a number");
                    *part = format!("waitIndex+{}", index - *first_index.get_or_insert(index));
                }
            }
            parts.join(" ")
        });
        plain.collect()
    };
    recorders.iter().zip(&running).map(|(recorder, (url, _))| plain(recorder, url)).collect()
}

fn hide_id(part: &str) -> String {
    // etcd prints an id without its leading zeros.
    let is_id = part.len() >= 8 && part.chars().all(|it| it.is_ascii_hexdigit());
    if is_id { "ID".to_owned() } else { part.to_owned() }
}
