//! An update of three fixed members that skips a release.
//!
//! The members of the old release announce cluster version 7, and their writes pass no gate. One
//! member is updated while those go on writing, and sometimes goes back. Then the others are
//! updated, or the last one never returns and is removed.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate::error::KvError;
use quorate::{Client, Error, MemberId, Operator, Range, add, put, version};
use quorate_kv_api::COMMANDS_VERSION_MIN;

use super::fixed_members::{self, PODS};
use super::pods::{self, chance, up_to};
use super::roles::reaches;
use crate::service::executor::{now, sleep};
use crate::service::journal::ensure;
use crate::service::{Env, ServiceResult, machines};
use crate::sim::{millis, secs};

#[derive(Default)]
struct UpdateRecord {
    /// The pods that start with this release.
    updated: BTreeSet<usize>,
    /// Whether the last pod is gone for good, so that the first one removes it.
    is_last_gone: bool,
    write_count: u64,
    acknowledged: BTreeSet<u64>,
    /// The acknowledged writes whose timers go on, also after an addition.
    ending: BTreeSet<u64>,
    /// The writes that must not exist.
    refused: BTreeSet<u64>,
    /// The pods at which a write has failed with the name of an old member.
    informed: BTreeSet<usize>,
    /// The pods of this release that are ready, and have written.
    serving: BTreeSet<usize>,
    /// When a member of the old release was last seen leading.
    old_leader_seen: Duration,
    is_audited: bool,
}

thread_local! {
    static RECORD: RefCell<UpdateRecord> = RefCell::default();
}

fn record<T>(work: impl FnOnce(&mut UpdateRecord) -> T) -> T {
    RECORD.with_borrow_mut(work)
}

pub(super) async fn play() {
    for pod in PODS {
        machines::with(pod, |machine| machine.program = Arc::new(|env| Box::pin(member(env))));
        machines::start(pod);
    }
    let has_written = reaches(PROGRESS_WITHIN, || record(|it| it.acknowledged.len() > 9)).await;
    ensure(has_written, "an old cluster takes the writes of its release", ());
    restart(0, true).await;
    let is_informed = reaches(PROGRESS_WITHIN, || record(|it| it.informed.contains(&0))).await;
    ensure(is_informed, "a write names the member that holds the version down", ());
    let since = now();
    let is_led = reaches(PROGRESS_WITHIN, || record(|it| it.old_leader_seen > since)).await;
    ensure(is_led, "an old member leads an old cluster", ());
    if chance(30) {
        restart(0, false).await;
        restart(0, true).await;
    }
    restart(1, true).await;
    if chance(50) {
        restart(2, true).await;
    } else {
        pods::kill(2);
        record(|it| it.is_last_gone = true);
    }
    let is_over = reaches(TIMER_TTL + PROGRESS_WITHIN * 2, || record(|it| it.is_audited)).await;
    ensure(is_over, "the version rises after the last old member", record(|it| it.serving.clone()));
}

async fn restart(pod: usize, is_updated: bool) {
    sleep(up_to(secs(3))).await;
    pods::kill(pod);
    record(|it| if is_updated { it.updated.insert(pod) } else { it.updated.remove(&pod) });
    sleep(up_to(secs(1))).await;
    machines::start(pod);
}

async fn member(env: Env) -> ServiceResult {
    let pod = env.number();
    let mut config = fixed_members::config(&env);
    let is_updated = record(|it| it.updated.contains(&pod));
    if !is_updated {
        config = config.pretend_version(COMMANDS_VERSION_MIN - 1);
    }
    let Some(member) = fixed_members::open(config).await else {
        return std::future::pending().await;
    };
    if !is_updated {
        return write_as_old_release(&member).await;
    }
    let (never, audited) = tokio::join!(write_at_gate(&member, pod), await_rise(&member, pod));
    audited.and(never)
}

/// Writes plain keys, and keys with the timers of the old version.
async fn write_as_old_release(member: &Operator) -> ServiceResult {
    let db = member.with_timeout(secs(2));
    db.open_version_gate();
    loop {
        tokio::time::sleep(up_to(millis(200))).await;
        let number = next_number();
        let written = match number.is_multiple_of(4) {
            true => db.put_with_ttl(key(number), "0", TIMER_TTL).await.map(drop),
            false => db.put(key(number), "").await.map(drop),
        };
        if written.is_ok() && number.is_multiple_of(8) {
            record(|it| it.ending.insert(number));
        } else if written.is_ok() {
            record(|it| it.acknowledged.insert(number));
        }
        if member.status().await?.is_leader() {
            record(|it| it.old_leader_seen = now());
        }
    }
}

