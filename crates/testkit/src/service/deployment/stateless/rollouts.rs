//! Changes during which some pods always run.

use std::collections::{BTreeMap, BTreeSet};

use super::fleet::{self, Ending, PROGRESS_WITHIN, create, delete, is_ready, live, states};
use super::{MAY_RESTORE, shape};
use crate::service::bucket::bucket;
use crate::service::deployment::conditions::disturb;
use crate::service::deployment::pods::{self, chance, pick};
use crate::service::deployment::roles::reaches;
use crate::service::deployment::shape::SHAPE;
use crate::service::executor::{now, sleep};
use crate::service::journal::ensure;
use crate::service::machines;
use crate::sim::{millis, secs};

/// Deletes an old pod whenever enough are ready. Terminating ones do not count.
pub(super) async fn roll() {
    let mut old = live();
    let count = old.len();
    let ending = draw_ending();
    let step = count.div_ceil(4);
    let unavailable = if ending == Ending::Signal && count > 1 { pick(&[0, step]) } else { 0 };
    let surge = pick(&[step - unavailable, step, count]);
    let is_down = unavailable == 0 && chance(20);
    bucket(|it| it.is_down = is_down);
    fleet::change_version();
    let mut new = Vec::new();
    while !old.is_empty() {
        new.extend(create((count + surge - old.len()).min(count) - new.len()));
        let may_delete =
            || old.len() + new.iter().filter(|it| is_ready(**it)).count() > count - unavailable;
        ensure(reaches(PROGRESS_WITHIN, may_delete).await, "a rollout goes on", states());
        let victim =
            if chance(50) { old.len() - 1 } else { pods::random(|it| it.index(old.len())) };
        delete(old.remove(victim), ending);
        sleep(pods::up_to(secs(2)) / count as u32).await;
    }
    create(count - new.len());
    fleet::await_terminated().await;
    bucket(|it| it.is_down = false);
}

/// Deletes all old pods once all new ones are ready, or else the new ones.
pub(super) async fn switch() {
    let blue = live();
    let ending = draw_ending();
    fleet::change_version();
    let green = create(blue.len());
    let copies = std::cell::RefCell::new(BTreeSet::new());
    let are_ready = || {
        copies.borrow_mut().extend(green.iter().filter_map(|pod| pods::owner(*pod)));
        green.iter().copied().all(is_ready)
    };
    ensure(reaches(PROGRESS_WITHIN, are_ready).await, "a rollout goes on", states());
    let limit = SHAPE.get().voters + SHAPE.get().standbys + 1;
    ensure(copies.borrow().len() <= limit, "a switch makes a bounded number of copies", &copies);
    let is_aborted = ending == Ending::Signal && chance(20);
    (if is_aborted { green } else { blue }).into_iter().for_each(|pod| delete(pod, ending));
}

/// Starts pods that crash before the platform has seen them ready, and takes them back.
pub(super) async fn crash_new_version() {
    // The old version may not have proven itself yet.
    sleep(secs(pick(&[0, 5]))).await;
    disturb();
    fleet::change_version();
    let keeps_folders = chance(50);
    let lasts = pods::up_to(secs(2));
    let mut ready_since =
        BTreeMap::from_iter(create(pick(&[1, 2, 4])).into_iter().map(|pod| (pod, None)));
    let end = now() + secs(12);
    while now() < end {
        for (pod, since) in std::mem::take(&mut ready_since) {
            let since = since.or(is_ready(pod).then(now));
            if since.is_none_or(|since| now() < since + lasts) {
                ready_since.insert(pod, since);
            } else if keeps_folders {
                pods::kill(pod);
                machines::start(pod);
                ready_since.insert(pod, None);
            } else {
                delete(pod, Ending::Kill);
                ready_since.insert(create(1)[0], None);
            }
        }
        sleep(millis(100)).await;
    }
    ready_since.into_keys().for_each(|pod| delete(pod, Ending::Kill));
    sleep(secs(4)).await;
}

/// Signals an old pod as soon as a new one is ready, which crashes moments later. Then rolls back.
pub(super) async fn crash_after_signal() {
    // No pod would be left, as after `Recreate`.
    if live().len() == 1 && !shape().has_archive {
        return;
    }
    sleep(secs(7)).await;
    disturb();
    let old = live();
    fleet::change_version();
    let mut new = create(1);
    let goes_on = reaches(PROGRESS_WITHIN, || is_ready(new[0])).await;
    ensure(goes_on, "a rollout goes on", states());
    delete(pick(&old), Ending::Signal);
    new.extend(create(usize::from(old.len() > 1)));
    sleep(pods::up_to(secs(2))).await;
    new.into_iter().for_each(|pod| delete(pod, Ending::Kill));
    MAY_RESTORE.set(shape().has_archive);
    fleet::change_version();
    create(1);
}

pub(super) async fn scale() {
    let count = fleet::draw_count();
    create(count.saturating_sub(live().len()));
    while live().len() > count {
        delete(pick(&live()), Ending::Signal);
    }
    // A copy may take more than a third of so short a time.
    if shape().has_archive
        && shape().grace_period < secs(30)
        && live().into_iter().all(|it| pods::owner(it).is_none())
    {
        MAY_RESTORE.set(true);
        disturb();
    }
}

pub(super) async fn lose_machine() {
    if SHAPE.get().voters.min(live().len()) >= 3 {
        disturb();
        delete(pick(&live()), Ending::Kill);
        sleep(secs(3) + pods::up_to(secs(5))).await;
        create(1);
    }
}

fn draw_ending() -> Ending {
    // The successor of a single voter needs a moment after its readiness.
    let sudden = if fleet::voters().len() >= 3 { Ending::Kill } else { Ending::LostSignal };
    let ending = pick(&[Ending::Signal, Ending::Signal, Ending::LostSignal, sudden]);
    if ending != Ending::Signal {
        disturb();
    }
    ending
}
