//! Updates clusters of three members that earlier versions bootstrapped, member by member,
//! downgrades and upgrades one of them, and checks that no acknowledged write is lost:
//! `tests/upgrade/run`.

#[path = "../common/ports.rs"]
mod ports;
mod replicas;
mod service;
mod without_volumes;

use std::collections::BTreeSet;
use std::error::Error;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate::error::KvError;
use quorate_kv_api::extended::{ExtendedRequest, PutOptions, TxnDetails};
use quorate_kv_api::Command;

use service::Release;

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// The cluster version once all members run the present version.
const PRESENT_VERSION: u32 = quorate::COMMANDS_VERSION;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The version that bootstraps a cluster.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Start {
    /// An early version without membership changes.
    Earlier,
    /// 0.1.0.
    First,
    /// 0.1.1.
    Second,
    /// 0.1.2.
    Third,
    /// 0.1.3.
    Fourth,
}

/// A member that runs one of the versions.
enum Node {
    Earlier(v0_0_8::Node),
    First(v0_1_0::Node),
    Second(v0_1_1::Node),
    Third(v0_1_2::Node),
    Fourth(v0_1_3::Node),
    Present(quorate::Node),
}

/// The members with their addresses, and all acknowledged writes.
struct Cluster {
    start: Start,
    folder: PathBuf,
    addresses: Vec<String>,
    nodes: [Mutex<Option<Node>>; 3],
    /// Numbers of all acknowledged puts.
    acknowledged: Mutex<BTreeSet<u64>>,
    count: AtomicU64,
    ends: AtomicBool,
}

/// Opens a member with one of the crates, whose types differ although their API is the same.
macro_rules! open {
    ($version:ident, $cluster:expr, $slot:expr) => {{
        let members = NAMES.into_iter().zip(&$cluster.addresses);
        let cluster =
            members.fold($version::Cluster::new("upgrade"), |all, (name, at)| all.member(name, at));
        let (folder, name) = $cluster.config($slot);
        let config = $version::Config::new(folder).named(name).cluster(cluster);
        $version::Node::open(config.over_tcp($version::Security::Insecure))
    }};
}

impl Cluster {
    fn new(start: Start, folder: PathBuf) -> Self {
        Self {
            start,
            folder,
            addresses: NAMES.map(|_| format!("127.0.0.1:{}", ports::free_port())).into(),
            nodes: Default::default(),
            acknowledged: Mutex::default(),
            count: AtomicU64::new(0),
            ends: AtomicBool::new(false),
        }
    }

    fn config(&self, slot: usize) -> (PathBuf, &'static str) {
        (self.folder.join(NAMES[slot]), NAMES[slot])
    }

    fn open_earlier(&self, slot: usize) -> Result<Node, v0_0_8::OpenError> {
        let members = NAMES.into_iter().zip(&self.addresses);
        let cluster =
            members.fold(v0_0_8::Cluster::new("upgrade"), |all, (name, at)| all.member(name, at));
        let (folder, name) = self.config(slot);
        let config = v0_0_8::Config::new(folder).named(name).cluster(cluster).over_tcp();
        Ok(Node::Earlier(v0_0_8::Node::open(config)?))
    }

    fn open_start(&self, slot: usize) -> Outcome<Node> {
        match self.start {
            Start::Earlier => Ok(self.open_earlier(slot)?),
            Start::First => self.open_first(slot),
            Start::Second => self.open_second(slot),
            Start::Third => Ok(Node::Third(open!(v0_1_2, self, slot)?)),
            Start::Fourth => Ok(Node::Fourth(open!(v0_1_3, self, slot)?)),
        }
    }

    fn open_first(&self, slot: usize) -> Outcome<Node> {
        Ok(Node::First(open!(v0_1_0, self, slot)?))
    }

    fn open_second(&self, slot: usize) -> Outcome<Node> {
        Ok(Node::Second(open!(v0_1_1, self, slot)?))
    }

    fn open_present(&self, slot: usize) -> Outcome<Node> {
        Ok(Node::Present(open!(quorate, self, slot)?))
    }

