//! Singletons, deliveries and heartbeats over long times.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use parking_lot::Mutex;
use quorate::auth::{Access, Permission};
use quorate::recipes::{
    Assignment, Delivery, Heartbeats, Instance, InstanceChange, Queue, RecipeError,
};
use quorate::{Config, Error, MemoryData, Node, TestClock};

use super::{OPENED, RESPONDS, eventually, open, run_until};

fn with_clock() -> (Node, TestClock) {
    let clock = TestClock::new();
    (Node::open(Config::in_memory(&MemoryData::new()).test_clock(&clock)).expect(OPENED), clock)
}

/// Lets time pass until a problem has this text.
fn await_problem(node: &Node, clock: &TestClock, text: &str) {
    eventually(|| {
        clock.advance(Duration::from_secs(10)).wait().expect(RESPONDS);
        node.problems().iter().any(|it| it.to_string().contains(text)).then_some(())
    });
}

#[test]
fn a_singleton_starts_again_after_each_kind_of_end_and_reports_failures() {
    let (node, clock) = with_clock();
    let calls = Arc::new(AtomicU32::new(0));
    let (count, db) = (calls.clone(), node.client());
    let running = node.singleton("feed").run(async move |_| match count.fetch_add(1, SeqCst) {
        0 => Ok(()),
        1 => std::panic::resume_unwind(Box::new("a bug")),
        2..6 => Err("the feed is down".into()),
        _ => db.after(Duration::from_hours(9_000)).await.map_err(|error| error.to_string()),
    });
    let runner = std::thread::spawn(|| running.wait());
    await_problem(&node, &clock, "the feed is down");
    eventually(|| {
        clock.advance(Duration::from_secs(10)).wait().unwrap();
        node.problems().is_empty().then_some(())
    });
    assert_eq!(calls.load(SeqCst), 7);
    node.close().wait().unwrap();
    runner.join().unwrap().unwrap();
}

#[test]
fn a_handler_that_keeps_timing_out_on_a_sound_cluster_is_a_problem() {
    let (node, clock) = with_clock();
    let running = node.singleton("feed").run(async |_| Err::<(), _>(Error::TimedOut));
    let runner = std::thread::spawn(|| running.wait());
    await_problem(&node, &clock, "failures of its handler in a row");
    node.close().wait().unwrap();
    runner.join().unwrap().unwrap();
}

#[test]
fn the_failures_of_a_batch_are_no_attempts_at_its_first_change() {
    let node = open();
    let pause = Duration::from_millis(1);
    let delivery = Delivery::new(&node, "billing", "o/").attempts_max(2).backoff(pause, pause);
    delivery.create().wait().unwrap();
    (10..26).for_each(|number| drop(node.put(format!("o/{number}"), "").wait().unwrap()));
    let may_fail = Arc::new(AtomicBool::new(true));
    let running = delivery.runner().run_batches(async move |changes| {
        let is_refused = changes.iter().any(|change| change.key == "o/11")
            || (changes.len() == 1 && may_fail.swap(false, SeqCst));
        if is_refused { Err("refused") } else { Ok(()) }
    });
    let runner = std::thread::spawn(|| running.wait());
    let failed = eventually(|| delivery.failed().wait().unwrap().into_iter().next());
    assert_eq!(failed.event.kv.key, "o/11");
    node.close().wait().unwrap();
    runner.join().unwrap().unwrap();
}

#[test]
fn a_shard_whose_task_has_ended_is_a_problem() {
    let (node, clock) = with_clock();
    let shards = Assignment::singleton(&node, "feed").join("a").wait().unwrap();
    drop(shards.next().wait().unwrap());
    let _sound = Assignment::singleton(&node, "feed").join("b").wait().unwrap();
    await_problem(&node, &clock, "shards on which no task works: 1");
    let invalid = Assignment::new(&node, "none", 0).runner().run(async |_| Ok::<(), Error>(()));
    assert!(matches!(invalid.wait(), Err(Error::Recipe(RecipeError::InvalidSetting { .. }))));
}

