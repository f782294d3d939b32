//! The stores that are measured.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorate::Client;
use quorate_discovery::grpc::Connection;
use quorate_kv_api::{PutRequest, RangeRequest, RangeResponse};

use crate::arguments::ClusterAccess;
use crate::failure::Failure;
use crate::remote::Remote;

pub(super) static VALUE: [u8; 256] = [b'v'; 256];

#[derive(Clone, Copy)]
pub(super) enum Request {
    Put,
    Get,
}

#[derive(Clone)]
pub(super) enum BenchSubject {
    /// A member in this process.
    Linked(Client),
    /// A server behind gRPC.
    Called(Connection),
}

/// An etcd with default settings on loopback. Dropping it kills the process.
pub(super) struct Etcd {
    pub(super) remote: Remote,
    pub(super) version: String,
    _process: Process,
}

struct Process(Child);

impl Request {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
        }
    }
}

impl BenchSubject {
    pub(super) async fn call(&self, request: Request, number: usize) -> Result<(), Failure> {
        let key = format!("bench/{number:014}");
        let connection = match (self, request) {
            (Self::Called(connection), _) => connection,
            (Self::Linked(client), Request::Put) => {
                return client.put(key, &VALUE[..]).await.map(drop).map_err(Failure::new);
            }
            (Self::Linked(client), Request::Get) => {
                return client.get(key).await.map(drop).map_err(Failure::new);
            }
        };
        let called = match request {
            Request::Put => connection.call("KV/Put", PutRequest::new(key, &VALUE[..])).await,
            Request::Get => {
                connection.call::<RangeResponse>("KV/Range", RangeRequest::key(key)).await.map(drop)
            }
        };
        called.map_err(|status| Failure::new(status.message()))
    }
}

impl Etcd {
    /// Starts `program` with its data in `folder`. Returns `None` if no program is given and none
    /// is installed.
    pub(super) fn start(program: Option<&Path>, folder: &Path) -> Result<Option<Self>, Failure> {
        let path = program.unwrap_or(Path::new("etcd"));
        let failed = |error| Failure::io("run", path, &error);
        let version = match command(path).arg("--version").output() {
            Err(error) if program.is_none() && error.kind() == ErrorKind::NotFound => {
                return Ok(None);
            }
            output => String::from_utf8_lossy(&output.map_err(failed)?.stdout).into_owned(),
        };
        let version = version.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        let no_etcd = || Failure::usage(format!("{} is not etcd", path.display()));
        let version = version.ok_or_else(no_etcd)?.to_owned();
        let [client, peer] = free_urls().map_err(failed)?;
        let mut command = command(path);
        command.arg("--data-dir").arg(folder.join("etcd"));
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.arg(format!("--initial-cluster=default={peer}"));
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut process = Process(command.spawn().map_err(failed)?);
        let begun = Instant::now();
        loop {
            let failure = match Remote::connect(&client, &ClusterAccess::default()) {
                Ok(remote) => return Ok(Some(Self { remote, version, _process: process })),
                Err(failure) => failure,
            };
            if begun.elapsed() > START_TIMEOUT || process.0.try_wait().map_err(failed)?.is_some() {
                return Err(Failure::new(format!("etcd does not start: {}", failure.message())));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls only fail if it has ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns a command without the settings of an etcd that this machine may run.
fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"ETCD_") && name != "ETCD_UNSUPPORTED_ARCH" {
            command.env_remove(name);
        }
    }
    command.stdin(Stdio::null());
    command
}

fn free_urls() -> std::io::Result<[String; 2]> {
    // Both ports are held until both are known, so that they differ.
    let [one, other] = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
    Ok([one.local_addr()?, other.local_addr()?].map(|address| format!("http://{address}")))
}

const START_TIMEOUT: Duration = Duration::from_secs(60);
