//! What each thread of this process spends on a request, as Linux reports it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use procfs_core::FromRead as _;
use procfs_core::process::Schedstat;
use quorate_benches::process::cpu_time;

/// The work of this process so far.
pub(crate) struct ThreadWork {
    /// The nanoseconds on a processor, and how often it got one, by the id and stage of a thread.
    threads: BTreeMap<(String, String), [u64; 2]>,
    /// This includes threads that have ended.
    total: Duration,
}

impl ThreadWork {
    pub(crate) fn read() -> Option<Self> {
        let folders = fs::read_dir("/proc/self/task").ok()?.flatten();
        let threads = folders.filter_map(|folder| read_thread(&folder.path())).collect();
        Some(Self { threads, total: cpu_time(None)? })
    }

    /// Returns a line with the work since `before`, divided by the number of requests.
    pub(crate) fn budget_since(&self, before: &Self, requests: u32) -> String {
        let mut stages: BTreeMap<&str, [f64; 2]> = BTreeMap::new();
        for (thread, now) in &self.threads {
            let then = before.threads.get(thread).unwrap_or(&[0; 2]);
            let [micros, switches] = stages.entry(&thread.1).or_default();
            *micros += now[0].saturating_sub(then[0]) as f64 / 1e3 / f64::from(requests);
            *switches += now[1].saturating_sub(then[1]) as f64 / f64::from(requests);
        }
        let total = (self.total - before.total).as_secs_f64() * 1e6 / f64::from(requests);
        // Each spill has a thread of its own.
        let ended = total - stages.values().map(|[micros, _]| micros).sum::<f64>();
        stages.entry("spill").or_default()[0] += ended;
        stages.retain(|_, [micros, _]| *micros >= total / 100.0);
        let show = |(stage, [micros, switches]): (&str, [f64; 2])| {
            format!("{stage} {micros:.2} µs, {switches:.3} switches")
        };
        stages.into_iter().map(show).collect::<Vec<_>>().join("; ")
    }
}

fn read_thread(folder: &Path) -> Option<((String, String), [u64; 2])> {
    let name = fs::read_to_string(folder.join("comm")).ok()?;
    let stage = name.trim().trim_start_matches("quorate-").split(['-', ':']).next()?;
    let counts = Schedstat::from_file(folder.join("schedstat")).ok()?;
    let thread = (folder.display().to_string(), stage.to_owned());
    Some((thread, [counts.sum_exec_runtime, counts.pcount]))
}
