//! A singleton and a cache on replicas that may lose their data, while a platform replaces, kills
//! and misplaces their pods. No operator helps. Applications must not use this module.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate::recipes::Shard;
use quorate::replicas::{Listing, Readiness};
use quorate::{Cached, Client, Replica, add};

use crate::Faults;
use crate::service::executor::{self, ProcessId, SIMULATION, now, sleep, timeout};
use crate::service::journal::{self, ensure};
use crate::service::machines::{self, EndCause, MachineKind, POOL, Volume};
use crate::service::{Env, ServiceResult, ServiceSim, devices, links, nemesis};
use crate::sim::{Sim, millis, secs};

#[derive(Default)]
struct Service {
    /// The machines of the pods that exist.
    pods: Vec<usize>,
    /// While the network is split and the listing wrong: the pods that list only each other.
    apart: Vec<usize>,
    created_count: usize,
    caches: BTreeMap<usize, Cached<u64>>,
    /// A pod, and the value that it has to put.
    order: Option<(usize, u64)>,
    /// The highest token of an acknowledged write, and the time of the last such write.
    token: i64,
    written: Duration,
    /// Whether two clusters may exist.
    may_be_split: bool,
    have_been_ready: BTreeSet<ProcessId>,
    is_over: bool,
}

thread_local! {
    static SERVICE: RefCell<Service> = RefCell::default();
}

/// Returns the simulation.
pub fn simulation() -> ServiceSim {
    let sim = Sim::new("leadership").replicas(PODS, replica).faults(Faults::none());
    let sim = sim.clients(1, async |env| {
        executor::spawn(SIMULATION, play(env));
        while !SERVICE.with_borrow(|it| it.is_over) {
            tokio::time::sleep(secs(1)).await;
        }
        Ok(())
    });
    sim.run_for(secs(1)).check_timeout(secs(3_600))
}

async fn replica(env: Env) -> ServiceResult {
    let replicas = env.replicas().may_lose_data_after(GONE_FOR);
    let replica = Replica::start(env.replica_config(), replicas)?;
    let db = replica.client();
    let cache = db.cache_with("settings/", |value| String::from_utf8_lossy(value).parse());
    let raw = db.cache("settings/");
    let machine = executor::current().machine;
    SERVICE.with_borrow_mut(|it| it.caches.insert(machine, cache));
    tokio::spawn(put_settings(db.clone(), raw, machine));
    tokio::spawn(db.singleton("reports").run(write_reports));
    tokio::select! {
        () = env.shutdown() => Ok(replica.shutdown().await?),
        stopped = replica.on_stop() => Err(format!("it has stopped: {stopped:?}").into()),
    }
}

async fn put_settings(db: Client, stored: Cached, machine: usize) {
    loop {
        let order = SERVICE.with_borrow(|it| it.order).filter(|order| order.0 == machine);
        let is_stored = |text: &String| matches!(stored.get("limit"), Ok(Some(it)) if *it == text);
        if let Some(text) = order.map(|order| order.1.to_string()).filter(|it| !is_stored(it)) {
            let _may_fail = db.put("settings/limit", text).await;
        }
        tokio::time::sleep(secs(1)).await;
    }
}

async fn write_reports(lead: &Shard) -> Result<(), quorate::Error> {
    loop {
        let before = SERVICE.with_borrow(|it| (!it.may_be_split).then_some(it.token));
        lead.txn().then(add("reports", 1)).commit().await?;
        let is_ordered = before.is_none_or(|token| token <= lead.token());
        ensure(is_ordered, "no write follows one with a higher token", (before, lead));
        SERVICE.with_borrow_mut(|it| (it.token, it.written) = (it.token.max(lead.token()), now()));
        tokio::time::sleep(millis(500)).await;
    }
}

fn listing() -> Listing {
    let own = executor::current().machine;
    let listed = SERVICE.with_borrow(|it| {
        let is_near = |pod: &&usize| it.apart.contains(pod) == it.apart.contains(&own);
        Vec::from_iter(it.pods.iter().filter(is_near).copied())
    });
    Listing::unordered(listed.into_iter().map(devices::address))
}

async fn play(env: Env) {
    SERVICE.with_borrow_mut(|it| it.pods = machines::of_kind(MachineKind::Replica));
    devices::SOURCE.set(listing);
    executor::spawn(SIMULATION, observe_readiness());
    settle(env).await;
    for _ in 0..3 {
        let mut pods = SERVICE.with_borrow(|it| it.pods.clone());
        pods.sort_by_cached_key(|_| env.random(0..1_000));
        match env.random(0..6) {
            0 => nemesis::during("a rolling update".to_owned(), update(env, pods)).await,
            1 => nemesis::during("a wrong listing".to_owned(), split(env, &pods)).await,
            _ => {
                let lost = &pods[..env.random(1..PODS as u64 + 1) as usize];
                nemesis::during(format!("{} pods are killed", lost.len()), kill(env, lost)).await;
            }
        }
        settle(env).await;
    }
    SERVICE.with_borrow_mut(|it| (it.caches, it.is_over) = (BTreeMap::new(), true));
}

