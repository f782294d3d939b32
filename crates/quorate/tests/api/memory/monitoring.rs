//! Monitoring: metrics, notifications, health and logs.

use std::io;
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use quorate::api::AlarmType;
use quorate::error::StopCause;
use quorate::hub::Hub;
use quorate::monitoring::{Problem, Progress, SnapshotProgress};
use quorate::{ByteSize, Cluster, Config, MemoryData, Node};

use crate::memory::{attempts, eventually, with_operator};

/// Everything that was logged in this process.
static EVENTS: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct LogWriter;

impl io::Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        EVENTS.lock().expect("no writer panics").extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Collects logs from now on, of all members of the process.
fn listen() {
    static LISTENS: OnceLock<()> = OnceLock::new();
    LISTENS.get_or_init(|| {
        let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG);
        subscriber.with_ansi(false).with_writer(|| LogWriter).init()
    });
}

/// Returns the log lines of a member that contain `what`.
fn log_lines(node: &Node, what: &str) -> Vec<String> {
    quorate_transport::events::flush(Duration::from_secs(60));
    let events = String::from_utf8_lossy(&EVENTS.lock().expect("no writer panics")).into_owned();
    let member = format!("member={}", node.member_id());
    let is_meant = |line: &&str| line.contains(&member) && line.contains(what);
    events.lines().filter(is_meant).map(str::to_owned).collect()
}

fn three(token: &str) -> Vec<Node> {
    let hub = Hub::new();
    let names = ["a", "b", "c"];
    let cluster = Cluster::of_names(token, names);
    let open = |name: &str| {
        let config = Config::in_memory(&MemoryData::new()).named(name).cluster(cluster.clone());
        let config = config
            .in_process(&hub)
            .heartbeat_interval(Duration::from_millis(20))
            .election_timeout(Duration::from_millis(200));
        Node::open(config).expect("it opens")
    };
    names.into_iter().map(open).collect()
}

#[test]
fn lost_leader_is_logged_with_the_cause() {
    listen();
    let mut nodes = three("lost-leader");
    // Two members can elect and write before the third one has heard of them.
    for node in &nodes {
        node.put("k", "v").wait().expect("a majority answers");
    }
    let first = nodes[0].leader_changes().find_map(|leader| leader.member).expect("it runs");
    let slot = nodes.iter().position(|node| node.member_id() == first).expect("it is one of them");
    let leader = nodes.remove(slot);
    let mut changes = nodes[0].leader_changes();
    assert_eq!(changes.find_map(|now| now.member), Some(first));
    leader.kill();
    let next = changes.find_map(|leader| leader.member.filter(|next| *next != first));
    let next = next.expect("the others go on");
    let next = nodes.iter().find(|node| node.member_id() == next).expect("it is one of them");
    next.put("k", "w").wait().expect("two of three are left");
    let roles = log_lines(next, "role or leader changed");
    for (role, cause) in [
        ("Candidate", "it received nothing from a leader for an election timeout"),
        ("Leader", "a quorum voted for it"),
    ] {
        let is_reported = |line: &String| line.contains(role) && line.contains(cause);
        assert!(roles.iter().any(is_reported), "{role} because {cause} in {roles:#?}");
    }
    assert!(!log_lines(next, "raft: ").is_empty());
}

#[test]
fn stop_of_a_member_completes_its_notifications() {
    let node = Node::open(Config::in_memory(&MemoryData::new())).expect("it opens");
    let ended = node.on_stop();
    let mut changes = node.leader_changes();
    assert!(changes.next().is_some());
    let waits = std::thread::spawn(move || changes.count());
    assert!(node.on_stop().wait_timeout(Duration::from_millis(20)).is_none());
    node.close().wait().expect("it closes");
    assert!(matches!(ended.wait(), Ok(StopCause::Closed)));
    assert!(waits.join().is_ok(), "the changes end");
}

