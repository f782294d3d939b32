//! Changes during which some pods always run.

use std::collections::BTreeSet;

use super::fleet::{self, Ending, PROGRESS_WITHIN, create, delete, is_ready, live, states};
use super::{MAY_RESTORE, shape};
use crate::scenarios::platform::conditions::{allow_warnings, disturb};
use crate::scenarios::platform::pods::{self, chance, pick};
use crate::scenarios::platform::roles::reaches;
use crate::scenarios::platform::shape::SHAPE;
use crate::service::bucket::bucket;
use crate::service::executor::sleep;
use crate::service::journal::ensure;
use crate::sim::secs;

/// Deletes an old pod whenever enough are ready. Terminating ones do not count.
pub(super) async fn roll() {
    roll_with(shape().loss_max.is_none() && chance(10)).await;
}

/// The archive may be down meanwhile.
pub(super) async fn roll_with(is_down: bool) {
    let mut old = live();
    let count = old.len();
    let ending = draw_ending();
    let step = count.div_ceil(4);
    let may_lack_pods = ending == Ending::Signal && count > 1 && !is_down;
    let unavailable = if may_lack_pods { pick(&[0, step]) } else { 0 };
    let surge = pick(&[step - unavailable, step, count]);
    if is_down {
        allow_warnings();
    }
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
    if super::settings::redundant_voters().await.len() >= 3 {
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
