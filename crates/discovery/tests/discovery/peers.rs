//! External programs that the tests need.

use std::env;
use std::fs::File;
use std::io::{Read as _, Write as _, stderr};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::ports::free_port;

/// Returns the path of a program. If it is missing, the test is skipped or, with
/// `QUORATE_REQUIRE_PEERS=1`, fails.
pub(crate) fn program(name: &str, package: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&path).map(|folder| folder.join(name)).find(|path| path.exists());
    if found.is_none() {
        let missing = format!("there is no {name}; get it: `apt-get install {package}`");
        let is_required = env::var("QUORATE_REQUIRE_PEERS").is_ok_and(|value| value == "1");
        assert!(!is_required, "{missing}");
        // Written directly to stderr, since the test harness hides the output of passing tests.
        writeln!(stderr(), "discovery: SKIPPED: {missing}").expect("standard error takes text");
    }
    found
}

/// A running program; it is killed when this is dropped.
pub(crate) struct Process {
    child: Child,
    /// Contains its log and its data.
    pub(crate) folder: TempDir,
}

impl Process {
    /// Starts a program in a folder of its own.
    pub(crate) fn start(path: &PathBuf, arguments: &[&str]) -> Self {
        let folder = TempDir::new().expect("a temporary folder");
        let log = File::create(folder.path().join("log")).expect("a log file");
        let mut command = Command::new(path);
        command.args(arguments).current_dir(folder.path());
        // Settings in the environment would change its behaviour.
        for (name, _) in env::vars_os().filter(|(name, _)| name.to_string_lossy().contains("ETCD"))
        {
            command.env_remove(name);
        }
        let output = log.try_clone().expect("a second handle");
        command.stdin(Stdio::null()).stdout(output).stderr(log);
        Self { child: command.spawn().expect("it can be run"), folder }
    }

    /// Waits until `is_ready`, for at most 30 seconds. Returns false if the program ended before.
    fn wait_until(&mut self, is_ready: impl Fn() -> bool) -> bool {
        let end = Instant::now() + Duration::from_secs(30);
        while !is_ready() {
            if self.child.try_wait().expect("it is a child").is_some() {
                return false;
            }
            assert!(Instant::now() < end, "it is not ready: {}", self.log());
            std::thread::sleep(Duration::from_millis(20));
        }
        true
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // These fail only if the program has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// An etcd with the v2 API, and its client URL.
pub(crate) struct Etcd {
    process: Process,
    pub(crate) url: String,
}

impl Etcd {
    /// Starts etcd and waits until its cluster version is set, after which it writes nothing by
    /// itself.
    pub(crate) fn start() -> Option<Self> {
        let path = program("etcd", "etcd-server")?;
        // Another program may take a port before etcd binds it.
        for _ in 0..3 {
            let [url, peer] =
                [free_port(), free_port()].map(|port| format!("http://127.0.0.1:{port}"));
            let cluster = format!("default={peer}");
            let arguments = [
                "--enable-v2",
                "--data-dir=data",
                &format!("--listen-client-urls={url}"),
                &format!("--advertise-client-urls={url}"),
                &format!("--listen-peer-urls={peer}"),
                &format!("--initial-advertise-peer-urls={peer}"),
                &format!("--initial-cluster={cluster}"),
            ];
            let mut process = Process::start(&path, &arguments);
            let is_ready = || {
                let version = http("GET", &format!("{url}/version"), "");
                version.is_some_and(|(_, text)| text.contains("\"etcdcluster\":\"3"))
            };
            if process.wait_until(is_ready) {
                return Some(Self { process, url });
            }
        }
        panic!("etcd does not start");
    }

    /// Prepares a discovery URL for `size` members.
    pub(crate) fn prepare(&self, token: &str, size: &str) -> String {
        let directory = format!("{}/v2/keys/_etcd/registry/{token}", self.url);
        let key = format!("{directory}/_config/size");
        let (status, response) = http("PUT", &key, &format!("value={size}")).expect("etcd answers");
        assert!(status < 300, "{response}\n{}", self.process.log());
        directory
    }

    /// Prepares the token `t`; `size` is the number of members in Base64.
    pub(crate) fn prepare_token(&self, size: &str) {
        // `/_etcd/registry/t/_config/size`.
        let key = "L19ldGNkL3JlZ2lzdHJ5L3QvX2NvbmZpZy9zaXpl";
        let body = format!("{{\"key\":\"{key}\",\"value\":\"{size}\"}}");
        let response = http("POST", &format!("{}/v3/kv/put", self.url), &body);
        let (status, response) = response.expect("etcd answers");
        assert_eq!(status, 200, "{response}");
    }
}

/// A name server with a few SRV records only.
pub(crate) struct NameServer {
    _process: Process,
    pub(crate) address: SocketAddr,
}

impl NameServer {
    /// Starts the name server with SRV records, each as `SERVICE,HOST,PORT`.
    pub(crate) fn start(records: &[String]) -> Option<Self> {
        let path = program("dnsmasq", "dnsmasq-base")?;
        let port = free_port();
        let mut arguments = vec![format!("--port={port}")];
        arguments.extend(records.iter().map(|record| format!("--srv-host={record}")));
        let fixed = [
            "--keep-in-foreground",
            "--conf-file=/dev/null",
            "--no-resolv",
            "--no-hosts",
            "--user=",
            "--group=",
            "--pid-file=",
            "--bind-interfaces",
            "--listen-address=127.0.0.1",
        ];
        let arguments: Vec<&str> =
            fixed.into_iter().chain(arguments.iter().map(String::as_str)).collect();
        let mut process = Process::start(&path, &arguments);
        wait_for(&mut process, &format!("127.0.0.1:{port}"));
        Some(Self { _process: process, address: ([127, 0, 0, 1], port).into() })
    }
}

/// Waits until a program listens at `url`.
pub(crate) fn wait_for(process: &mut Process, url: &str) {
    let endpoint = url.trim_start_matches("http://").to_owned();
    assert!(process.wait_until(|| TcpStream::connect(&endpoint).is_ok()), "{}", process.log());
}

/// Sends a request over a plain socket; returns `None` if there is no response.
pub(crate) fn http(method: &str, url: &str, body: &str) -> Option<(u16, String)> {
    let (endpoint, path) = url.strip_prefix("http://")?.split_once('/')?;
    let mut stream = TcpStream::connect(endpoint).ok()?;
    let kind = if body.starts_with('{') {
        "application/json"
    } else {
        "application/x-www-form-urlencoded"
    };
    let size = body.len();
    let head = format!(
        "{method} /{path} HTTP/1.0\r\nHost: {endpoint}\r\nContent-Type: {kind}\r\n\
         Content-Length: {size}\r\n\r\n"
    );
    stream.write_all((head + body).as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let status = response.split(' ').nth(1)?.parse().ok()?;
    Some((status, response.split_once("\r\n\r\n")?.1.to_owned()))
}
