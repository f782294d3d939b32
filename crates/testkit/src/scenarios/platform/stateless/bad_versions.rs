//! Updates to a version whose processes crash soon after their start, and their rollback.

use std::collections::BTreeMap;
use std::time::Duration;

use super::fleet::{self, Ending, create, delete, is_ready, live, states};
use super::{MAY_RESTORE, shape};
use crate::scenarios::platform::conditions::disturb;
use crate::scenarios::platform::pods::{self, chance, pick};
use crate::service::executor::{now, sleep};
use crate::service::journal::ensure;
use crate::service::machines;
use crate::sim::{millis, secs};

struct BadVersion {
    pods: BTreeMap<usize, PodState>,
    /// How long a process runs once it is ready.
    lasts: Duration,
    /// The pause before a restart on the same folder. Without it, a new pod follows.
    backoff: Option<Duration>,
    /// How many processes have got ready.
    ready_count: usize,
}

#[derive(Clone, Copy)]
enum PodState {
    Starting,
    ReadyUntil(Duration),
    DownUntil(Duration),
}

impl BadVersion {
    fn draw() -> Self {
        disturb();
        fleet::change_version();
        let lasts = pods::up_to(secs(4).min(shape().grace_period / 4));
        let backoff = chance(50).then(|| secs(pick(&[0, 0, 1, 10])));
        Self { pods: BTreeMap::new(), lasts, backoff, ready_count: 0 }
    }

    /// Lets so many pods run for a moment.
    async fn run(&mut self, count: usize) {
        let new = create(count - self.pods.len());
        self.pods.extend(new.into_iter().map(|pod| (pod, PodState::Starting)));
        sleep(millis(100)).await;
        for (pod, state) in std::mem::take(&mut self.pods) {
            let next = match (state, self.backoff) {
                (PodState::Starting, _) if is_ready(pod) => {
                    self.ready_count += 1;
                    PodState::ReadyUntil(now() + self.lasts)
                }
                (PodState::ReadyUntil(end), None) if now() >= end => {
                    delete(pod, Ending::Kill);
                    continue;
                }
                (PodState::ReadyUntil(end), Some(backoff)) if now() >= end => {
                    pods::kill(pod);
                    PodState::DownUntil(now() + backoff)
                }
                (PodState::DownUntil(end), _) if now() >= end => {
                    machines::start(pod);
                    PodState::Starting
                }
                _ => state,
            };
            self.pods.insert(pod, next);
        }
    }

    fn ready(&self) -> usize {
        self.pods.values().filter(|it| matches!(it, PodState::ReadyUntil(_))).count()
    }

    fn take_back(self) {
        self.pods.into_keys().for_each(|pod| delete(pod, Ending::Kill));
        fleet::change_version();
    }
}

/// The platform never sees a pod ready, as with `minReadySeconds`.
pub(super) async fn crash_unseen() {
    // The old version may not have proven itself yet.
    sleep(secs(pick(&[0, 5]))).await;
    let mut version = BadVersion::draw();
    let count = pick(&[1, 2, 4]);
    let end = now() + secs(12);
    while now() < end {
        version.run(count).await;
    }
    version.take_back();
    sleep(secs(4)).await;
}

/// The platform signals as many old pods as new ones are ready at once. A credulous one counts
/// each pod that has ever been ready; it may stop all old ones, and then has to roll back in time.
pub(super) async fn crash_after_signals() {
    sleep(secs(7)).await;
    let mut old = live();
    let count = old.len();
    // Without an archive, a new pod cannot know of old ones that DNS has dropped.
    let may_stop_all = shape().has_archive;
    if count == 1 && !may_stop_all {
        return;
    }
    let is_credulous = count == 1 || (may_stop_all && chance(30));
    MAY_RESTORE.set(is_credulous);
    let mut version = BadVersion::draw();
    let surge = pick(&[count.div_ceil(4), count]);
    let begun = now();
    let mut end = begun + secs(pick(&[5, 15, 45]));
    while now() < end || version.ready_count == 0 {
        ensure(now() < begun + fleet::PROGRESS_WITHIN, "a rollout goes on", states());
        version.run((count + surge - old.len()).min(count)).await;
        let successes = if is_credulous { version.ready_count } else { version.ready() };
        while !old.is_empty() && old.len() + successes > count {
            delete(old.remove(pods::random(|it| it.index(old.len()))), Ending::Signal);
            end = if is_credulous { end.min(now() + shape().grace_period / 4) } else { end };
        }
        let stalls = is_credulous || old.len() + 1 >= count;
        ensure(stalls, "a version that crashes stops only one old pod", states());
    }
    version.take_back();
    create(count - old.len());
}
