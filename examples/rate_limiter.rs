//! A request limit that all instances of a service share.
//!
//! ```text
//! cargo run --release --example rate_limiter
//! ```

use std::collections::BTreeMap;
use std::error::Error;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use quorate::hub::Hub;
use quorate::recipes::transact;
use quorate::{Client, Cluster, Config, Node};

/// Number of requests per second that all instances together accept.
const LIMIT: u32 = 200;

/// Number of permits that an instance takes at once. Single permits would be exact, too, but
/// slower.
const PORTION: u32 = 10;

fn main() -> Result<(), Box<dyn Error>> {
    // Three members in this process; an application has one in each of its processes.
    let folder = tempfile::tempdir()?;
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names("rate-limiter", names);
    let open = |name| {
        let config = Config::new(folder.path().join(name)).named(name);
        Node::open(config.cluster(cluster.clone()).in_process(&hub))
    };
    let nodes = names.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;

    // Each instance gets many more requests than permitted.
    let serve = |node: &Node| {
        let mut limiter = RateLimiter::new(node.client(), "limits/search");
        thread::spawn(move || -> Result<BTreeMap<u64, u32>, quorate::Error> {
            let begun = Instant::now();
            let mut passed = BTreeMap::new();
            while begun.elapsed() < Duration::from_secs(3) {
                match limiter.permit()? {
                    Some(second) => *passed.entry(second).or_default() += 1,
                    None => thread::sleep(Duration::from_millis(1)),
                }
            }
            Ok(passed)
        })
    };
    let serving: Vec<_> = nodes.iter().map(serve).collect();
    let mut all: BTreeMap<u64, u32> = BTreeMap::new();
    for (name, instance) in names.into_iter().zip(serving) {
        let passed = instance.join().map_err(|_| "an instance panicked")??;
        println!("{name} accepted {:?}", passed.values().collect::<Vec<_>>());
        for (second, count) in passed {
            *all.entry(second).or_default() += count;
        }
    }
    println!("together {:?} per second", all.values().collect::<Vec<_>>());
    if all.values().any(|count| *count > LIMIT) || all.values().max() < Some(&(LIMIT / 2)) {
        return Err("the limit was exceeded, or not used".into());
    }
    Ok(())
}

/// The limiter of one instance.
struct RateLimiter {
    client: Client,
    key: String,
    /// The second that the remaining permits are for, and their number.
    left: (u64, u32),
}

impl RateLimiter {
    fn new(client: Client, key: &str) -> Self {
        Self { client, key: key.to_owned(), left: (0, 0) }
    }

    /// Accepts one request; returns the second that it counts for, or `None` if the limit is
    /// reached.
    fn permit(&mut self) -> Result<Option<u64>, quorate::Error> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        if self.left.0 != now.as_secs() || self.left.1 == 0 {
            self.left = self.take(now.as_secs())?;
        }
        let (second, left) = &mut self.left;
        *left = match left.checked_sub(1) {
            Some(left) => left,
            None => return Ok(None),
        };
        Ok(Some(*second))
    }

    /// Takes the next permits of a second, if there are any. Clocks may differ a little: the latest
    /// second that any instance has reached counts.
    fn take(&self, now: u64) -> Result<(u64, u32), quorate::Error> {
        let taken = transact(&self.client, |tx| -> Result<(u64, u32), quorate::Error> {
            let text = tx.get(self.key.clone())?.unwrap_or_default();
            let (second, used) = read(&text).unwrap_or_default();
            let (second, used) = if now > second { (now, 0) } else { (second, used) };
            let portion = PORTION.min(LIMIT.saturating_sub(used));
            if portion > 0 {
                tx.put(self.key.clone(), format!("{second} {}", used + portion));
            }
            Ok((second, portion))
        })?;
        Ok(taken.value)
    }
}

/// Parses the value that [`RateLimiter::take`] writes: a second, and the number of used permits.
fn read(text: &[u8]) -> Option<(u64, u32)> {
    let (second, used) = std::str::from_utf8(text).ok()?.split_once(' ')?;
    Some((second.parse().ok()?, used.parse().ok()?))
}
