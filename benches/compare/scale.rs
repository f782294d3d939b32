//! Measures one member with a growing number of keys: one process writes them and is killed;
//! another one opens the data.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use quorate::api::CompactionRequest;
use quorate::settings::Engine;
use quorate::{ByteSize, Client, Config, Node, Range};
use quorate_benches::error::{BenchError, Outcome};
use quorate_benches::folder::data_folder;
use quorate_benches::keys::{PREFIX, fill, key, value};
use quorate_benches::process::resident_size;
use quorate_types::SplitMix64;

use crate::load::VALUE_SIZE;
use crate::options::Options;

/// Prints a table for each number of keys.
pub(crate) fn run(counts: &[u64], options: &Options) -> Outcome {
    let program = std::env::current_exe()?;
    let engines = options.engine.map_or(vec![Engine::RocksDb, Engine::Checkpoint], |it| vec![it]);
    for (count, engine) in counts.iter().flat_map(|count| engines.iter().map(move |it| (count, it)))
    {
        let folder = data_folder(&options.data)?;
        println!("\n{count} keys of {VALUE_SIZE} bytes\n\n| | {engine} |\n|---|---|");
        for is_first in [true, false] {
            let mut command = Command::new(&program);
            command.arg("reopen").arg(count.to_string()).arg("--data").arg(folder.path());
            command.arg("--engine").arg(engine.to_string());
            command.arg("--seconds").arg(options.time.as_secs_f64().to_string());
            let status = command.status()?;
            // The first process aborts on purpose.
            if !is_first && !status.success() {
                return Err(BenchError::Step { name: "reopen", status }.into());
            }
        }
    }
    Ok(())
}

/// Writes the keys if there are none, and ends as with a kill; otherwise opens the existing data.
pub(crate) fn reopen(count: u64, options: &Options) -> Outcome {
    let path = options.data.join("member");
    let is_first = !path.exists();
    let begun = Instant::now();
    let config = Config::new(&path).engine(options.engine).space_quota(ByteSize::gib(64));
    let node = Node::open(config)?;
    if is_first {
        write(&node, count, &path, options.time)?;
        std::process::abort();
    }
    node.get(key(0)).wait()?.ok_or("a key is missing")?;
    show("open after a kill, and the first read", seconds(begun));
    show("memory after it", mebibytes(resident_size(None)));
    node.close().wait()?;
    show("disk, state and log, once closed", mebibytes(Some(size_of(&path)?)));
    Ok(())
}

fn write(node: &Node, count: u64, path: &Path, time: Duration) -> Outcome {
    let begun = Instant::now();
    fill(node, count, VALUE_SIZE)?;
    show("puts a second while loading", whole(count as f64 / begun.elapsed().as_secs_f64()));
    show("memory after loading", mebibytes(resident_size(None)));
    // This removes nothing, but flushes the state.
    let flush = CompactionRequest { revision: 1, physical: true };
    node.with_timeout(TIMEOUT).compact_with(flush).wait()?;
    // If RocksDB removes a file meanwhile, the size is unknown.
    let sizes = ["state", "log"].map(|name| mebibytes(size_of(&path.join(name)).ok()));
    show("disk after loading, state; log", sizes.join("; "));
    let mut random = SplitMix64::new(1);
    let new_value = value(0, VALUE_SIZE);
    let puts = rate(node, time, |client| {
        client.put(key(random.below(count)), new_value.clone()).wait().map(drop)
    })?;
    show("µs for an overwrite, one caller", whole(1e6 / puts));
    let mut random = SplitMix64::new(2);
    let gets = rate(node, time, |client| client.get(key(random.below(count))).wait().map(drop))?;
    show("µs for a get, one caller", whole(1e6 / gets));
    let begun = Instant::now();
    node.with_timeout(TIMEOUT).range(Range::prefix(PREFIX).limit(1)).wait()?;
    show("first range, which counts all keys", seconds(begun));
    show("µs for the first 1,000 keys", range_time(node, time)?);
    for _ in 0..OVERWRITES {
        fill(node, count.min(10_000), VALUE_SIZE)?;
    }
    show("µs for them, once put ten times more", range_time(node, time)?);

    for number in 0..GARBAGE {
        let put = node.put(key(number % count), new_value.clone());
        if number % 100 == 0 {
            put.wait()?;
        }
    }
    let revision = node.put(key(0), new_value).wait()?.header.revision;
    let begun = Instant::now();
    let physical = CompactionRequest { revision, physical: true };
    node.with_timeout(TIMEOUT).compact_with(physical).wait()?;
    show("compaction, until its garbage is gone", seconds(begun));

    let backup = path.with_extension("backup");
    let begun = Instant::now();
    let file = File::create(&backup)?;
    node.backup(&file)?;
    let size = file.metadata()?.len();
    let rate = size as f64 / (1 << 20) as f64 / begun.elapsed().as_secs_f64();
    show("backup, MiB/s", whole(rate));
    std::fs::remove_file(backup)?;
    Ok(())
}

/// Returns the time of a range for one caller, in microseconds.
fn range_time(client: &Client, time: Duration) -> Outcome<String> {
    let first = || Range::prefix(PREFIX).limit(1_000);
    let ranges = rate(client, time, |client| client.range(first()).wait().map(drop))?;
    Ok(whole(1e6 / ranges))
}

/// Returns how often `ask` completes per second.
fn rate(
    client: &Client,
    time: Duration,
    mut ask: impl FnMut(&Client) -> Result<(), quorate::Error>,
) -> Outcome<f64> {
    let begun = Instant::now();
    let mut done = 0_u32;
    while begun.elapsed() < time {
        ask(client)?;
        done += 1;
    }
    Ok(f64::from(done) / begun.elapsed().as_secs_f64())
}

/// Returns the size of all files below a folder, in bytes.
fn size_of(folder: &Path) -> Outcome<u64> {
    let mut size = 0;
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        size += if metadata.is_dir() { size_of(&entry.path())? } else { metadata.len() };
    }
    Ok(size)
}

fn show(what: &str, figure: String) {
    println!("| {what} | {figure} |");
}

fn whole(number: f64) -> String {
    format!("{number:.0}")
}

fn seconds(begun: Instant) -> String {
    format!("{:.2} s", begun.elapsed().as_secs_f64())
}

fn mebibytes(size: Option<u64>) -> String {
    size.map_or("-".to_owned(), |size| format!("{} MiB", size >> 20))
}

/// Longer than any request takes.
const TIMEOUT: Duration = Duration::from_mins(10);

/// Number of times that some keys are put again.
const OVERWRITES: u32 = 10;

/// Number of superseded versions.
const GARBAGE: u64 = 10_000;
