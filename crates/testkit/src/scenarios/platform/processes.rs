//! The programs of the replicas, the worker and the auditor.

use std::cell::RefCell;
use std::future::pending;
use std::rc::{Rc, Weak};
use std::time::Duration;

use quorate::error::{RemoteError, StopCause};
use quorate::replicas::{Readiness, WaitCause};
use quorate::{Client, ClientCredentials, Connector, Error, Range, Replica};
use tokio::task::LocalSet;
use tokio::time::sleep;

use super::conditions::{CALM_SINCE, DROPS_REPLICA, IDLE_UNTIL, IS_WORKING, is_calm_since};
use super::ledger::{self, ledger};
use super::pods::{pick, up_to, wanted};
use super::roles::{ARE_VOTERS_DUE, VOTERS};
use super::shape::{SHAPE, WORKLOADS_EVERY};
use super::{at_work, handles, stateless};
use quorate_workloads::caller::{Caller, perhaps_dropped, tolerate};
use quorate_workloads::filling;
use quorate_workloads::rounds::{self, Workload};
use quorate_workloads::unreliable::UnreliableBackend;

use crate::exemptions::Exemption;
use crate::service::executor::{self, now};
use crate::service::journal::ensure;
use crate::service::{Env, ServiceResult, machines};
use crate::sim::{millis, secs};

thread_local! {
    static CALLERS: RefCell<Vec<Weak<String>>> = RefCell::default();
}

/// Returns the names of the callers that have not ended.
pub(super) fn busy() -> Vec<Rc<String>> {
    CALLERS.with_borrow(|callers| callers.iter().filter_map(Weak::upgrade).collect())
}

pub(super) async fn replica(env: Env) -> ServiceResult {
    let (config, replicas) = SHAPE.get().settings(env);
    let replica = Replica::start(config, replicas)?;
    let signal = env.shutdown();
    if stateless::is_copy() {
        stateless::run_copy(replica, signal).await;
        return Ok(());
    }
    if SHAPE.get().has_workloads() {
        tokio::spawn(rounds::runners::serve(replica.client()));
    }
    let _lent = at_work::lend(replica.client());
    let serving = async {
        tokio::select! {
            biased;
            stopped = replica.on_stop() => {
                handles::check_stopped(&replica, &stopped).await;
                return Some(stopped);
            }
            () = signal => {}
            () = handles::check(&replica) => {}
            () = administer(&replica) => {}
            () = work(env, replica.client(), || replica.readiness().is_ready()) => {}
        }
        if DROPS_REPLICA.get() { None } else { Some(shut_down(&replica).await) }
    };
    let is_serving = || matches!(replica.readiness(), Readiness::Ready(_) | Readiness::Stopping);
    let stopped = tokio::select! {
        biased;
        stopped = serving => stopped,
        () = ledger::keep_writing(replica.client(), is_serving) => None,
        () = stateless::keep_awaiting(&replica) => None,
    };
    // A real destructor waits.
    let ending = replica.on_stop();
    drop(replica);
    let dropped = now();
    stopped.unwrap_or(ending.await).unwrap_or_else(check_end);
    if DROPS_REPLICA.get() {
        ensure(now() <= dropped + secs(10), "a dropped replica ends within 10 s", now() - dropped);
    }
    Ok(())
}

/// Accepts that a shutdown reports a disk that fails while the member closes.
async fn shut_down(replica: &Replica) -> Result<(), Error> {
    let result = handles::shut_down(replica).await;
    handles::check_stopped(replica, &result).await;
    match result {
        Err(Error::Stopped(
            cause @ (StopCause::Log(_) | StopCause::Flush(_) | StopCause::Machine(_)),
        )) if Exemption::Disturbed.applies(cause.to_string().contains("injected")) => Ok(()),
        result => result,
    }
}

pub(super) async fn worker(env: Env) -> ServiceResult {
    let connector = Connector::new(["replicas:2380"], ClientCredentials::insecure());
    let Some(db) = tolerate(connector.zone(pick(&["zone0", "zone1"])).connect()).await else {
        return Ok(());
    };
    let failure = async {
        loop {
            match read_twice(&db).await {
                Err(error) if !error.is_retryable() => return error,
                _ => sleep(if now() < IDLE_UNTIL.get() { secs(10) } else { millis(250) }).await,
            }
        }
    };
    tokio::select! {
        biased;
        error = failure => check_end(error),
        () = ledger::keep_writing(db.clone(), || true) => {}
        () = work(env, db.clone(), || true) => {}
    }
    Ok(())
}

