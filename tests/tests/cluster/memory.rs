//! Tests of the memory budget with the checkpoint engine.

use std::assert_matches;
use std::task::Waker;
use std::time::Duration;

use quorate::error::KvError;
use quorate::monitoring::Problem;
use quorate::settings::Engine;
use quorate::{
    ByteSize, Client, ClientCredentials, Config, Connector, Error, Node, Range, Replica, Replicas,
    Security, put,
};
use tempfile::TempDir;

use super::group::wait_for;

const BUDGET: ByteSize = ByteSize::mib(32);

fn config(folder: &TempDir) -> Config {
    Config::new(folder.path()).engine(Engine::Checkpoint).request_timeout(Duration::from_mins(2))
}

fn start(config: Config) -> Replica {
    let replicas = Replicas::list([format!("127.0.0.1:{}", crate::ports::free_port())]).voters(1);
    let replica = Replica::start(config.over_tcp(Security::Insecure), replicas).expect("it starts");
    replica.on_ready().wait().expect("it becomes ready");
    replica
}

fn put_hundred(db: &Client) -> Result<(), Error> {
    let txn = (0..100).fold(db.txn(), |txn, key| txn.then(put(format!("k/{key}"), "short")));
    txn.commit().wait().map(drop)
}

fn is_short(problems: &[Problem]) -> bool {
    problems.iter().any(|it| matches!(it, Problem::MemoryShort { .. }))
}

#[test]
fn the_default_history_counts_the_memory_of_its_versions_and_a_stated_one_stays_if_it_fits() {
    for is_stated in [false, true] {
        let folder = TempDir::new().unwrap();
        let mut config = config(&folder).memory(BUDGET);
        if is_stated {
            config = config.keep_history(Duration::from_hours(1), ByteSize::mib(4));
        }
        let replica = start(config);
        (0..400).for_each(|_| put_hundred(&replica.client()).unwrap());
        let store = || replica.operator().unwrap().metrics().store.unwrap();
        match is_stated {
            true => assert!(store().size > ByteSize::mib(8) && store().compact_revision < 0),
            false => wait_for("a compaction", || (store().size < ByteSize::mib(8)).then_some(())),
        }
    }
}

#[test]
fn a_problem_precedes_the_refusal_and_a_deletion_ends_both() {
    let folder = TempDir::new().unwrap();
    let replica = start(config(&folder).memory(BUDGET));
    let db = replica.operator().unwrap();
    let mut was_warned = false;
    let refusal = (0..400).find_map(|key| {
        let result = db.put(format!("k/{key}"), vec![0; 50_000]).wait();
        was_warned |= result.is_ok() && is_short(&db.problems());
        result.err()
    });
    assert!(was_warned && matches!(refusal, Some(Error::Refused(KvError::NoSpace))), "{refusal:?}");
    db.delete_prefix("k/").wait().unwrap();
    wait_for("room", || db.put("k", "v").wait().ok());
    wait_for("no problem", || db.problems().is_empty().then_some(()));
}

#[test]
fn data_beyond_the_budget_open_and_are_served() {
    let folder = TempDir::new().unwrap();
    let node = Node::open(config(&folder)).unwrap();
    (0..20).for_each(|key| drop(node.put(format!("k/{key}"), vec![0; 1 << 20]).wait().unwrap()));
    node.close().wait().unwrap();
    let node = Node::open(config(&folder).memory(BUDGET)).unwrap();
    assert_eq!(node.list(Range::all()).wait().unwrap().len(), 20);
    assert!(is_short(&node.problems()));
    node.close().wait().unwrap();
    let node = Node::open(config(&folder).memory(BUDGET).space_quota(ByteSize::gib(1))).unwrap();
    node.put("a stated quota", "wins").wait().unwrap();
    node.close().wait().unwrap();
    let of_program = config(&folder).space_quota(ByteSize::gib(2)).quota_as_default(true);
    assert_eq!(Node::open(of_program.memory(BUDGET)).unwrap().metrics().space_quota, 16 << 20);
}

#[test]
fn a_worker_refuses_writes_beyond_its_memory() {
    let folder = TempDir::new().unwrap();
    let replica = start(config(&folder));
    let operator = replica.operator().unwrap();
    let address = operator.members().wait().unwrap().members.remove(0).peer_urls;
    let connector = Connector::new(address, ClientCredentials::insecure()).memory(ByteSize::mib(1));
    let db = connector.timeout(Duration::from_mins(2)).connect().wait().unwrap();
    let mut other = quorate::gateway::GatewayHost::from(&replica).request_account();
    assert!(other.poll_turn(1 << 30, Waker::noop()).is_ready());
    let first = db.put("k", vec![0; 1 << 20]);
    assert!(matches!(db.put("k", "v").wait(), Err(Error::Overloaded)));
    drop(other);
    first.wait().unwrap();
}

#[test]
fn a_member_without_callers_stops_the_writes_that_would_fill_its_memory() {
    let folders = [(); 2].map(|()| TempDir::new().unwrap());
    let addresses = [(); 2].map(|()| format!("127.0.0.1:{}", crate::ports::free_port()));
    let [large, small] = [(0, ByteSize::gib(1)), (1, BUDGET)].map(|(index, budget)| {
        let config = config(&folders[index]).memory(budget).over_tcp(Security::Insecure);
        Replica::start(config.at(&addresses[index]), Replicas::list(addresses.clone()).voters(2))
            .unwrap()
    });
    small.on_ready().wait().unwrap();
    let db = wait_for("a member", || large.operator());
    let refusal = (1..12_000).find_map(|count| {
        db.after(Duration::from_millis(10)).wait().unwrap();
        db.put(format!("k/{count}"), vec![0; if count < 10 { 1 << 20 } else { 1_000 }]).wait().err()
    });
    assert_matches!(refusal, Some(Error::Refused(KvError::NoSpace)));
    db.delete_prefix("k/").wait().unwrap();
    wait_for("room", || db.put("k", "v").wait().ok());
}

