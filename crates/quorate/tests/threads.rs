//! The threads that remain after members have stopped. This test has its own process, which has no
//! other threads of members.

use std::time::{Duration, Instant};

use quorate::backend::TaskKind;
use quorate::{Config, MemoryData, Node};

/// Returns the names of all threads of members, as far as the system reports them.
fn threads() -> Vec<String> {
    let tasks = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let names = tasks.filter_map(|task| std::fs::read_to_string(task.path().join("comm")).ok());
    names.filter(|name| name.starts_with("quorate-")).collect()
}

#[test]
fn stopped_members_leave_no_threads() {
    for round in 0..12 {
        let node = Node::open(Config::in_memory(&MemoryData::new())).expect("it opens");
        node.put("k", "v").wait().expect("a member alone answers");
        match round % 4 {
            0 => drop(node),
            1 => node.kill(),
            2 => node.close().wait().expect("it closes"),
            _ => node
                .client()
                .runtime()
                .spawn(TaskKind::Own, Box::pin(async { drop(node) }))
                .detach(),
        }
    }
    let begun = Instant::now();
    while !threads().is_empty() {
        assert!(begun.elapsed() < Duration::from_secs(20), "{:?}", threads());
        std::thread::yield_now();
    }
}
