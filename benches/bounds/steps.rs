//! The cases, and their measurements.

use std::path::Path;
use std::time::{Duration, Instant};

use quorate::{Config, Node};
use quorate_benches::error::BenchError;
use quorate_benches::process::{reset_resident_peak, resident_peak, resident_size};

use crate::apply;
use quorate_benches::keys::{PREFIX, fill, key, value};

/// A name and a number with its unit.
pub(crate) type Figure = (&'static str, String);

/// The work of one process.
pub(crate) struct Step {
    pub(crate) name: &'static str,
    pub(crate) run: fn(&Path, f64) -> Result<Vec<Figure>, BenchError>,
    /// Whether the process ends as with a kill.
    pub(crate) dies: bool,
}

const fn step(
    name: &'static str,
    run: fn(&Path, f64) -> Result<Vec<Figure>, BenchError>,
    dies: bool,
) -> Step {
    Step { name, run, dies }
}

pub(crate) const CASES: &[(&str, &[Step])] = &[
    (
        "reopen after a kill, small values",
        &[step("load-small", load_small, true), step("reopen-small", reopen, false)],
    ),
    (
        "reopen after a kill, large values",
        &[step("load-large", load_large, true), step("reopen-large", reopen, false)],
    ),
    ("abandoned puts", &[step("abandon", abandon, false)]),
    ("deletion of a prefix, small values", &[step("delete-small", delete_small, false)]),
    ("deletion of a prefix, large values", &[step("delete-large", delete_large, false)]),
    ("a follower that applies nothing", &[step("apply", apply::measure, false)]),
];

fn open(folder: &Path) -> Result<Node, BenchError> {
    let config = Config::new(folder.join("member"));
    Node::open(config).map_err(|source| BenchError::Open { name: "default", source })
}

fn failed(case: &str) -> impl Fn(quorate::Error) -> BenchError {
    move |source| BenchError::Request { case: case.to_owned(), source }
}

fn scaled(count: u64, scale: f64) -> u64 {
    ((count as f64 * scale) as u64).max(1)
}

fn load(folder: &Path, count: u64, value_size: usize) -> Result<Vec<Figure>, BenchError> {
    let node = open(folder)?;
    let start = Instant::now();
    fill(&node, count, value_size).map_err(failed("loading"))?;
    let figures = vec![
        ("puts", count.to_string()),
        ("seconds", seconds(start)),
        ("memory at most", mebibytes(resident_peak())),
    ];
    // The process must end with the member open.
    std::mem::forget(node);
    Ok(figures)
}

fn load_small(folder: &Path, scale: f64) -> Result<Vec<Figure>, BenchError> {
    load(folder, scaled(10_000_000, scale), 256)
}

fn load_large(folder: &Path, scale: f64) -> Result<Vec<Figure>, BenchError> {
    load(folder, scaled(600, scale), 1 << 20)
}

fn reopen(folder: &Path, _scale: f64) -> Result<Vec<Figure>, BenchError> {
    let start = Instant::now();
    let node = open(folder)?;
    let opened = seconds(start);
    let found = node.get(key(0)).wait().map_err(failed("the first read"))?;
    assert!(found.is_some(), "an acknowledged key is missing");
    Ok(vec![
        ("seconds to open", opened),
        ("seconds to the first read", seconds(start)),
        ("memory at most", mebibytes(resident_peak())),
    ])
}

/// Makes puts faster than a disk can write them, and drops their futures at once.
fn abandon(folder: &Path, scale: f64) -> Result<Vec<Figure>, BenchError> {
    let node = open(folder)?;
    node.put("key", value(0, 256)).wait().map_err(failed("the first put"))?;
    let before = resident_size(None);
    reset_resident_peak();
    let count = scaled(10_000_000, scale);
    let payload = value(1, 256);
    for _ in 0..count {
        drop(node.put("key", payload.clone()));
    }
    let made = resident_size(None);
    // Most puts were refused, and this one may be refused at first, too.
    while let Err(error) = node.put("key", "last").wait() {
        if !error.is_retryable() {
            return Err(failed("the last put")(error));
        }
    }
    Ok(vec![
        ("puts", count.to_string()),
        ("memory at most, more", growth(before)),
        ("memory in use then", mebibytes(made)),
    ])
}

fn delete(
    folder: &Path,
    count: u64,
    value_size: usize,
    case: &str,
) -> Result<Vec<Figure>, BenchError> {
    let node = open(folder)?;
    fill(&node, count, value_size).map_err(failed("loading"))?;
    let before = resident_size(None);
    reset_resident_peak();
    let start = Instant::now();
    let deleted = node.with_timeout(TIMEOUT).delete_prefix(PREFIX).wait().map_err(failed(case))?;
    assert_eq!(deleted.deleted as u64, count, "all of them");
    Ok(vec![
        ("keys", count.to_string()),
        ("seconds", seconds(start)),
        ("memory at most, more", growth(before)),
    ])
}

fn delete_small(folder: &Path, scale: f64) -> Result<Vec<Figure>, BenchError> {
    delete(folder, scaled(8_000_000, scale), 256, "the deletion of small values")
}

fn delete_large(folder: &Path, scale: f64) -> Result<Vec<Figure>, BenchError> {
    delete(folder, scaled(2_000, scale), 1 << 20, "the deletion of large values")
}

pub(crate) fn seconds(start: Instant) -> String {
    format!("{:.2}", start.elapsed().as_secs_f64())
}

pub(crate) fn mebibytes(size: Option<u64>) -> String {
    size.map_or("-".to_owned(), |size| format!("{} MiB", size >> 20))
}

/// Returns the growth of peak memory since `before`.
pub(crate) fn growth(before: Option<u64>) -> String {
    let grown = resident_peak().zip(before).map(|(peak, before)| peak.saturating_sub(before));
    mebibytes(grown)
}

/// Longer than any deletion takes.
const TIMEOUT: Duration = Duration::from_mins(10);
