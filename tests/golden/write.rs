//! Writes the golden folders, archives and backup of the newest state format:
//!
//! ```sh
//! . tests/common/build.sh
//! cargo run -p quorate-tests --example write_golden -- tests/golden/format-12
//! ```
//!
//! Remove the former files of that format first.
//!
//! Each set of folders gets a text with its whole content, as this version reads it. The test
//! `cluster::golden` compares what later versions read with that text.

#[path = "../tests/cluster/golden/archives.rs"]
mod archives;
#[path = "../tests/cluster/golden/contents.rs"]
mod contents;
#[path = "../tests/cluster/golden/eras.rs"]
mod eras;
#[path = "../tests/cluster/golden/folders.rs"]
mod folders;
#[path = "../tests/cluster/golden/history.rs"]
mod history;
#[path = "write/of_archives.rs"]
mod of_archives;
#[path = "write/of_eras.rs"]
mod of_eras;
#[path = "write/of_recipes.rs"]
mod of_recipes;
#[path = "write/of_steps.rs"]
mod of_steps;
#[path = "../tests/cluster/golden/recipes.rs"]
mod recipes;
#[path = "../tests/cluster/golden/replicas.rs"]
mod replicas;
#[path = "../tests/cluster/golden/services.rs"]
mod services;
#[path = "../tests/cluster/golden/steps.rs"]
mod steps;
#[path = "../tests/cluster/golden/users.rs"]
mod users;
#[path = "write/worker.rs"]
mod worker;

use std::fs::{self, File};
use std::future::pending;
use std::path::Path;
use std::time::Duration;

use futures_util::future::abortable;
use quorate::api::{LeaseGrantRequest, PutRequest};
use quorate::auth::{Access, PasswordHash, Permission};
use quorate::history::Keys;
use quorate::limits::PrefixLimits;
use quorate::settings::Engine;
use quorate::{Config, Node, Replica, Replicas, add, backup, delete, put};
use tempfile::TempDir;

use folders::{copy, one_member, three_members};

pub(crate) type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

pub(crate) fn main() -> Outcome {
    let stem = std::env::args().nth(1).ok_or("name the folder, such as tests/golden/format-9")?;
    write(&format!("{stem}-rocksdb"), one_member, &[Engine::RocksDb])?;
    write(&format!("{stem}-checkpoint"), one_member, &[Engine::Checkpoint])?;
    write(&stem, three_members, &[Engine::RocksDb, Engine::Checkpoint, Engine::RocksDb])?;
    write_services(Path::new(&format!("{stem}-services")))?;
    write_replicas(Path::new(&format!("{stem}-replicas")))?;
    of_recipes::write(Path::new(&format!("{stem}-recipes")))?;
    of_steps::write(Path::new(&format!("{stem}-steps")))?;
    of_eras::write(&format!("{stem}-fork"))?;
    of_archives::write(&stem)?;
    write_backup(&stem)
}

/// Writes a member whose timers are about to end.
fn write_services(golden: &Path) -> Outcome {
    let live = TempDir::new()?;
    for part in services::PARTS {
        let node = Node::open(one_member(live.path()).remove(0).engine(Engine::Checkpoint))?;
        let db = node.namespaced(part);
        services::pay(&db)?;
        if part == services::PARTS[0] {
            node.auth().add_user("root", None).wait()?;
            node.auth().grant_role("root", "root").wait()?;
        }
        services::pay(&services::of_user(&db))?;
        db.put_with_ttl("brief", "", Duration::from_secs(2)).wait()?;
        let _abandoned = services::jobs(&db).claim().wait()?;
        db.sleep(Duration::from_millis(400));
        if part == services::PARTS[1] {
            copy(live.path(), golden);
        }
        node.close().wait()?;
    }
    trim(golden)
}