/// Reads at the leader, and then perhaps at a member that lags.
async fn read_twice(db: &Client) -> Result<(), Error> {
    let first = db.range(Range::key("any")).await?.header.revision;
    let second = db.range(Range::key("any").local()).await?.header.revision;
    ensure(first <= second, "local reads never go back", (first, second));
    Ok(())
}

pub(super) async fn audit(env: Env) -> ServiceResult {
    let db = env.connect().await?;
    for workload in rounds::of(SHAPE.get().seed / WORKLOADS_EVERY) {
        tolerate((workload.audit)(&Caller::new(&db, workload.name, "audit"))).await;
    }
    Ok(())
}

fn check_end(error: Error) {
    if SHAPE.get().stateless.is_some() {
        return stateless::check_end(&error);
    }
    let is_replaced = ledger(|it| !it.former.is_empty() || it.was_set_back);
    let is_due = is_replaced && matches!(error, Error::Remote(RemoteError::HistoryLost));
    ensure(is_due, "a client ends only when its history is lost", error);
}

/// Reports the readiness, and stores the number of voters when the operator wants that.
async fn administer(replica: &Replica) {
    if replica.on_ready().await.is_ok() {
        let said = replica.readiness();
        let waits = matches!(said, Readiness::Waiting(_)) && is_calm_since(now());
        ensure(!waits, "on_ready completes when the replica is ready", said);
    }
    loop {
        let is_ready = replica.readiness().is_ready();
        machines::with_process(executor::current(), |process| process.is_ready = is_ready);
        let stores = executor::current().machine == 0 || SHAPE.get().stateless.is_some();
        if is_ready && stores && ARE_VOTERS_DUE.get() {
            let stored = replica.set_voters(VOTERS.get()).expect("the number is valid");
            ARE_VOTERS_DUE.set(stored.await.is_err());
        }
        check_dispute(replica).await;
        sleep(secs(1)).await;
    }
}

async fn check_dispute(replica: &Replica) {
    use WaitCause::{Diverged, TwoClusters};
    let waits =
        || matches!(replica.readiness(), Readiness::Waiting(TwoClusters { .. } | Diverged { .. }));
    if waits() {
        let db = replica.client().with_timeout(millis(200));
        let read = db.range(Range::key("any").local()).await;
        ensure(read.is_err() || !waits(), "requests wait beside a second set of data", read);
    }
}

/// Returns how many processes run workloads.
pub(super) fn working_count() -> usize {
    wanted().len().min(WORKING_PODS_MAX) + 1
}

/// Runs the workloads of the seed, and never ends.
async fn work(env: Env, db: Client, is_ready: impl Fn() -> bool) {
    if SHAPE.get().rooms.is_some() && env.number() < WORKING_PODS_MAX {
        filling::serve(db, is_ready).await;
    } else if SHAPE.get().has_workloads() && env.number() < WORKING_PODS_MAX {
        while !(IS_WORKING.get() && is_ready()) {
            sleep(millis(500)).await;
        }
        let (db, _) = UnreliableBackend::wrap(&db);
        let tasks = LocalSet::new();
        let processes = working_count();
        for workload in rounds::of(SHAPE.get().seed / WORKLOADS_EVERY) {
            for _ in (0..CALLERS_MEAN).filter(|_| env.random(0..processes as u64) == 0) {
                tasks.spawn_local(repeat(env, db.clone(), workload));
            }
        }
        tasks.await;
    }
    pending().await
}

async fn repeat(env: Env, db: Client, workload: &Workload) {
    while IS_WORKING.get() {
        let (name, round) = pick(workload.rounds);
        let running = Rc::new(format!("{name} at {}", env.name()));
        CALLERS.with_borrow_mut(|callers| callers.push(Rc::downgrade(&running)));
        env.reached(format!("begins {name}"));
        perhaps_dropped(10, 40, tolerate(round(&Caller::new(&db, workload.name, name)))).await;
        // A long run would otherwise spend its calm time on the shortest rounds.
        let longest = secs(if CALM_SINCE.get() == Duration::MAX { 1 } else { 10 });
        let pause = (now() / 6).clamp(secs(1), longest);
        sleep(up_to(pause + IDLE_UNTIL.get().saturating_sub(now()).min(secs(900)))).await;
    }
}

/// Further pods have the same roles.
const WORKING_PODS_MAX: usize = 7;
/// The callers of one workload in all processes.
const CALLERS_MEAN: usize = 4;
