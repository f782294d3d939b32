//! Updates three fixed members one by one, and checks that no acknowledged write is lost.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate::error::KvError;
use quorate::{Error, Operator};
use quorate_kv_api::Command;
use tempfile::TempDir;

use crate::replicas::eventually;
use crate::service::Version::{self, Holding, Last, Older, Present};
use crate::service::{Shop, TIMEOUT};
use crate::{Outcome, ports, values};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// A member that runs one of the versions.
enum Node {
    Older(v0_1_3::Node),
    Last(v0_1_4::Node),
    Present(quorate::Node),
}

struct Cluster {
    folder: TempDir,
    addresses: [String; 3],
    nodes: [Mutex<Option<Node>>; 3],
    /// The numbers of all acknowledged puts.
    acknowledged: Mutex<BTreeSet<usize>>,
}

/// Returns the configuration of a member with one of the crates, whose types differ.
macro_rules! config {
    ($version:ident, $cluster:expr, $slot:expr) => {{
        let members = NAMES.into_iter().zip(&$cluster.addresses);
        let cluster =
            members.fold($version::Cluster::new("upgrade"), |all, (name, at)| all.member(name, at));
        let config = $version::Config::new($cluster.folder.path().join(NAMES[$slot]));
        config.named(NAMES[$slot]).cluster(cluster).over_tcp($version::Security::Insecure)
    }};
}

/// Evaluates an expression with the member of any version.
macro_rules! with_any {
    ($node:expr, |$name:ident| $body:expr) => {
        match $node {
            Node::Older($name) => $body,
            Node::Last($name) => $body,
            Node::Present($name) => $body,
        }
    };
}

/// Updates members of the last release, takes all of them back, and updates them again.
pub(crate) fn roll() -> Outcome {
    let cluster = Cluster::of(&[Last; 3])?;
    cluster.during_writes(|| {
        (0..2).try_for_each(|slot| cluster.replace(slot, Holding))?;
        for (slot, name, number) in [(2, "old", 1), (0, "old", 1), (0, "new", 2), (2, "new", 2)] {
            assert_eq!(cluster.shop(slot).order(name)?, [number; 2]);
        }
        check_later_commands_wait(&cluster)?;
        values::check_beside_last(&cluster.present(0)?.with_timeout(TIMEOUT), &cluster.last(2)?)?;
        cluster.replace(2, Holding)?;
        check_backup_opens_with_last(&cluster)?;
        for version in [Last, Present] {
            (0..3).try_for_each(|slot| cluster.replace(slot, version))?;
        }
        cluster.await_version(Present)?;
        for (name, number) in [("old", 1), ("new", 2), ("newest", 3)] {
            assert_eq!(cluster.shop(1).order(name)?, [number; 2]);
        }
        assert!(values::refuses_to_end_an_expiry(&cluster.present(0)?.with_timeout(TIMEOUT))?);
        Ok(())
    })
}

/// Updates members of the older release directly, takes them back, and goes through the last one.
pub(crate) fn roll_from_older() -> Outcome {
    let cluster = Cluster::of(&[Older; 3])?;
    cluster.during_writes(|| {
        assert_eq!(cluster.shop(2).order("old")?, [1; 2]);
        (0..2).try_for_each(|slot| cluster.replace(slot, Present))?;
        check_gate(&cluster.present(0)?)?;
        (0..2).try_for_each(|slot| cluster.replace(slot, Older))?;
        for version in [Last, Present] {
            (0..3).try_for_each(|slot| cluster.replace(slot, version))?;
        }
        cluster.await_version(Present)?;
        assert_eq!(cluster.shop(0).order("old")?, [1; 2]);
        cluster.close(1)?;
        let refusal = cluster.open(1, Older).err().ok_or("0.1.3 opens a later folder")?;
        assert!(format!("{refusal:?}").contains("NewerFormat"), "{refusal:?}");
        cluster.replace(1, Present)
    })
}

