//! `import --follow`, with interruptions on both sides.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};
use std::{assert_matches, fs, thread};

use quorate::{Config, Node, OpenError};
use quorate_kv_api::PutRequest;

use crate::program::{Site, WORKS};
use crate::servers::{Client, TestServer, with_each_etcd};

const TIMEOUT: Duration = Duration::from_mins(3);

/// A process and the lines of its output. Dropping it kills the process.
pub(crate) struct ChildProcess(Child, Receiver<String>);

impl ChildProcess {
    pub(crate) fn start(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().expect(WORKS);
        let lines = BufReader::new(child.stdout.take().expect(WORKS)).lines();
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Self(child, receiver)
    }

    /// Returns the lines up to the first one that starts with `start`.
    fn lines_until(&self, start: &str) -> Vec<String> {
        let mut lines: Vec<String> = Vec::new();
        let begun = Instant::now();
        while !lines.last().is_some_and(|line| line.starts_with(start)) {
            let line = self.1.recv_timeout(TIMEOUT.saturating_sub(begun.elapsed()));
            lines.push(line.unwrap_or_else(|_| panic!("no {start:?} after {lines:?}")));
        }
        lines
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // Both calls only fail if it has ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(crate) fn until(what: &str, mut is_done: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_done() {
        assert!(begun.elapsed() < TIMEOUT, "waited in vain until {what}");
        thread::sleep(Duration::from_millis(50));
    }
}

fn follow(site: &Site, arguments: &str) -> ChildProcess {
    ChildProcess::start(&mut site.quorate(&format!("import --follow {arguments}")))
}

#[test]
fn a_killed_import_resumes_and_the_switch_brings_new_leases_and_users() {
    with_each_etcd(|tools, site| {
        let etcd = tools.start(site, "etcd", &[]);
        let mut client = Client::new(etcd.url());
        client.write(0);
        let arguments = format!("{} data --user root:root", etcd.url());
        let first = follow(site, &arguments);
        assert_eq!(first.lines_until("ready")[0], "copying a snapshot");
        client.write(1);
        first.lines_until("following");
        let middle = client.write(2);
        drop(first);
        let opened = Node::open(Config::new(site.path("data")));
        assert_matches!(opened, Err(OpenError::Unfinished { .. }));

        let second = follow(site, &arguments);
        assert!(!second.lines_until("ready").contains(&"copying a snapshot".to_owned()));
        drop(second);
        client.compact(middle);
        client.write(3);
        tools.etcdctl(site, etcd.url(), "lease revoke 1");
        let original = client.content();
        tools.add_users(site, etcd.url());
        site.refuses(&format!("import --follow {} data", etcd.url()), 1, &["Give --user"]);
        let states = site.json_lines(&format!("import --follow {arguments} --switch"));
        assert_eq!(states.len(), 1, "{states:?}");
        assert_eq!(
            (&states[0]["state"], &states[0]["hash"]),
            (&"switched".into(), &original.hash.into())
        );
        site.refuses(&format!("import --follow {arguments}"), 1, &["never replaced"]);
        let member = TestServer::open(site, "data");
        assert_eq!(tools.content_behind_users(site, member.url(), "first"), original);
    });
}

#[test]
fn an_import_outlasts_a_restart_and_a_compaction_of_its_source() {
    with_each_etcd(|tools, site| {
        let etcd = tools.start(site, "etcd", &[]);
        Client::new(etcd.url()).write(0);
        let url = etcd.url().to_owned();
        let running = follow(site, &format!("{url} data"));
        running.lines_until("ready");
        drop(etcd);
        running.lines_until("interrupted");
        // Meanwhile the source runs at another address.
        let etcd = tools.start(site, "etcd", &[]);
        let mut client = Client::new(etcd.url());
        let middle = client.write(1);
        client.compact(middle);
        let original = client.content();
        drop(running);
        let running = follow(site, &format!("{url},{} data --switch", etcd.url()));
        let lines = running.lines_until("switched");
        assert!(lines[0].contains("has compacted"), "{lines:?}");
        assert!(lines.contains(&"copying a snapshot".to_owned()), "{lines:?}");
        drop(running);
        assert_eq!(Client::new(TestServer::open(site, "data").url()).content(), original);
    });
}

