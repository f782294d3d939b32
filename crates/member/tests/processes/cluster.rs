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
use quorate_etcd_tests::operation::{Answer, Answers as _, Operation};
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
    /// Discovery URL, if the members do not get a description of the cluster.
    token: Option<String>,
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
        let member = |place| {
            let peer_url = format!("{scheme}://{}", free_address());
            Process {
                name: format!("m{place}"),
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
            token: None,
        }
    }

    /// Gives the members a discovery URL instead of a description of the cluster.
    pub(crate) fn found_by(mut self, token: &str) -> Self {
        self.token = Some(token.to_owned());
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
    pub(crate) fn start(&mut self, place: usize) {
        let is_told = |other: &&Process| {
            !self.members[place].is_alone || other.name == self.members[place].name
        };
        let told = self.members.iter().filter(is_told);
        let described: Vec<String> =
            told.map(|it| format!("{}={}", it.name, it.advertised_url)).collect();
        let child = self.command(place, &described.join(",")).spawn().expect("the program runs");
        if let Some(lines) = &self.lines {
            lines.is_run_by(place, child.id());
        }
        self.members[place].child = Some(child);
    }

    pub(crate) fn start_all(&mut self) {
        (0..self.members.len()).for_each(|place| self.start(place));
    }

    fn command(&self, place: usize, described: &str) -> Command {
        let member = &self.members[place];
        let runner = member.runner.iter().map(OsStr::new);
        let mut words = runner.chain([self.program.as_os_str()]);
        let mut command = Command::new(words.next().expect("it ends with the program"));
        let log = File::options().create(true).append(true).open(self.log(place));
        command
            .args(words)
            .args(["--name", &member.name])
            .args(match &self.token {
                Some(token) => ["--discovery", token],
                None => ["--initial-cluster", described],
            })
            .args(["--listen-peer-urls", &member.peer_url])
            .args(["--initial-advertise-peer-urls", &member.advertised_url])
            .args(["--listen-client-urls", &member.client_url])
            .args(["--advertise-client-urls", &member.client_url])
            .args(self.flags.iter().chain(&member.flags))
            .arg("--data-dir")
            .arg(self.data(place))
            .env_clear()
            .envs(member.variables.iter().map(|(name, value)| (name, value)))
            .stderr(log.expect("the folder is there"))
            .stdin(Stdio::null());
        command
    }

    pub(crate) fn data(&self, place: usize) -> PathBuf {
        self.folder.path().join(&self.members[place].name)
    }

    pub(crate) fn log(&self, place: usize) -> PathBuf {
        self.data(place).with_extension("log")
    }

    /// Kills a member, as with a loss of its process.
    pub(crate) fn kill(&mut self, place: usize) {
        if let Some(mut child) = self.members[place].child.take() {
            child.kill().expect("it is a child of this process");
            child.wait().expect("it is waited for once");
        }
    }

    /// Sends a signal to a member.
    pub(crate) fn signal(&self, place: usize, signal: &str) {
        let child = self.members[place].child.as_ref().expect("it runs");
        let sent = Command::new("kill").args([signal, &child.id().to_string()]).status();
        assert!(sent.expect("there is a program `kill`").success());
    }

    /// Waits for the end of a member, and returns its exit status.
    pub(crate) fn wait(&mut self, place: usize) -> Option<i32> {
        let until = Instant::now() + PATIENCE;
        while Instant::now() < until {
            let child = self.members[place].child.as_mut().expect("it runs");
            if let Some(status) = child.try_wait().expect("it is a child of this process") {
                return status.code();
            }
            thread::sleep(Duration::from_millis(20));
        }
        panic!("member {place} did not end; it said:\n{}", text(&self.log(place)));
    }

    /// Returns a client of one member.
    pub(crate) fn client(&self, place: usize) -> Wire {
        Wire::new(&self.members[place].client_url).expect("the URL is good")
    }

    /// Returns the leader, as soon as a member reports that it leads.
    pub(crate) fn leader(&self) -> usize {
        let until = Instant::now() + PATIENCE;
        loop {
            let leads = |place: &usize| self.metric(*place, "etcd_server_is_leader") == Some(1.0);
            if let Some(leader) = (0..self.members.len()).find(leads) {
                return leader;
            }
            assert!(Instant::now() < until, "there is no leader");
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Returns a value from the page for Prometheus; `None` if the member has none, or does not
    /// respond.
    pub(crate) fn metric(&self, place: usize, name: &str) -> Option<f64> {
        let page = self.page(place, "/metrics")?;
        page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
    }

    /// Returns a page of a member, with its head; `None` if it does not respond.
    pub(crate) fn page(&self, place: usize, path: &str) -> Option<String> {
        page(&self.members[place].client_url, path)
    }

    /// Waits until the log of a member contains these words.
    pub(crate) fn until_logged(&self, place: usize, words: &str) {
        let until = Instant::now() + PATIENCE;
        while !text(&self.log(place)).contains(words) {
            let log = self.log(place);
            assert!(Instant::now() < until, "member {place} said:\n{}", text(&log));
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until a member serves linearizable reads.
    pub(crate) fn until_served(&self, place: usize) {
        let until = Instant::now() + PATIENCE;
        let mut client = self.client(place);
        while let Err(error) = client.check() {
            let log = self.log(place);
            assert!(Instant::now() < until, "{error}; member {place} said:\n{}", text(&log));
            thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        (0..self.members.len()).for_each(|place| self.kill(place));
    }
}

/// Returns a page of a server, with its head; `None` if it does not respond.
pub(crate) fn page(url: &str, path: &str) -> Option<String> {
    let address = url.strip_prefix("http://")?;
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).expect("the timeout is valid");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").ok()?;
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
    matches!(client.answer(&Operation::Put(request)), Ok(Answer::Put(_)))
}

/// Returns the value of a key by a linearizable read; `None` without a response. A missing key has
/// an empty value.
pub(crate) fn get(client: &mut Wire, key: &str) -> Option<String> {
    match client.answer(&Operation::Range(RangeRequest::key(key.to_owned()))) {
        Ok(Answer::Range(response)) => {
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
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// Returns an address that no other test gets.
pub(crate) fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}
