//! Fixed members that an operator recovers several times in a row: from any earlier backup, or by
//! forcing a new cluster on one of them. The revisions of their writes must rise throughout.

use std::cell::RefCell;
use std::sync::Arc;

use quorate::backup::{self, Restore};
use quorate::simulation::machine::ReplicaMachine as _;
use quorate::{Config, Operator, repair};
use quorate_types::since;

use super::fixed_members::{self, PODS};
use super::pods::{self, chance, pick, up_to};
use super::roles::reaches;
use crate::service::devices::CurrentMachine;
use crate::service::executor::{self, sleep};
use crate::service::journal::ensure;
use crate::service::{Env, ServiceResult, machines, threads};
use crate::sim::{millis, secs};

#[derive(Default)]
struct RecoveryRecord {
    backups: Vec<Arc<[u8]>>,
    /// What each member does before it opens its data.
    recovery: Option<Recovery>,
    /// The highest revision that was acknowledged, and the writes since the last recovery.
    revision: i64,
    write_count: usize,
}

#[derive(Clone)]
enum Recovery {
    /// The backup, and the token of the new cluster.
    Restore(Arc<[u8]>, String),
    Force,
}

thread_local! {
    static RECORD: RefCell<RecoveryRecord> = RefCell::default();
}

fn record<T>(work: impl FnOnce(&mut RecoveryRecord) -> T) -> T {
    RECORD.with_borrow_mut(work)
}

pub(super) async fn play() {
    for pod in PODS {
        machines::with(pod, |machine| machine.program = Arc::new(|env| Box::pin(member(env))));
        machines::start(pod);
    }
    let mut running = PODS.to_vec();
    for round in 0..=RECOVERY_COUNT {
        let has_worked = || record(|it| it.write_count > 20 && it.backups.len() > round);
        ensure(reaches(secs(60), has_worked).await, "members serve after a recovery", round);
        sleep(up_to(secs(3))).await;
        PODS.into_iter().for_each(pods::kill);
        if round == RECOVERY_COUNT {
            break;
        }
        let recovery = if chance(30) {
            running = vec![pick(&running)];
            Recovery::Force
        } else {
            running = PODS.to_vec();
            PODS.into_iter().for_each(pods::wipe);
            let chosen = pods::random(|random| random.index(record(|it| it.backups.len())));
            Recovery::Restore(record(|it| it.backups[chosen].clone()), format!("round {round}"))
        };
        record(|it| (it.recovery, it.write_count) = (Some(recovery), 0));
        for &pod in &running {
            machines::start(pod);
            sleep(up_to(secs(1))).await;
        }
    }
}

async fn member(env: Env) -> ServiceResult {
    let data = machines::volume(env.number()).data;
    let mut config = fixed_members::config(&env);
    match record(|it| it.recovery.clone()) {
        Some(Recovery::Restore(file, token)) => {
            config = config.cluster(fixed_members::cluster_with(&token));
            backup::restore(&file[..], &config, &Restore::default())?;
        }
        Some(Recovery::Force) => {
            repair::force_new_cluster(&data)?.carry_out()?;
            let alone = Config::in_memory(&data).named(env.name());
            config = alone.over(|cluster, id| CurrentMachine.transport(cluster, id));
        }
        None => {}
    }
    let Some(member) = fixed_members::open(config).await else {
        return std::future::pending().await;
    };
    loop {
        let known = record(|it| it.revision);
        if let Ok(put) = member.with_timeout(secs(3)).put("token", "").await {
            let found = (known, put.header);
            ensure(
                put.header.revision > known,
                "fencing tokens rise through all recoveries",
                found,
            );
            let count = record(|it| {
                it.revision = it.revision.max(put.header.revision);
                it.write_count += 1;
                it.write_count
            });
            if count % 10 == 0 {
                save(member.clone());
            }
        }
        tokio::time::sleep(up_to(millis(400))).await;
    }
}

/// Takes a backup on a thread. One from before version 9 would get only the fixed gap.
fn save(member: Operator) {
    threads::spawn(executor::current(), move || {
        let mut file = Vec::new();
        let is_current = member.members().wait().is_ok_and(|it| it.version >= since::TIMED_JUMPS);
        if is_current && member.backup_source().write(&mut file, backup::Options::new()).is_ok() {
            record(|it| it.backups.push(file.into()));
        }
    });
}

const RECOVERY_COUNT: usize = 4;