#[test]
fn alarm_changes_are_notified_and_reported_as_problems() {
    let node = Node::open(with_operator()).expect("it opens");
    let mut changes = node.alarm_changes();
    assert_eq!(changes.next(), Some(vec![]));
    let raise = || node.raise_alarm(node.member_id(), AlarmType::NoSpace).wait().expect("raised");
    let raised = raise().alarms;
    raise();
    assert_eq!(changes.next().as_ref(), Some(&raised));
    let problems = node.problems();
    assert!(matches!(problems[..], [Problem::Alarm(alarm)] if alarm == raised[0]));
    let text = problems[0].to_string();
    assert!(text.contains("has no space left; writes are rejected; delete keys with"), "{text}");
    node.clear_alarm(node.member_id(), AlarmType::NoSpace).wait().expect("cleared");
    assert_eq!(changes.next(), Some(vec![]));
    assert!(node.problems().is_empty());
}

#[test]
fn metrics_count_the_work_and_are_rendered_for_prometheus() {
    let nodes = three("numbers");
    for number in 0..20 {
        nodes[0].put(format!("k{number}"), vec![0; 1_000]).wait().expect("a majority answers");
    }
    nodes[0].get("k1").wait().expect("a majority answers");
    let watch = nodes[0].watch(quorate::Watch::key("k1")).wait().expect("it is allowed");
    let metrics = nodes[0].metrics();
    // The member has made two reads of its own at its start.
    assert_eq!((metrics.successes("Put"), metrics.successes("read")), (20, 2 + 1));
    // The member's own commands count, too: its publication, and time marks if it leads.
    let own = metrics.work.successes.iter().filter(|(kind, _)| !["Put", "read"].contains(kind));
    let own: u64 = own.map(|(_, count)| count).sum();
    assert_eq!(metrics.work.commands.count(), 20 + own);
    assert!(metrics.work.log_written.bytes() > 20_000 && metrics.work.log_syncs.count() > 0);
    assert!(metrics.status.consensus.as_ref().is_ok_and(|it| it.log_size.bytes() > 20_000));
    let leader = eventually(|| nodes.iter().find(|node| node.metrics().status.is_leader()));
    // Heartbeats are acknowledged with a delay.
    let is_known = || {
        let peers = leader.metrics().work.peers;
        peers.iter().filter(|it| it.sent.bytes() > 20_000 && it.round_trips.count > 0).count() == 2
    };
    let mut soon = attempts().map(|()| leader.sleep(Duration::from_millis(20)));
    assert!(soon.any(|()| is_known()), "{:?}", leader.metrics().work);
    let text = metrics.render_prometheus();
    for line in [
        "etcd_server_has_leader 1",
        "etcd_mvcc_put_total 20",
        "etcd_debugging_mvcc_current_revision 21",
        "etcd_debugging_mvcc_watcher_total 1",
        &format!("quorate_command_duration_seconds_count {}", 20 + own),
        &format!("quorate_command_duration_seconds_bucket{{le=\"+Inf\"}} {}", 20 + own),
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
    }
    drop(watch);
    // Each metric is described once, followed by all its lines.
    let names = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let mut names: Vec<&str> = names.filter_map(|line| line.split(' ').next()).collect();
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), count);
}

#[test]
fn slow_requests_are_logged_with_their_phases() {
    listen();
    let config = Config::in_memory(&MemoryData::new())
        .cluster(Cluster::of_names("slow", ["default"]))
        .request_timeout(Duration::from_mins(2))
        .slow_request(Duration::from_millis(1));
    let begun = Instant::now();
    let node = Node::open(config).expect("it opens");
    let secret = "nobody may see this value";
    let _span = tracing::info_span!("checkout").entered();
    let is_put = |line: &String| {
        ["checkout", "what=\"Put\"", "applying="].iter().all(|it| line.contains(it))
    };
    for () in attempts() {
        let _puts: Vec<_> =
            (0..5_000).map(|number| node.put(format!("k{number}"), vec![b'x'; 10_000])).collect();
        node.put("k", secret).wait().expect("it is answered");
        if log_lines(&node, "slow request").iter().any(is_put) {
            break;
        }
        // A request of the member itself was slow first, and only one a second is logged.
        node.sleep(Duration::from_secs(1));
    }
    let slow = log_lines(&node, "slow request");
    assert!(slow.iter().any(is_put), "{slow:#?}");
    assert!(slow.len() as u64 <= 5.max(begun.elapsed().as_secs() + 1), "{slow:#?}");
    assert!(log_lines(&node, secret).is_empty());
}