    fn close(&self, slot: usize) -> Outcome {
        match self.nodes[slot].lock().unwrap().take() {
            Some(Node::Earlier(node)) => node.close().wait()?,
            Some(Node::First(node)) => node.close().wait()?,
            Some(Node::Second(node)) => node.close().wait()?,
            Some(Node::Third(node)) => node.close().wait()?,
            Some(Node::Fourth(node)) => node.close().wait()?,
            Some(Node::Present(node)) => node.close().wait()?,
            None => {}
        }
        Ok(())
    }

    fn replace(&self, slot: usize, open: impl FnOnce() -> Outcome<Node>, what: &str) -> Outcome {
        self.close(slot)?;
        *self.nodes[slot].lock().unwrap() = Some(open()?);
        self.wait_until_written(50);
        println!("member {} runs {what}", NAMES[slot]);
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
                Some(Node::First(node)) => node.put(key, value).wait().is_ok(),
                Some(Node::Second(node)) => node.put(key, value).wait().is_ok(),
                Some(Node::Third(node)) => node.put(key, value).wait().is_ok(),
                Some(Node::Fourth(node)) => node.put(key, value).wait().is_ok(),
                Some(Node::Present(node)) => node.put(key, value).wait().is_ok(),
                None => false,
            };
            if written {
                self.acknowledged.lock().unwrap().insert(number);
            }
        }
    }

    /// Waits for this number of further acknowledgements.
    fn wait_until_written(&self, more: usize) {
        let before = self.acknowledged.lock().unwrap().len();
        while self.acknowledged.lock().unwrap().len() < before + more {
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Waits until the first member knows all members and this cluster version. The leader records
    /// both in the background, so no number of writes implies it.
    fn wait_for_version(&self, version: u32) -> Outcome {
        let started = Instant::now();
        loop {
            let known = self.present(0, |node| Ok(node.members().wait()?))?;
            if known.members.len() == 3 && known.version >= version {
                return Ok(());
            }
            if started.elapsed() > Duration::from_secs(60) {
                return Err(format!("expected the version {version}, found {known:?}").into());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn second<T>(&self, slot: usize, look: impl FnOnce(&v0_1_1::Node) -> Outcome<T>) -> Outcome<T> {
        match &*self.nodes[slot].lock().unwrap() {
            Some(Node::Second(node)) => look(node),
            _ => Err("the member does not run 0.1.1".into()),
        }
    }

    fn present<T>(
        &self,
        slot: usize,
        look: impl FnOnce(&quorate::Node) -> Outcome<T>,
    ) -> Outcome<T> {
        match &*self.nodes[slot].lock().unwrap() {
            Some(Node::Present(node)) => look(node),
            _ => Err("the member runs the earlier version".into()),
        }
    }
}

fn main() -> Outcome {
    roll(Start::Earlier)?;
    roll(Start::First)?;
    roll(Start::Second)?;
    roll(Start::Third)?;
    roll(Start::Fourth)?;
    let releases = [Start::First, Start::Second, Start::Third, Start::Fourth];
    releases.into_iter().try_for_each(start_late)?;
    // These mostly wait for their replicas, so they run at once.
    std::thread::scope(|scope| {
        let rolls = [
            scope.spawn(|| replicas::roll(Release::Third)),
            scope.spawn(|| replicas::roll(Release::Fourth)),
            scope.spawn(without_volumes::roll),
        ];
        rolls.into_iter().try_for_each(|roll| roll.join().map_err(|_| "a roll has panicked")?)
    })
}

/// Starts a released bootstrap member after two present ones have used the cluster. From 0.1.2 on
/// it takes part. An earlier one stops and names the cause, and takes part once it is updated.
fn start_late(start: Start) -> Outcome {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::new(start, folder.path().to_owned());
    for slot in 0..2 {
        *cluster.nodes[slot].lock().unwrap() = Some(cluster.open_present(slot)?);
    }
    let long = service::TIMEOUT;
    cluster.present(0, |node| Ok(node.with_timeout(long).add("sum", 1).wait()?))?;
    let said = match cluster.open_start(2)? {
        Node::First(node) => format!("{:?}", node.with_timeout(long).get("sum").wait()),
        Node::Second(node) => format!("{:?}", node.with_timeout(long).get("sum").wait()),
        Node::Third(node) => format!("{:?}", node.with_timeout(long).add("sum", 1).wait()),
        Node::Fourth(node) => format!("{:?}", node.with_timeout(long).add("sum", 1).wait()),
        _ => unreachable!("a release has started"),
    };
    println!("a late member of the version {start:?}: {said}");
    let takes_part = matches!(start, Start::Third | Start::Fourth);
    assert!(said.contains(if takes_part { "Ok(2)" } else { "NewerVersion" }));
    *cluster.nodes[2].lock().unwrap() = Some(cluster.open_present(2)?);
    cluster.wait_for_version(PRESENT_VERSION)?;
    check(&cluster)
}

fn roll(start: Start) -> Outcome {
    println!("a cluster of the version {start:?}");
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::new(start, folder.path().to_owned());
    for slot in 0..3 {
        *cluster.nodes[slot].lock().unwrap() = Some(cluster.open_start(slot)?);
    }
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.write());
        // On a thread of its own, a failed assertion does not keep the writer running.
        let updating = scope.spawn(|| match start {
            Start::Earlier => update_earlier(&cluster),
            Start::First => update_first(&cluster),
            Start::Second => update_second(&cluster),
            Start::Third => update_third(&cluster),
            Start::Fourth => update_fourth(&cluster),
        });
        let updated = updating.join();
        cluster.ends.store(true, Ordering::Relaxed);
        updated.map_err(|_| "the update has panicked")?
    })?;
    check(&cluster)
}

/// Version 0.1.0 stores its members, so they are known all the time.
fn update_first(cluster: &Cluster) -> Outcome {
    cluster.wait_until_written(200);
    cluster.replace(0, || cluster.open_present(0), "the present version")?;
    cluster.replace(1, || cluster.open_present(1), "the present version")?;
    cluster.replace(0, || cluster.open_start(0), "0.1.0 again")?;
    cluster.replace(0, || cluster.open_present(0), "the present version")?;
    cluster.wait_for_version(1)?;
    check_later_commands_wait(cluster, 2)?;
    cluster.present(0, |node| {
        let restricted = node.restricted_to("a", quorate::auth::Access::Write);
        assert!(restricted.put("b", "").wait().unwrap_err().is_permission_denied());
        let refused = node.auth().enable().wait().unwrap_err().to_string();
        assert!(refused.contains("update old members"), "{refused}");
        Ok(restricted.put("a", "").wait()?)
    })?;
    cluster.replace(2, || cluster.open_present(2), "the present version")?;
    cluster.wait_for_version(PRESENT_VERSION)?;
    cluster.present(0, |node| Ok(node.auth().add_user("root", None).wait()?))?;
    // New features may begin to be used now, and must work after a restart.
    cluster.replace(1, || cluster.open_present(1), "the present version again")?;
    cluster.present(1, |node| Ok(node.auth().grant_role("root", "root").wait()?))?;
    cluster.present(2, |node| Ok(node.auth().enable().wait()?))?;
    cluster.close(1)?;
    match cluster.open_first(1) {
        Ok(_) => return Err("0.1.0 opens an unknown format".into()),
        Err(error) => println!("0.1.0 is refused: {error}"),
    }
    cluster.replace(1, || cluster.open_present(1), "the present version")
}

/// Version 0.1.1 has restores and deliveries with other rules. They go on during the update, and
/// follow the present rules after it.
fn update_second(cluster: &Cluster) -> Outcome {
    cluster.wait_until_written(200);
    let good = cluster.second(2, |node| {
        node.auth().add_user("root", None).wait()?;
        node.auth().grant_role("root", "root").wait()?;
        node.auth().enable().wait()?;
        node.set_limits("tenant/", v0_1_1::limits::PrefixLimits::default().keys(1)).wait()?;
        v0_1_1::recipes::Delivery::new(node, "delivery", "tenant/").create().wait()?;
        Ok(node.put("tenant/first", "good").wait()?.header.revision)
    })?;
    for slot in 0..2 {
        cluster.replace(slot, || cluster.open_present(slot), "the present version")?;
        cluster.present(slot, |node| {
            assert!(node.auth().is_enabled().wait()?);
            let refused = node.put("tenant/second", "").wait().unwrap_err().to_string();
            assert!(refused.contains("limit"), "{refused}");
            let held = node.compact(node.delete("tenant/first").wait()?.header.revision).wait();
            let held = held.unwrap_err();
            assert!(matches!(held, quorate::Error::Refused(KvError::HistoryHeld { .. })), "{held}");
            let mistake = node.put("mistake", "").wait()?.header.revision;
            assert_eq!(node.undo("mistake", mistake).commit().wait()?.deleted, 1);
            Ok(node.restore("tenant/", good).wait()?)
        })?;
    }
    check_later_commands_wait(cluster, 5)?;
    cluster.replace(1, || cluster.open_second(1), "0.1.1 again")?;
    let lag = cluster.second(1, |node| {
        assert_eq!(node.get("tenant/first").wait()?.ok_or("it was not restored")?.value, "good");
        Ok(v0_1_1::recipes::Delivery::new(node, "delivery", "tenant/").lag().wait()?)
    })?;
    assert_eq!(lag.changes, 5, "one put, and two deletions and restores");
    cluster.replace(1, || cluster.open_present(1), "the present version")?;
    deliver_during_last_update(cluster)?;
    cluster.close(1)?;
    match cluster.open_second(1) {
        Ok(_) => return Err("0.1.1 opens an unknown format".into()),
        Err(error) => println!("0.1.1 is refused: {error}"),
    }
    cluster.replace(1, || cluster.open_present(1), "the present version")
}

/// Version 0.1.2 keeps the results of users in their idempotency keys, where they are still found.
fn update_third(cluster: &Cluster) -> Outcome {
    use quorate::auth::{Access, Permission};
    use service::Shop as _;
    let update = |slot| cluster.replace(slot, || cluster.open_present(slot), "the present version");
    let order = |slot: usize, user, name| match &*cluster.nodes[slot].lock().unwrap() {
        Some(Node::Third(node)) => node.as_user(user).order(name),
        Some(Node::Present(node)) => node.as_user(user).order(name),
        _ => unreachable!("the member runs one of the two"),
    };
    cluster.wait_until_written(200);
    (0..2).try_for_each(update)?;
    let auth = cluster.present(0, |node| Ok(node.auth()))?;
    auth.add_role("shop").wait()?;
    auth.grant("shop", Permission::between("/", "z", Access::ReadWrite)).wait()?;
    for user in ["a", "b"] {
        auth.add_user(user, None).wait()?;
        auth.grant_role(user, "shop").wait()?;
    }
    for (slot, name, number) in [(2, "old", 1), (0, "old", 1), (0, "new", 2), (2, "new", 2)] {
        assert_eq!(order(slot, "a", name)?, [number; 2]);
    }
    check_later_commands_wait(cluster, 6)?;
    cluster.replace(1, || cluster.open_start(1), "0.1.2 again")?;
    (1..3).try_for_each(update)?;
    cluster.wait_for_version(PRESENT_VERSION)?;
    let calls = [("a", "old", 1), ("a", "new", 2), ("b", "old", 3), ("a", "old", 1)];
    for (user, name, number) in calls {
        assert_eq!(order(0, user, name)?, [number; 2]);
    }
    cluster.close(1)?;
    match cluster.open_start(1) {
        Ok(_) => return Err("0.1.2 opens an unknown format".into()),
        Err(error) => println!("0.1.2 is refused: {error}"),
    }
    update(1)
}

/// Version 0.1.3 has the present state format. So only the cluster version keeps it from data whose
/// rules it does not know.
fn update_fourth(cluster: &Cluster) -> Outcome {
    use service::Shop as _;
    let update = |slot| cluster.replace(slot, || cluster.open_present(slot), "the present version");
    let order = |slot: usize, name| match &*cluster.nodes[slot].lock().unwrap() {
        Some(Node::Fourth(node)) => node.client().order(name),
        Some(Node::Present(node)) => node.client().order(name),
        _ => unreachable!("the member runs one of the two"),
    };
    cluster.wait_until_written(200);
    (0..2).try_for_each(update)?;
    cluster.wait_for_version(7)?;
    for (slot, name, number) in [(2, "old", 1), (0, "old", 1), (0, "new", 2), (2, "new", 2)] {
        assert_eq!(order(slot, name)?, [number; 2]);
    }
    check_later_commands_wait(cluster, 7)?;
    restore_with_fourth(cluster)?;
    cluster.replace(1, || cluster.open_start(1), "0.1.3 again")?;
    (1..3).try_for_each(update)?;
    cluster.wait_for_version(PRESENT_VERSION)?;
    for (name, number) in [("old", 1), ("new", 2), ("newest", 3)] {
        assert_eq!(order(1, name)?, [number; 2]);
    }
    let of_backup = restore_with_fourth(cluster).err().ok_or("0.1.3 takes a later backup")?;
    cluster.close(1)?;
    let of_folder = cluster.open_start(1).err().ok_or("0.1.3 opens a later folder")?;
    for error in [of_backup, of_folder] {
        println!("0.1.3 is refused: {error}");
        assert!(format!("{error:?}").contains("NewerFormat"), "{error:?}");
    }
    update(1)
}

/// Lets 0.1.3 restore and open a backup of the first member, which runs the present version.
fn restore_with_fourth(cluster: &Cluster) -> Outcome {
    let mut saved = Vec::new();
    cluster.present(0, |node| Ok(node.backup(&mut saved)?))?;
    let folder = tempfile::tempdir()?;
    let config = v0_1_3::Config::new(folder.path());
    v0_1_3::backup::restore(&saved[..], &config, &v0_1_3::backup::Restore::default())?;
    let orders = v0_1_3::Node::open(config)?.with_timeout(service::TIMEOUT).get("orders").wait()?;
    assert!(orders.is_some(), "the backup lacks the orders");
    Ok(())
}

/// Proposes each row of the table of commands that the third member, a released one, does not
/// support: it has `version`. All must be refused, and that member must go on applying the log.
fn check_later_commands_wait(cluster: &Cluster, version: u32) -> Outcome {
    let client = cluster.present(0, |node| Ok(node.client()))?;
    let mut later = Command::of_each_row();
    // Version 8 also has a new option of a put.
    let put = quorate::put("unless equal", "");
    later.push(Command::from(ExtendedRequest {
        txn: quorate_kv_api::TxnRequest { success: vec![put.into()], ..Default::default() },
        options: vec![PutOptions { unless_equal: true, ..PutOptions::default() }],
        ..ExtendedRequest::default()
    }));
    // A member that ignored this field would delete the whole queue.
    let items = quorate::delete_prefix("queue/item/");
    later.push(Command::from(ExtendedRequest {
        txn: quorate_kv_api::TxnRequest { success: vec![items.into()], ..Default::default() },
        details: Some(Box::new(TxnDetails { queue_rank_size: Some(0), ..TxnDetails::default() })),
        ..ExtendedRequest::default()
    }));
    let item = quorate::put("queue/item/0000000000000000", "");
    later.push(Command::from(ExtendedRequest {
        txn: quorate_kv_api::TxnRequest { success: vec![item.into()], ..Default::default() },
        details: Some(Box::new(TxnDetails { queue_name_size: Some(0), ..TxnDetails::default() })),
        ..ExtendedRequest::default()
    }));
    later.retain(|command| command.since() > version);
    assert!(!later.is_empty(), "no command is newer than cluster version {version}");
    for command in later {
        let result = client.backend().submit(command.clone(), Duration::from_secs(60)).wait();
        let waits = matches!(result, Err(quorate::Error::Refused(KvError::NotKnownToAll)));
        assert!(waits, "{command:?} beside a member of version {version}: {result:?}");
    }
    // A closure falls back to an ordinary transaction, and still names a failed requirement.
    for is_met in [true, false] {
        let committed = client.transact(async |tx| {
            let value = tx.read("after the refusals").await?.unwrap_or_default();
            tx.require(quorate::version("missing").equals(i64::from(!is_met)));
            tx.write(quorate::put("after the refusals", value));
            Ok::<(), quorate::Error>(())
        });
        let error = committed.wait().err().map(|error| error.to_string());
        assert_eq!(error.map(|it| it.contains("requirement 0")), (!is_met).then_some(true));
    }
    let written = client.put("after the refusals", "").wait()?.header.revision;
    let read = match &*cluster.nodes[2].lock().unwrap() {
        Some(Node::First(node)) => node.get("after the refusals").wait()?.map(|it| it.mod_revision),
        Some(Node::Second(node)) => {
            node.get("after the refusals").wait()?.map(|it| it.mod_revision)
        }
        Some(Node::Third(node)) => node.get("after the refusals").wait()?.map(|it| it.mod_revision),
        Some(Node::Fourth(node)) => {
            node.get("after the refusals").wait()?.map(|it| it.mod_revision)
        }
        _ => return Err("the third member is not a released one".into()),
    };
    assert_eq!(read, Some(written));
    Ok(())
}

/// A consumer starts beside a member of 0.1.1, and goes on when that is updated.
fn deliver_during_last_update(cluster: &Cluster) -> Outcome {
    use quorate::history::{At, Keys};
    let client = cluster.present(0, |node| Ok(node.client()))?;
    let delivery = quorate::recipes::Delivery::new(&client, "delivery", "tenant/");
    let (sender, events) = std::sync::mpsc::channel();
    let running = delivery.run(move |event: &quorate::Event| sender.send(event.revision()));
    let consumer = std::thread::spawn(move || running.wait());
    let timeout = Duration::from_secs(120);
    for _ in 0..5 {
        events.recv_timeout(timeout)?;
    }
    let session = quorate::recipes::Session::open(&client, 600).wait()?;
    let before = client.revision_at(At::Now).wait()?;
    let _guard = quorate::recipes::Mutex::new(&session, "lock").lock().wait()?;
    let restore = || client.restore(Keys::prefix("lock/"), before).wait();
    assert!(restore().unwrap_err().to_string().contains("update old members"));

    cluster.replace(2, || cluster.open_present(2), "the present version")?;
    let started = Instant::now();
    let wait_for = |is_done: &dyn Fn() -> bool| {
        while !is_done() {
            assert!(started.elapsed() < timeout, "the present rules do not apply");
            std::thread::sleep(Duration::from_millis(50));
        }
    };
    wait_for(&|| restore().is_ok_and(|restored| restored.skipped == 1));
    let last = client.put("tenant/first", "last").wait()?.header.revision;
    while events.recv_timeout(timeout)? != last {}
    let compact = || client.compact(client.revision_at(At::Now).wait()?).wait();
    wait_for(&|| compact().is_ok());
    delivery.stop();
    Ok(consumer.join().map_err(|_| "the consumer panicked")??)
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
    let acknowledged = cluster.acknowledged.lock().unwrap();
    let mut hashes = BTreeSet::new();
    let revision = cluster.present(0, |node| Ok(node.hash(0).wait()?.revision))?;
    for slot in 0..3 {
        cluster.present(slot, |node| {
            let found = node.range(quorate::Range::prefix("key/").keys_only()).wait()?;
            let keys: BTreeSet<_> = found.kvs.into_iter().map(|kv| kv.key).collect();
            let key = |number: &u64| format!("key/{number:08}");
            if !acknowledged.iter().all(|number| keys.contains(key(number).as_bytes())) {
                return Err(format!("member {slot} lacks acknowledged writes").into());
            }
            hashes.insert(node.hash(revision).wait()?.hash);
            Ok(())
        })?;
    }
    println!("{} puts were acknowledged, and all members have them", acknowledged.len());
    if hashes.len() == 1 { Ok(()) } else { Err("the members differ".into()) }
}
