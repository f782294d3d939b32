//! Prometheus' standard metrics of the process, read from Linux's `/proc`. Empty on other systems.

use std::fs;

use quorate::descriptors;
use quorate::monitoring::MetricKind::{Counter, Gauge};
use quorate::monitoring::MetricSet;

/// Adds the metrics of the process to a set.
pub(crate) fn add_metrics(set: &mut MetricSet) {
    // The real process would differ between two runs of a seed.
    if quorate_runtime::threads::is_simulated() {
        return;
    }
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let system = fs::read_to_string("/proc/stat").unwrap_or_default();
    let size = |name| number_after(&status, name).map(|kib| kib * 1024.0);
    let open_files = descriptors::used().map(|count| count as f64);
    let booted = number_after(&system, "btime");
    let started = ticks(&stat, STARTED).zip(booted).map(|(started, booted)| started + booted);
    let worked = ticks(&stat, IN_PROGRAM).zip(ticks(&stat, IN_SYSTEM)).map(|(own, os)| own + os);
    for (name, kind, value) in [
        ("resident_memory_bytes", Gauge, size("VmRSS:")),
        ("virtual_memory_bytes", Gauge, size("VmSize:")),
        ("open_fds", Gauge, open_files),
        ("max_fds", Gauge, number_after(&limits, "Max open files")),
        ("cpu_seconds_total", Counter, worked),
        ("start_time_seconds", Gauge, started),
    ] {
        if let Some(value) = value {
            set.add_metric(kind, &format!("process_{name}"), "").add_sample(&[], value);
        }
    }
}

/// Returns the first number of the line that starts with `name`.
fn number_after(text: &str, name: &str) -> Option<f64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Returns a time of the process in seconds, by the index of its field after the process name,
/// which may contain spaces.
fn ticks(stat: &str, index: usize) -> Option<f64> {
    let (_, rest) = stat.rsplit_once(')')?;
    let ticks: f64 = rest.split_whitespace().nth(index)?.parse().ok()?;
    Some(ticks / TICKS_PER_SECOND)
}

/// Linux uses this unit for user space, independent of its internal clock.
const TICKS_PER_SECOND: f64 = 100.0;
const IN_PROGRAM: usize = 11;
const IN_SYSTEM: usize = 12;
const STARTED: usize = 19;
