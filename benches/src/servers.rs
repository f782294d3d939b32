//! Server processes of Quorate or etcd.

use std::fs::File;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorate_etcd_tests::wire::Wire;
use tempfile::TempDir;

use crate::error::Outcome;
use crate::folder::data_folder;
use crate::process::resident_size;

/// A cluster that serves clients. Its processes are stopped when it is dropped.
pub struct Servers {
    name: String,
    children: Vec<Child>,
    urls: Vec<String>,
    _folder: TempDir,
}

impl Servers {
    /// Starts `count` members with their data below `data`, and waits until each serves.
    ///
    /// # Errors
    ///
    /// Returns an error if a member does not serve.
    pub fn start(program: &Path, count: usize, data: &Path) -> Outcome<Self> {
        let folder = data_folder(data)?;
        let name = program.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut servers = Self { name, children: vec![], urls: urls(count)?, _folder: folder };
        let peers = urls(count)?;
        let named = |(slot, url)| format!("m{slot}={url}");
        let cluster: Vec<String> = peers.iter().enumerate().map(named).collect();
        for (slot, peer) in peers.iter().enumerate() {
            let own = servers._folder.path().join(format!("m{slot}"));
            let url = &servers.urls[slot];
            let mut command = Command::new(program);
            command.arg(format!("--name=m{slot}")).arg("--data-dir").arg(&own);
            command.args(["--listen-client-urls", url, "--advertise-client-urls", url]);
            command.args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]);
            command.args([
                "--initial-cluster",
                &cluster.join(","),
                "--log-level=error",
                "--enable-v2",
            ]);
            let log = File::create(own.with_extension("log"))?;
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
            servers.children.push(command.spawn()?);
        }
        for url in &servers.urls {
            let mut wire = Wire::new(url)?;
            let end = Instant::now() + START_TIMEOUT;
            while let Err(cause) = wire.check() {
                if Instant::now() > end {
                    return Err(format!("{} does not serve: {cause}", servers.name).into());
                }
                std::thread::sleep(Duration::from_millis(50));
            }
        }
        Ok(servers)
    }

    /// Returns the name of the program.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the URLs of the members for clients.
    pub fn urls(&self) -> &[String] {
        &self.urls
    }

    /// Returns the process ids.
    pub fn processes(&self) -> impl Iterator<Item = u32> {
        self.children.iter().map(Child::id)
    }

    /// Returns the present memory of all members together, in bytes; `None` if the system does not
    /// report it like Linux.
    pub fn resident_size(&self) -> Option<u64> {
        self.processes().map(|id| resident_size(Some(id))).sum()
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for child in &mut self.children {
            // Both calls only fail if it has ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Returns the path of the program `member`, which cargo puts next to the folder of the benchmarks,
/// or next to this program.
///
/// # Errors
///
/// Returns an error with build instructions if it is missing.
pub fn member_program() -> Outcome<PathBuf> {
    let own = std::env::current_exe()?;
    let mut near = own.ancestors().skip(1).take(2).map(|folder| folder.join("member"));
    let found = near.find(|program| program.is_file());
    found.ok_or_else(|| "build it: `cargo build --release --workspace --bin member`".into())
}

/// Returns URLs with free ports.
fn urls(count: usize) -> Outcome<Vec<String>> {
    // All are held until all are known, so that they differ.
    let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners = listeners.collect::<Result<Vec<_>, _>>()?;
    let url = |listener: &TcpListener| Ok(format!("http://{}", listener.local_addr()?));
    listeners.iter().map(url).collect()
}

const START_TIMEOUT: Duration = Duration::from_secs(60);
