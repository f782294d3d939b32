//! Shutdown of members, and its effect on pending calls.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate::backend::{ResponsePromise, Runtime, TaskHandle, TaskKind, Unique};
use quorate::error::StopCause;
use quorate::recipes::{Instance, LiveConfig, ServiceRegistry, Session};
use quorate::{Client, Config, Error, Instant, MemberId, MemoryData, Node, Pending, Range, Watch};
use quorate_kv_api::Response;
use quorate_runtime::executor::TaskFuture;

use crate::memory::{attempts, eventually, open, open_three, open_three_with};

#[test]
fn timers_end_with_their_member() {
    for _ in 0..50 {
        let node = open();
        std::thread::scope(|scope| {
            for _ in 0..8 {
                let client = node.client();
                scope
                    .spawn(move || while client.after(Duration::from_micros(20)).wait().is_ok() {});
            }
            drop(node);
        });
    }
}

#[test]
fn maximum_durations_are_valid_timeouts() {
    let node = open();
    let client = node.with_timeout(Duration::MAX);
    let mut put = client.put("k", "v");
    assert!(put.wait_timeout(Duration::MAX).unwrap().is_ok());
    let revision = client.range(Range::key("k").local().at_least(2));
    assert_eq!({ revision }.wait_timeout(Duration::MAX).unwrap().unwrap().count, 1);
    assert!(client.status().wait_timeout(Duration::MAX).unwrap().is_ok());
    let mut later = client.after(Duration::MAX);
    assert!(later.wait_timeout(Duration::ZERO).is_none());
    let mut watcher = client.watch(Watch::key("k").from_revision(2)).wait().unwrap();
    assert_eq!(watcher.next_timeout(Duration::MAX).unwrap().unwrap().events.len(), 1);
    let lost = client.lease(Duration::from_secs(9_000_000_000)).wait().unwrap().keep().lost();
    assert!({ lost }.wait_timeout(Duration::MAX).unwrap().is_ok());
    let waits = std::thread::spawn(move || later.wait_timeout(Duration::MAX));
    node.close().wait().unwrap();
    assert!(matches!(waits.join().unwrap(), Some(Err(Error::Stopped(_)))));
}

#[test]
fn data_can_be_reopened_after_close() {
    let data = MemoryData::new();
    for round in 0..20 {
        let node = Node::open(Config::in_memory(&data)).expect("the last one has ended");
        node.put("round", format!("{round}")).wait().unwrap();
        let client = node.client();
        match round % 3 {
            0 => pollster::block_on(node.close()).unwrap(),
            1 => node.kill(),
            _ => drop(node),
        }
        let status = client.status().wait().unwrap();
        assert!(matches!(status.consensus, Err(StopCause::Closed)), "{status:?}");
    }
}

#[test]
fn shutdown_continues_when_its_handle_is_dropped() {
    let data = MemoryData::new();
    let node = Node::open(Config::in_memory(&data)).unwrap();
    let client = node.client();
    let watcher = client.watch(Watch::all()).wait().unwrap();
    drop(node.close());
    assert!(watcher.into_iter().all(|response| matches!(response, Err(Error::Stopped(_)))));
    assert!(attempts().any(|()| Node::open(Config::in_memory(&data)).is_ok()));
}

fn leader(nodes: &[Node; 3]) -> usize {
    // For a member that knows no leader yet, the first one would end a transfer.
    for node in nodes {
        node.put("k", "v").wait().expect("a majority answers");
    }
    let leads = |node: &Node| node.status().wait().is_ok_and(|status| status.is_leader());
    loop {
        if let Some(leader) = nodes.iter().position(leads) {
            return leader;
        }
    }
}

#[test]
fn leadership_is_transferred() {
    let (hub, nodes) = open_three();
    let from = leader(&nodes);
    let to = nodes[(from + 1) % 3].member_id();
    // A follower forwards the request.
    let moved = nodes[(from + 2) % 3].transfer_leader(to);
    assert_eq!(pollster::block_on(moved).unwrap(), to);
    assert_eq!(nodes[(from + 2) % 3].transfer_leader(to).wait().unwrap(), to, "it leads already");
    let unknown = MemberId::new(7);
    let error = nodes[0].transfer_leader(unknown).wait().unwrap_err();
    assert!(matches!(error, Error::NoSuchMember { member } if member == unknown), "{error}");
    let away = nodes[from].member_id();
    hub.isolate(away);
    let error = nodes[(from + 1) % 3].transfer_leader(away).wait().unwrap_err();
    assert!(matches!(error, Error::NotTransferred { to } if to == away), "{error}");
}

#[test]
fn leader_transfers_leadership_before_it_closes() {
    // This is also the time that the transfer may take.
    let (_hub, nodes) = open_three_with(Duration::from_secs(2));
    let from = leader(&nodes);
    let mut nodes = Vec::from(nodes);
    let id = nodes[from].member_id();
    nodes.remove(from).close().wait().unwrap();
    // A successor leads already, but the third member may not have heard of that yet.
    let statuses = Vec::from_iter(nodes.iter().map(|node| node.status().wait().unwrap()));
    let leaders = Vec::from_iter(statuses.iter().map(|status| status.leader()));
    assert!(statuses.iter().any(|status| status.is_leader()), "{id} has left {leaders:?}");
}

/// A runtime that counts the tasks of a member.
struct TaskCounter {
    member: Arc<dyn Runtime>,
    /// Each task and timer has a clone.
    tasks: Arc<()>,
}