#[test]
fn a_delivery_skips_nothing_and_names_the_change_that_blocks_it() {
    let (node, clock) = with_clock();
    let db = node.namespaced("shop/");
    let delivery = Delivery::new(&db, "billing", "orders/");
    delivery.create().wait().unwrap();
    let put = |number| db.put(format!("orders/{number}"), "").wait().unwrap().header.revision;
    let revisions = [1, 2, 3].map(put);
    let is_down = Arc::new(AtomicBool::new(true));
    let received = Arc::new(Mutex::new(Vec::new()));
    let receiver = (is_down.clone(), received.clone());
    let running = delivery.runner().run(async move |event| {
        if receiver.0.load(SeqCst) || event.kv.key == "orders/2" {
            return Err("refused");
        }
        receiver.1.lock().push(event.revision());
        Ok(())
    });
    let runner = std::thread::spawn(|| running.wait());
    await_problem(&node, &clock, "(see \"shop/orders/1\")");
    clock.advance(Duration::from_mins(20)).wait().unwrap();
    is_down.store(false, SeqCst);
    await_problem(&node, &clock, &format!("revision {} has blocked it", revisions[1]));
    let other = delivery.skip("orders/3", revisions[2]).wait();
    assert!(matches!(other, Err(Error::Recipe(RecipeError::NotNextChange { .. }))));
    let stored = Delivery::stored(&node, "shop/billing").wait().unwrap();
    stored.skip("shop/orders/2", revisions[1]).wait().unwrap();
    await_problem(&node, &clock, "moved aside: 1");
    eventually(|| {
        clock.advance(Duration::from_secs(10)).wait().unwrap();
        (*received.lock() == [revisions[0], revisions[2]]).then_some(())
    });
    assert_eq!(delivery.failed().wait().unwrap()[0].event.kv.key, "orders/2");
    node.close().wait().unwrap();
    runner.join().unwrap().unwrap();
}

#[test]
fn batches_have_the_user_and_the_value_before() {
    let node = open();
    let auth = node.auth();
    auth.add_role("r").wait().unwrap();
    auth.grant("r", Permission::prefix("n/", Access::ReadWrite)).wait().unwrap();
    auth.add_user("till", None).wait().unwrap();
    auth.grant_role("till", "r").wait().unwrap();
    node.put("n/a", "unreadable").wait().unwrap();
    let delivery = Delivery::new(&node, "audit", "n/");
    delivery.create().wait().unwrap();
    node.as_user("till").put("n/a", "1").wait().unwrap();
    node.delete("n/a").wait().unwrap();
    let seen = Mutex::new(Vec::new());
    let running = delivery.runner().run_typed(&node.typed::<u32>("n/"), async |changes| {
        for it in changes {
            let before = it.before().map(Option::<&u32>::copied).ok();
            seen.lock().push((it.user.clone(), before, it.value, it.time.is_some()));
        }
        Ok::<(), Error>(())
    });
    run_until(running, || seen.lock().len() >= 2);
    let expected = [(Some("till".into()), None, Some(1), true), (None, Some(Some(1)), None, true)];
    assert_eq!(seen.lock()[..2], expected);

    let others = node.typed::<u32>("other/");
    let invalid = [
        delivery.runner().run_typed(&others, async |_| Ok::<(), Error>(())).wait(),
        delivery.runner().batch_size(0).run_batches(async |_| Ok::<(), Error>(())).wait(),
    ];
    for result in invalid {
        assert!(matches!(result, Err(Error::Recipe(RecipeError::InvalidSetting { .. }))));
    }
}

#[test]
fn a_close_and_a_drop_wait_for_an_item_that_is_being_put_back() {
    let data = MemoryData::new();
    for round in 0..20 {
        let node = Node::open(Config::in_memory(&data)).unwrap();
        let queue = Queue::new(&node, "mails");
        assert_eq!(queue.count().wait().unwrap(), u64::from(round > 0), "round {round}");
        if round == 0 {
            queue.add("mail").wait().unwrap();
        }
        let mut taking = Box::pin(queue.take());
        for _ in 0..=round % 3 {
            std::thread::sleep(Duration::from_millis(2));
            let context = &mut std::task::Context::from_waker(std::task::Waker::noop());
            if taking.as_mut().poll(context).is_ready() {
                queue.add("mail").wait().unwrap();
                break;
            }
        }
        drop(taking);
        if round % 2 == 0 {
            node.close().wait().unwrap();
        }
    }
}

#[test]
fn an_agent_is_lost_only_when_its_heartbeats_end() {
    let (node, clock) = with_clock();
    let agents = Heartbeats::new(&node, "agents", Duration::from_secs(30));
    let mut changes = agents.watch();
    let [steady, silent] = ["steady", "silent"].map(|name| Instance::new(name, "10.0.0.1"));
    agents.beat(&silent).wait().unwrap();
    assert_eq!(changes.next().unwrap().unwrap(), InstanceChange::Joined(silent.clone()));
    for _ in 0..6 {
        agents.beat(&steady).wait().unwrap();
        clock.advance(Duration::from_secs(10)).wait().unwrap();
    }
    let found = Vec::from_iter(changes.take(2).map(Result::unwrap));
    assert_eq!(found, [InstanceChange::Joined(steady.clone()), InstanceChange::Left(silent)]);
    assert_eq!(
        (agents.list().wait().unwrap(), node.leases().wait().unwrap().leases.len()),
        (vec![steady], 1)
    );
    let invalid = agents.beat(&Instance::new("a/b", "")).wait();
    assert!(matches!(invalid, Err(Error::Recipe(RecipeError::InvalidName { .. }))));
}