#[test]
fn the_switch_brings_the_timers_that_were_set_while_it_followed() {
    let site = Site::new();
    let source = Node::open(Config::new(site.path("source"))).unwrap();
    let gateway = quorate_gateway::Gateway::builder(&source).listen("http://127.0.0.1:0");
    let gateway = gateway.serve().unwrap();
    let arguments = format!("{} data", gateway.urls()[0]);
    let hour = Duration::from_hours(1);
    source.put_with_ttl("ended", "", hour).wait().unwrap();
    let running = follow(&site, &arguments);
    running.lines_until("ready");
    source.put_with_ttl("code", "", hour).wait().unwrap();
    source.put("ended", "").wait().unwrap();
    drop(running);
    site.text(&format!("import --follow {arguments} --switch"));
    let copy = Node::open(Config::new(site.path("data"))).unwrap();
    let expiry = |key: &'static str| copy.describe_expiry(key.into()).wait().unwrap();
    until("the copy knows the timer", || expiry("code").is_some_and(|it| it.contains("3600")));
    assert_eq!(expiry("ended"), None);
}

#[test]
fn a_switch_is_refused_during_writes_and_with_another_cluster() {
    let site = Site::new();
    let [source, other] = ["source", "other"].map(|name| {
        let node = Node::open(Config::new(site.path(name)).named(name)).unwrap();
        let gateway = quorate_gateway::Gateway::builder(&node).listen("http://127.0.0.1:0");
        (gateway.serve().unwrap(), node)
    });
    let switch = |url: &str| format!("import --follow {url} data --switch");
    let url = &source.0.urls()[0];
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let refusing = scope.spawn(|| {
            let _done = DoneFlag(&is_done);
            site.refuses(&switch(url), 1, &["still written to", "Stop its writers"]);
        });
        let mut client = Client::new(url);
        while !is_done.load(Ordering::Relaxed) {
            client.put(PutRequest::new("k", "v"));
            thread::sleep(Duration::from_millis(20));
        }
        refusing.join().unwrap();
    });
    site.refuses(&switch(&other.0.urls()[0]), 1, &["the folder follows cluster"]);
    site.refuses(&format!("{} --member a=x:1,b=x:2", switch(url)), 2, &["cluster of one member"]);
    assert_eq!(site.json(&switch(url))["hash"], Client::new(url).content().hash);
}

struct DoneFlag<'a>(&'a AtomicBool);

impl Drop for DoneFlag<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn a_source_with_client_certificates_is_reached_only_with_one() {
    with_each_etcd(|tools, site| {
        for name in ["own", "other"] {
            let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
            fs::write(site.path(&format!("{name}.pem")), made.cert.pem()).unwrap();
            fs::write(site.path(&format!("{name}.key")), made.signing_key.serialize_pem()).unwrap();
        }
        let line = "--data-dir=etcd --cert-file=own.pem --key-file=own.key \
            --trusted-ca-file=own.pem --client-cert-auth --listen-peer-urls=http://127.0.0.1:0";
        let port = crate::ports::free_port();
        let mut command = site.command(tools.program(), line);
        for flag in ["listen", "advertise"] {
            command.arg(format!("--{flag}-client-urls=https://127.0.0.1:{port}"));
        }
        let _etcd = ChildProcess::start(command.stderr(Stdio::null()));
        let import = format!("import https://localhost:{port}");
        let line = format!("{import} data --cacert own.pem --cert own.pem --key own.key");
        until("etcd serves", || site.quorate(&line).output().unwrap().status.success());
        assert_eq!(site.json("inspect data")["revision"], 1);
        site.refuses(&format!("{import} no --cacert own.pem"), 1, &["--cert"]);
        let line = format!("{import} no --cacert other.pem --cert own.pem --key own.key");
        site.refuses(&line, 1, &["certificate", "--cacert"]);
    });
}
