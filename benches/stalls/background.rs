//! The speed of 16 writers during bulk work, in relation to their speed before and after it.

use std::fs::File;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use quorate::hub::Hub;
use quorate::monitoring::Progress;
use quorate::{Cluster, Node};
use quorate_benches::keys::{fill, value};

use crate::{Outcome, compact, config};

pub(crate) fn measure(folder: &Path, keys: u64) -> Outcome {
    let hub = Hub::new();
    let config = |name: &str| config(&folder.join(name)).named(name).in_process(&hub);
    let node = Node::open(config("a").cluster(Cluster::of_names("stalls", ["a"])))?;
    fill(&node, keys, 256)?;
    fill(&node, keys / 4, 256)?;
    let revision = node.put("filled", "").wait()?.header.revision;
    let written = AtomicU64::new(0);
    let ends = AtomicBool::new(false);
    let write = || {
        while !ends.load(Relaxed) {
            let number = written.fetch_add(1, Relaxed);
            let put = node.put(format!("write/{}", number % 10_000), value(number, 256));
            put.wait().expect("the member accepts writes");
        }
    };
    let rate = |work: &dyn Fn() -> Outcome| -> Outcome<(f64, Duration)> {
        let before = written.load(Relaxed);
        let begun = Instant::now();
        work()?;
        Ok((
            (written.load(Relaxed) - before) as f64 / begun.elapsed().as_secs_f64(),
            begun.elapsed(),
        ))
    };
    let idle = || {
        std::thread::sleep(Duration::from_secs(6));
        Ok(())
    };
    let cases: [(&str, &dyn Fn() -> Outcome); 4] = [
        ("backup", &|| Ok(node.backup(File::create(folder.join("backup"))?).map(drop)?)),
        ("hash", &|| Ok(node.hash(revision).wait().map(drop)?)),
        ("garbage collection", &|| compact(&node, revision)),
        ("snapshot", &|| receive_snapshot(Node::open(config("b").join("a"))?)),
    ];
    let all = || {
        idle()?;
        let (mut before, _) = rate(&idle)?;
        for (name, work) in cases {
            let (during, took) = rate(work)?;
            let (after, _) = rate(&idle)?;
            let ratio = 2.0 * during / (before + after);
            println!("{name}: {took:.1?}, {before:.0}, {during:.0}, {after:.0} puts/s: {ratio:.2}");
            before = after;
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        (0..16).for_each(|_| drop(scope.spawn(write)));
        let measured = all();
        ends.store(true, Relaxed);
        measured
    })
}

/// Stops a new member when its snapshot has arrived, before it takes part in writes.
fn receive_snapshot(new: Node) -> Outcome {
    for awaited in [true, false] {
        let is_snapshot = |progress: &Progress| matches!(progress, Progress::Snapshot(_));
        while new.status().wait()?.progress.iter().any(is_snapshot) != awaited {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
    new.kill();
    Ok(())
}