/// Writes replicas with their notes, with jobs and results, and with the receipts of workers.
fn write_replicas(golden: &Path) -> Outcome {
    let live = TempDir::new()?;
    // No test listens at these addresses, which the folders remember.
    let addresses = [0, 1, 2, 3].map(|pod| format!("127.0.0.1:{}", 9_380 + pod));
    for part in services::PARTS {
        let start = |pod: usize| {
            replicas::start(live.path(), pod, &addresses[pod], Replicas::list(&addresses))
        };
        let mut all: Vec<Replica> = (0..4).map(start).collect::<Result<_, _>>()?;
        all.iter().try_for_each(|replica| replica.on_ready().wait())?;
        assert!(all[3].operator().is_none(), "the last replica has data");
        let db = all[3].client().namespaced(part);
        services::pay(&db)?;
        let _abandoned = services::jobs(&db).claim().wait()?;

        let workers = live.path().join("workers").join(part);
        fs::create_dir_all(&workers)?;
        db.put("owner", replicas::REPLACED).wait()?;
        worker::record(&addresses[0], &workers.join("put"), |db| {
            let request = PutRequest { prev_kv: true, ..PutRequest::new("owner", "the worker") };
            db.namespaced(part).put_with(request).wait()
        })??;
        let refused = worker::record(&addresses[0], &workers.join("refusal"), |db| {
            db.namespaced(part).txn().then(add("stock", -1).at_least(0)).run().wait()
        })?;
        assert!(refused.is_err(), "the stock is empty");
        db.add("stock", 5).wait()?;
        if part == services::PARTS[1] {
            all.iter().for_each(Replica::kill);
        } else if let Some(without_data) = all.pop() {
            // It would take over a vote.
            without_data.shutdown().wait()?;
            let stops: Vec<_> = all.iter().map(Replica::shutdown).collect();
            stops.into_iter().try_for_each(|stop| stop.wait())?;
        }
    }
    copy(live.path(), golden);
    trim(golden)
}

/// Writes data in two runs of the members, and keeps their folders as a kill would leave them.
fn write(golden: &str, configure: fn(&Path) -> Vec<Config>, engines: &[Engine]) -> Outcome {
    let live = TempDir::new()?;
    let configs = configure(live.path()).into_iter().zip(engines);
    let nodes = open(configs.map(|(config, engine)| config.engine(*engine)).collect())?;
    let last = nodes.last().ok_or("no member")?;
    contents::contents(last)?;
    write_users(last)?;
    write_keys(last)?;
    write_history(last)?;
    nodes.into_iter().try_for_each(|node| node.close().wait())?;

    let nodes = open(configure(live.path()))?;
    write_tail(&nodes[0])?;
    write_history_tail(&nodes[0])?;
    let written = nodes.iter().map(describe).collect::<Outcome<Vec<String>>>()?;
    copy(live.path(), Path::new(golden));
    trim(Path::new(golden))?;

    let killed = TempDir::new()?;
    copy(Path::new(golden), killed.path());
    for (node, written) in open(configure(killed.path()))?.iter().zip(&written) {
        assert_eq!(&describe(node)?, written, "the copy of {golden} differs");
    }
    Ok(fs::write(format!("{golden}.txt"), &written[0])?)
}

/// Saves a backup of the three members, and describes a member that is restored from it.
fn write_backup(stem: &str) -> Outcome {
    let source = TempDir::new()?;
    copy(Path::new(stem), source.path());
    let path = format!("{stem}.backup");
    let nodes = open(three_members(source.path()))?;
    describe(&nodes[0])?;
    nodes[0].backup(File::create(&path)?)?;

    let restored = TempDir::new()?;
    let configs = one_member(restored.path());
    backup::restore(
        File::open(&path)?,
        &configs[0],
        &backup::Restore::default().keeping_revisions(),
    )?;
    Ok(fs::write(format!("{path}.txt"), describe(&open(configs)?[0])?)?)
}

fn open(configs: Vec<Config>) -> Outcome<Vec<Node>> {
    Ok(configs.into_iter().map(Node::open).collect::<Result<_, _>>()?)
}

fn describe(node: &Node) -> Outcome<String> {
    Ok(contents::contents(node)? + &users::users(node)? + &history::history(node)?)
}

fn write_users(node: &Node) -> Outcome {
    let auth = node.auth();
    for user in ["root", "writer", "deleted"] {
        auth.add_user(user, Some(PasswordHash::with_cost(users::password(user), 4)?)).wait()?;
    }
    auth.add_user("certified", None).wait()?;
    auth.grant_role("root", "root").wait()?;
    auth.add_role("keys").wait()?;
    auth.grant("keys", Permission::prefix("key/", Access::ReadWrite)).wait()?;
    auth.grant("keys", Permission::key("empty", Access::Read)).wait()?;
    auth.grant_role("writer", "keys").wait()?;
    Ok(auth.enable().wait()?)
}