/// Prometheus rejects a whole page because of one duplicate line.
#[test]
fn prometheus_page_has_no_duplicate_lines() {
    let node = Node::open(Config::in_memory(&MemoryData::new())).expect("it opens");
    let mut metrics = node.metrics();
    let peer = node.member_id();
    let done = ByteSize::new(7);
    metrics.work.snapshots = [true, false]
        .map(|is_outgoing| SnapshotProgress {
            peer,
            is_outgoing,
            done,
            size_max: None,
            resumptions: 1,
        })
        .to_vec();
    let text = metrics.render_prometheus();
    let mut series: Vec<&str> =
        text.lines().filter_map(|line| Some(line.rsplit_once(' ')?.0)).collect();
    assert_eq!(series.iter().filter(|name| name.starts_with("quorate_snapshot_")).count(), 4);
    let all = series.len();
    series.sort_unstable();
    series.dedup();
    assert_eq!(series.len(), all, "{text}");
}

#[test]
fn long_running_work_reports_its_progress() {
    let config = Config::in_memory(&MemoryData::new()).hash_check_interval(Duration::from_secs(1));
    let node = Node::open(config.request_timeout(Duration::from_mins(2))).expect("it opens");
    let mut collects = false;
    let mut hashes = false;
    // The work may begin and end while this thread does not run. Then there is new work.
    for () in attempts() {
        let puts: Vec<_> =
            (0..40_000).map(|number| node.put(format!("k{}", number % 100), "v")).collect();
        puts.into_iter().for_each(|put| drop(put.wait().expect("it runs")));
        let newest = node.status().wait().expect("it runs").revision;
        node.compact(newest).wait().expect("it runs");
        for _ in 0..5_000 {
            for progress in node.status().wait().expect("it runs").progress {
                let (done, target) = match progress {
                    Progress::Collecting { collected, target } => (collected, target),
                    // This check began during the puts.
                    Progress::Hashing { hashed, target } if hashed <= target && target < newest => {
                        continue;
                    }
                    Progress::Hashing { hashed, target } => (hashed, target),
                    _ => continue,
                };
                assert!(done <= target && target == newest, "{progress:?}");
                collects |= matches!(progress, Progress::Collecting { .. });
                hashes |= matches!(progress, Progress::Hashing { .. });
            }
            if collects && hashes {
                return;
            }
            node.sleep(Duration::from_millis(1));
        }
    }
    panic!("sweeping was told: {collects}, hashing: {hashes}");
}

#[test]
fn every_member_learns_the_resources_of_all_also_from_a_new_leader() {
    let (_hub, nodes) = crate::memory::open_three();
    let knows_all = |node: &Node, count: usize, size: ByteSize| {
        let applied = node.status().wait().unwrap().consensus.unwrap().applied.index;
        let all = eventually(|| {
            let mut all = node.operator().resources();
            all.retain(|used| used.disk > size && used.applied >= applied);
            let measured = all.iter().filter(|used| used.round_trip.is_some()).count();
            (all.len() == count && measured == count - 1).then_some(all)
        });
        assert!(all.iter().all(|used| used.memory.is_some() == cfg!(target_os = "linux")));
    };
    eventually(|| nodes[0].put("large", vec![1; 100_000]).wait().ok());
    nodes.iter().for_each(|node| knows_all(node, 3, ByteSize::new(100_000)));

    let mut nodes = Vec::from(nodes);
    let leads = |node: &Node| node.status().wait().unwrap().is_leader();
    nodes.remove(eventually(|| nodes.iter().position(leads))).kill();
    eventually(|| nodes[0].put("larger", vec![1; 1_000_000]).wait().ok());
    nodes.iter().for_each(|node| knows_all(node, 2, ByteSize::new(1_000_000)));
}
