//! The threads of services.

use std::collections::BTreeSet;
use std::future::{pending, poll_fn};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, mpsc};
use std::thread;
use std::time::Instant;

use quorate::Replica;
use quorate::recipes::{self, Session};
use quorate_testkit::{FaultClass, Sim, millis, secs};
use tokio::runtime::{Builder, Handle};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::{assert_found, calm, only};

#[test]
fn the_seed_decides_the_order_of_threads_also_beside_other_seeds() {
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    let notes = seen.clone();
    let sim = calm().seeds(0..8).threads(4).clients(1, async move |_| {
        let order = Mutex::new(Vec::new());
        let race = move || {
            let note = |number| {
                let mut order = order.lock().unwrap();
                thread::sleep(millis(1));
                order.push(number);
            };
            thread::scope(|scope| (0..12).for_each(|it| drop(scope.spawn(move || note(it)))));
            order.into_inner().unwrap()
        };
        let order = spawn_blocking(race).await?;
        Ok(_ = notes.lock().unwrap().insert(order))
    });
    sim.run();
    sim.run();
    assert_eq!(seen.lock().unwrap().len(), 8);
}

#[test]
fn each_way_to_wait_takes_virtual_time() {
    let waits: [fn(); 5] = [
        || thread::sleep(secs(20)),
        || _ = mpsc::channel::<()>().1.recv_timeout(secs(20)),
        || drop(Condvar::new().wait_timeout(Mutex::new(()).lock().unwrap(), secs(20))),
        || Handle::current().block_on(sleep(secs(20))),
        || {
            let runtime = Builder::new_multi_thread().enable_all().build().unwrap();
            runtime.block_on(runtime.spawn(async { sleep(secs(20)).await })).unwrap();
        },
    ];
    let sim = calm().clients(waits.len(), async move |env| {
        let begun = Instant::now();
        spawn_blocking(waits[env.number()]).await?;
        assert_eq!(begun.elapsed().as_secs(), 20);
        Ok(())
    });
    sim.run();
}

/// Returns a function that moves a distant timer to the fifth second, and a future that checks that
/// it fires then.
fn movable_timer() -> (impl Fn() + Send + Sync, impl Future<Output = ()>) {
    let begun = Instant::now();
    let timer = Arc::new(Mutex::new(Box::pin(sleep(secs(100)))));
    let own = timer.clone();
    let runtime = Handle::current();
    let move_timer = move || {
        let _entered = runtime.enter();
        own.lock().unwrap().as_mut().reset((begun + secs(5)).into());
    };
    let fires_in_time = async move {
        poll_fn(|context| timer.lock().unwrap().as_mut().poll(context)).await;
        assert_eq!(begun.elapsed().as_secs(), 5);
    };
    (move_timer, fires_in_time)
}

#[test]
fn a_timer_fires_after_the_thread_that_has_set_it_has_ended() {
    let sim = calm().clients(1, async |_| {
        let (move_timer, fires_in_time) = movable_timer();
        thread::spawn(move || {
            thread::sleep(secs(1));
            move_timer();
        });
        fires_in_time.await;
        Ok(())
    });
    sim.run();
}

#[test]
fn a_timer_fires_while_the_thread_that_has_set_it_waits_for_the_store() {
    let sim = calm().clients(1, async |env| {
        let db = env.connect().await?;
        let holder = Session::start(&db, secs(300)).await?;
        let candidate = Session::start(&db, secs(300)).await?;
        let _guard = recipes::Mutex::new(&holder, "lock").lock().await?;
        let (move_timer, fires_in_time) = movable_timer();
        thread::spawn(move || {
            thread::sleep(secs(1));
            move_timer();
            let _ended = recipes::Mutex::new(&candidate, "lock").lock().wait();
        });
        fires_in_time.await;
        Ok(())
    });
    sim.run();
}

