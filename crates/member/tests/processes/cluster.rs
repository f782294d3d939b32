//! Starts, kills and calls processes.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use quorate::api::{PutRequest, RangeRequest};
use quorate_etcd_tests::operation::{OpResult, Operation, Responder as _};
use quorate_etcd_tests::wire::Wire;
use tempfile::TempDir;

use crate::lines::Lines;
use crate::ports::free_port;

/// A cluster of members that keep their data in one folder. Dropping it kills them.
pub(crate) struct Cluster {
    program: PathBuf,
    pub(crate) folder: TempDir,
    pub(crate) members: Vec<Process>,
    /// Additional flags of every member.
    flags: Vec<String>,
    /// The proxies between the members, if there are any.
    lines: Option<Lines>,
    /// The flag that members get in place of a description of the cluster, with its value.
    entry: Option<(&'static str, String)>,
}

/// One member.
pub(crate) struct Process {
    pub(crate) name: String,
    /// Its listen URL for peers.
    pub(crate) peer_url: String,
    /// Its advertised URL for peers.
    pub(crate) advertised_url: String,
    pub(crate) client_url: String,
    /// Whether it gets no addresses of other members.
    pub(crate) is_alone: bool,
    /// Its additional flags.
    pub(crate) flags: Vec<String>,
    /// The program that runs it, with its arguments; empty for none.
    pub(crate) runner: Vec<String>,
    pub(crate) variables: Vec<(&'static str, String)>,
    child: Option<Child>,
}

impl Cluster {
    /// Describes a cluster without starting it. URLs of members begin with `scheme`.
    pub(crate) fn new(size: usize, scheme: &str, flags: &[&str]) -> Self {
        Self::of(env!("CARGO_BIN_EXE_member").into(), size, scheme, flags)
    }

    /// Describes a cluster of another program with the flags of etcd.
    pub(crate) fn of(program: PathBuf, size: usize, scheme: &str, flags: &[&str]) -> Self {
        let member = |slot| {
            let peer_url = format!("{scheme}://{}", free_address());
            Process {
                name: format!("m{slot}"),
                advertised_url: peer_url.clone(),
                peer_url,
                client_url: format!("http://{}", free_address()),
                is_alone: false,
                flags: Vec::new(),
                runner: Vec::new(),
                variables: Vec::new(),
                child: None,
            }
        };
        Self {
            program,
            folder: TempDir::new().expect("a temporary folder"),
            members: (0..size).map(member).collect(),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            lines: None,
            entry: None,
        }
    }

    /// Gives the members a discovery URL instead of a description of the cluster.
    pub(crate) fn found_by(mut self, token: &str) -> Self {
        self.entry = Some(("--discovery", token.to_owned()));
        self
    }

    /// Makes the members identical replicas.
    pub(crate) fn of_replicas(mut self) -> Self {
        let urls: Vec<&str> = self.members.iter().map(|member| &*member.peer_url).collect();
        self.entry = Some(("--replicas", format!("list={}", urls.join(","))));
        self
    }

    /// Makes the members connect through proxies that can inject faults.
    pub(crate) fn through_lines(mut self) -> Self {
        let peers: Vec<&str> = self.members.iter().map(|member| &*member.peer_url).collect();
        let (lines, urls) = Lines::to(&peers);
        for (member, url) in self.members.iter_mut().zip(urls) {
            member.advertised_url = url;
        }
        self.lines = Some(lines);
        self
    }

    pub(crate) fn lines(&self) -> &Lines {
        self.lines.as_ref().expect("there are lines")
    }

    /// Gives members this configuration file.
    pub(crate) fn configure(&mut self, file: &Path) {
        self.flags.push(format!("--config-file={}", file.display()));
    }

    /// Starts one member, with its data if it ran before.
    pub(crate) fn start(&mut self, slot: usize) {
        let is_published = |other: &&Process| {
            !self.members[slot].is_alone || other.name == self.members[slot].name
        };
        let reported = self.members.iter().filter(is_published);
        let described: Vec<String> =
            reported.map(|it| format!("{}={}", it.name, it.advertised_url)).collect();
        let child = self.command(slot, &described.join(",")).spawn().expect("the program runs");
        if let Some(lines) = &self.lines {
            lines.is_run_by(slot, child.id());
        }
        self.members[slot].child = Some(child);
    }

    pub(crate) fn start_all(&mut self) {
        (0..self.members.len()).for_each(|slot| self.start(slot));
    }

    fn command(&self, slot: usize, described: &str) -> Command {
        let member = &self.members[slot];
        let runner = member.runner.iter().map(OsStr::new);
        let mut words = runner.chain([self.program.as_os_str()]);
        let mut command = Command::new(words.next().expect("it ends with the program"));
        let log = File::options().create(true).append(true).open(self.log(slot));
        command
            .args(words)
            .args(["--name", &member.name])
            .args(match &self.entry {
                Some((flag, value)) => [flag, value.as_str()],
                None => ["--initial-cluster", described],
            })
            .args(["--listen-peer-urls", &member.peer_url])
            .args(["--initial-advertise-peer-urls", &member.advertised_url])
            .args(["--listen-client-urls", &member.client_url])
            .args(["--advertise-client-urls", &member.client_url])
            .args(self.flags.iter().chain(&member.flags))
            .arg("--data-dir")
            .arg(self.data(slot))
            .env_clear()
            .envs(member.variables.iter().map(|(name, value)| (name, value)))
            .stderr(log.expect("the folder is there"))
            .stdin(Stdio::null());
        command
    }

    pub(crate) fn data(&self, slot: usize) -> PathBuf {
        self.folder.path().join(&self.members[slot].name)
    }

