//! Runs a mixed load on three durable members over TCP, and prints resources and latencies for each
//! twelfth of the time: `cargo bench -p quorate-benches --bench soak [MINUTES]`, 60 by default.
//!
//! The number of keys and the rate of requests stay the same, so no column should grow. Two members
//! restart in turn. The third one never does, so that what it leaks is seen.
//!
//! With glibc, set `MALLOC_ARENA_MAX=1`. Otherwise the threads of each restarted member use other
//! arenas, and the resident size counts the free memory of all of them.

use std::io::sink;
use std::net::TcpListener;
use std::sync::{Mutex, RwLock};
use std::thread::sleep;
use std::time::{Duration, Instant};

use quorate::auth::Access;
use quorate::settings::V2History;
use quorate::{Client, Cluster, Config, Error, Node, Range, Security, Watch, put};
use quorate_benches::keys::{PREFIX, fill, key, value};
use quorate_benches::latency::{Latencies, latencies, micros};
use quorate_benches::process::{resident_size, threads_count};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

const NAMES: [&str; 3] = ["a", "b", "c"];
const KEYS: u64 = 20_000;
/// Each kind has a thread, with this many milliseconds between its requests.
const KINDS: [(&str, u64); 5] =
    [("put", 20), ("range", 50), ("lease", 100), ("watch", 100), ("directory", 100)];
/// The time between compactions. A backup follows every second one, and a restart every fourth.
const ROUND: Duration = Duration::from_secs(15);
const HELD: &str = "no thread panics with the lock";

/// The latencies of one kind since the last line, and the number of failures.
type LatencyLog = Mutex<(Latencies, u64)>;

fn main() -> Outcome {
    let minutes = std::env::args().find_map(|it| it.parse::<u32>().ok()).unwrap_or(60);
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::new("soak");
    for (name, port) in NAMES.map(|name| (name, TcpListener::bind("127.0.0.1:0"))) {
        cluster = cluster.member(name, port?.local_addr()?.to_string());
    }
    let open = |name: &str| {
        let config = Config::new(folder.path().join(name)).named(name).cluster(cluster.clone());
        // The default history would fill for longer than the run.
        let config = config.v2_history(V2History { events_max: 1_000, ..Default::default() });
        Node::open(config.over_tcp(Security::Insecure).hash_check_interval(Some(ROUND * 8)))
    };
    let mut nodes = NAMES.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;
    fill(&nodes[0], KEYS, 256)?;
    let clients = RwLock::new(nodes.iter().map(Node::client).collect::<Vec<_>>());
    let measured = KINDS.map(|_| Mutex::new((latencies(), 0)));
    let begun = Instant::now();
    let rounds = minutes * 4;
    let mut operate = || -> Outcome {
        let mut revision = 1;
        for round in 1..=rounds {
            sleep((ROUND * round).saturating_sub(begun.elapsed()));
            if round % rounds.div_ceil(12) == 0 {
                report(round / 4, &nodes[0], &measured)?;
            }
            nodes[0].with_timeout(ROUND * 4).compact(revision).wait()?;
            revision = nodes[0].status().wait()?.revision;
            if round % 2 == 0 {
                nodes[0].backup(sink())?;
            }
            if round % 4 == 1 {
                let slot = 1 + round as usize / 4 % 2;
                nodes.remove(slot).kill();
                nodes.insert(slot, open(NAMES[slot])?);
                clients.write().expect(HELD)[slot] = nodes[slot].client();
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        for (kind, measured) in KINDS.iter().zip(&measured) {
            scope.spawn(|| load(*kind, &clients, measured));
        }
        let ended = operate();
        clients.write().expect(HELD).clear();
        ended
    })
}

/// Makes requests at all members in turn, until there are none.
fn load((kind, pause): (&str, u64), clients: &RwLock<Vec<Client>>, measured: &LatencyLog) {
    for number in 0_u64.. {
        let Some(client) = clients.read().expect(HELD).get(number as usize % 3).cloned() else {
            return;
        };
        let begun = Instant::now();
        match request(kind, &client, number) {
            Ok(()) => {
                measured.lock().expect(HELD).0.saturating_record(begun.elapsed().as_nanos() as u64)
            }
            Err(_) => measured.lock().expect(HELD).1 += 1,
        }
        sleep(Duration::from_millis(pause).saturating_sub(begun.elapsed()));
    }
}

fn request(kind: &str, client: &Client, number: u64) -> Result<(), Error> {
    let name = format!("/{kind}/{number}");
    match kind {
        "put" => {
            let client = client.restricted_to(PREFIX, Access::Write);
            let numbers = number * 20..(number + 1) * 20;
            let puts: Vec<_> =
                numbers.map(|it| client.put(key(it % KEYS), value(it, 256))).collect();
            puts.into_iter().try_for_each(|put| put.wait().map(drop))
        }
        "range" => client.list(Range::between(key(number), "l").limit(50)).wait().map(drop),
        "lease" => {
            let lease = client.lease(Duration::from_secs(2)).wait()?.id();
            client.put_with(put(name, "").lease(lease)).wait()?;
            client.lease_keep_alive(lease).wait().map(drop)
        }
        "watch" => {
            let mut watcher = client.watch(Watch::key(name.clone())).wait()?;
            client.put(name.clone(), "").wait()?;
            watcher.next().transpose()?;
            client.delete(name).wait().map(drop)
        }
        _ => {
            client.v2().set(&format!("{name}/file"), "").wait()?;
            client.v2().delete_all(&name).wait().map(drop)
        }
    }
}

fn report(minute: u32, node: &Node, measured: &[LatencyLog]) -> Outcome {
    let memory = resident_size(None).unwrap_or(0) >> 20;
    let state = node.metrics().store.map_or(0, |store| store.size.bytes() >> 20);
    let files = std::fs::read_dir("/proc/self/fd")?.count();
    let threads = threads_count().unwrap_or(0);
    print!("{minute:>3} min: {memory} MiB, state {state} MiB, {files} files, {threads} threads");
    let mut failures = 0;
    for ((kind, _), measured) in KINDS.iter().zip(measured) {
        let (taken, failed) =
            std::mem::replace(&mut *measured.lock().expect(HELD), (latencies(), 0));
        let [_, median, p99, _] = micros(&taken).map(|micros| micros / 1e3);
        print!(", {kind} {median:.1}/{p99:.1}");
        failures += failed;
    }
    println!(" ms (median/p99), {failures} failed");
    Ok(())
}
