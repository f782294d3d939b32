//! Random numbers that follow from a seed.

use quorate_types::SplitMix64;

pub(crate) struct Random(SplitMix64);

impl Random {
    /// Creates one of the independent streams of a seed.
    pub(crate) fn new(seed: u64, stream: u64) -> Self {
        Self(SplitMix64::new(SplitMix64::new(seed).draw() ^ stream))
    }

    pub(crate) fn draw(&mut self) -> u64 {
        self.0.draw()
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0.below(bound)
    }

    pub(crate) fn between(&mut self, first: u64, last: u64) -> u64 {
        first + self.below(last - first + 1)
    }

    /// Returns an index into `count` items.
    pub(crate) fn index(&mut self, count: usize) -> usize {
        self.below(count as u64) as usize
    }

    /// Returns `true` with a probability in parts per million.
    pub(crate) fn chance(&mut self, ppm: u64) -> bool {
        self.below(1_000_000) < ppm
    }
}
