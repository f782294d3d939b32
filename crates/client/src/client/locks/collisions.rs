//! Spreads the takers of a queue that has fewer items than takers.
//!
//! All of them see a new item at once, and each would write a command to the log. So a taker whose
//! command has found no item pauses for a random time before its next one, and looks again. The
//! same holds for takers that have to name their item.

use std::time::Duration;

use parking_lot::Mutex;
use quorate_types::SplitMix64;

use crate::client::Client;

/// The longest pause of the takers of one queue in this process; zero without collisions.
///
/// A collision multiplies it by four, and a success halves it. So it settles where there is one
/// collision for two items, however many takers there are.
#[derive(Default)]
pub(super) struct Collisions(Mutex<Duration>);

impl Collisions {
    /// Returns how long to wait before a command, if at all.
    pub(super) fn pause(&self, client: &Client) -> Option<Duration> {
        let longest = *self.0.lock();
        if longest.is_zero() {
            return None;
        }
        let name = client.runtime().unique();
        let mut random = SplitMix64::new(name.member ^ name.boot_id ^ name.number);
        Some(Duration::from_nanos(random.below(longest.as_nanos() as u64)))
    }

    /// Notes a command that has found no item, and how long it took.
    pub(super) fn note_collision(&self, took: Duration) {
        let mut longest = self.0.lock();
        let took = took.max(TOOK_MIN);
        *longest = ((*longest).max(took) * 4).min(took * COMMANDS_MAX).min(PAUSE_MAX);
    }

    /// Notes a command that has taken an item.
    pub(super) fn note_success(&self, took: Duration) {
        let mut longest = self.0.lock();
        *longest /= 2;
        if *longest < took.max(TOOK_MIN) {
            *longest = Duration::ZERO;
        }
    }
}

/// The longest pause takes as long as so many commands, which suffices for half as many takers.
const COMMANDS_MAX: u32 = 256;
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Timers cannot tell shorter times apart.
const TOOK_MIN: Duration = Duration::from_micros(500);
