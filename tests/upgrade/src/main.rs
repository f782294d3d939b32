//! Updates clusters of three members that earlier versions bootstrapped, member by member,
//! downgrades and upgrades one of them, and checks that no acknowledged write is lost:
//! `tests/upgrade/run`.

use std::collections::BTreeSet;
use std::error::Error;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The version that bootstraps a cluster.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Start {
    /// An early version without membership changes.
    Earlier,
    /// 0.1.0.
    Released,
}

/// A member that runs one of the versions.
enum Node {
    Earlier(earlier::Node),
    Released(released::Node),
    Present(quorate::Node),
}

/// The members with their addresses, and all acknowledged writes.
struct Cluster {
    start: Start,
    folder: PathBuf,
    addresses: Vec<String>,
    nodes: [Mutex<Option<Node>>; 3],
    /// Numbers of all acknowledged puts.
    answered: Mutex<BTreeSet<u64>>,
    count: AtomicU64,
    ends: AtomicBool,
}

impl Cluster {
    fn config(&self, place: usize) -> (PathBuf, &'static str) {
        (self.folder.join(NAMES[place]), NAMES[place])
    }

    fn open_earlier(&self, place: usize) -> Result<Node, earlier::OpenError> {
        let members = NAMES.into_iter().zip(&self.addresses);
        let cluster =
            members.fold(earlier::Cluster::new("upgrade"), |all, (name, at)| all.member(name, at));
        let (folder, name) = self.config(place);
        let config = earlier::Config::new(folder).named(name).cluster(cluster).over_tcp();
        Ok(Node::Earlier(earlier::Node::open(config)?))
    }

    fn open_released(&self, place: usize) -> Outcome<Node> {
        let members = NAMES.into_iter().zip(&self.addresses);
        let cluster =
            members.fold(released::Cluster::new("upgrade"), |all, (name, at)| all.member(name, at));
        let (folder, name) = self.config(place);
        let config = released::Config::new(folder).named(name).cluster(cluster);
        let config = config.over_tcp(released::Security::Insecure);
        Ok(Node::Released(released::Node::open(config)?))
    }

    fn open_start(&self, place: usize) -> Outcome<Node> {
        match self.start {
            Start::Earlier => Ok(self.open_earlier(place)?),
            Start::Released => self.open_released(place),
        }
    }

    fn open_present(&self, place: usize) -> Outcome<Node> {
        let members = NAMES.into_iter().zip(&self.addresses);
        let cluster =
            members.fold(quorate::Cluster::new("upgrade"), |all, (name, at)| all.member(name, at));
        let (folder, name) = self.config(place);
        let config = quorate::Config::new(folder).named(name).cluster(cluster);
        let config = config.over_tcp(quorate::Security::Insecure);
        Ok(Node::Present(quorate::Node::open(config)?))
    }

    fn close(&self, place: usize) -> Outcome {
        match self.nodes[place].lock().unwrap().take() {
            Some(Node::Earlier(node)) => node.close().wait()?,
            Some(Node::Released(node)) => node.close().wait()?,
            Some(Node::Present(node)) => node.close().wait()?,
            None => {}
        }
        Ok(())
    }

    fn replace(&self, place: usize, open: impl FnOnce() -> Outcome<Node>, what: &str) -> Outcome {
        self.close(place)?;
        *self.nodes[place].lock().unwrap() = Some(open()?);
        self.wait_until_written(50);
        println!("member {} runs {what}", NAMES[place]);
        Ok(())
    }

    /// Writes through one member after the other until the end is signalled. Failed writes may have
    /// been applied.
    fn write(&self) {
        while !self.ends.load(Ordering::Relaxed) {
            let number = self.count.fetch_add(1, Ordering::Relaxed);
            let key = format!("key/{number:08}");
            let value = "value";
            let node = self.nodes[number as usize % 3].lock().unwrap();
            let written = match &*node {
                Some(Node::Earlier(node)) => node.put(key, value).wait().is_ok(),
                Some(Node::Released(node)) => node.put(key, value).wait().is_ok(),
                Some(Node::Present(node)) => node.put(key, value).wait().is_ok(),
                None => false,
            };
            if written {
                self.answered.lock().unwrap().insert(number);
            }
        }
    }

