//! What old versions and deleted keys cost later reads: the processor time of a call, divided by
//! that of the same call without them. One member on each engine.
//!
//! ```sh
//! cargo bench --bench costs [-- old|deleted|queue]
//! ```

use std::time::Duration;

use quorate::recipes::Queue;
use quorate::settings::Engine;
use quorate::{Config, Error, Node, Range, put};
use quorate_benches::process::cpu_time;

type Failure = Box<dyn std::error::Error>;

/// A call to measure.
type Call<'a> = &'a dyn Fn() -> Result<(), Error>;

/// Opens the member, each time in the same folder.
type Open<'a> = &'a dyn Fn() -> Result<Node, Failure>;

type Case = fn(Open<'_>) -> Result<(), Failure>;

fn main() -> Result<(), Failure> {
    let cases: [(&str, Case); 4] = [
        ("old", |open| old_revision(&open()?, 3_000)),
        ("old", |open| old_revision(&open()?, 20_000)),
        ("deleted", empty_prefix),
        ("queue", queue),
    ];
    let wanted = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    for engine in [Engine::RocksDb, Engine::Checkpoint] {
        println!("{engine:?}");
        for (name, case) in cases {
            if wanted.as_deref().is_none_or(|wanted| wanted == name) {
                in_folder(engine, case)?;
            }
        }
    }
    Ok(())
}

fn in_folder(engine: Engine, case: Case) -> Result<(), Failure> {
    let folder = tempfile::tempdir()?;
    case(&|| {
        let config = Config::new(folder.path().join("data")).engine(engine);
        Ok(Node::open(config.request_timeout(Duration::from_mins(10)))?)
    })
}

/// Reads keys that were put five times, at the revision before further puts.
fn old_revision(node: &Node, count: usize) -> Result<(), Failure> {
    (0..5).try_for_each(|_| fill(node, count))?;
    let old = node.put("other", "").wait()?.header.revision - 1;
    let keys = |revision| Range::prefix("p/").revision(revision);
    let range = |revision| node.range(keys(revision)).wait().map(drop);
    let scan = |revision| node.scan(keys(revision)).try_for_each(|kv| kv.map(drop));
    let pages = |revision| {
        (0..count).step_by(PAGE_KEYS).try_for_each(|first| {
            let page = Range::between(key(first), "p0").revision(revision);
            node.range(page.limit(PAGE_KEYS as i64)).wait().map(drop)
        })
    };
    for changed in [0, 300, count] {
        fill(node, changed)?;
        let name = |what| format!("old {what} of {count} keys, {changed} changed since");
        compare(&name("range"), &|| range(old), &|| range(0))?;
        compare(&name("pages"), &|| pages(old), &|| pages(0))?;
        compare(&name("scan"), &|| scan(old), &|| scan(0))?;
    }
    Ok(())
}

fn empty_prefix(open: Open<'_>) -> Result<(), Failure> {
    let node = open()?;
    fill(&node, DELETED_KEYS)?;
    node.delete_prefix("p/").wait()?;
    at_each_stage(node, open, &|node, stage| {
        let read = |prefix| node.range(Range::prefix(prefix)).wait().map(drop);
        compare(&format!("prefix of deleted keys{stage}"), &|| read("p/"), &|| read("fresh/"))
    })
}

fn queue(open: Open<'_>) -> Result<(), Failure> {
    let job = |queue: &Queue| queue.add("job").wait().and_then(|()| queue.take().wait()).map(drop);
    let node = open()?;
    (0..JOBS).try_for_each(|_| job(&Queue::new(&node, "used")))?;
    at_each_stage(node, open, &|node, stage| {
        let used = Queue::new(node, "used");
        let fresh = Queue::new(node, format!("fresh{stage}"));
        compare(&format!("job of a used queue{stage}"), &|| job(&used), &|| job(&fresh))
    })
}

/// Measures now, after a compaction, and after a restart.
fn at_each_stage(
    node: Node,
    open: Open<'_>,
    measure: &dyn Fn(&Node, &str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    measure(&node, "")?;
    node.compact(node.put("other", "").wait()?.header.revision).wait()?;
    measure(&node, ", compacted")?;
    node.close().wait()?;
    measure(&open()?, ", restarted")
}

fn key(number: usize) -> String {
    format!("p/{number:08}")
}

fn fill(node: &Node, count: usize) -> Result<(), Error> {
    (0..count).step_by(100).try_for_each(|first| {
        let puts = (first..first + 100).map(|number| put(key(number), &[b'v'; 256][..]));
        puts.fold(node.txn(), |txn, put| txn.then(put)).commit().wait().map(drop)
    })
}

/// Measures both calls in turn, so that a slow moment of the machine affects them alike.
fn compare(what: &str, call: Call<'_>, reference: Call<'_>) -> Result<(), Failure> {
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let micros = micros_of(reference)?;
        rounds.push((micros_of(call)? / micros, micros));
    }
    rounds.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (ratio, micros) = rounds[ROUNDS / 2];
    println!("  {what}: {ratio:.2} × {micros:.0} µs");
    Ok(())
}

/// Returns the mean processor time of all threads for a call.
fn micros_of(call: Call<'_>) -> Result<f64, Failure> {
    let now = || cpu_time(None).ok_or("the system does not report processor time");
    let begun = now()?;
    let mut calls = 0;
    // Reading the time costs more than some calls, so it is read rarely.
    while now()? - begun < ROUND_TIME {
        let more = calls / 4 + 1;
        (0..more).try_for_each(|_| call())?;
        calls += more;
    }
    Ok((now()? - begun).as_secs_f64() * 1e6 / f64::from(calls))
}

const ROUNDS: usize = 5;
/// Processor time is reported in hundredths of a second.
const ROUND_TIME: Duration = Duration::from_millis(300);
/// The limit with which Kubernetes lists.
const PAGE_KEYS: usize = 500;
const DELETED_KEYS: usize = 30_000;
const JOBS: usize = 10_000;
