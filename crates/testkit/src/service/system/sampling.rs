//! Finds the line at which a run spins, by interrupting it from outside.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::thread::JoinHandle;

use super::refusal::first_own_frame;
use super::{Order, direct};

/// Returns a further line for a message, or nothing if the run is found only in libraries.
///
/// Several samples vote, because one may find the run in a library that is taken for the service.
pub(in crate::service) fn line_of(run: &JoinHandle<()>) -> String {
    let samples = (0..SAMPLES_MAX).map_while(|_| sample(run));
    let mut votes = BTreeMap::<String, usize>::new();
    for line in samples.filter_map(|frames| first_own_frame(&describe(&frames))).take(VOTES) {
        *votes.entry(line).or_default() += 1;
    }
    votes.into_iter().max_by_key(|(_, count)| *count).map(|(line, _)| line).unwrap_or_default()
}

/// Returns the addresses on the stack; `None` if the run does not respond.
fn sample(run: &JoinHandle<()>) -> Option<Vec<usize>> {
    let mut frames = vec![0_usize; FRAMES_MAX];
    let room = frames.as_mut_ptr().expose_provenance();
    direct(Order::Sample, [id_of(run), room as u64, 0, 0]);
    frames.retain(|address| *address != 0);
    (!frames.is_empty()).then_some(frames)
}

#[cfg(target_os = "linux")]
fn id_of(thread: &JoinHandle<()>) -> u64 {
    std::os::unix::thread::JoinHandleExt::as_pthread_t(thread) as usize as u64
}

#[cfg(not(target_os = "linux"))]
fn id_of(_: &JoinHandle<()>) -> u64 {
    0
}

/// Returns the frames as `std` shows a backtrace.
fn describe(frames: &[usize]) -> String {
    let mut text = String::new();
    for address in frames {
        backtrace::resolve(std::ptr::without_provenance_mut(*address), |symbol| {
            let name = symbol.name().map(|name| format!("{name:#}")).unwrap_or_default();
            let _infallible = writeln!(text, "0: {name}");
            if let Some((file, line)) = symbol.filename().zip(symbol.lineno()) {
                let _infallible = writeln!(text, "at {}:{line}", file.display());
            }
        });
    }
    text
}

/// As in `layer.h`.
const FRAMES_MAX: usize = 128;

/// A loop around an `.await` spends most of its time in tokio.
const SAMPLES_MAX: usize = 1_000;
const VOTES: usize = 7;
