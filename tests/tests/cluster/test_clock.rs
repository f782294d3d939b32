//! A node in memory whose clock the test advances.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate::hub::Hub;
use quorate::recipes::{JobOptions, Jobs, RecipeError, Schedule, Session};
use quorate::settings::AutoCompaction;
use quorate::{Client, Config, Error, MemoryData, Node, Range, TestClock, put, put_with_ttl};
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);

fn midnight() -> SystemTime {
    UNIX_EPOCH + DAY * 20_000
}

fn open() -> (TestClock, Node) {
    let clock = TestClock::starting_at(midnight());
    let node =
        Node::open(Config::in_memory(&MemoryData::new()).test_clock(&clock)).expect("it opens");
    (clock, node)
}

fn exists(db: &Client, key: &str) -> bool {
    db.get(key).wait().expect("the node runs").is_some()
}

/// Returns the whole minutes since the clock began.
async fn minute(db: &Client) -> u64 {
    let time = db.time_of_day().await.expect("the node runs");
    time.duration_since(midnight()).expect("the clock began then").as_secs() / 60
}

#[test]
fn keys_and_leases_expire_after_their_time_and_not_before() {
    let (clock, node) = open();
    for _ in 0..3 {
        let lease = node.lease(Duration::from_hours(2)).wait().unwrap().id();
        let writes = node.txn().then(put_with_ttl("timed", "", HOUR));
        writes.then(put("leased", "").lease(lease)).commit().wait().unwrap();

        clock.advance(MINUTE * 50).wait().unwrap();
        assert!(exists(&node, "timed"));
        clock.advance(MINUTE * 10).wait().unwrap();
        assert!(!exists(&node, "timed"));
        let left = node.lease_time_to_live(lease, false).wait().unwrap().ttl;
        assert!((3_000..=3_600).contains(&left), "{left}");
        assert!(exists(&node, "leased"));
        clock.advance(HOUR).wait().unwrap();
        assert!(!exists(&node, "leased"));
    }
}

#[test]
fn more_keys_than_one_tick_ends_expire_in_one_call() {
    let (clock, node) = open();
    let write = |number| node.txn().then(put_with_ttl(format!("k/{number}"), "", DAY)).commit();
    for written in (0..5_000).map(write).collect::<Vec<_>>() {
        written.wait().unwrap();
    }
    clock.advance(DAY).wait().unwrap();
    assert_eq!(node.range(Range::prefix("k/")).wait().unwrap().kvs.len(), 0);
}

#[test]
fn a_session_is_renewed_while_time_is_skipped() {
    let (clock, node) = open();
    let session = Session::start(&node, Duration::from_secs(60)).wait().unwrap();
    let _guard = quorate::recipes::Mutex::new(&session, "lock").lock().wait().unwrap();
    clock.advance(HOUR).wait().unwrap();
    assert!(!session.is_lost());
    assert_eq!(node.range(Range::prefix("lock/")).wait().unwrap().kvs.len(), 1);
}

/// Enqueues a delayed job that fails twice, and returns the minutes of its attempts.
async fn attempts_of_a_job() -> Vec<u64> {
    let (clock, node) = open();
    let jobs = Jobs::new(&node, "mails");
    let attempts = Arc::new(Mutex::new(Vec::new()));
    let db = node.client();
    let noted = attempts.clone();
    tokio::spawn(jobs.runner().run(async move |job| {
        if job.payload() == "probe" {
            return Ok(());
        }
        let minute = minute(&db).await;
        noted.lock().expect("no holder panics").push(minute);
        if job.attempt() < 3 { job.retry_after(HOUR, "no route").await } else { Ok(()) }
    }));
    // On a busy machine, another thread may take long to begin with the runner.
    jobs.enqueue(&"probe".into()).await.expect("the node runs");
    while jobs.counts().await.expect("the node runs") != Default::default() {
        tokio::task::yield_now().await;
    }
    jobs.enqueue_with(&"hello".into(), &JobOptions::default().delay(MINUTE * 10))
        .await
        .expect("the node runs");
    clock.advance(HOUR * 3).await.expect("the node runs");
    assert_eq!(jobs.counts().await.expect("the node runs"), Default::default());
    attempts.lock().expect("no holder panics").clone()
}

