//! Callers that keep a cluster busy, and the latencies of their requests.

use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate::api::{RangeRequest, TxnRequest, prefix_end};
use quorate::{put, version};
use quorate_benches::error::Outcome;
use quorate_benches::keys::{PREFIX, key, value};
use quorate_benches::latency::{Latencies, latencies};
use quorate_benches::process::cpu_time;
use quorate_types::SplitMix64;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use crate::budget::ThreadWork;
use crate::caller::{Caller, Contender, Read, Renewer};
use crate::subject::{Kind, Subject};

/// The requests of callers.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Work {
    /// Puts of this number of bytes.
    Put(usize),
    Get(Read),
    /// Ranges of a thousand keys.
    Range,
    /// Transactions with a comparison and a put.
    Transact,
    /// Nine reads and a put.
    Mix,
    Grant,
    KeepAlive,
    /// Acquiring and releasing a single lock.
    Lock,
}

/// Result of a measurement.
pub(crate) struct LoadResult {
    /// Requests per second.
    pub(crate) rate: f64,
    pub(crate) taken: Latencies,
    /// Processor time of each request.
    pub(crate) cpu: Option<Duration>,
    /// Processor time of each request in its caller, if the members are other processes.
    pub(crate) client_cpu: Option<Duration>,
    /// The cost of each request by thread, if the members are in this process.
    pub(crate) budget: Option<String>,
}

/// Number of callers, and duration of the load.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) callers: usize,
    /// Requests per second of all callers together; `None` for as many as possible.
    pub(crate) rate: Option<f64>,
    pub(crate) time: Duration,
}

/// Runs callers until the time is over.
pub(crate) fn run(subject: &Subject, work: Work, load: Load) -> Outcome<LoadResult> {
    let runtime = runtime(subject, load.callers)?;
    let workers: Vec<Worker> = runtime.block_on(async {
        let mut workers = Vec::new();
        for index in 0..load.callers {
            workers.push(Worker::new(subject.caller(index).await?, work, index).await?);
        }
        Outcome::Ok(workers)
    })?;
    let start = Instant::now() + WARM_UP;
    let end = start + load.time;
    let (taken, cpu, client_cpu, work) = thread::scope(|scope| {
        let cpu = scope.spawn(|| cpu_time_between(|| subject.cpu_time(), start, end));
        let client_cpu = scope.spawn(|| cpu_time_between(|| cpu_time(None), start, end));
        let work = scope.spawn(|| read_at(ThreadWork::read, start, end));
        let taken = runtime.block_on(call(workers, load, start));
        (taken, cpu.join(), client_cpu.join(), work.join())
    });
    let taken = taken?;
    let cpu = cpu.map_err(|_| "the clock panicked")?;
    let client_cpu = client_cpu.map_err(|_| "the clock panicked")?.filter(|_| !subject.is_linked());
    let acknowledged = u32::try_from(taken.len())?.max(1);
    let rate = f64::from(acknowledged) / load.time.as_secs_f64();
    let [cpu, client_cpu] = [cpu, client_cpu].map(|cpu| cpu.map(|cpu| cpu / acknowledged));
    let work = work.map_err(|_| "the clock panicked")?.filter(|_| subject.is_linked());
    let budget = work.map(|(before, after)| after.budget_since(&before, acknowledged));
    Ok(LoadResult { rate, taken, cpu, client_cpu, budget })
}

/// Returns a runtime for callers. A single caller is woken on the thread that waits for it; if it
/// calls a member in this process, the runtime needs no timers or I/O.
pub(crate) fn runtime(subject: &Subject, callers: usize) -> Outcome<Runtime> {
    let mut builder = match callers {
        1 => Builder::new_current_thread(),
        _ => Builder::new_multi_thread(),
    };
    builder.worker_threads(THREADS);
    if callers > 1 || !subject.is_linked() {
        builder.enable_all();
    }
    Ok(builder.build()?)
}

fn cpu_time_between(
    read: impl Fn() -> Option<Duration>,
    start: Instant,
    end: Instant,
) -> Option<Duration> {
    read_at(read, start, end).map(|(before, after)| after.saturating_sub(before))
}

fn read_at<T>(read: impl Fn() -> Option<T>, start: Instant, end: Instant) -> Option<(T, T)> {
    let at = |time: Instant| {
        thread::sleep(time.saturating_duration_since(Instant::now()));
        read()
    };
    Some((at(start)?, at(end)?))
}

