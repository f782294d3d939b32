//! Lost disks in the first moments of a cluster of fixed members.
//!
//! Three members begin, accept writes, lose power together, and restart, one or two of them with
//! empty disks. In half of the runs no leader registers the members, as in the earliest versions.
//! Then the cluster does not know which disks are lost.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_storage::LogStore as _;

use super::fixed_members::{PODS, check_stop, cluster, config, open};
use super::ledger::{self, ledger};
use super::pods::{self, chance, pick, up_to};
use super::roles::reaches;
use crate::exemptions::Exemption;
use crate::service::disk::WRITTEN;
use crate::service::executor::{self, SIMULATION, sleep};
use crate::service::journal::ensure;
use crate::service::{Env, ServiceResult, devices, machines};
use crate::sim::{millis, secs};

thread_local! {
    /// The term of each machine whose member leads.
    static LEADERS: RefCell<BTreeMap<usize, u64>> = RefCell::default();
}

pub(super) async fn play() {
    devices::REGISTERS.set(chance(50));
    for pod in PODS {
        machines::with(pod, |it| it.program = Arc::new(|env| Box::pin(member(env))));
        start_within(pod, if pod == 0 && chance(33) { LATE_MAX } else { millis(50) });
    }
    reaches(secs(5), || ledger(|it| !it.acknowledged.is_empty())).await;
    sleep(up_to(pick(&[millis(50), LATE_MAX]))).await;
    PODS.into_iter().for_each(pods::kill);
    let kept = pick(&PODS);
    PODS.into_iter().filter(|pod| *pod != kept).take(pick(&[1, 2])).for_each(pods::wipe);
    let blank = PODS.into_iter().filter(|pod| log_state(*pod).last.get() == 0).count();
    let earlier = ledger(|it| it.acknowledged.clone());
    WRITTEN.with_borrow_mut(|written| written.set_back.extend(cluster().id()));
    LEADERS.take();
    PODS.into_iter().for_each(|pod| start_within(pod, LATE_MAX));
    sleep(secs(10)).await;
    let leader = LEADERS.take().into_iter().max_by_key(|(_, term)| *term);
    ensure(
        leader.is_some() || Exemption::EarlyLoss.applies(blank > 1),
        "a quorum with data elects a leader",
        blank,
    );
    if let Some((leader, _)) = leader {
        PODS.into_iter().filter(|pod| *pod != leader).for_each(pods::kill);
        sleep(millis(100)).await;
        // A quorum without data may outvote the member that has kept them.
        ledger::excuse(leader, Exemption::EarlyLoss, |it| {
            blank > 1 || (!devices::REGISTERS.get() && earlier.contains(it))
        });
        ledger::check_writes(leader).await;
    }
}

fn start_within(pod: usize, longest: Duration) {
    executor::spawn(SIMULATION, async move {
        sleep(up_to(longest)).await;
        machines::start(pod);
    });
}

fn log_state(pod: usize) -> quorate_storage::LogState {
    machines::volume(pod).data.stores().0.state()
}

async fn member(env: Env) -> ServiceResult {
    let Some(member) = open(config(&env)).await else { return std::future::pending().await };
    let db = member.with_timeout(secs(2));
    if !devices::REGISTERS.get() {
        db.open_version_gate();
    }
    let writing = async {
        loop {
            tokio::time::sleep(up_to(millis(120))).await;
            ledger::write(&db, 0, false).await;
        }
    };
    let reading = async {
        loop {
            tokio::time::sleep(up_to(millis(120))).await;
            let committed = log_state(env.number()).hard_state.commit;
            let is_served = db.get("write/1").await.is_ok();
            let status = member.status().await?;
            LEADERS.with_borrow_mut(|leaders| leaders.remove(&env.number()));
            check_stop(status.consensus.as_ref().err());
            let Ok(own) = status.consensus else { continue };
            if own.leader == Some(status.member_id) {
                LEADERS.with_borrow_mut(|it| it.insert(env.number(), own.term.get()));
            }
            let Some(leader) =
                own.leader.and_then(|it| pods::pod_of(it.get())).filter(|_| is_served)
            else {
                continue;
            };

            // No member can notice another history that is longer, and has the same terms.
            ensure(
                committed <= log_state(leader).last,
                "a member reads only what its cluster has",
                committed,
            );
        }
    };
    tokio::select! {
        biased;
        () = writing => Ok(()),
        failed = reading => failed,
    }
}

/// The latest start of a member, and the latest loss of disks after the first write.
const LATE_MAX: Duration = millis(1_500);
