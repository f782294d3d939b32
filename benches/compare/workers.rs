//! Many remote clients: their memory at a member, and what they notice of restarts.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate::recipes::{Guard, Mutex, Session};
use quorate::{Client, Range, Watch, Watcher};
use quorate_benches::error::Outcome;
use quorate_benches::process::resident_size;
use tokio::task::JoinHandle;
use tokio_stream::StreamExt as _;

use crate::hosts::Hosts;
use crate::options::Options;

/// Prints the memory that `count` idle clients take at their member.
pub(crate) fn measure_memory(count: usize, options: &Options) -> Outcome {
    println!("| of | clients | KiB of each |\n|---|---|---|");
    for (name, is_encrypted) in [("remote", false), ("remote, TLS", true)] {
        let hosts = Hosts::start(1, is_encrypted, &options.data)?;
        let mut clients = Vec::new();
        let mut size_after = |count| {
            for _ in 0..count {
                let client = hosts.connect()?;
                client.get("key").wait()?;
                clients.push(client);
            }
            sleep(options.time);
            let size: Option<u64> = hosts.processes().map(|id| resident_size(Some(id))).sum();
            Outcome::Ok(size.ok_or("the system does not report memory")? as f64)
        };
        // The first client pays for what all of them share.
        let before = size_after(1)?;
        let each = (size_after(count)? - before) / count as f64 / 1024.0;
        println!("| {name} | {count} | {each:.1} |");
    }
    Ok(())
}

/// Lets `count` clients hold a lock, watch and write, while three members restart one after the
/// other and the leader is killed. Fails if a client notices anything but a delay.
pub(crate) fn run(count: usize, options: &Options) -> Outcome {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let mut hosts = Hosts::start(MEMBERS, true, &options.data)?;
    let workers = (0..count).map(|number| Worker::new(number, hosts.connect()?));
    let workers: Vec<(Worker, Watcher)> = workers.collect::<Outcome<_>>()?;
    let is_over = Arc::new(AtomicBool::new(false));
    let mut writing = Vec::new();
    let mut watching = Vec::new();
    for (worker, watcher) in workers {
        let delay = ROUND.mul_f64(worker.number as f64 / count as f64);
        writing.push(runtime.spawn(worker.write(delay, is_over.clone())));
        watching.push(runtime.spawn(watch(watcher)));
    }
    disturb(&mut hosts, options.time)?;
    is_over.store(true, Ordering::Relaxed);
    let tally = runtime.block_on(audit(hosts.connect()?, writing, watching))?;
    let Tally { puts, events, slowest, faults } = tally;
    println!("{count} clients, {puts} puts, {events} events, slowest call {slowest:.2?}");
    println!("{faults:#?}");
    if faults == Faults::default() { Ok(()) } else { Err("the clients have noticed faults".into()) }
}

fn disturb(hosts: &mut Hosts, pause: Duration) -> Outcome {
    sleep(pause);
    for slot in 0..MEMBERS {
        eprintln!("restarting member {slot}");
        hosts.close(slot)?;
        hosts.reopen(slot)?;
        sleep(pause);
    }
    let leader = hosts.leader()?;
    eprintln!("killing the leader, member {leader}");
    hosts.kill(leader)?;
    sleep(pause);
    hosts.reopen(leader)?;
    // A lease that is no longer renewed ends within this time.
    sleep(pause.max(SESSION_TTL));
    Ok(())
}

#[derive(Default)]
struct Tally {
    puts: i64,
    events: i64,
    slowest: Duration,
    faults: Faults,
}

#[derive(Default, PartialEq, Debug)]
struct Faults {
    lost_locks: i64,
    missed_events: i64,
    repeated_events: i64,
    lost_puts: i64,
    repeated_puts: i64,
    failed_calls: i64,
}

/// A client with a lock and a key of its own. The version of that key counts its puts.
struct Worker {
    number: usize,
    client: Client,
    guard: Guard,
    _session: Session,
    acknowledged: i64,
    /// The failed puts that may have been applied.
    unknown: i64,
    failed: i64,
    slowest: Duration,
}

impl Worker {
    /// Returns the worker, and its watch of the keys of its group.
    fn new(number: usize, client: Client) -> Outcome<(Self, Watcher)> {
        let session = Session::start(&client, SESSION_TTL).wait()?;
        let guard = Mutex::new(&session, format!("locks/{number}")).lock().wait()?;
        let watcher = client.watch(Watch::prefix(group(number))).wait()?;
        let slowest = Duration::ZERO;
        Ok((
            Self {
                number,
                client,
                guard,
                _session: session,
                acknowledged: 0,
                unknown: 0,
                failed: 0,
                slowest,
            },
            watcher,
        ))
    }