#[test]
fn a_restart_applies_its_log_in_short_runs() {
    let folder = TempDir::new().unwrap();
    let node = Node::open(config(&folder).memory(ByteSize::gib(1))).unwrap();
    (0..12).for_each(|_| drop(node.put("k", vec![0; 300_000]).wait().unwrap()));
    node.kill();
    let node = Node::open(config(&folder).memory(BUDGET)).unwrap();
    assert_eq!(node.get("k").wait().unwrap().unwrap().version, 12);
    assert!(node.metrics().work.applies.count() >= 12);
}

#[test]
fn a_stated_history_gives_way_and_says_so_unless_that_is_switched_off() {
    for gives_way in [true, false] {
        let folder = TempDir::new().unwrap();
        let day = Duration::from_hours(24);
        let mut config = config(&folder).memory(BUDGET).keep_history(day, ByteSize::mib(256));
        if !gives_way {
            config = config.compact_when_full(false);
        }
        let replica = start(config);
        let db = replica.operator().unwrap();
        let write = || db.put("k", vec![0; 500_000]).wait();
        if gives_way {
            (0..100).for_each(|_| drop(wait_for("room", || write().ok())));
            assert!(db.problems().iter().any(|it| matches!(it, Problem::HistoryShortened { .. })));
        } else {
            assert!((0..100).any(|_| write().is_err()));
            let store = db.metrics().store.unwrap();
            assert!(store.compact_revision < 0);
            db.compact(store.revision).wait().unwrap();
            wait_for("room", || write().ok());
        }
    }
}

#[test]
fn an_alarm_ends_with_a_little_room_unless_a_node_leaves_it_to_an_operator() {
    let fill_and_free_a_tenth = |db: &Client| {
        let write = |key: usize| db.put(format!("k/{}/{key}", key % 10), vec![0; 50_000]).wait();
        assert!((0..1_000).any(|key| write(key).is_err()));
        wait_for("the alarm", || db.alarms().wait().unwrap().alarms.pop());
        db.delete_prefix("k/0/").wait().unwrap().header.revision
    };
    let folder = TempDir::new().unwrap();
    let replica = start(config(&folder).memory(BUDGET));
    fill_and_free_a_tenth(&replica.client());
    wait_for("room", || replica.client().put("k", vec![0; 50_000]).wait().ok());

    let folder = TempDir::new().unwrap();
    let node = Node::open(config(&folder).memory(BUDGET)).unwrap();
    fill_and_free_a_tenth(&node);
    wait_for("room", || node.put("k", vec![0; 50_000]).wait().ok());

    let folder = TempDir::new().unwrap();
    let node = Node::open(config(&folder).memory(BUDGET).compact_when_full(false)).unwrap();
    node.compact(fill_and_free_a_tenth(&node)).wait().unwrap();
    wait_for("room", || (node.metrics().store?.size < ByteSize::mib(15)).then_some(()));
    node.after(Duration::from_secs(1)).wait().unwrap();
    assert!(matches!(node.put("k", "v").wait(), Err(Error::Refused(KvError::NoSpace))));
}

#[test]
fn a_replica_whose_deletions_alone_exceed_its_room_takes_writes_again() {
    let folder = TempDir::new().unwrap();
    let address = format!("127.0.0.1:{}", crate::ports::free_port());
    let start = |config: Config| {
        let replicas = Replicas::list([address.clone()]).voters(1);
        let replica = Replica::start(config.over_tcp(Security::Insecure), replicas).unwrap();
        replica.on_ready().wait().unwrap();
        replica
    };
    let replica = start(config(&folder));
    (0..3_000).for_each(|key| drop(replica.client().put(format!("{key:0500}"), "")));
    replica.client().put("last", "").wait().unwrap();
    replica.shutdown().wait().unwrap();
    let replica = start(config(&folder).space_quota(ByteSize::mib(1)));
    let db = replica.client();
    assert!(db.put("k", "v").wait().is_err());
    assert_eq!(db.delete_prefix("0").wait().unwrap().deleted, 3_000);
    wait_for("room", || db.put("k", "v").wait().ok());
    let size = || replica.operator().unwrap().metrics().store.unwrap().size;
    wait_for("the deletions to go", || (size() < ByteSize::mib(1)).then_some(()));
}

#[test]
fn a_current_value_is_in_memory_once_also_after_a_restart() {
    let folder = TempDir::new().unwrap();
    let node = Node::open(config(&folder)).unwrap();
    let size_kb = |node: &Node| node.metrics().store.unwrap().size.bytes() / 100_000 * 100;
    let value = |number: u8| vec![number; 100_000];
    (0..10).for_each(|key| drop(node.put(format!("k/{key}"), value(key)).wait().unwrap()));
    assert_eq!(size_kb(&node), 1_000);
    let revision = node.put("k/0", value(99)).wait().unwrap().header.revision;
    assert_eq!(size_kb(&node), 1_100);
    node.close().wait().unwrap();
    let node = Node::open(config(&folder)).unwrap();
    assert_eq!(size_kb(&node), 1_100);
    for (at, number) in [(revision - 1, 0), (revision, 99)] {
        assert_eq!(
            node.list(Range::key("k/0").revision(at)).wait().unwrap()[0].value,
            value(number)
        );
    }
}
