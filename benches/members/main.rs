//! Measures how a joining member affects clients: `cargo bench -p quorate-benches --bench members
//! [MIB [RATE]]`.
//!
//! Three members have this amount of data (1,024 MiB by default) while callers write at full speed.
//! A fourth member joins and catches up. The output has the puts per second before, during and
//! after that, and the time to catch up. All members share one machine, so four are slower than
//! three even when none is catching up: the cost of catching up is the difference to the last
//! value. With a rate, each member sends at most this number of MiB per second.

use std::error::Error;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate::hub::Hub;
use quorate::{ByteSize, Client, Cluster, Config, Node};
use quorate_benches::keys::fill_size;

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

const NAMES: [&str; 3] = ["a", "b", "c"];
const CALLERS: usize = 64;
const WARM_UP: Duration = Duration::from_secs(3);
const STEADY: Duration = Duration::from_secs(8);

fn main() -> Outcome {
    let mut numbers = std::env::args().filter_map(|argument| argument.parse::<u64>().ok());
    let size = numbers.next().unwrap_or(1_024) << 20;
    let rate = numbers.next().map(ByteSize::mib);
    let folder = tempfile::tempdir()?;
    let hub = Hub::new();
    let open = |name: &str, joins: bool| {
        let mut config = Config::new(folder.path().join(name))
            .named(name)
            .in_process(&hub)
            .snapshot_rate_max(rate);
        match joins {
            true => config = config.join(NAMES[0]),
            false => config = config.cluster(Cluster::of_names("members", NAMES)),
        }
        Node::open(config)
    };
    let nodes: Vec<Node> =
        NAMES.into_iter().map(|name| open(name, false)).collect::<Result<_, _>>()?;
    fill_size(&nodes[0], size)?;
    println!("three members have {} MiB", size >> 20);
    let written = AtomicU64::new(0);
    let ends = AtomicBool::new(false);
    std::thread::scope(|scope| -> Outcome {
        for caller in 0..CALLERS {
            let client = nodes[caller % 3].client();
            let written = &written;
            let ends = &ends;
            scope.spawn(move || write(&client, caller, written, ends));
        }
        let measured = join(&nodes[0], &written, || open("d", true));
        ends.store(true, Ordering::Relaxed);
        measured
    })
}

fn write(client: &Client, caller: usize, written: &AtomicU64, ends: &AtomicBool) {
    let mut number = 0;
    while !ends.load(Ordering::Relaxed) {
        if client.put(format!("write/{caller}/{}", number % 1_000), vec![0; 256]).wait().is_ok() {
            written.fetch_add(1, Ordering::Relaxed);
        }
        number += 1;
    }
}

fn join(
    client: &Client,
    written: &AtomicU64,
    open: impl FnOnce() -> Result<Node, quorate::OpenError>,
) -> Outcome {
    let rate = |count: u64, time: Duration| count as f64 / time.as_secs_f64();
    let steady = || {
        std::thread::sleep(WARM_UP);
        written.store(0, Ordering::Relaxed);
        std::thread::sleep(STEADY);
        rate(written.swap(0, Ordering::Relaxed), STEADY)
    };
    let before = steady();
    let started = Instant::now();
    let _node = open()?;
    while client.members().wait()?.members.iter().filter(|it| !it.is_learner).count() < 4 {
        std::thread::sleep(Duration::from_millis(20));
    }
    let took = started.elapsed();
    let during = rate(written.load(Ordering::Relaxed), took);
    let after = steady();
    println!("a fourth member votes after {took:.1?}");
    println!("puts/s: {before:.0} before, {during:.0} meanwhile, {after:.0} afterwards");
    println!("during / before: {:.2}, during / after: {:.2}", during / before, during / after);
    Ok(())
}
