//! Many large reads and writes at replicas with little memory.

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use quorate::{ByteSize, Client, Error, Range, Replica, Watch, put};
use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{Sim, millis, secs};
use tokio::time::{sleep, timeout};

use crate::sampling;

const KEYS: usize = 3_000;
const VALUE: [u8; 500] = [7; 500];

async fn replica(env: Env) -> ServiceResult {
    let replica = Replica::start(env.replica_config().memory(ByteSize::mib(32)), env.replicas())?;
    while timeout(millis(50), env.shutdown()).await.is_err() {
        let Some(metrics) = replica.operator().map(|it| it.metrics()) else { continue };
        // The pool, the oldest read, and the responses of the slowest caller.
        assert!(metrics.responses_size <= (4 + 4 + 6) << 20, "{}", metrics.responses_size);
        if metrics.reads_waiting > 0 {
            env.reached("reads wait");
        }
        // The pool, one more request, and the window of each client.
        assert!(metrics.requests_size <= 8 << 20, "{}", metrics.requests_size);
        if metrics.writers_waiting > 0 {
            env.reached("writers wait");
        }
    }
    Ok(replica.shutdown().await?)
}

async fn connect(env: Env) -> Client {
    loop {
        if let Ok(db) = env.connect().await {
            return db.with_timeout(secs(30));
        }
    }
}

async fn load(db: &Client) -> Result<(), Error> {
    let puts = (0..KEYS).map(|key| db.put(format!("a/{key}"), &VALUE[..]));
    join_all(puts).await.into_iter().try_for_each(|put| put.map(drop))
}

/// Lists all keys several times at once, beside a list that is dropped half-way.
async fn list(env: Env, db: &Client) -> Result<(), Error> {
    let lists = join_all((0..3).map(|_| db.list(Range::prefix("a/"))));
    let dropped = timeout(millis(env.random(0..100)), db.list(Range::prefix("a/")));
    for found in tokio::join!(lists, dropped).0 {
        assert_eq!(found?.iter().filter(|it| it.value == VALUE[..]).count(), KEYS);
    }
    Ok(())
}

#[test]
fn large_reads_stay_within_the_pool_and_succeed_after_the_faults() {
    for seed in sampling::seeds(0..6) {
        let sim = Sim::new("lists").replicas(3, replica).clients(6, async |env| {
            let db = connect(env).await;
            while !env.shared(|is_loaded: &mut bool| *is_loaded) {
                if env.number() == 0 && load(&db).await.is_ok() {
                    env.shared(|is_loaded: &mut bool| *is_loaded = true);
                }
                sleep(millis(20)).await;
            }
            while !env.faults_over() {
                let _disturbed = list(env, &db).await;
                sleep(secs(3)).await;
            }
            list(env, &db).await.expect("all reads succeed on a healthy cluster");
            Ok(())
        });
        sim.run_for(secs(8)).seeds(seed..seed + 1).must_reach("reads wait").run();
    }
}

/// Writes three revisions of 800 KB at once and a small one, which its watch must show whole.
async fn upload(env: Env, db: &Client) -> Result<(), Error> {
    let prefix = format!("up/{}/{}/", env.number(), env.random(0..1 << 40));
    let mut watcher = db.watch(Watch::prefix(prefix.clone())).await?.stream();
    let write = |size: usize| {
        let puts = (0..40).map(|key| put(format!("{prefix}{key}"), vec![1; size]));
        puts.fold(db.txn(), |txn, put| txn.then(put)).commit()
    };
    let written = join_all([1, 20_000, 20_000, 20_000].map(write)).await;
    written.into_iter().try_for_each(|it| it.map(drop))?;
    let mut count = 0;
    while count < 160 {
        count += watcher.next().await.expect("the watch goes on")?.events.len();
        assert_eq!(count % 40, 0, "no revision is split");
    }
    assert_eq!(count, 160);
    Ok(())
}

#[test]
fn large_writes_and_their_events_take_turns_and_succeed_after_the_faults() {
    for seed in sampling::seeds(0..6) {
        let sim = Sim::new("uploads").replicas(3, replica).clients(6, async |env| {
            let db = connect(env).await;
            sleep(millis(env.random(0..4_000))).await;
            let _disturbed = timeout(millis(env.random(0..4_000)), upload(env, &db)).await;
            while !env.faults_over() {
                sleep(millis(20)).await;
            }
            sleep(secs(10)).await;
            upload(env, &db).await.expect("no write is refused on a healthy cluster");
            Ok(())
        });
        sim.run_for(secs(8)).seeds(seed..seed + 1).must_reach("writers wait").run();
    }
}