    fn key(&self) -> String {
        format!("{}{}", group(self.number), self.number)
    }

    /// Puts and reads its key once a round.
    async fn write(mut self, delay: Duration, is_over: Arc<AtomicBool>) -> Self {
        tokio::time::sleep(delay).await;
        while !is_over.load(Ordering::Relaxed) {
            let begun = Instant::now();
            let put = self.client.put(self.key(), "value").await;
            let between = Instant::now();
            let get = self.client.get(self.key()).await;
            self.slowest = self.slowest.max(between - begun).max(between.elapsed());
            self.acknowledged += i64::from(put.is_ok());
            self.unknown += i64::from(put.as_ref().is_err_and(|it| it.is_outcome_unknown()));
            for error in put.err().into_iter().chain(get.err()) {
                eprintln!("client {}: {error}", self.number);
                self.failed += 1;
            }
            tokio::time::sleep(ROUND).await;
        }
        self
    }
}

/// What one watch has delivered.
#[derive(Default)]
struct Watched {
    /// The events that were newer than all earlier ones of their key.
    events: i64,
    repeated: i64,
    has_failed: bool,
}

/// Counts events until a deletion, which ends the measurement.
async fn watch(watcher: Watcher) -> Watched {
    let mut watched = Watched::default();
    let mut versions: HashMap<Bytes, i64> = HashMap::new();
    let mut batches = std::pin::pin!(watcher.stream().timeout(SILENCE_MAX));
    loop {
        let events = match batches.next().await {
            Some(Ok(Ok(batch))) => batch.events,
            other => {
                eprintln!("a watch has ended with {other:?}");
                return Watched { has_failed: true, ..watched };
            }
        };
        for event in events {
            if event.is_delete() {
                return watched;
            }
            let version = versions.entry(event.kv.key).or_default();
            watched.events += i64::from(event.kv.version > *version);
            watched.repeated += i64::from(event.kv.version <= *version);
            *version = event.kv.version.max(*version);
        }
    }
}

/// Compares what the workers have seen with the store.
async fn audit(
    client: Client,
    writing: Vec<JoinHandle<Worker>>,
    watching: Vec<JoinHandle<Watched>>,
) -> Outcome<Tally> {
    let mut tally = Tally::default();
    let mut workers = Vec::new();
    let mut puts_of_groups: HashMap<String, i64> = HashMap::new();
    for worker in writing {
        let worker = worker.await?;
        let stored = client.range(Range::key(worker.key())).await?;
        let applied = stored.kvs.first().map_or(0, |kv| kv.version);
        let is_held =
            client.txn().when(worker.guard.held().as_condition()).commit().await?.succeeded;
        *puts_of_groups.entry(group(worker.number)).or_default() += applied;
        tally.puts += applied;
        tally.slowest = tally.slowest.max(worker.slowest);
        tally.faults.lost_locks += i64::from(worker.guard.is_lost() || !is_held);
        tally.faults.lost_puts += (worker.acknowledged - applied).max(0);
        tally.faults.repeated_puts += (applied - worker.acknowledged - worker.unknown).max(0);
        tally.faults.failed_calls += worker.failed;
        workers.push(worker);
    }
    client.delete_prefix(GROUPS).await?;
    for (worker, watched) in workers.iter().zip(watching) {
        let watched = watched.await?;
        tally.events += watched.events;
        tally.faults.missed_events += puts_of_groups[&group(worker.number)] - watched.events;
        tally.faults.repeated_events += watched.repeated;
        tally.faults.failed_calls += i64::from(watched.has_failed);
    }
    Ok(tally)
}

/// Returns the prefix of the keys that a worker watches.
fn group(number: usize) -> String {
    format!("{GROUPS}{}/", number / GROUP_SIZE)
}

const GROUPS: &str = "groups/";
const GROUP_SIZE: usize = 10;
const MEMBERS: usize = 3;
const SESSION_TTL: Duration = Duration::from_secs(10);

/// The pause between two puts of a worker.
const ROUND: Duration = Duration::from_secs(1);

/// A watch without events for so long has stalled.
const SILENCE_MAX: Duration = Duration::from_secs(60);