/// Starts a bootstrap member of the last release after two present ones have used the cluster.
pub(crate) fn start_late() -> Outcome {
    let cluster = Cluster::of(&[Present; 2])?;
    assert_eq!(cluster.shop(0).count("sum")?, 1);
    cluster.open(2, Last)?;
    assert_eq!(cluster.shop(2).count("sum")?, 2);
    cluster.close(2)?;
    cluster.open(2, Present)?;
    cluster.await_version(Present)?;
    cluster.check()
}

/// Checks a member of the present version whose third peer runs the older release.
fn check_gate(member: &Operator) -> Outcome {
    assert!(member.with_timeout(TIMEOUT).get("orders").wait()?.is_some());
    eventually(|| match member.with_timeout(Duration::from_secs(1)).put("refused", "").wait() {
        Err(Error::Refused(KvError::MemberNotUpdated { name, .. })) if name == NAMES[2] => Ok(()),
        Ok(_) => panic!("a write has passed the gate"),
        Err(error) => Err(error.into()),
    })?;
    assert!(member.on_ready().wait_timeout(Duration::from_millis(100)).is_none());
    // Only the old member can end a lease.
    member.transfer_leader(member.member_id()).wait()?;
    eventually(|| {
        let leader = member.status().wait()?.leader().ok_or("there is no leader")?;
        let members = member.members().wait()?.members;
        let old = members.iter().find(|old| old.id == leader.get() && old.name == NAMES[2]);
        old.map(drop).ok_or("the present version keeps the leadership".into())
    })
}

/// Proposes each row of the table of commands that the third member, of the last release, does not
/// support. All must be refused, and that member must go on applying the log.
fn check_later_commands_wait(cluster: &Cluster) -> Outcome {
    let member = cluster.present(0)?;
    for command in Command::of_each_row() {
        if command.since() > Last.cluster_version() {
            let result = member.backend().submit(command.clone(), TIMEOUT).wait();
            let waits = matches!(result, Err(Error::Refused(KvError::NotKnownToAll)));
            assert!(waits, "{command:?} beside the last release: {result:?}");
        }
    }
    let count = cluster.shop(0).count("after the refusals")?;
    assert_eq!(cluster.shop(2).count("after the refusals")?, count + 1);
    Ok(())
}

fn check_backup_opens_with_last(cluster: &Cluster) -> Outcome {
    let mut saved = Vec::new();
    let Some(Node::Present(node)) = &*cluster.nodes[0].lock().unwrap() else {
        return Err("the member does not run the present version".into());
    };
    node.backup(&mut saved)?;
    let folder = tempfile::tempdir()?;
    let config = v0_1_4::Config::new(folder.path());
    v0_1_4::backup::restore(&saved[..], &config, &v0_1_4::backup::Restore::default())?;
    let orders = v0_1_4::Node::open(config)?.with_timeout(TIMEOUT).get("orders").wait()?;
    assert!(orders.is_some(), "the backup lacks the orders");
    Ok(())
}

impl Cluster {
    /// Opens the first members with these versions.
    fn of(versions: &[Version]) -> Outcome<Self> {
        println!("a cluster of the versions {versions:?}");
        let cluster = Self {
            folder: TempDir::new()?,
            addresses: NAMES.map(|_| format!("127.0.0.1:{}", ports::free_port())),
            nodes: Default::default(),
            acknowledged: Mutex::default(),
        };
        versions.iter().enumerate().try_for_each(|(slot, version)| cluster.open(slot, *version))?;
        if let [version, _, _] = versions {
            cluster.await_version(*version)?;
        }
        Ok(cluster)
    }

    fn open(&self, slot: usize, version: Version) -> Outcome {
        let node = match version {
            Older => Node::Older(v0_1_3::Node::open(config!(v0_1_3, self, slot))?),
            Last => Node::Last(v0_1_4::Node::open(config!(v0_1_4, self, slot))?),
            Holding | Present => {
                Node::Present(quorate::Node::open(version.hold(config!(quorate, self, slot)))?)
            }
        };
        *self.nodes[slot].lock().unwrap() = Some(node);
        Ok(())
    }

    fn close(&self, slot: usize) -> Outcome {
        if let Some(node) = self.nodes[slot].lock().unwrap().take() {
            with_any!(node, |node| node.close().wait()?);
        }
        Ok(())
    }

