//! Runs one case of Quorate's benchmark on another embedded store, and prints the latency of each
//! measured request in nanoseconds. `quorate-benches --peers` starts this program:
//!
//! ```text
//! quorate-peers hiqlite|d-engine MEMBERS put|get CALLERS SECONDS FOLDER
//! ```
//!
//! The members are in this process and talk over TCP. All callers use the leader, since d-engine's
//! embedded client works only there.

mod store;

use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::store::Store;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, members, request, callers, seconds, folder] = &arguments[..] else {
        return Err("usage: hiqlite|d-engine MEMBERS put|get CALLERS SECONDS FOLDER".into());
    };
    let time = Duration::try_from_secs_f64(seconds.parse()?)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let latencies = runtime.block_on(async {
        let store = Store::start(name, members.parse()?, Path::new(folder)).await?;
        fill(&store).await?;
        measure(&store, request == "put", callers.parse()?, time).await
    })?;
    let mut out = BufWriter::new(std::io::stdout().lock());
    latencies.iter().try_for_each(|took| writeln!(out, "took {}", took.as_nanos()))?;
    out.flush()?;
    // An orderly shutdown of the members takes seconds, and their data are not needed again.
    std::process::exit(0)
}

async fn fill(store: &Store) -> Outcome {
    let mut fillers = JoinSet::new();
    for filler in 0..FILLERS {
        let store = store.clone();
        fillers.spawn(async move {
            for number in (filler..KEYS).step_by(FILLERS as usize) {
                store.put(key(number), value(number)).await?;
            }
            Outcome::Ok(())
        });
    }
    fillers.join_all().await.into_iter().collect()
}

async fn measure(
    store: &Store,
    puts: bool,
    callers: u64,
    time: Duration,
) -> Outcome<Vec<Duration>> {
    let start = Instant::now() + WARM_UP;
    let mut running = JoinSet::new();
    for caller in 0..callers {
        let store = store.clone();
        running.spawn(async move {
            let value = value(caller);
            let mut latencies = Vec::new();
            for step in caller << 32.. {
                let begun = Instant::now();
                let key = key(mix(step) % KEYS);
                if puts {
                    store.put(key, value.clone()).await?
                } else {
                    store.get(key).await?
                }
                let now = Instant::now();
                if now >= start + time {
                    break;
                }
                latencies.extend((begun >= start).then(|| now - begun));
            }
            Outcome::Ok(latencies)
        });
    }
    Ok(running.join_all().await.into_iter().collect::<Outcome<Vec<_>>>()?.concat())
}

fn key(number: u64) -> String {
    format!("key/{:016x}", mix(number))
}

/// Returns 256 bytes that cannot be compressed.
fn value(number: u64) -> Vec<u8> {
    (0..32).flat_map(|word| mix(number << 8 | word).to_le_bytes()).collect()
}

/// The output function of SplitMix64.
fn mix(number: u64) -> u64 {
    let mixed = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}

// These are the numbers of `benches/compare/load.rs`.
const KEYS: u64 = 10_000;
const FILLERS: u64 = 64;
const WARM_UP: Duration = Duration::from_secs(1);
