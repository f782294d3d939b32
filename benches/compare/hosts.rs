//! Members in processes of their own, which serve remote clients.

use std::io::{self, BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use quorate::{Client, ClientCredentials, Cluster, Config, Node, RemoteClients, Security};
use quorate_benches::error::Outcome;
use quorate_benches::folder::data_folder;
use tempfile::TempDir;

/// What the process of one member needs to know.
pub(crate) struct HostPlan {
    pub(crate) slot: usize,
    pub(crate) addresses: Vec<String>,
    pub(crate) is_encrypted: bool,
}

/// A cluster. Its processes are killed when it is dropped.
pub(crate) struct Hosts {
    addresses: Vec<String>,
    is_encrypted: bool,
    children: Vec<Child>,
    /// The ids of the members, as they print them.
    ids: Vec<String>,
    folder: TempDir,
}

impl Hosts {
    /// Starts `count` members with their data below `data`, and waits until each serves.
    pub(crate) fn start(count: usize, is_encrypted: bool, data: &Path) -> Outcome<Self> {
        // All are held until all are known, so that they differ.
        let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
        let listeners: Vec<TcpListener> = listeners.collect::<Result<_, _>>()?;
        let addresses = listeners.into_iter().map(|it| Ok(it.local_addr()?.to_string()));
        let addresses = addresses.collect::<Outcome<_>>()?;
        let folder = data_folder(data)?;
        let mut hosts = Self { addresses, is_encrypted, children: vec![], ids: vec![], folder };
        for slot in 0..count {
            hosts.children.push(hosts.spawn(slot)?);
        }
        hosts.ids = hosts.children.iter_mut().map(wait_until_ready).collect::<Outcome<_>>()?;
        Ok(hosts)
    }

    /// Connects a new client.
    pub(crate) fn connect(&self) -> Outcome<Client> {
        let credentials = match self.is_encrypted {
            true => ClientCredentials::secret(CLIENT_SECRET),
            false => ClientCredentials::insecure(),
        };
        Ok(quorate::connect(self.addresses.clone(), credentials).wait()?)
    }

    /// Returns the process ids.
    pub(crate) fn processes(&self) -> impl Iterator<Item = u32> {
        self.children.iter().map(Child::id)
    }

    /// Returns the slot of the leader.
    pub(crate) fn leader(&self) -> Outcome<usize> {
        let leader = self.connect()?.status().wait()?.leader().map(|id| id.to_string());
        let slot = self.ids.iter().position(|id| Some(id) == leader.as_ref());
        Ok(slot.ok_or("the members have no leader")?)
    }

    /// Closes a member, and waits for the end of its process.
    pub(crate) fn close(&mut self, slot: usize) -> Outcome {
        // `wait` closes its input.
        let status = self.children[slot].wait()?;
        if status.success() { Ok(()) } else { Err(format!("a member ended with {status}").into()) }
    }

    /// Kills the process of a member.
    pub(crate) fn kill(&mut self, slot: usize) -> Outcome {
        self.children[slot].kill()?;
        Ok(self.children[slot].wait().map(drop)?)
    }

    /// Starts a member that has ended, and waits until it serves.
    pub(crate) fn reopen(&mut self, slot: usize) -> Outcome {
        self.children[slot] = self.spawn(slot)?;
        wait_until_ready(&mut self.children[slot]).map(drop)
    }

    fn spawn(&self, slot: usize) -> io::Result<Child> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["host", &slot.to_string(), &self.addresses.join(",")]);
        command.arg(self.is_encrypted.to_string()).arg("--data").arg(self.folder.path());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for slot in 0..self.children.len() {
            let _ended_already = self.kill(slot);
        }
    }
}

/// Runs a member in this process until the input ends. Prints its id once it serves.
pub(crate) fn serve(plan: &HostPlan, data: &Path) -> Outcome {
    let name = |slot| format!("m{slot}");
    let members = plan.addresses.iter().enumerate();
    let cluster = members.fold(Cluster::new("bench"), |all, (slot, at)| all.member(name(slot), at));
    let (security, clients) = match plan.is_encrypted {
        true => (Security::shared_secret(MEMBER_SECRET), RemoteClients::secret(CLIENT_SECRET)),
        false => (Security::Insecure, RemoteClients::insecure()),
    };
    let config = Config::new(data.join(name(plan.slot))).named(name(plan.slot)).cluster(cluster);
    let node = Node::open(config.over_tcp(security).remote_clients(clients))?;
    node.on_ready().wait()?;
    println!("{}", node.member_id());
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(node.close().wait()?)
}

/// Returns the id that a member prints once it serves.
fn wait_until_ready(child: &mut Child) -> Outcome<String> {
    let output = BufReader::new(child.stdout.as_mut().ok_or("a member has no output")?);
    Ok(output.lines().next().ok_or("a member has ended before it served")??)
}

const MEMBER_SECRET: &str = "a secret of members, for benchmarks only";
const CLIENT_SECRET: &str = "a secret of clients, for benchmarks only";