/// Replaces one pod after the other, which loses nothing.
async fn update(env: Env, pods: Vec<usize>) {
    let known = setting_at(pods[0]);
    for pod in pods {
        machines::with(pod, |machine| machine.is_held = true);
        machines::stop(pod).await;
        create(env, pod, true);
        ensure(reaches(|| is_ready(pod)).await, "a new pod gets ready", states());
        ensure(setting_at(pod) == known, "a pod is ready with all settings", (known, states()));
    }
}

/// Kills pods. The platform starts them again in place, or replaces them after some time.
async fn kill(env: Env, pods: &[usize]) {
    for pod in pods {
        machines::with(*pod, |machine| machine.is_held = true);
        machines::end(*pod, EndCause::Kill, "is killed".to_owned(), Duration::ZERO);
    }
    sleep(secs(env.random(0..5))).await;
    let is_replaced = env.random(0..3) > 0;
    SERVICE.with_borrow_mut(|it| it.pods.retain(|pod| !(is_replaced && pods.contains(pod))));
    sleep(secs([0, 5, 40][env.random(0..3) as usize])).await;
    pods.iter().for_each(|pod| create(env, *pod, is_replaced));
}

/// Splits the network, and lets each side list only itself.
async fn split(env: Env, pods: &[usize]) {
    let (apart, others) = pods.split_at(env.random(1..3) as usize);
    SERVICE.with_borrow_mut(|it| (it.apart, it.may_be_split) = (apart.to_vec(), true));
    nemesis::cut(apart, others, false, Duration::MAX);
    sleep(GONE_FOR + secs(env.random(0..40))).await;
    SERVICE.with_borrow_mut(|it| it.apart.clear());
    links::heal();
    // A continuation that has begun may still end.
    sleep(secs(20)).await;
}

fn create(env: Env, pod: usize, has_new_address: bool) {
    let number = SERVICE.with_borrow_mut(|it| {
        it.pods.retain(|other| *other != pod);
        it.pods.push(pod);
        it.created_count += 1;
        it.created_count
    });
    machines::with(pod, |machine| {
        machine.volume = Volume::default();
        if has_new_address {
            machine.pool_address = Some(format!("{POOL}{}{number:03}", env.random(1..10)));
            machine.pod_name = Some(format!("shop-{number}"));
        }
    });
    journal::log(pod, format!("is created at {}", devices::address(pod)));
    machines::start(pod);
}

/// Waits until a setting reaches all pods, and the singleton runs.
async fn settle(env: Env) {
    let pods = SERVICE.with_borrow(|it| it.pods.clone());
    ensure(reaches(|| pods.iter().copied().all(is_ready)).await, "all pods get ready", states());
    let value = env.random(0..u64::MAX);
    SERVICE.with_borrow_mut(|it| it.order = Some((pods[0], value)));
    let has_spread = reaches(|| pods.iter().all(|pod| setting_at(*pod) == Some(value))).await;
    ensure(has_spread, "the caches of all pods follow one cluster", states());
    SERVICE.with_borrow_mut(|it| (it.order, it.may_be_split) = (None, false));
    let since = now();
    let runs = || SERVICE.with_borrow(|it| it.written > since + secs(2));
    ensure(reaches(runs).await, "a singleton always runs again", states());
    sleep(secs(env.random(0..30))).await;
}

async fn observe_readiness() {
    loop {
        for pod in machines::of_kind(MachineKind::Replica) {
            let Some((process, replica)) = machines::process(pod).zip(machines::replica(pod))
            else {
                continue;
            };
            let readiness = replica.readiness();
            let has_been_ready = SERVICE.with_borrow_mut(|it| {
                it.have_been_ready.extend(readiness.is_ready().then_some(process));
                it.have_been_ready.contains(&process)
            });
            let has_fallen = has_been_ready && matches!(readiness, Readiness::Waiting(_));
            ensure(!has_fallen, "a pod stays ready without a quorum", readiness);
        }
        sleep(millis(500)).await;
    }
}

fn setting_at(pod: usize) -> Option<u64> {
    let cache = SERVICE.with_borrow(|it| it.caches.get(&pod).cloned())?;
    cache.get("limit").ok().flatten().map(|value| *value)
}

fn is_ready(pod: usize) -> bool {
    machines::replica(pod).is_some_and(|replica| replica.readiness().is_ready())
}

fn states() -> Vec<String> {
    let state = |pod| Some(format!("{pod}: {:?}", machines::replica(pod)?.problems().first()));
    machines::of_kind(MachineKind::Replica).into_iter().filter_map(state).collect()
}

async fn reaches(holds: impl Fn() -> bool) -> bool {
    let waiting = async {
        while !holds() {
            sleep(millis(250)).await;
        }
    };
    timeout(HEALS_WITHIN, waiting).await.is_some()
}

const PODS: usize = 5;
const GONE_FOR: Duration = secs(15);
const HEALS_WITHIN: Duration = secs(90);
