//! Prometheus' standard metrics of the process, read from Linux's `/proc`. Empty on other systems.

use quorate::monitoring::MetricSet;

/// Adds the metrics of the process to a set.
#[cfg(target_os = "linux")]
pub(crate) fn add_metrics(set: &mut MetricSet) {
    use procfs::process::Process;
    use quorate::descriptors;
    use quorate::monitoring::MetricKind::{Counter, Gauge};

    // The real process would differ between two runs of a seed.
    if quorate_runtime::threads::is_simulated() {
        return;
    }
    let pages = Process::myself().and_then(|process| process.statm()).ok();
    let stat = Process::myself().and_then(|process| process.stat()).ok();
    let size = |pages: u64| (pages * procfs::page_size()) as f64;
    let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
    let worked = stat.as_ref().map(|stat| seconds(stat.utime + stat.stime));
    let booted = procfs::boot_time_secs().ok();
    let started = stat.zip(booted).map(|(stat, booted)| booted as f64 + seconds(stat.starttime));
    for (name, kind, value) in [
        ("resident_memory_bytes", Gauge, pages.map(|pages| size(pages.resident))),
        ("virtual_memory_bytes", Gauge, pages.map(|pages| size(pages.size))),
        ("open_fds", Gauge, descriptors::used().map(|count| count as f64)),
        ("max_fds", Gauge, descriptors::limit().map(|count| count as f64)),
        ("cpu_seconds_total", Counter, worked),
        ("start_time_seconds", Gauge, started),
    ] {
        if let Some(value) = value {
            set.add_metric(kind, &format!("process_{name}"), "").add_sample(&[], value);
        }
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn add_metrics(_set: &mut MetricSet) {}
