//! Measures whether sessions survive a maximum load of writes: `cargo bench -p quorate-benches
//! --bench sessions [SECONDS [CALLERS [KIB]]]`.
//!
//! Three members share a disk. Callers (64 by default) put values of 1,024 KiB at all members, then
//! at the leader, then at a follower, for 60 seconds each. At the same time each member has a
//! session of five seconds. The output has the MiB written per second, the latency of lease
//! renewals at the leader and at the followers, and the number of lost sessions.

use std::error::Error;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate::Client;
use quorate::recipes::Session;
use quorate_benches::cluster::{At, EngineKind, Members, Shape};
use quorate_benches::folder::data_folder;
use quorate_benches::latency::{Latencies, latencies, micros};

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

fn main() -> Outcome {
    let mut numbers = std::env::args().filter_map(|argument| argument.parse::<u64>().ok());
    let time = Duration::from_secs(numbers.next().unwrap_or(60));
    let load = Load {
        callers: numbers.next().unwrap_or(64),
        size: usize::try_from(numbers.next().unwrap_or(1_024) << 10)?,
    };
    let folder = data_folder(Path::new("target"))?;
    for at in [At::Spread, At::Leader, At::Followers] {
        measure(at, load, time, folder.path())?;
    }
    Ok(())
}

#[derive(Clone, Copy)]
struct Load {
    callers: u64,
    size: usize,
}

fn measure(at: At, load: Load, time: Duration, data: &Path) -> Outcome {
    let members = Members::open(Shape { engine: EngineKind::Rocksdb, members: 3 }, data)?;
    let sessions = members.clients(At::Spread);
    let sessions: Vec<Session> = sessions
        .iter()
        .map(|client| Session::start(client, TTL).wait())
        .collect::<Result<_, _>>()?;
    let written = AtomicU64::new(0);
    let failed = AtomicU64::new(0);
    let ends = AtomicBool::new(false);
    let [mut leader, mut followers] = [latencies(), latencies()];
    let begun = Instant::now();
    std::thread::scope(|scope| -> Outcome {
        let clients = members.clients(at);
        for (caller, client) in (0..load.callers).zip(clients.into_iter().cycle()) {
            let written = &written;
            let failed = &failed;
            let ends = &ends;
            scope.spawn(move || {
                for number in (0..KEYS).cycle().take_while(|_| !ends.load(Ordering::Relaxed)) {
                    let put = client.put(format!("{caller}/{number}"), vec![0; load.size]).wait();
                    let counter = if put.is_ok() { written } else { failed };
                    counter.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        let renewing = [(At::Leader, &mut leader), (At::Followers, &mut followers)];
        let threads = renewing.map(|(index, taken)| {
            let clients = members.clients(index);
            scope.spawn(move || renew(&clients, begun + time, taken))
        });
        let renewed = threads.map(|thread| thread.join().expect("it does not panic"));
        ends.store(true, Ordering::Relaxed);
        renewed.into_iter().collect()
    })?;
    let mib = (written.into_inner() * load.size as u64) as f64 / f64::from(1 << 20);
    let lost = sessions.iter().filter(|session| session.is_lost()).count();
    println!(
        "{:9} {:6.1} MiB/s, {} puts failed; renewals {} at the leader, {} at followers; {lost} of \
         3 sessions lost; {} elections",
        at.name(),
        mib / begun.elapsed().as_secs_f64(),
        failed.into_inner(),
        shown(&leader),
        shown(&followers),
        members.elections(),
    );
    drop(sessions);
    members.discard();
    Ok(())
}

/// Renews a lease at each member in turn.
fn renew(clients: &[Client], until: Instant, taken: &mut Latencies) -> Outcome {
    let lease = clients[0].lease(Duration::from_hours(1)).wait()?.id();
    for client in clients.iter().cycle().take_while(|_| Instant::now() < until) {
        let begun = Instant::now();
        // A failed renewal counts with its duration, too.
        let _response = client.lease_keep_alive(lease).wait();
        taken.saturating_record(u64::try_from(begun.elapsed().as_nanos())?);
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

fn shown(taken: &Latencies) -> String {
    let [_, p50, p99, max] = micros(taken).map(|micros| micros / 1e3);
    format!("{p50:.0} / {p99:.0} / {max:.0} ms")
}

/// Time to live of a session without renewals, in seconds.
const TTL: Duration = Duration::from_secs(5);

/// Number of keys of each caller, which it overwrites repeatedly.
const KEYS: u64 = 16;

const PAUSE: Duration = Duration::from_millis(50);
