//! Runs three instances of an example as separate processes. Here they run on one machine; in
//! production each has its own, and the addresses come from its configuration.

use std::error::Error;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use quorate::{Cluster, Config, Security};
use tempfile::TempDir;

pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];

/// Returns the name and the member configuration of this process, if it was started as an instance.
pub(crate) fn instance() -> Option<(String, Config)> {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next()?;
    let folder = arguments.next()?;
    let addresses = arguments.next()?;
    let members = NAMES.into_iter().zip(addresses.split(','));
    let cluster =
        members.fold(Cluster::new("example"), |cluster, (name, at)| cluster.member(name, at));
    let security = Security::shared_secret("replace this by your own secret");
    Some((name.clone(), Config::new(folder).named(name).cluster(cluster).over_tcp(security)))
}

/// The running instances, and their output.
pub(crate) struct Instances {
    running: Vec<(String, Child)>,
    /// Each line with the name of the instance that printed it.
    lines: Receiver<(String, String)>,
    _folder: TempDir,
}

impl Instances {
    /// Starts this program once for each name, with `extra` as its last argument.
    pub(crate) fn start(extra: impl Fn(usize) -> String) -> Result<Self, Box<dyn Error>> {
        let folder = tempfile::tempdir()?;
        let addresses = free_addresses()?.join(",");
        let (sender, lines) = channel();
        let mut running = Vec::new();
        for (slot, name) in NAMES.into_iter().enumerate() {
            let mut command = Command::new(std::env::current_exe()?);
            command.arg(name).arg(folder.path().join(name)).arg(&addresses).arg(extra(slot));
            let mut child = command.stdout(Stdio::piped()).spawn()?;
            let output = child.stdout.take().ok_or("its output is piped")?;
            let name = name.to_owned();
            let sender = sender.clone();
            running.push((name.clone(), child));
            thread::spawn(move || pass_on(&name, BufReader::new(output), &sender));
        }
        Ok(Self { running, lines, _folder: folder })
    }

    /// Returns the next line of any instance.
    pub(crate) fn next(&self) -> Result<(String, String), Box<dyn Error>> {
        let (name, line) = self.lines.recv_timeout(Duration::from_secs(60))?;
        println!("{name}: {line}");
        Ok((name, line))
    }

    /// Kills an instance without a warning, as a power failure would.
    pub(crate) fn kill(&mut self, name: &str) -> Result<(), Box<dyn Error>> {
        println!("   {name} is killed");
        let slot = self.running.iter().position(|(running, _)| running == name);
        let (_, mut child) = self.running.swap_remove(slot.ok_or("it runs")?);
        child.kill()?;
        child.wait()?;
        Ok(())
    }
}

impl Drop for Instances {
    fn drop(&mut self) {
        for (name, child) in &mut self.running {
            if let Err(error) = child.kill().and_then(|()| child.wait()) {
                eprintln!("{name} cannot be stopped: {error}");
            }
        }
    }
}

fn pass_on(name: &str, output: impl BufRead, lines: &Sender<(String, String)>) {
    for line in output.lines().map_while(Result::ok) {
        if lines.send((name.to_owned(), line)).is_err() {
            return;
        }
    }
}

/// Returns free addresses on this machine.
pub(crate) fn free_addresses() -> std::io::Result<[String; 3]> {
    let listeners = [
        TcpListener::bind("127.0.0.1:0")?,
        TcpListener::bind("127.0.0.1:0")?,
        TcpListener::bind("127.0.0.1:0")?,
    ];
    let [a, b, c] = &listeners;
    let address = |listener: &TcpListener| listener.local_addr().map(|at| at.to_string());
    Ok([address(a)?, address(b)?, address(c)?])
}