impl Runtime for TaskCounter {
    fn now(&self) -> Instant {
        self.member.now()
    }

    fn sleep(&self, duration: Duration) {
        self.member.sleep(duration);
    }

    fn spawn(&self, kind: TaskKind, task: TaskFuture) -> TaskHandle {
        let counted = self.tasks.clone();
        self.member.spawn(kind, Box::pin(async { drop((counted, task.await)) }))
    }

    fn timer(self: Arc<Self>, at: Instant) -> Pending<()> {
        let counted = self.tasks.clone();
        let timer = self.member.clone().timer(at);
        Pending::steps(self, async { (counted, timer.await).1 })
    }

    fn wait(
        &self,
        until: Option<Instant>,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> bool {
        self.member.wait(until, poll)
    }

    fn wake(&self, waker: std::task::Waker) {
        self.member.wake(waker);
    }

    fn unique(&self) -> Unique {
        self.member.unique()
    }

    fn promise(&self) -> (ResponsePromise, Pending<Response>) {
        self.member.promise()
    }
}

#[test]
fn dropped_handles_leave_no_tasks() {
    let node = open();
    let tasks = Arc::new(());
    let count = || Arc::strong_count(&tasks) - 2;
    let runtime = TaskCounter { member: node.runtime(), tasks: tasks.clone() };
    let client = Client::over(node.backend().clone(), Arc::new(runtime), Duration::from_secs(5));
    let lease = client.lease(Duration::from_secs(1_000_000)).wait().unwrap();
    let config = LiveConfig::from_text(&client, "k", 1).wait().unwrap();
    let keeper = lease.keep();
    let kept: Vec<_> = (0..1_000).map(|_| client.after(Duration::from_hours(1))).collect();
    let cached = client.cached("p/").wait().unwrap();
    assert!(count() >= 1_004);
    drop((kept, keeper, config, cached));
    // A task that is running now is dropped right after its step.
    while count() > 0 {
        std::thread::yield_now();
    }
}

#[test]
fn a_watch_can_be_awaited_and_ends_with_its_member() {
    let node = open();
    let client = node.client();
    let mut watcher = node.watch(Watch::all()).wait().unwrap();
    let waiting = std::thread::spawn(move || {
        let first = watcher.next().unwrap();
        (first.map(|response| response.events.len()), watcher.next())
    });
    node.put("k", "v").wait().unwrap();
    // The thread may or may not wait already; in either case, closing the member ends the wait.
    node.close().wait().unwrap();
    let (first, second) = waiting.join().unwrap();
    match (first, second) {
        (Ok(1), Some(Err(Error::Stopped(_)))) | (Err(Error::Stopped(_)), None) => {}
        other => panic!("{other:?}"),
    }
    assert!(matches!(client.leases().wait(), Err(Error::Stopped(_))));
}

#[test]
fn a_watch_of_services_ends_with_its_member() {
    let node = open();
    let mut changes = ServiceRegistry::new("s").watch(&node, "web").unwrap();
    let session = Session::start(&node, Duration::from_secs(10)).wait().unwrap();
    let first = ServiceRegistry::new("s").register(&session, "web", &Instance::new("a", "1"));
    let first = first.wait().unwrap();
    drop(session);
    changes.next().unwrap().unwrap();
    node.close().wait().unwrap();
    assert!(matches!(changes.next(), Some(Err(Error::Stopped(_)))));
    assert!(changes.next().is_none());
    assert!(first.is_lost());
}

#[test]
fn waiting_for_a_setting_ends_with_the_member() {
    let node = open();
    let config = LiveConfig::from_text(&node, "size", 7_u32).wait().unwrap();
    let waiting = std::thread::spawn({
        let config = config.clone();
        move || config.changed(i64::MAX).wait()
    });
    node.close().wait().unwrap();
    assert!(matches!(waiting.join().unwrap(), Err(Error::Stopped(_))));
    assert!(matches!(config.changed(i64::MAX).wait(), Err(Error::Stopped(_))));
    assert!(matches!(config.get(), Err(Error::Stopped(_))));
}

#[test]
fn a_cache_reports_the_end_of_its_member() {
    let node = open();
    let cached = node.cached("p/").wait().unwrap();
    node.close().wait().unwrap();
    assert!(matches!(eventually(|| cached.failure()), Error::Stopped(_)));
}

#[test]
fn a_transaction_reports_the_end_of_its_member() {
    let node = open();
    let client = node.client();
    node.close().wait().unwrap();
    let result = client.transact(async |tx| tx.read("k").await).wait();
    assert!(matches!(result, Err(Error::Stopped(_))));
}

#[test]
fn workers_schedules_and_shards_end_with_their_member() {
    use quorate::recipes::{Assignment, Jobs, Schedule};
    let node = crate::memory::open();
    let worker = Jobs::new(&node, "jobs").runner().run(async |_| Ok::<(), Error>(()));
    let hourly = Schedule::every(&node, "task", Duration::from_hours(1));
    let task = hourly.runner().run(async |_| Ok::<(), Error>(()));
    let threads = [std::thread::spawn(|| worker.wait()), std::thread::spawn(|| task.wait())];
    let shards = Assignment::singleton(&node, "one").join("").wait().unwrap();
    let shard = shards.next().wait().unwrap().unwrap();
    node.close().wait().unwrap();
    shard.revoked().wait().unwrap();
    assert!(shards.next().wait().unwrap().is_none());
    threads.into_iter().for_each(|thread| thread.join().unwrap().expect("a close is orderly"));
}
