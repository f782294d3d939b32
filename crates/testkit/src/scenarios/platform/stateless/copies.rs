//! Drills that start copies of the volumes elsewhere, with the settings of the original.

use std::cell::RefCell;
use std::time::Duration;

use quorate::Replica;
use quorate::replicas::Readiness;

use super::fleet::{self, Ending, PROGRESS_WITHIN, live, states};
use super::losses::prepare_loss;
use super::restarts::recreate;
use super::saved::await_saved;
use super::{MAY_RESTORE, leases};
use crate::scenarios::platform::ledger::{self, ledger};
use crate::scenarios::platform::pods::{self, chance, pick, readiness};
use crate::scenarios::platform::roles::reaches;
use crate::service::bucket::bucket;
use crate::service::disk::WRITTEN;
use crate::service::executor::{current, sleep};
use crate::service::journal::ensure;
use crate::service::machines::{self, Volume};
use crate::service::nemesis;
use crate::sim::{millis, secs};

thread_local! {
    /// The pods of the drill.
    static COPIES: RefCell<Vec<usize>> = RefCell::default();
}

/// Returns whether the present process is one of a drill.
pub(crate) fn is_copy() -> bool {
    COPIES.with_borrow(|copies| copies.contains(&current().machine))
}

/// Writes whatever it can until the signal. The ledger knows nothing of that.
pub(crate) async fn run_copy(replica: Replica, signal: impl Future<Output = ()>) {
    let writing = async {
        loop {
            let _may_fail = replica.client().put("drill", "done").await;
            tokio::time::sleep(millis(200)).await;
        }
    };
    tokio::select! {
        biased;
        () = signal => {}
        () = writing => {}
    }
    let _may_fail = replica.shutdown().await;
}

/// Starts copies after the original has shipped more.
pub(super) async fn start_old_copy() {
    prepare_loss().await;
    let folders = copy_folders();
    sleep(secs(3)).await;
    await_saved(secs(10)).await;
    let before = bucket(|it| it.written.len());
    let copies = run_drill(folders).await;
    let is_of_copy = |(pod, _): &&(usize, String)| copies.contains(pod);
    let written =
        bucket(|it| Vec::from_iter(it.written[before..].iter().filter(is_of_copy).cloned()));
    let is_harmless = written.iter().all(|(_, name)| name.ends_with(".probe"));
    ensure(is_harmless, "an old copy writes nothing to the archive", written);
    await_saved(secs(10)).await;
    fleet::settle().await;
    recreate().await;
}

/// Starts copies that have all that the archive has, so that they pass for the original. That goes
/// on without its archive meanwhile.
pub(super) async fn start_current_copy() {
    leases::set_lease(None).await;
    prepare_loss().await;
    MAY_RESTORE.set(true);
    bucket(|it| it.deny_all(&live()));
    sleep(secs(1)).await;
    run_drill(copy_folders()).await;
    let before = bucket(|it| it.written.len());
    bucket(|it| it.denied.clear());
    // A copy without a leader has shipped only entries of the original.
    let is_segment = |(_, name): &(usize, String)| name.ends_with(".segment");
    if reaches(secs(10), || bucket(|it| it.written[before..].iter().any(is_segment))).await {
        return;
    }
    let names_fork = |pod| match readiness(pod) {
        Readiness::Waiting(cause) => cause.to_string().contains("another history"),
        _ => false,
    };
    let is_named = reaches(PROGRESS_WITHIN, || fleet::voters().into_iter().all(names_fork)).await;
    sleep(secs(10)).await;
    let holders = Vec::from_iter(live().into_iter().filter(|pod| names_fork(*pod)));
    let due = ledger(|it| it.acknowledged.clone());
    let has_all =
        |pod: &usize| pods::owner(*pod).is_some() && due.is_subset(&ledger::writes_at(*pod));
    let holders = Vec::from_iter(holders.into_iter().filter(has_all));
    let is_kept = is_named && !holders.is_empty();
    ensure(is_kept, "an original beside the history of a copy stops, and keeps its data", states());
    if is_kept {
        pods::order_to_continue(pick(&holders));
    }
}

fn copy_folders() -> Vec<Volume> {
    pods::members().iter().map(|member| pods::copy(member.pod)).collect()
}

/// Runs pods on some folders for a while. They reach only each other and the archive.
async fn run_drill(folders: Vec<Volume>) -> Vec<usize> {
    let clusters = folders.iter().filter_map(|folder| Some(folder.data.owner()?.0));
    WRITTEN.with_borrow_mut(|it| it.set_back.extend(clusters));
    let copies = fleet::create_unseen(folders.len());
    COPIES.set(copies.clone());
    nemesis::cut(&copies, &live(), false, Duration::MAX);
    for (pod, folder) in copies.iter().zip(folders) {
        pods::mount(*pod, folder, "a copy of a folder");
        machines::start(*pod);
    }
    sleep(secs(pick(&[8, 15]))).await;
    fleet::delete_unseen(if chance(80) { Ending::Signal } else { Ending::Kill }).await;
    // One history is left.
    WRITTEN.take();
    COPIES.take()
}