    /// Waits for this number of further acknowledgements.
    fn wait_until_written(&self, more: usize) {
        let before = self.answered.lock().unwrap().len();
        while self.answered.lock().unwrap().len() < before + more {
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    fn present<T>(
        &self,
        place: usize,
        look: impl FnOnce(&quorate::Node) -> Outcome<T>,
    ) -> Outcome<T> {
        match &*self.nodes[place].lock().unwrap() {
            Some(Node::Present(node)) => look(node),
            _ => Err("the member runs the earlier version".into()),
        }
    }
}

fn main() -> Outcome {
    roll(Start::Earlier)?;
    roll(Start::Released)
}

fn roll(start: Start) -> Outcome {
    println!("a cluster of the version {start:?}");
    let folder = tempfile::tempdir()?;
    let addresses: Vec<String> = NAMES.iter().map(|_| free_address()).collect::<Outcome<_>>()?;
    let cluster = Cluster {
        start,
        folder: folder.path().to_owned(),
        addresses,
        nodes: Default::default(),
        answered: Mutex::default(),
        count: AtomicU64::new(0),
        ends: AtomicBool::new(false),
    };
    for place in 0..3 {
        *cluster.nodes[place].lock().unwrap() = Some(cluster.open_start(place)?);
    }
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.write());
        let updated = match start {
            Start::Earlier => update_earlier(&cluster),
            Start::Released => update_released(&cluster),
        };
        cluster.ends.store(true, Ordering::Relaxed);
        updated
    })?;
    check(&cluster)
}

/// Version 0.1.0 stores its members, so they are known all the time.
fn update_released(cluster: &Cluster) -> Outcome {
    cluster.wait_until_written(200);
    cluster.replace(0, || cluster.open_present(0), "the present version")?;
    cluster.replace(1, || cluster.open_present(1), "the present version")?;
    cluster.replace(0, || cluster.open_start(0), "the released version again")?;
    cluster.replace(0, || cluster.open_present(0), "the present version")?;
    let known = cluster.present(0, |node| Ok(node.members().wait()?.members.len()))?;
    if known != 3 {
        return Err(format!("{known} members are known together with the released version").into());
    }
    cluster.present(0, |node| {
        let restricted = node.restricted_to("a", quorate::auth::Access::Write);
        assert!(restricted.put("b", "").wait().unwrap_err().is_permission_denied());
        let refused = node.auth().enable().wait().unwrap_err().to_string();
        assert!(refused.contains("update old members"), "{refused}");
        Ok(restricted.put("a", "").wait()?)
    })?;
    cluster.replace(2, || cluster.open_present(2), "the present version")?;
    cluster.present(0, |node| Ok(node.auth().add_user("root", None).wait()?))?;
    // New features may begin to be used now, and must work after a restart.
    cluster.replace(1, || cluster.open_present(1), "the present version again")?;
    cluster.present(1, |node| Ok(node.auth().grant_role("root", "root").wait()?))?;
    cluster.present(2, |node| Ok(node.auth().enable().wait()?))
}

fn update_earlier(cluster: &Cluster) -> Outcome {
    cluster.wait_until_written(200);
    cluster.replace(0, || cluster.open_present(0), "the present version")?;
    cluster.replace(1, || cluster.open_present(1), "the present version")?;
    let refused = cluster.present(0, |node| Ok(node.remove_member(node.member_id()).wait()))?;
    if refused.is_ok() {
        return Err("members can change although one of them runs the earlier version".into());
    }
    println!("members cannot change yet: {}", refused.unwrap_err());
    cluster.replace(0, || Ok(cluster.open_earlier(0)?), "the earlier version again")?;
    cluster.replace(0, || cluster.open_present(0), "the present version")?;
    cluster.replace(2, || cluster.open_present(2), "the present version")?;
    let started = Instant::now();
    while cluster.present(2, |node| Ok(node.members().wait()?.members.len()))? != 3 {
        if started.elapsed() > Duration::from_secs(60) {
            return Err("the cluster does not keep its members".into());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    println!("the cluster keeps its members, {:.1?} after the last update", started.elapsed());
    cluster.wait_until_written(50);
    cluster.close(1)?;
    match cluster.open_earlier(1) {
        Ok(_) => return Err("the earlier version opens an unknown format".into()),
        Err(error) => println!("the earlier version is refused: {error}"),
    }
    cluster.replace(1, || cluster.open_present(1), "the present version")
}

/// Checks that all members have every acknowledged write.
fn check(cluster: &Cluster) -> Outcome {
    let answered = cluster.answered.lock().unwrap();
    let mut hashes = BTreeSet::new();
    let revision = cluster.present(0, |node| Ok(node.hash(0).wait()?.revision))?;
    for place in 0..3 {
        cluster.present(place, |node| {
            let found = node.range(quorate::Range::prefix("key/").keys_only()).wait()?;
            let keys: BTreeSet<_> = found.kvs.into_iter().map(|kv| kv.key).collect();
            let key = |number: &u64| format!("key/{number:08}");
            if !answered.iter().all(|number| keys.contains(key(number).as_bytes())) {
                return Err(format!("member {place} lacks acknowledged writes").into());
            }
            hashes.insert(node.hash(revision).wait()?.hash);
            Ok(())
        })?;
    }
    println!("{} puts were acknowledged, and all members have them", answered.len());
    if hashes.len() == 1 { Ok(()) } else { Err("the members differ".into()) }
}

fn free_address() -> Outcome<String> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string())
}
