//! Measures the steps of a request on the machine itself.

use std::path::Path;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Instant;

use quorate_benches::disk::RawSync;
use quorate_benches::error::Outcome;
use quorate_benches::latency::{Latencies, latencies};

/// Latencies of each step.
pub(crate) struct References {
    pub(crate) sync: RawSync,
    /// Time until a sleeping thread has been woken by another one.
    pub(crate) wake: Latencies,
}

impl References {
    pub(crate) fn measure(folder: &Path) -> Outcome<Self> {
        Ok(Self { sync: RawSync::measure(folder)?, wake: wakes()? })
    }
}

/// Measures a message to a waiting thread and its response, which are two wake-ups.
fn wakes() -> Outcome<Latencies> {
    let (to_other, asked) = channel::<()>();
    let (response, from_other) = channel::<()>();
    let other = thread::spawn(move || {
        // Ends when the other thread drops its channel.
        while asked.recv().is_ok() && response.send(()).is_ok() {}
    });
    let mut taken = latencies();
    for _ in 0..ROUNDS {
        let begun = Instant::now();
        to_other.send(())?;
        from_other.recv()?;
        taken.record(u64::try_from(begun.elapsed().as_nanos())? / 2)?;
    }
    drop(to_other);
    other.join().map_err(|_| "a thread panicked")?;
    Ok(taken)
}

const ROUNDS: usize = 10_000;