    pub(crate) fn log(&self, slot: usize) -> PathBuf {
        self.data(slot).with_extension("log")
    }

    /// Kills a member, as with a loss of its process.
    pub(crate) fn kill(&mut self, slot: usize) {
        if let Some(mut child) = self.members[slot].child.take() {
            child.kill().expect("it is a child of this process");
            child.wait().expect("it is waited for once");
        }
    }

    /// Sends a signal to a member.
    pub(crate) fn signal(&self, slot: usize, signal: &str) {
        let sent = Command::new("kill").args([signal, &self.process_id(slot).to_string()]).status();
        assert!(sent.expect("there is a program `kill`").success());
    }

    pub(crate) fn process_id(&self, slot: usize) -> u32 {
        self.members[slot].child.as_ref().expect("it runs").id()
    }

    /// Waits for the end of a member, and returns its exit status.
    pub(crate) fn wait(&mut self, slot: usize) -> Option<i32> {
        let until = Instant::now() + TIMEOUT;
        while Instant::now() < until {
            let child = self.members[slot].child.as_mut().expect("it runs");
            if let Some(status) = child.try_wait().expect("it is a child of this process") {
                return status.code();
            }
            thread::sleep(Duration::from_millis(20));
        }
        panic!("member {slot} did not end; it said:\n{}", text(&self.log(slot)));
    }

    /// Returns a client of one member.
    pub(crate) fn client(&self, slot: usize) -> Wire {
        Wire::new(&self.members[slot].client_url).expect("the URL is good")
    }

    /// Returns the leader, as soon as a member reports that it leads.
    pub(crate) fn leader(&self) -> usize {
        let until = Instant::now() + TIMEOUT;
        loop {
            let leads = |slot: &usize| self.metric(*slot, "etcd_server_is_leader") == Some(1.0);
            if let Some(leader) = (0..self.members.len()).find(leads) {
                return leader;
            }
            assert!(Instant::now() < until, "there is no leader");
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Returns a value from the page for Prometheus; `None` if the member has none, or does not
    /// respond.
    pub(crate) fn metric(&self, slot: usize, name: &str) -> Option<f64> {
        let page = self.page(slot, "/metrics")?;
        page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
    }

    /// Returns whether a member's metrics show a problem that is a warning.
    pub(crate) fn has_warning(&self, slot: usize, problem: &str) -> bool {
        let name = format!(r#"quorate_problem{{problem="{problem}",severity="warning"}}"#);
        self.metric(slot, &name) == Some(1.0)
    }

    /// Returns a page of a member, with its head; `None` if it does not respond.
    pub(crate) fn page(&self, slot: usize, path: &str) -> Option<String> {
        page(&self.members[slot].client_url, path)
    }

    /// Does the same for a call of the console, without arguments.
    pub(crate) fn console_call(&self, slot: usize, call: &str) -> Option<String> {
        let headers = "X-Quorate-Console: 1\r\nContent-Length: 0\r\n";
        respond(&self.members[slot].client_url, &format!("POST /console/api/{call}"), headers)
    }

    /// Waits until the log of a member contains these words.
    pub(crate) fn until_logged(&self, slot: usize, words: &str) {
        let until = Instant::now() + TIMEOUT;
        while !text(&self.log(slot)).contains(words) {
            let log = self.log(slot);
            assert!(Instant::now() < until, "member {slot} said:\n{}", text(&log));
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until a member serves linearizable reads.
    pub(crate) fn until_served(&self, slot: usize) {
        let until = Instant::now() + TIMEOUT;
        let mut client = self.client(slot);
        while let Err(error) = client.check() {
            let log = self.log(slot);
            assert!(Instant::now() < until, "{error}; member {slot} said:\n{}", text(&log));
            thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        (0..self.members.len()).for_each(|slot| self.kill(slot));
    }
}

/// Returns a page of a server, with its head; `None` if it does not respond.
pub(crate) fn page(url: &str, path: &str) -> Option<String> {
    respond(url, &format!("GET {path}"), "")
}

fn respond(url: &str, request: &str, headers: &str) -> Option<String> {
    let address = url.strip_prefix("http://")?;
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).expect("the timeout is valid");
    write!(stream, "{request} HTTP/1.1\r\nHost: {address}\r\n{headers}Connection: close\r\n\r\n")
        .ok()?;
    let mut page = String::new();
    stream.read_to_string(&mut page).ok()?;
    Some(page)
}

/// Puts a key; returns whether the write was acknowledged.
pub(crate) fn put(client: &mut Wire, key: &str, value: &str) -> bool {
    let request = PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..PutRequest::default()
    };
    matches!(client.respond(&Operation::Put(request)), Ok(OpResult::Put(_)))
}

/// Returns the value of a key by a linearizable read; `None` without a response. A missing key has
/// an empty value.
pub(crate) fn get(client: &mut Wire, key: &str) -> Option<String> {
    match client.respond(&Operation::Range(RangeRequest::key(key.to_owned()))) {
        Ok(OpResult::Range(response)) => {
            let value = response.kvs.first().map(|found| found.value.to_vec()).unwrap_or_default();
            Some(String::from_utf8(value).expect("tests write text"))
        }
        _ => None,
    }
}

pub(crate) fn text(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// Reports a missing requirement of a test, which is a failure where everything must be installed.
pub(crate) fn skip(why: &str) {
    let is_required = std::env::var("QUORATE_REQUIRE_PEERS").is_ok_and(|value| value == "1");
    assert!(!is_required, "{why}");
    // This bypasses the capture of test output, which hides the output of passing tests.
    writeln!(std::io::stderr(), "member: SKIPPED: {why}").expect("standard error takes text");
}

/// Longer than any step takes, even on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns an address that no other test gets.
pub(crate) fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}
