//! Measures other embedded stores with the program in `benches/peers`.

use std::path::Path;
use std::process::Command;

use quorate_benches::error::Outcome;
use quorate_benches::folder::data_folder;
use quorate_benches::latency::latencies;

use crate::load::{Load, LoadResult};

/// The stores that the program knows.
pub(crate) const NAMES: [&str; 2] = ["hiqlite", "d-engine"];

/// Starts a new cluster of the store `name` below `data`, and measures `request`: `put` or `get`.
pub(crate) fn run(
    program: &Path,
    (name, members): (&str, u32),
    (request, load): (&str, Load),
    data: &Path,
) -> Outcome<LoadResult> {
    let folder = data_folder(data)?;
    let output = Command::new(program)
        .args([name, &members.to_string(), request, &load.callers.to_string()])
        .arg(load.time.as_secs_f64().to_string())
        .arg(folder.path())
        .output()?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(errors.lines().last().unwrap_or("it failed without a message").into());
    }
    let mut taken = latencies();
    // The stores print lines of their own.
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        if let Some(nanos) = line.strip_prefix("took ") {
            taken.record(nanos.parse()?)?;
        }
    }
    let rate = taken.len() as f64 / load.time.as_secs_f64();
    Ok(LoadResult { rate, taken, cpu: None, client_cpu: None, budget: None })
}