/// Writes the same key twice without waiting between, also while the gate opens.
async fn write_at_gate(db: &Client, pod: usize) -> ServiceResult {
    let db = db.with_timeout(secs(2));
    loop {
        let number = next_number();
        let first = db.put(key(number), "first");
        tokio::time::sleep(up_to(millis(200))).await;
        let second = db.put(key(number), "second");
        match (first.await, second.await) {
            (Ok(first), Ok(second)) => {
                let version = db.backend().cluster_version();
                ensure(version >= COMMANDS_VERSION_MIN, "no write passes the gate", version);
                let revisions = [first.header.revision, second.header.revision];
                ensure(revisions.is_sorted(), "writes keep their order", revisions);
                record(|it| it.acknowledged.insert(number));
            }
            (Err(first), Err(second)) => {
                if !first.is_outcome_unknown() && !second.is_outcome_unknown() {
                    record(|it| it.refused.insert(number));
                }
                if matches!(second, Error::Refused(KvError::MemberNotUpdated { .. })) {
                    record(|it| it.informed.insert(pod));
                }
            }
            _ => {}
        }
    }
}

/// Waits until the member is ready. That of the first pod removes a lost one, and audits the data.
async fn await_rise(member: &Operator, pod: usize) -> ServiceResult {
    let mut ready = member.on_ready();
    while tokio::time::timeout(millis(500), &mut ready).await.is_err() {
        if pod == 0 && record(|it| it.is_last_gone) {
            // It is repeated until the member is ready.
            let _may_fail = remove_last(member).await;
        }
    }
    let version = member.backend().cluster_version();
    ensure(version >= COMMANDS_VERSION_MIN, "a member behind the gate is not ready", version);
    record(|it| it.serving.insert(pod));
    if pod == 0 {
        audit(&member.with_timeout(PROGRESS_WITHIN)).await?;
    }
    Ok(())
}

async fn remove_last(db: &Client) -> Result<(), Error> {
    let members = db.members().await?.members;
    let last = members.iter().find(|member| member.name == machines::name(PODS[2]));
    if let Some(id) = last.and_then(|member| MemberId::from_u64(member.id)) {
        db.remove_member(id).await?;
    }
    Ok(())
}

/// Makes some keys with old timers permanent, and adds to the others, which keeps their timers.
/// Compares all keys when those have ended.
async fn audit(db: &Client) -> Result<(), Error> {
    let (acknowledged, refused) = record(|it| (it.acknowledged.clone(), it.refused.clone()));
    let timed = acknowledged.iter().filter(|number| number.is_multiple_of(4));
    for number in timed {
        // An unknown outcome is as good as a success if the put is repeated.
        while db.put_with(put(key(*number), "permanent")).await.is_err() {
            db.after(millis(200)).await?;
        }
    }
    let ending = record(|it| it.ending.clone());
    for number in &ending {
        let exists = version(key(*number)).greater(0);
        let _may_fail = db.txn().when(exists).then(add(key(*number), 1)).commit().await;
    }
    db.after(TIMER_TTL + secs(10)).await?;
    let stored = db.list(Range::prefix("write/")).await?;
    let exists = |number: &u64| stored.iter().any(|kv| kv.key == key(*number));
    let lost = acknowledged.iter().find(|number| !exists(number));
    ensure(lost.is_none(), "an acknowledged write outlasts the update", lost);
    let lasting = ending.iter().find(|number| exists(number));
    ensure(lasting.is_none(), "a timer of the old version ends its key", lasting);
    let applied = refused.iter().find(|number| exists(number));
    ensure(applied.is_none(), "a write that fails at the gate is never applied", applied);
    record(|it| it.is_audited = true);
    Ok(())
}

fn next_number() -> u64 {
    record(|it| {
        it.write_count += 1;
        it.write_count
    })
}

fn key(number: u64) -> String {
    format!("write/{number}")
}

/// Longer than the update, so that the timers of the old version are still running after it.
const TIMER_TTL: Duration = secs(60);

const PROGRESS_WITHIN: Duration = secs(30);