#[test]
fn a_timer_fires_that_a_parser_has_set_on_a_thread_of_the_client() {
    let sim = calm().clients(1, async |env| {
        let db = env.connect().await?;
        let (move_timer, fires_in_time) = movable_timer();
        let parse = move |_: &_| {
            move_timer();
            Ok::<_, String>(())
        };
        let _cache = db.cached_with("config/", parse).await?;
        fires_in_time.await;
        Ok(())
    });
    let sim = sim.clients(1, async |env| {
        sleep(secs(1)).await;
        env.connect().await?.put("config/a", "1").await?;
        Ok(())
    });
    sim.run();
}

#[test]
fn a_task_can_join_a_thread_that_sleeps() {
    let sim = calm().clients(1, async |_| {
        let is_over = Arc::new(AtomicBool::new(false));
        let own = is_over.clone();
        let begun = Instant::now();
        let thread = thread::spawn(move || {
            while !own.load(Ordering::Relaxed) {
                thread::sleep(secs(3))
            }
        });
        sleep(secs(4)).await;
        is_over.store(true, Ordering::Relaxed);
        thread.join().unwrap();
        assert_eq!(begun.elapsed().as_secs(), 6);
        sleep(secs(1)).await;
        assert_eq!(begun.elapsed().as_secs(), 7);
        thread::spawn(|| thread::park_timeout(secs(5))).join().unwrap();
        assert_eq!(begun.elapsed().as_secs(), 12);
        Ok(())
    });
    sim.run();
}

#[test]
fn a_thread_uses_the_store_and_ends_with_its_process() {
    let sim = Sim::new("threads").replicas(3, async |env| {
        let start = move || Replica::start(env.replica_config(), env.replicas());
        let replica = spawn_blocking(start).await??;
        let db = replica.client();
        let own = env.shared(|all: &mut [Arc<()>; 3]| all[env.number()].clone());
        assert_eq!(Arc::strong_count(&own), 2, "a thread has survived");
        thread::spawn(move || {
            loop {
                let _kept = &own;
                let known = env.shared(|highest: &mut i64| *highest);
                if let Ok(count) = db.add("count", 1).wait() {
                    assert!(count > known, "the counter went back");
                    env.shared(|highest: &mut i64| *highest = count.max(*highest));
                    tracing::info!("counted {count}");
                }
                thread::sleep(millis(500));
            }
        });
        // This one never ends.
        thread::spawn(|| {
            loop {
                thread::park()
            }
        });
        pending().await
    });
    sim.faults(only(FaultClass::Crashes))
        .run_for(secs(5))
        .seeds(0..4)
        .must_reach("counted 20")
        .run();
}

#[test]
fn a_panic_of_a_thread_is_reported_with_its_location() {
    let sim = calm().workers(1, async |_| Ok(_ = spawn_blocking(|| panic!("ouch")).await));
    assert_found(sim, "service-panic", &format!("worker-0 panics: ouch\nat {}", file!()));
}

#[test]
fn a_pool_that_two_processes_share_is_refused() {
    let sim = calm().clients(2, async |env| {
        let pool = env.shared(|pool: &mut Option<mpsc::Sender<()>>| {
            let (sender, tasks) = mpsc::channel();
            thread::spawn(move || tasks.iter().count());
            pool.get_or_insert(sender).clone()
        });
        sleep(secs(2 - env.number() as u64)).await;
        Ok(pool.send(())?)
    });
    assert_found(sim, "not-simulated", "client-1 wakes a thread of another process");
}

struct Farewell(mpsc::Sender<()>);

impl Drop for Farewell {
    fn drop(&mut self) {
        self.0.send(()).expect("the main task never ends");
    }
}

#[test]
fn a_destructor_that_panics_after_a_crash_has_no_effect() {
    let sim = calm().faults(only(FaultClass::CrashesOfAll)).workers(1, async |_| {
        let (sender, _receiver) = mpsc::channel();
        thread::spawn(move || {
            let _farewell = Farewell(sender);
            loop {
                thread::sleep(secs(1));
            }
        });
        pending().await
    });
    sim.run();
}
