//! The ways to fill a store, and to empty it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use procfs_core::FromRead as _;
use procfs_core::process::Status;
use quorate::error::KvError;
use quorate::recipes::{Jobs, Mutex, Session};
use quorate::{Client, Error, Range, add, put};

use crate::BenchResult;

#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) name: &'static str,
    kind: ItemKind,
    value_size: usize,
    /// The items that each pod has in flight.
    batch: u64,
    /// A pod stops after so many items, which no store in memory holds.
    count_max: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ItemKind {
    Value,
    Job,
    Expiring,
    Leased,
}

impl Load {
    pub(crate) const ALL: [Self; 6] = [
        Self::new("values", ItemKind::Value, 1_000, 200, 70_000),
        Self::new("short", ItemKind::Value, 16, 1_000, 250_000),
        Self::new("large", ItemKind::Value, 500_000, 8, 200),
        Self::new("jobs", ItemKind::Job, 4_000, 64, 20_000),
        Self::new("expiring", ItemKind::Expiring, 200, 500, 100_000),
        Self::new("leases", ItemKind::Leased, 200, 500, 100_000),
    ];

    const fn new(
        name: &'static str,
        kind: ItemKind,
        value_size: usize,
        batch: u64,
        count_max: u64,
    ) -> Self {
        Self { name, kind, value_size, batch, count_max }
    }

    pub(crate) fn named(name: &str) -> BenchResult<Self> {
        Ok(Self::ALL.into_iter().find(|load| load.name == name).ok_or("unknown load")?)
    }

    /// Adds items until the store has refused them for a while. Returns how many it has taken.
    pub(crate) fn fill(self, db: &Client, pod: &str) -> BenchResult<u64> {
        let begun = Instant::now();
        let mut last_success = begun;
        let mut count = 0;
        let mut number = 0;
        let ends_by_time = matches!(self.kind, ItemKind::Expiring | ItemKind::Leased);
        // The garbage of the round before may hold the room at first.
        let is_early = || begun.elapsed() < 3 * REFUSED_FOR;
        while (is_early() || last_success.elapsed() < REFUSED_FOR) && count < self.count_max {
            if ends_by_time && begun.elapsed() > TIME_TO_LIVE - 2 * REFUSED_FOR {
                break;
            }
            let keys = (number..number + self.batch).map(|it| format!("{PREFIX}{pod}/{it:010}"));
            number += self.batch;
            let results = self.add_items(db, keys);
            let taken = results.iter().filter(|result| result.is_ok()).count() as u64;
            count += taken;
            if taken == self.batch {
                last_success = Instant::now();
            } else {
                std::thread::sleep(Duration::from_millis(50));
            }
            for error in results.into_iter().filter_map(Result::err) {
                if !matches!(error, Error::Refused(KvError::NoSpace) | Error::Overloaded) {
                    eprintln!("{pod}: {error}");
                }
            }
        }
        Ok(count)
    }

    fn add_items(self, db: &Client, keys: impl Iterator<Item = String>) -> Vec<Result<(), Error>> {
        let value = bytes::Bytes::from(vec![b'v'; self.value_size]);
        match self.kind {
            ItemKind::Value => wait_all(keys.map(|key| db.put(key, value.clone()))),
            ItemKind::Job => {
                let jobs = Jobs::new(db, QUEUE);
                let sent: Vec<_> = keys.map(|_| jobs.enqueue(&value)).collect();
                sent.into_iter().map(|it| it.wait().map(drop)).collect()
            }
            ItemKind::Expiring => {
                wait_all(keys.map(|key| db.put_with_ttl(key, value.clone(), TIME_TO_LIVE)))
            }
            ItemKind::Leased => {
                let grants: Vec<_> = keys.map(|key| (key, db.lease(TIME_TO_LIVE))).collect();
                let mut puts = Vec::new();
                for (key, grant) in grants {
                    let leased = grant.wait().map(|lease| put(key, value.clone()).lease(&lease));
                    puts.push(leased.map(|request| db.put_with(request)));
                }
                puts.into_iter().map(|sent| sent?.wait().map(drop)).collect()
            }
        }
    }

    /// Checks that the store has `count` items, and lets them end as a program would.
    pub(crate) fn empty(self, db: &Client, count: u64) -> BenchResult<()> {
        let db = &db.with_timeout(WAIT_MAX);
        let left = |prefix: &str| db.range(Range::prefix(prefix.to_owned()).count_only()).wait();
        let found = match self.kind {
            ItemKind::Job => drain(db)?,
            _ => left(PREFIX)?.count as u64,
        };
        if found < count {
            return Err(format!("{found} of {count} items were found").into());
        }
        if self.kind == ItemKind::Value {
            let session = Session::start(db, Duration::from_secs(10)).wait()?;
            let _guard = Mutex::new(&session, "locks/cleanup").lock().wait()?;
            db.delete_prefix(PREFIX).wait()?;
        }
        let begun = Instant::now();
        while left(PREFIX)?.count > 0 || !db.leases().wait()?.leases.is_empty() {
            if begun.elapsed() > WAIT_MAX {
                return Err("the items do not end".into());
            }
            std::thread::sleep(Duration::from_secs(1));
        }
        Ok(())
    }
}

fn wait_all<T>(requests: impl Iterator<Item = quorate::Pending<T>>) -> Vec<Result<(), Error>> {
    let sent: Vec<_> = requests.collect();
    sent.into_iter().map(|request| request.wait().map(drop)).collect()
}

/// Acknowledges all jobs together with a counter. Returns by how much that has grown.
fn drain(db: &Client) -> BenchResult<u64> {
    let work = || -> Result<(), Error> {
        let jobs = Jobs::<bytes::Bytes>::new(db, QUEUE);
        while let Some(job) = jobs.claim_within(Duration::from_secs(1)).wait()? {
            _ = job.acknowledging().then(add("sent", 1)).commit().wait()?;
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..16).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
    })?;
    let sent = db.get("sent").wait()?.ok_or("no job was acknowledged")?;
    db.delete("sent").wait()?;
    Ok(str::from_utf8(&sent.value)?.parse()?)
}

/// Waits until the store takes a write.
pub(crate) fn write_again(db: &Client) -> BenchResult<()> {
    let begun = Instant::now();
    while let Err(error) = db.put("probe", vec![0; 100_000]).wait() {
        if begun.elapsed() > WAIT_MAX {
            return Err(format!("the empty store takes no write: {error}").into());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

/// The most memory of the process that is not a file's.
pub(crate) struct HeapPeak(Arc<AtomicU64>);

impl HeapPeak {
    pub(crate) fn watch() -> Self {
        let peak = Arc::new(AtomicU64::new(0));
        let watched = peak.clone();
        std::thread::spawn(move || {
            while let Ok(status) = Status::from_file("/proc/self/status") {
                watched.fetch_max(status.rssanon.unwrap_or(0), Ordering::Relaxed);
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        Self(peak)
    }

    /// Returns the peak since the last call.
    pub(crate) fn take_mib(&mut self) -> u64 {
        self.0.swap(0, Ordering::Relaxed) >> 10
    }
}

const PREFIX: &str = "items/of-some-customer/";
const QUEUE: &str = "jobs/mails";
const TIME_TO_LIVE: Duration = Duration::from_secs(25);
/// A store is full when it has refused items for so long.
const REFUSED_FOR: Duration = Duration::from_secs(3);
const WAIT_MAX: Duration = Duration::from_mins(2);