    /// Restarts a member with a version, and waits for further writes.
    fn replace(&self, slot: usize, version: Version) -> Outcome {
        self.close(slot)?;
        self.open(slot, version)?;
        let count = || self.acknowledged.lock().unwrap().len();
        let wanted = count() + 50;
        eventually(|| if count() >= wanted { Ok(()) } else { Err("no write succeeds".into()) })?;
        println!("member {} runs the version {version:?}", NAMES[slot]);
        Ok(())
    }

    fn shop(&self, slot: usize) -> Box<dyn Shop> {
        let node = self.nodes[slot].lock().unwrap();
        let node = node.as_ref().expect("the member runs");
        with_any!(node, |node| Box::new(node.with_timeout(TIMEOUT)))
    }

    fn last(&self, slot: usize) -> Outcome<v0_1_4::Client> {
        match &*self.nodes[slot].lock().unwrap() {
            Some(Node::Last(node)) => Ok(node.with_timeout(TIMEOUT)),
            _ => Err("the member does not run the last release".into()),
        }
    }

    fn present(&self, slot: usize) -> Outcome<Operator> {
        match &*self.nodes[slot].lock().unwrap() {
            Some(Node::Present(node)) => Ok(node.operator()),
            _ => Err("the member does not run the present version".into()),
        }
    }

    /// Waits until the cluster has the version that members of `version` lead to.
    fn await_version(&self, version: Version) -> Outcome {
        eventually(|| {
            let node = self.nodes[0].lock().unwrap();
            let node = node.as_ref().expect("the member runs");
            match with_any!(node, |node| node.members().wait()?.version) {
                found if found == version.cluster_version() => Ok(()),
                found => Err(format!("the cluster of {version:?} has the version {found}").into()),
            }
        })
    }

    /// Calls `update` beside one writer for each member, and then checks their writes.
    fn during_writes(&self, update: impl FnOnce() -> Outcome + Send) -> Outcome {
        let is_over = &AtomicBool::new(false);
        std::thread::scope(|scope| {
            for slot in 0..NAMES.len() {
                scope.spawn(move || self.write(slot, is_over));
            }
            // On a thread of its own, a failed assertion does not keep the writers running.
            let updated = scope.spawn(update).join();
            is_over.store(true, Ordering::Relaxed);
            updated.map_err(|_| "the update has panicked")?
        })?;
        self.check()
    }

    /// Writes through one member. A write that fails may have been applied.
    fn write(&self, slot: usize, is_over: &AtomicBool) {
        for number in (slot..).step_by(NAMES.len()) {
            if is_over.load(Ordering::Relaxed) {
                return;
            }
            let put = self.nodes[slot].lock().unwrap().as_ref().map(|node| {
                with_any!(node, |node| {
                    let put = node.put(key(number), "value");
                    Box::new(|| put.wait().is_ok()) as Box<dyn FnOnce() -> bool>
                })
            });
            if put.is_some_and(|has_succeeded| has_succeeded()) {
                self.acknowledged.lock().unwrap().insert(number);
            } else {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    }

    /// Checks that all members have every acknowledged write, and the same hash.
    fn check(&self) -> Outcome {
        let acknowledged = self.acknowledged.lock().unwrap();
        let mut hashes = BTreeSet::new();
        let revision = self.present(0)?.hash(0).wait()?.revision;
        for slot in 0..NAMES.len() {
            let member = self.present(slot)?.with_timeout(TIMEOUT);
            let found = member.range(quorate::Range::prefix("key/").keys_only()).wait()?;
            let keys: BTreeSet<_> = found.kvs.into_iter().map(|kv| kv.key).collect();
            if !acknowledged.iter().all(|number| keys.contains(key(*number).as_bytes())) {
                return Err(format!("member {slot} lacks acknowledged writes").into());
            }
            assert!(member.get("refused").wait()?.is_none());
            hashes.insert(member.hash(revision).wait()?.hash);
        }
        println!("{} puts were acknowledged, and all members have them", acknowledged.len());
        if hashes.len() == 1 { Ok(()) } else { Err("the members differ".into()) }
    }
}

fn key(number: usize) -> String {
    format!("key/{number:08}")
}
