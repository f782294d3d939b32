//! A counter that many threads raise at a high rate.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use crossbeam::utils::CachePadded;

static THREADS_COUNT: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static STRIPE: usize = THREADS_COUNT.fetch_add(1, Ordering::Relaxed) % STRIPES_COUNT;
}

/// A count in parts, so that few threads write to the same cache line.
#[derive(Default)]
pub(super) struct StripedCounter([CachePadded<AtomicU64>; STRIPES_COUNT]);

impl StripedCounter {
    pub(super) fn increment(&self) {
        let stripe = STRIPE.try_with(|stripe| *stripe).unwrap_or(0);
        self.0[stripe].fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn sum(&self) -> u64 {
        self.0.iter().map(|stripe| stripe.load(Ordering::Relaxed)).sum()
    }
}

const STRIPES_COUNT: usize = 16;
