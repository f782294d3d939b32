//! Shows that a long search or a long reduction goes on.

use std::io::{self, Write as _};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Has the time of the last line.
pub(super) struct ProgressLines(Mutex<Instant>);

impl ProgressLines {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Instant::now()))
    }

    /// Prints a line if one is due. The harness of tests does not hold it back.
    pub(super) fn show(&self, text: std::fmt::Arguments<'_>) {
        let mut last = self.0.lock();
        if last.elapsed() >= INTERVAL {
            *last = Instant::now();
            print(text);
        }
    }
}

pub(super) fn print(text: std::fmt::Arguments<'_>) {
    let _closed = writeln!(io::stderr(), "{text}");
}

const INTERVAL: Duration = Duration::from_secs(10);
