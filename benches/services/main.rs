//! Counters, transactions, times to live and jobs beside plain puts, on three members over TCP.
//!
//! ```text
//! cargo bench -p quorate-benches --bench services -- [PART...] [N]
//! ```
//!
//! The parts are `rates`, `jobs`, `idle`, `caches`, `takers`, `pages`, `sessions`, `handover`,
//! `heartbeats`, `batches`, `indexes`, `groups`, `backlog` and `expiry`. `N` is the number of jobs
//! or keys of the last four parts; default a million.

mod coordination;
mod indexes;
mod lists;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate::recipes::{JobOptions, Jobs};
use quorate::{Client, Error, Range, add};
use quorate_benches::cluster::{At, EngineKind, Members, Network, Shape};
use quorate_benches::process::cpu_time;
use tokio::task::JoinSet;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

fn main() -> Outcome {
    let mut parts: Vec<String> = std::env::args().skip(1).filter(|it| it != "--bench").collect();
    let count = parts.pop_if(|last| last.parse::<u64>().is_ok());
    let count = count.map_or(Ok(1_000_000), |count| count.parse())?;
    if parts.is_empty() {
        let all = "rates jobs idle caches takers pages sessions handover heartbeats batches \
                   indexes groups backlog expiry";
        parts = all.split(' ').map(str::to_owned).collect();
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().build()?;
    for part in parts {
        let shape = Shape { engine: EngineKind::Rocksdb, members: 3 };
        let members = Members::open_over(shape, Network::Tcp, &std::env::temp_dir())?;
        match part.as_str() {
            "rates" => runtime.block_on(rates(&callers(&members, 64), CONTENDED))?,
            "jobs" => runtime.block_on(rates(&callers(&members, 256), JOBS))?,
            "idle" => runtime.block_on(idle(&members))?,
            "caches" => runtime.block_on(caches(&callers(&members, 1)[0]))?,
            "takers" => runtime.block_on(lists::takers(&members))?,
            "pages" => runtime.block_on(lists::pages(&members.leader()))?,
            "sessions" => runtime.block_on(lists::sessions(&members.leader()))?,
            "handover" => runtime.block_on(coordination::handover(&callers(&members, 2)))?,
            "heartbeats" => runtime.block_on(coordination::heartbeats(&callers(&members, 64)))?,
            "batches" => runtime.block_on(coordination::batches(&members.leader()))?,
            "indexes" => runtime.block_on(indexes::build(&callers(&members, 16), count))?,
            "groups" => runtime.block_on(groups(&callers(&members, 64), count))?,
            "backlog" => runtime.block_on(backlog(&callers(&members, 256), count))?,
            "expiry" => runtime.block_on(expiry(&members, count))?,
            other => return Err(format!("unknown part {other}").into()),
        }
        members.discard();
    }
    Ok(())
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Put {
        keys: u64,
    },
    Add,
    Transact,
    /// A transaction on two of 100 keys.
    Transfer,
    /// An enqueue, a claim and an acknowledgement.
    Job,
    Enqueue,
    /// An enqueue into one of so many groups that run in order.
    EnqueueInGroups(u64),
    Work,
    PutWithTtl(Duration),
}

impl Call {
    async fn send(self, db: &Client, jobs: &Jobs, number: u64) -> Result<(), Error> {
        let value = Bytes::from_static(&[b'v'; 256]);
        let drawn = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        match self {
            Self::Put { keys } => db.put(format!("key/{}", drawn % keys), value).await.map(drop),
            Self::Add => db.add("count", 1).await.map(drop),
            Self::Transact => {
                db.transact(async |tx| tx.read_and_add(add("count", 1)).await).await.map(drop)
            }
            Self::Transfer => {
                let account = |number: u64| format!("account/{}", number % 100);
                let transfer = db.transact(async |tx| {
                    tx.read_and_add(add(account(drawn), -1)).await?;
                    tx.read_and_add(add(account(drawn / 100), 1)).await
                });
                transfer.await.map(drop)
            }
            Self::Job => {
                jobs.enqueue(&value).await?;
                jobs.claim().await?.acknowledge().await
            }
            Self::Enqueue => jobs.enqueue(&value).await.map(drop),
            Self::EnqueueInGroups(count) => {
                let options =
                    JobOptions::default().group(format!("{} of {count}", number % count), 1);
                jobs.enqueue_with(&value, &options).await.map(drop)
            }
            Self::Work => jobs.claim().await?.acknowledge().await,
            Self::PutWithTtl(ttl) => {
                db.put_with_ttl(format!("ttl/{number}"), value, ttl).await.map(drop)
            }
        }
    }

    /// Makes `count` calls. Returns their rate, and how many each caller has made.
    async fn repeat(self, clients: &[Client], count: u64) -> Outcome<(f64, Vec<u64>)> {
        let begun = Instant::now();
        let next = Arc::new(AtomicU64::new(0));
        let mut callers = JoinSet::new();
        for db in clients {
            let db = db.clone();
            let next = next.clone();
            callers.spawn(async move {
                let jobs = Jobs::new(&db, "jobs");
                let mut made = 0;
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= count {
                        return Ok::<u64, Error>(made);
                    }
                    self.send(&db, &jobs, number).await?;
                    made += 1;
                }
            });
        }
        let made = callers.join_all().await.into_iter().collect::<Result<_, _>>()?;
        Ok((count as f64 / begun.elapsed().as_secs_f64(), made))
    }
}