#[tokio::test]
async fn delayed_jobs_and_their_retries_run_within_the_call() {
    assert_eq!(attempts_of_a_job().await, [10, 70, 130]);
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_on_other_threads_run_within_the_call() {
    assert_eq!(attempts_of_a_job().await, [10, 70, 130]);
}

#[tokio::test(start_paused = true)]
async fn the_paused_time_of_tokio_stands_still_while_the_node_works() {
    let begun = tokio::time::Instant::now();
    assert_eq!(timeout(SECOND, attempts_of_a_job()).await.unwrap(), [10, 70, 130]);
    assert_eq!(begun.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_task_lets_the_node_follow_the_paused_time_of_tokio() {
    let (clock, node) = open();
    let db = node.client();
    tokio::spawn(async move {
        let tokio_start = tokio::time::Instant::now();
        let node_start = db.now();
        while clock
            .advance(tokio_start.elapsed().saturating_sub(db.now() - node_start))
            .await
            .is_ok()
        {
            sleep(SECOND).await;
        }
    });
    node.txn().then(put_with_ttl("hold", "", MINUTE * 10)).commit().await.unwrap();
    sleep(MINUTE * 5).await;
    assert!(node.get("hold").await.unwrap().is_some());
    sleep(MINUTE * 5 + SECOND * 3).await;
    assert!(node.get("hold").await.unwrap().is_none());
}

#[tokio::test]
async fn each_tick_of_a_schedule_runs_at_its_time() {
    let (clock, node) = open();
    let nightly = Schedule::cron(&node, "nightly", "30 2,4 * * *", "UTC").unwrap();
    let runs = Arc::new(Mutex::new(Vec::new()));
    let db = node.client();
    let noted = runs.clone();
    tokio::spawn(nightly.runner().run(async move |_| {
        let minute = minute(&db).await;
        noted.lock().unwrap().push(minute);
        Ok::<_, Error>(())
    }));
    clock.advance(DAY).await.unwrap();
    assert_eq!(*runs.lock().unwrap(), [150, 270]);
}

#[tokio::test]
async fn a_running_job_keeps_its_claim_until_the_timeout_of_its_runner() {
    let (clock, node) = open();
    let jobs = Jobs::new(&node, "mails").attempts_max(1);
    tokio::spawn(jobs.runner().timeout(HOUR).run(async |_| pending::<Result<(), Error>>().await));
    jobs.enqueue(&"hello".into()).await.unwrap();
    clock.advance(MINUTE * 50).await.unwrap();
    assert_eq!(jobs.counts().await.unwrap().claimed, 1);
    clock.advance(MINUTE * 11).await.unwrap();
    assert_eq!(jobs.counts().await.unwrap().dead, 1);
}

#[tokio::test]
async fn a_job_has_run_when_its_delay_has_passed() {
    let (clock, node) = open();
    let jobs = Jobs::new(&node, "mails");
    tokio::spawn(jobs.runner().run(async |_| Ok::<_, Error>(())));
    for _ in 0..10 {
        jobs.enqueue_with(&"hello".into(), &JobOptions::default().delay(MINUTE)).await.unwrap();
        clock.advance(MINUTE).await.unwrap();
        assert_eq!(jobs.counts().await.unwrap(), Default::default());
    }
}

#[tokio::test]
async fn the_clock_waits_for_a_task_between_its_calls() {
    let (clock, node) = open();
    let db = node.client();
    tokio::spawn(async move {
        for round in 0.. {
            db.after(HOUR).await?;
            db.put(format!("rounds/{round}"), "").await?;
        }
        Ok::<_, Error>(())
    });
    clock.advance(DAY + MINUTE * 30).await.unwrap();
    assert_eq!(node.range(Range::prefix("rounds/")).await.unwrap().count, 24);
}

#[test]
fn automatic_compaction_follows_the_clock() {
    let in_memory = || Config::in_memory(&MemoryData::new());
    let periodic = in_memory().auto_compaction(AutoCompaction::Periodic(HOUR));
    for config in [periodic, in_memory().keep_history(HOUR, quorate::ByteSize::mib(64))] {
        let clock = TestClock::new();
        let node = Node::open(config.test_clock(&clock)).unwrap();
        let first = node.put("k", "old").wait().unwrap().header.revision;
        node.put("k", "new").wait().unwrap();
        clock.advance(MINUTE * 30).wait().unwrap();
        assert!(node.get(Range::key("k").revision(first)).wait().is_ok());
        clock.advance(HOUR * 2).wait().unwrap();
        assert!(node.get(Range::key("k").revision(first)).wait().is_err());
    }
}

#[test]
fn the_history_has_the_times_of_the_clock() {
    let (clock, node) = open();
    node.put("k", "old").wait().unwrap();
    clock.advance(HOUR).wait().unwrap();
    node.put("k", "new").wait().unwrap();
    clock.advance(MINUTE).wait().unwrap();
    let recent = node.history("k").after(midnight() + MINUTE * 30);
    let changes: Vec<_> = recent.map(Result::unwrap).collect();
    assert_eq!(changes.len(), 1, "{changes:?}");
}

#[test]
fn a_reopened_node_goes_on_with_the_clock() {
    let clock = TestClock::starting_at(midnight());
    let config = Config::in_memory(&MemoryData::new()).test_clock(&clock);
    let node = Node::open(config.clone()).unwrap();
    node.txn().then(put_with_ttl("hold", "", HOUR)).commit().wait().unwrap();
    clock.advance(MINUTE * 40).wait().unwrap();
    node.close().wait().unwrap();
    clock.advance(MINUTE * 10).wait().unwrap();

    let node = Node::open(config).unwrap();
    assert!(node.time_of_day().wait().unwrap() >= midnight() + MINUTE * 50);
    clock.advance(MINUTE * 5).wait().unwrap();
    assert!(exists(&node, "hold"));
    clock.advance(MINUTE * 6).wait().unwrap();
    assert!(!exists(&node, "hold"));
}

#[test]
fn a_call_ends_when_its_node_stops() {
    let (clock, node) = open();
    let _session = Session::start(&node, Duration::from_secs(5)).wait().unwrap();
    let advancing = clock.advance(DAY * 10_000);
    node.kill();
    assert!(matches!(advancing.wait(), Err(Error::Stopped(_))));
}

#[test]
fn a_clock_is_refused_where_it_cannot_work() {
    let (clock, _node) = open();
    let refusal = |config: Config| Node::open(config.test_clock(&clock)).unwrap_err().to_string();
    let in_memory = || Config::in_memory(&MemoryData::new());
    assert!(refusal(in_memory()).contains("the clock of an open node"));
    assert!(refusal(in_memory().in_process(&Hub::new())).contains("a member with a network"));
    assert!(refusal(Config::new("unused")).contains("a member with a data folder"));
    let endless = clock.advance(Duration::MAX).wait();
    assert!(matches!(endless, Err(Error::Recipe(RecipeError::InvalidSetting { .. }))));
}