async fn call(mut workers: Vec<Worker>, load: Load, start: Instant) -> Outcome<Latencies> {
    let first = workers.pop().ok_or("there is no caller")?;
    let mut others = JoinSet::new();
    for worker in workers {
        others.spawn(worker.run(load, start));
    }
    let mut taken = first.run(load, start).await?;
    while let Some(of_other) = others.join_next().await {
        taken.add(of_other??)?;
    }
    Ok(taken)
}

/// One caller, with the data for its work.
struct Worker {
    asks: Asks,
    random: SplitMix64,
    /// The value of all its puts; generating new ones would be measured, too.
    value: Bytes,
}

enum Asks {
    For(Work, Caller),
    ToRenew(Renewer),
    ForLock(Contender),
}

impl Worker {
    async fn new(caller: Caller, work: Work, index: usize) -> Outcome<Self> {
        let index = index as u64;
        let size = if let Work::Put(size) = work { size } else { VALUE_SIZE };
        let asks = match work {
            Work::KeepAlive => Asks::ToRenew(Renewer::new(caller).await?),
            Work::Lock => Asks::ForLock(Contender::new(caller).await?),
            _ => Asks::For(work, caller),
        };
        Ok(Self { asks, random: SplitMix64::new(index), value: value(index, size) })
    }

    async fn run(mut self, load: Load, start: Instant) -> Outcome<Latencies> {
        let mut taken = latencies();
        let end = start + load.time;
        let pause = load.rate.map(|rate| Duration::from_secs_f64(load.callers as f64 / rate));
        let mut next = Instant::now();
        loop {
            if let Some(pause) = pause {
                // Random pauses avoid that all callers send at the same time.
                next += pause.mul_f64(0.5 + self.random.below(1_000) as f64 / 1e3);
                tokio::time::sleep_until(next.into()).await;
            }
            let begun = Instant::now();
            self.ask().await?;
            let now = Instant::now();
            if now >= end {
                return Ok(taken);
            }
            if begun >= start {
                taken.record(u64::try_from((now - begun).as_nanos())?)?;
            }
        }
    }

    async fn ask(&mut self) -> Outcome {
        let (work, caller) = match &mut self.asks {
            Asks::For(work, caller) => (*work, caller),
            Asks::ToRenew(renewer) => return renewer.renew().await,
            Asks::ForLock(contender) => return contender.hold().await,
        };
        let number = self.random.below(KEYS);
        let reads = match work {
            Work::Get(from) => Some((RangeRequest::key(key(number)), from)),
            Work::Mix if self.random.below(10) > 0 => {
                Some((RangeRequest::key(key(number)), Read::Majority))
            }
            Work::Range => {
                let range_end = prefix_end(PREFIX.as_bytes());
                let all = RangeRequest { range_end, limit: RANGE, ..RangeRequest::key(PREFIX) };
                Some((all, Read::Majority))
            }
            _ => None,
        };
        if let Some((request, from)) = reads {
            return match caller.read(request, from).await? {
                0 => Err("a key is missing".into()),
                _ => Ok(()),
            };
        }
        match work {
            Work::Grant => caller.grant().await.map(drop),
            Work::Transact => {
                let key = key(number);
                let is_there = version(key.clone()).greater(0);
                let put = put(key, self.value.clone());
                let request = TxnRequest {
                    compare: vec![is_there],
                    success: vec![put.into()],
                    ..TxnRequest::default()
                };
                let succeeded = caller.transact(request).await?;
                if succeeded { Ok(()) } else { Err("a key is missing".into()) }
            }
            _ => caller.put(key(number), self.value.clone()).await,
        }
    }
}

/// Puts every key, and waits until all members have them.
pub(crate) fn fill(subject: &Subject) -> Outcome {
    runtime(subject, FILLERS)?.block_on(async {
        let mut filling = JoinSet::new();
        for filler in 0..FILLERS {
            let mut caller = subject.caller(filler).await?;
            filling.spawn(async move {
                for number in (filler as u64..KEYS).step_by(FILLERS) {
                    caller.put(key(number), value(number, VALUE_SIZE)).await?;
                }
                Outcome::Ok(())
            });
        }
        while let Some(filled) = filling.join_next().await {
            filled??;
        }
        for index in (0..subject.members as usize).filter(|_| subject.kind != Kind::Floor) {
            subject.caller(index).await?.read(RangeRequest::key(key(0)), Read::Majority).await?;
        }
        Ok(())
    })
}

/// Number of keys.
pub(crate) const KEYS: u64 = 10_000;

/// Number of keys in a range.
const RANGE: i64 = 1_000;

pub(crate) const VALUE_SIZE: usize = 256;
const FILLERS: usize = 64;

/// Two threads can send far more requests than servers on the same machine can handle.
const THREADS: usize = 2;

pub(crate) const WARM_UP: Duration = Duration::from_secs(1);
