//! Three fixed members that all stop for some nights, and return one after the other.
//!
//! By day they write keys with times to live. Each compares the first read after its start with the
//! keys that must have ended, and each read with those that must not. One clock may be wrong.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate::{Client, Range};

use super::fixed_members::{self, PODS};
use super::pods::{self, chance, pick, up_to};
use super::roles::reaches;
use crate::service::executor::{self, now, sleep};
use crate::service::journal::ensure;
use crate::service::{Env, ServiceResult, machines};
use crate::sim::{millis, secs};

#[derive(Default)]
struct NightRecord {
    /// The acknowledged keys.
    keys: BTreeMap<String, KeyEnd>,
    write_count: u64,
    /// When the last night ended, if its time must count.
    morning: Option<Duration>,
    /// The reads since then.
    read_count: usize,
    /// The pod whose clock is wrong, and by how much.
    wrong_clock: Option<(usize, i64)>,
}

/// The times between which the time to live of a key ends.
#[derive(Clone, Copy, Debug)]
struct KeyEnd {
    earliest: Duration,
    latest: Duration,
}

thread_local! {
    static RECORD: RefCell<NightRecord> = RefCell::default();
}

fn record<T>(work: impl FnOnce(&mut NightRecord) -> T) -> T {
    RECORD.with_borrow_mut(work)
}

pub(super) async fn play() {
    let wrong_clock = chance(40).then(|| (pick(&PODS), pick(&[-3_600_000, 3_600_000])));
    record(|it| it.wrong_clock = wrong_clock);
    for pod in PODS {
        machines::with(pod, |machine| machine.program = Arc::new(|env| Box::pin(member(env))));
        machines::start(pod);
    }
    for night in 0..=NIGHT_COUNT {
        let is_serving = reaches(PROGRESS_WITHIN, || record(|it| it.read_count > 20)).await;
        ensure(is_serving, "members serve after a night", night);
        sleep(secs(5) + up_to(secs(5))).await;
        if night == NIGHT_COUNT {
            break;
        }
        for pod in PODS {
            sleep(up_to(millis(pick(&[0, 300])))).await;
            pods::kill(pod);
        }
        sleep(secs(pick(&[1, 30, 30, 200]))).await;
        // Two voters with different clocks take the earlier one.
        let is_staggered = chance(50);
        let is_counted = wrong_clock.is_none() || !is_staggered;
        record(|it| {
            (it.morning, it.read_count) = (is_counted.then(now), 0);
            if !is_counted {
                it.keys.values_mut().for_each(|end| end.latest = Duration::MAX);
            }
        });
        for pod in PODS {
            machines::start(pod);
            sleep(up_to(if is_staggered { secs(4) } else { millis(100) })).await;
        }
    }
}

async fn member(env: Env) -> ServiceResult {
    if let Some((_, ms)) = record(|it| it.wrong_clock).filter(|it| it.0 == env.number()) {
        executor::with_process(executor::current(), |process| process.clock_offset_ms = ms);
    }
    let Some(member) = fixed_members::open(fixed_members::config(&env)).await else {
        return std::future::pending().await;
    };
    let db = member.with_timeout(secs(3));
    loop {
        // The kills and the elections fail calls.
        if read(&db).await.is_ok() {
            write(&db).await;
        }
        tokio::time::sleep(up_to(millis(400))).await;
    }
}

async fn read(db: &Client) -> Result<(), quorate::Error> {
    let (keys, morning) = record(|it| (it.keys.clone(), it.morning));
    let stored = db.list(Range::prefix("code/").keys_only()).await?;
    for (key, end) in &keys {
        let exists = stored.iter().any(|kv| kv.key == *key);
        ensure(exists || now() >= end.earliest, "a key never expires early", (key, end));
        let is_overdue = morning.is_some_and(|it| it > end.latest.saturating_add(LATENESS_MAX));
        ensure(!(exists && is_overdue), "a night counts before the first read", (key, end));
    }
    record(|it| {
        it.read_count += 1;
        it.keys.retain(|key, _| !keys.contains_key(key) || stored.iter().any(|kv| kv.key == *key));
    });
    Ok(())
}

async fn write(db: &Client) {
    let key = record(|it| {
        it.write_count += 1;
        format!("code/{}", it.write_count)
    });
    let ttl = secs(pick(&[2, 10, 10, 60]));
    let earliest = now() + ttl;
    if db.put_with_ttl(key.clone(), "", ttl).await.is_ok() {
        record(|it| it.keys.insert(key, KeyEnd { earliest, latest: now() + ttl }));
    }
}

const NIGHT_COUNT: usize = 2;
/// The clock of the timers stands still during an election.
const LATENESS_MAX: Duration = secs(5);
const PROGRESS_WITHIN: Duration = secs(30);
