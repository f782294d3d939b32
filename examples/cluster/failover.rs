//! Writes from several threads while the leader is killed.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use quorate::{Client, Error};

use crate::failure::Failure;
use crate::load::latencies;
use crate::members::{Members, NamedClient, POLL_INTERVAL};
use crate::progress::Progress;

/// Results of the writes.
pub(crate) struct Failover {
    /// Time from the kill to the first acknowledgement of a write that began after it.
    pub(crate) time: Duration,
    /// Outcomes of all writes, including failed attempts.
    pub(crate) tally: Tally,
}

/// Writes by outcome.
pub(crate) struct Tally {
    /// Acknowledged keys and values.
    pub(crate) acknowledged: BTreeMap<Bytes, Bytes>,
    /// Number of errors that rule out an effect.
    pub(crate) failed_count: u64,
    /// Number of errors with an unknown outcome.
    pub(crate) unknown_count: u64,
    /// Keys and values of writes that still have an unknown outcome after all retries.
    pub(crate) uncertain: BTreeMap<Bytes, Bytes>,
    /// Latencies in microseconds, from the request to its acknowledgement.
    pub(crate) latencies: Histogram<u64>,
}

impl Tally {
    fn new() -> Self {
        Self {
            acknowledged: BTreeMap::new(),
            failed_count: 0,
            unknown_count: 0,
            uncertain: BTreeMap::new(),
            latencies: latencies(),
        }
    }

    fn add(&mut self, mut other: Self) {
        self.acknowledged.append(&mut other.acknowledged);
        self.failed_count += other.failed_count;
        self.unknown_count += other.unknown_count;
        self.uncertain.append(&mut other.uncertain);
        self.latencies += &other.latencies;
    }
}

/// State that the writing threads share.
struct WriterState<'a> {
    members: &'a [NamedClient],
    /// Members that have reported that they stopped, in the same order.
    stopped: Vec<AtomicBool>,
    prefix: &'a str,
    progress: &'a Progress,
    /// Time when the leader had been killed.
    killed: OnceLock<Instant>,
    /// Time when the first write that began after the kill was acknowledged.
    recovered: Mutex<Option<Instant>>,
}

/// Writes keys with `prefix`, kills member `leader` in the middle, and continues until everything
/// is acknowledged.
///
/// # Errors
///
/// Returns [`Failure::Request`] for a write that is refused, [`Failure::NoFailover`] if no write
/// was acknowledged after the kill.
pub(crate) fn write_and_kill(
    members: &mut Members,
    leader: usize,
    prefix: &str,
    progress: &Progress,
) -> Result<Failover, Failure> {
    let clients = members.running();
    let writing = WriterState {
        members: &clients,
        stopped: clients.iter().map(|_| AtomicBool::new(false)).collect(),
        prefix,
        progress,
        killed: OnceLock::new(),
        recovered: Mutex::new(None),
    };
    let (results, killed) = thread::scope(|scope| {
        let writing = &writing;
        let start = |number| scope.spawn(move || writing.write(number));
        let threads: Vec<_> = (0..THREAD_COUNT).map(start).collect();
        while progress.done() < KILL_AFTER_COUNT && !threads.iter().all(|it| it.is_finished()) {
            thread::sleep(POLL_INTERVAL);
        }
        let killed = Instant::now();
        members.kill(leader);
        writing.killed.get_or_init(Instant::now);
        let join = |thread: thread::ScopedJoinHandle<'_, _>| {
            thread.join().expect("a writer does not panic")
        };
        (threads.into_iter().map(join).collect::<Vec<Result<Tally, Error>>>(), killed)
    });
    let mut tally = Tally::new();
    for result in results {
        let action = "write on";
        tally.add(result.map_err(|source| Failure::Request { action, source })?);
    }
    let recovered = writing.recovered.into_inner().ok_or(Failure::NoFailover)?;
    Ok(Failover { time: recovered.duration_since(killed), tally })
}

impl WriterState<'_> {
    /// Runs one thread: its share of the writes, and more until the cluster has recovered.
    fn write(&self, thread: usize) -> Result<Tally, Error> {
        let mut tally = Tally::new();
        for number in 0..SHARE_COUNT_MAX {
            if number >= SHARE_COUNT && self.recovered.lock().is_some() {
                break;
            }
            let key = Bytes::from(format!("{}/{thread}/{number:05}", self.prefix));
            let value = Bytes::from(format!("write {number} of thread {thread}"));
            if self.write_one(thread + number, &key, &value, &mut tally)? {
                tally.acknowledged.insert(key, value);
                self.progress.add(1);
            } else {
                tally.uncertain.insert(key, value);
            }
        }
        Ok(tally)
    }

    /// Retries a write until it is acknowledged, on one member after the other. Repeating it is
    /// safe, even if it was already applied: no other thread uses the key, and the value stays the
    /// same.
    ///
    /// Returns whether it was acknowledged within the time limit.
    fn write_one(
        &self,
        first: usize,
        key: &Bytes,
        value: &Bytes,
        tally: &mut Tally,
    ) -> Result<bool, Error> {
        let begun = Instant::now();
        for turn in first.. {
            let Some((member, client)) = self.running_from(turn) else { break };
            let sent = Instant::now();
            match client.put(key.clone(), value.clone()).wait() {
                Ok(_) => {
                    self.note_recovery(sent);
                    tally.latencies.saturating_record(sent.elapsed().as_micros() as u64);
                    return Ok(true);
                }
                Err(error) if error.is_outcome_unknown() => {
                    tally.unknown_count += 1;
                    let has_stopped = matches!(error, Error::Stopped(_));
                    self.stopped[member].fetch_or(has_stopped, Ordering::Relaxed);
                }
                Err(error) if error.is_retryable() => tally.failed_count += 1,
                Err(error) => return Err(error),
            }
            if begun.elapsed() > WRITE_TIME_MAX {
                break;
            }
            thread::sleep(RETRY_PAUSE);
        }
        Ok(false)
    }

    /// Returns the member for this turn, or the next one that has not stopped.
    fn running_from(&self, turn: usize) -> Option<(usize, &Client)> {
        let count = self.members.len();
        let mut members = (turn..turn + count).map(|turn| turn % count);
        let member = members.find(|member| !self.stopped[*member].load(Ordering::Relaxed))?;
        Some((member, &self.members[member].1))
    }

    fn note_recovery(&self, sent: Instant) {
        if self.killed.get().is_some_and(|killed| sent >= *killed) {
            self.recovered.lock().get_or_insert_with(Instant::now);
        }
    }
}

/// Number of writing threads.
pub(crate) const THREAD_COUNT: usize = 8;

/// Number of writes of each thread.
const SHARE_COUNT: usize = 400;

/// Number of writes of all threads.
pub(crate) const WRITE_COUNT: u64 = (THREAD_COUNT * SHARE_COUNT) as u64;

/// Number of acknowledged writes after which the leader is killed.
const KILL_AFTER_COUNT: u64 = WRITE_COUNT / 3;

/// Threads that have finished their share before the leader is killed continue up to this number.
const SHARE_COUNT_MAX: usize = 99_999;

/// Time limit for one write. An election takes a second or two.
const WRITE_TIME_MAX: Duration = Duration::from_secs(60);

/// Delay before a retry, to give an election time.
const RETRY_PAUSE: Duration = Duration::from_millis(5);
