//! The quotas and containers of a run whose store fills, and the promise that none is exceeded.

use std::time::Duration;

use quorate::{ByteSize, Config};

use super::pods;
use super::shape::{PODS_MAX, SHAPE};
use crate::rng::{Purpose, Stream};
use crate::service::devices;
use crate::service::executor::sleep;
use crate::service::journal::{self, ensure};
use crate::service::machines::{self, MachineMemory};
use crate::sim::{millis, secs};

#[derive(Clone, Copy, Debug)]
pub(super) struct RoomShape {
    /// Whether a container limits the state, which is in memory. Else a quota does.
    pub(super) has_container: bool,
    /// The room of the state at the pods that have the least.
    pub(super) size: u64,
    /// How much more room every second pod has.
    pub(super) spread: u64,
    /// Whether a setting keeps more history than fits.
    keeps_history: bool,
}

impl RoomShape {
    pub(super) fn of(seed: u64) -> Self {
        let mut random = Stream::new(seed, Purpose::Shape, 3, 0);
        Self {
            has_container: random.chance(600_000),
            size: [1_024, 1_024, 1_536][random.index(3)] << 10,
            spread: [0, 64, 256][random.index(3)] << 10,
            keeps_history: random.chance(400_000),
        }
    }

    fn size_at(self, pod: usize) -> u64 {
        self.size + self.spread * (pod as u64 % 2)
    }

    pub(super) fn configure(self, mut config: Config, pod: usize) -> Config {
        if !self.has_container {
            config = config.space_quota(ByteSize::new(self.size_at(pod)));
        }
        if self.keeps_history {
            config = config.keep_history(secs(30 * 86_400), ByteSize::gib(1));
        }
        config
    }

    /// Puts all pods into their containers.
    pub(super) fn install(self) {
        for pod in (0..PODS_MAX).filter(|_| self.has_container) {
            let application = CONTAINER_SIZE - HEADROOM - self.size_at(pod);
            let memory = MachineMemory { limit: CONTAINER_SIZE, application, peak: 0, heap: 0 };
            machines::with(pod, |machine| machine.memory = Some(memory));
        }
    }
}

/// Returns the size of the state of the member in a pod.
pub(super) fn state_size(pod: usize) -> Option<u64> {
    Some(machines::replica(pod)?.reader()?.size_bytes())
}

/// Checks all pods, and never ends.
pub(super) async fn observe(rooms: RoomShape) {
    loop {
        for pod in pods::wanted() {
            if let Some(container) = devices::container_use(pod) {
                let fits = container.used <= container.limit;
                ensure(fits, "a replica stays within its container", (pod, container));
            } else if let Some(size) = state_size(pod) {
                let fits = size <= rooms.size + rooms.spread + QUOTA_MARGIN;
                ensure(fits, "a state stays near the largest quota", (pod, size));
            }
        }
        sleep(millis(50)).await;
    }
}

/// Lets the application in a pod take all memory for a while, but for two thirds of the headroom.
pub(super) async fn peak(pod: usize, lasting: Duration) {
    let Some(container) = devices::container_use(pod) else { return };
    // A pod without the data may fetch them meanwhile, and no member could help that.
    let largest = pods::wanted().filter_map(state_size).max().unwrap_or(0);
    let used = container.used + largest.saturating_sub(state_size(pod).unwrap_or(0));
    let size = (container.limit - HEADROOM / 3 * 2).saturating_sub(used);
    journal::log(pod, format!("has a peak of {} for {lasting:?}", ByteSize::new(size)));
    let set = |size| machines::with(pod, |it| it.memory.iter_mut().for_each(|it| it.peak = size));
    set(size);
    sleep(lasting).await;
    set(0);
}

pub(super) fn shape() -> RoomShape {
    SHAPE.get().rooms.expect("the run has limits")
}

/// It has the least reserve in the same proportion as a container of 256 MiB has the largest.
const CONTAINER_SIZE: u64 = 8 << 20;
/// The part of it that a member leaves free.
const HEADROOM: u64 = CONTAINER_SIZE / 16 * 3;
/// For the reserve, for deletions, and for history that is about to give way.
const QUOTA_MARGIN: u64 = 512 << 10;