/// Writes keys, of which some keep their first value, with leases, a compaction and the v2 store.
fn write_keys(node: &Node) -> Outcome {
    for number in 0..12 {
        node.put(format!("key/{number:02}"), format!("value {number}")).wait()?;
    }
    for id in [7, 8] {
        node.lease_grant_with(LeaseGrantRequest { ttl: 1_000_000, id }).wait()?;
        node.txn().then(put(format!("leased/{id}"), "leased").lease(id)).commit().wait()?;
    }
    node.put(&b"binary/\x00\x7f"[..], &b"\x00\xff\x01\xfe"[..]).wait()?;
    node.put("empty", "").wait()?;
    node.put("key/00", "second value").wait()?;
    node.delete("key/05").wait()?;
    node.compact(node.put("key/06", "before the compaction").wait()?.header.revision).wait()?;

    let writer = node.as_user("writer");
    writer.txn().then(put("key/12", "created")).then(delete("key/07")).commit().wait()?;
    writer.put("key/05", "created again").wait()?;
    node.put("key/01", "replaces a first value").wait()?;
    node.v2().set("/folder/file", "in the v2 store").wait()?;
    node.v2().set("/other", "deleted later").wait()?;
    Ok(())
}

/// Writes limits, a hold, and a time mark.
fn write_history(node: &Node) -> Outcome {
    let limits = PrefixLimits::default().keys(100).bytes(10_000);
    node.set_limits("key/", limits.writes_per_second(1_000).watches(5)).wait()?;
    history::delivery(node).create().wait()?;
    node.put("key/03", "delivered").wait()?;
    node.put("key/03", "waits for its delivery").wait()?;
    deliver_one(node)?;
    wait_for_time_marks(node)
}

/// Runs the delivery until it has handled one change.
fn deliver_one(node: &Node) -> Outcome {
    let (signal, stop) = abortable(pending::<()>());
    let running = history::delivery(node).runner().until(signal).run(async |_| {
        stop.abort();
        Ok::<(), quorate::Error>(())
    });
    Ok(running.wait()?)
}

/// Writes changes that only the log will have.
fn write_tail(node: &Node) -> Outcome {
    node.auth().delete_user("deleted").wait()?;
    node.auth().grant_role("certified", "keys").wait()?;
    node.as_user("certified").put("key/13", "in the log only").wait()?;
    node.put("key/02", "changed in the log only").wait()?;
    node.delete_prefix("key/1").wait()?;
    node.lease_revoke(8).wait()?;
    node.v2().delete("/other").wait()?;
    Ok(())
}

/// Writes a restore, limits, a position and a time mark that only the log will have.
fn write_history_tail(node: &Node) -> Outcome {
    let deletion = node.history("key/1").newest_first().next().ok_or("no change")??;
    node.restore(Keys::prefix("key/1"), deletion.revision - 1).wait()?;
    node.set_limits("leased/", PrefixLimits::default().keys(3)).wait()?;
    deliver_one(node)?;
    wait_for_time_marks(node)
}

fn wait_for_time_marks(node: &Node) -> Outcome {
    while node.history(Keys::all()).newest_first().next().ok_or("no change")??.time.is_none() {
        node.after(Duration::from_millis(50)).wait()?;
    }
    Ok(())
}

/// Removes what a member creates again: locks, reserved space, and RocksDB's log and options.
fn trim(folder: &Path) -> Outcome {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if path.is_dir() {
            trim(&path)?;
        } else if ["LOCK", "RESERVE", "LOG", "OPTIONS"].iter().any(|it| name.starts_with(it)) {
            fs::remove_file(&path)?;
        } else if name.ends_with(".raftlog") || name.ends_with(".rewrite") {
            // The last record ends with a checksum, whose last bytes may be zero.
            let bytes = fs::read(&path)?;
            let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 5);
            fs::write(&path, &bytes[..used.min(bytes.len())])?;
        }
    }
    Ok(())
}
