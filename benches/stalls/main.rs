//! Measures costs that must not grow with the age or the size of a store:
//! `cargo bench -p quorate-benches --bench stalls [KEYS] [directories|opening|restore|background]`.
//!
//! One durable member has this many keys (a million by default) with values of 256 bytes.

mod background;

use std::path::Path;
use std::time::{Duration, Instant};

use quorate::backup::{self, Restore};
use quorate::{Config, Node, Range};
use quorate_benches::keys::{PREFIX, fill};
use quorate_benches::process::{reset_resident_peak, resident_peak, resident_size};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let keys = arguments.iter().find_map(|it| it.parse().ok()).unwrap_or(1_000_000);
    let cases = ["restore", "directories", "opening", "background"];
    let is_named = |case: &&str| arguments.iter().any(|argument| argument == case);
    for case in cases.into_iter().filter(|case| is_named(case) || !cases.iter().any(is_named)) {
        let folder = tempfile::tempdir()?;
        match case {
            "restore" => restore(folder.path(), keys)?,
            "directories" => directories(folder.path())?,
            "opening" => opening(folder.path(), keys)?,
            _ => background::measure(folder.path(), keys)?,
        }
    }
    Ok(())
}

fn config(folder: &Path) -> Config {
    Config::new(folder).request_timeout(Duration::from_hours(1))
}

/// Creates and removes directories of the v2 store, ten pairs at a time.
fn directories(folder: &Path) -> Outcome {
    for (kind, child) in [("empty", ""), ("filled", "/child")] {
        let node = Node::open(config(&folder.join(kind)))?;
        let v2 = node.v2();
        let mut times = Vec::new();
        for part in 0..10 {
            let begun = Instant::now();
            for round in 0..500 {
                let paths = || (0..10).map(|it| format!("/{part}-{round}-{it}"));
                let made: Vec<_> =
                    paths().map(|path| v2.create_directory(&(path + child))).collect();
                made.into_iter().try_for_each(|made| made.wait().map(drop))?;
                let gone: Vec<_> = paths().map(|path| v2.delete_all(&path)).collect();
                gone.into_iter().try_for_each(|gone| gone.wait().map(drop))?;
            }
            times.push(begun.elapsed().as_millis());
        }
        println!("ms for each 5,000 {kind} directories: {times:?}");
    }
    Ok(())
}

/// Times the first page and the first compaction after a member was opened.
fn opening(folder: &Path, keys: u64) -> Outcome {
    let node = Node::open(config(folder))?;
    fill(&node, keys, 256)?;
    fill(&node, 1_000, 256)?;
    drop(node);
    let node = Node::open(config(folder))?;
    let revision = node.put("ready", "").wait()?.header.revision;
    let begun = Instant::now();
    node.list(Range::prefix(PREFIX).limit(1_000)).wait()?;
    println!("first page: {:.1?}", begun.elapsed());
    let begun = Instant::now();
    compact(&node, revision)?;
    println!("first compaction: {:.1?}", begun.elapsed());
    Ok(())
}

/// Waits for the garbage collection, and not for the engine's own compactions.
fn compact(node: &Node, revision: i64) -> Outcome {
    node.compact(revision).wait()?;
    while !node.status().wait()?.progress.is_empty() {
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

/// Measures the memory of a restore of short rows.
fn restore(folder: &Path, keys: u64) -> Outcome {
    let node = Node::open(config(&folder.join("old")))?;
    fill(&node, keys, 8)?;
    let mut file = Vec::new();
    node.backup(&mut file)?;
    reset_resident_peak();
    let before = resident_size(None).unwrap_or(0);
    let begun = Instant::now();
    backup::restore(&file[..], &config(&folder.join("new")), &Restore::default())?;
    let grown = resident_peak().unwrap_or(0).saturating_sub(before) >> 20;
    println!("restore: {:.1?}, {grown} MiB of additional memory", begun.elapsed());
    Ok(())
}