/// Alternates between the calls, so that a change of the machine's speed affects all.
async fn rates<const N: usize>(clients: &[Client], calls: [(Call, u64); N]) -> Outcome {
    let mut rates = [const { Vec::new() }; N];
    let mut shares = [f64::MAX; N];
    for _ in 0..ROUNDS {
        for (index, (call, count)) in calls.into_iter().enumerate() {
            let (rate, made) = call.repeat(clients, count).await?;
            rates[index].push(rate);
            let least = made.into_iter().min().unwrap_or(0) * clients.len() as u64;
            shares[index] = shares[index].min(100.0 * least as f64 / count as f64);
        }
    }
    let rates = rates.map(|mut rates| *rates.select_nth_unstable_by(ROUNDS / 2, f64::total_cmp).1);
    println!(
        "| call | a second | beside puts | slowest caller beside the mean |\n|---|---|---|---|"
    );
    for (((call, _), rate), share) in calls.into_iter().zip(rates).zip(shares) {
        println!("| {call:?} | {rate:.0} | {:.0} % | {share:.0} % |", 100.0 * rate / rates[0]);
    }
    Ok(())
}

/// Counts the claims with which 100 idle workers take single jobs.
async fn idle(members: &Members) -> Outcome {
    for processes in [3, 100] {
        let name = format!("idle-{processes}");
        // Such handles share nothing, like those of different processes.
        let apart = |db: &Client| Client::over(db.backend().clone(), db.runtime(), db.timeout());
        let clients: Vec<Client> = callers(members, processes).iter().map(apart).collect();
        let mut workers = JoinSet::new();
        for db in clients.iter().cycle().take(100) {
            workers.spawn(Jobs::new(db, &name).runner().run(async |_| Ok::<(), Error>(())));
        }
        let before = members.successes("Job");
        for _ in 0..100 {
            clients[0].after(Duration::from_millis(50)).await?;
            Jobs::new(&clients[0], &name).enqueue(&Bytes::new()).await?;
        }
        clients[0].after(Duration::from_secs(1)).await?;
        let claims = members.successes("Job") - before;
        println!("100 workers in {processes} processes take 100 jobs with {claims} claims");
    }
    Ok(())
}

/// Measures the processor time of 2,000 caches whose keys do not change.
async fn caches(db: &Client) -> Outcome {
    for writes in [false, true] {
        let without = percent_of_core(db, writes).await?;
        let mut caches = Vec::new();
        for number in 0..2_000 {
            caches.push(db.cached(format!("tenants/{number}/")).await?);
        }
        db.after(Duration::from_secs(1)).await?;
        let added = percent_of_core(db, writes).await? - without;
        println!("2,000 caches add {added:.1} % of a core; other keys change: {writes}");
    }
    Ok(())
}

async fn percent_of_core(db: &Client, writes: bool) -> Outcome<f64> {
    let used = || cpu_time(None).ok_or("the processor time is unknown");
    let begun = Instant::now();
    let before = used()?;
    for _ in 0..90 {
        db.after(Duration::from_millis(100)).await?;
        if writes {
            db.put("other", "").await?;
        }
    }
    Ok(100.0 * (used()? - before).div_duration_f64(begun.elapsed()))
}

/// Waits until the engines have compacted what was written.
async fn await_rest(db: &Client) -> Outcome {
    while percent_of_core(db, false).await? > 30.0 {}
    Ok(())
}

async fn backlog(clients: &[Client], count: u64) -> Outcome {
    for call in [Call::Enqueue, Call::Work] {
        let mut rates = Vec::new();
        for _ in 0..10 {
            rates.push(call.repeat(clients, count / 10).await?.0);
        }
        println!("{call:?}, a second in each tenth of {count} jobs: {rates:.0?}");
    }
    Ok(())
}

/// Compares the work on plain jobs with that on many groups, and behind a blocked one.
async fn groups(clients: &[Client], count: u64) -> Outcome {
    let measure = async |enqueue: Call, count: u64| {
        enqueue.repeat(clients, count).await?;
        await_rest(&clients[0]).await?;
        println!(
            "{enqueue:?}: {:.0} jobs a second are done",
            Call::Work.repeat(clients, count).await?.0
        );
        Outcome::Ok(())
    };
    measure(Call::Enqueue, count / 50).await?;
    measure(Call::EnqueueInGroups(200), count / 50).await?;
    measure(Call::EnqueueInGroups(count / 10), count / 5).await?;
    Call::EnqueueInGroups(1).repeat(clients, count).await?;
    let _first = Jobs::new(&clients[0], "jobs").claim_ttl(Duration::from_hours(1)).claim().await?;
    println!("behind {count} blocked jobs:");
    measure(Call::Enqueue, count / 50).await?;
    measure(Call::EnqueueInGroups(200), count / 50).await
}

async fn expiry(members: &Members, count: u64) -> Outcome {
    let clients = callers(members, 256);
    let ttl = Duration::from_secs(10);
    let (rate, _) = Call::PutWithTtl(ttl).repeat(&clients, count).await?;
    let written = Instant::now();
    while clients[0].get(Range::prefix("ttl/").without_count()).await?.is_some() {
        clients[0].after(Duration::from_millis(100)).await?;
    }
    let late = written.elapsed().saturating_sub(ttl);
    let ticks = members.successes("Tick");
    println!(
        "{count} keys, {rate:.0} a second, expire with {ticks} commands; the last {late:.1?} late"
    );
    Ok(())
}

fn callers(members: &Members, count: usize) -> Vec<Client> {
    members.clients(At::Spread).into_iter().cycle().take(count).collect()
}

/// The calls of a part, and how many of each make a round.
const CONTENDED: [(Call, u64); 5] = [
    (Call::Put { keys: 1 }, 20_000),
    (Call::Add, 20_000),
    (Call::Transact, 10_000),
    (Call::Transfer, 5_000),
    (Call::Job, 5_000),
];
const JOBS: [(Call, u64); 2] = [(Call::Put { keys: 10_000 }, 50_000), (Call::Job, 10_000)];

const ROUNDS: usize = 5;
