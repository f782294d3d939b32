//! Metrics of a member.

mod connections;
pub(crate) mod histograms;
pub(crate) mod margins;
mod prefixes;
mod samples;

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_client::monitoring::ProblemKind;
use quorate_kv_api::{Response, Usage, ViewQuery};
use quorate_mvcc::StoreMetrics;
use quorate_raft_node::driver::DriverMetrics;
use quorate_runtime::threads::is_simulated;
use quorate_storage::Repair;
use quorate_transport::tcp::TcpStats;
use quorate_types::ByteSize;

use crate::client::base::status::Status;
use crate::client::base::work_report::WorkReport;
use crate::data::descriptors;
use crate::member::Member;
use crate::member::monitoring::problems::Problem;
use crate::member::node::Node;

/// The metrics of a member at one moment. All counts start at zero when the member is opened.
///
/// ```
/// let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
/// node.put("k", "v").wait()?;
/// let metrics = node.metrics();
/// assert_eq!(metrics.successes("Put"), 1);
/// assert!(metrics.render_prometheus().contains("etcd_mvcc_put_total 1\n"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Metrics {
    /// Its status in the cluster.
    pub status: Status,
    /// The work of its threads.
    pub work: DriverMetrics,
    /// Statistics of its TCP connections; `None` without TCP.
    pub connections: Option<TcpStats>,
    /// The content of its store; `None` once it is closed.
    pub store: Option<StoreMetrics>,
    /// The number of running watches.
    pub watches: u32,
    /// The space quota in bytes; 0 if there is none.
    pub space_quota: u64,
    /// The number of open file descriptors of the process; `None` if the system does not report it.
    pub descriptors_used: Option<u64>,
    /// The maximum number of open file descriptors; `None` if there is no limit.
    pub descriptors_limit: Option<u64>,
    /// The usage of the [prefixes with limits](crate::Client::set_limits), in order.
    pub prefixes: Vec<Usage>,
    /// The number of repairs of damaged files.
    pub repairs_count: u64,
    /// The last 16 of them, oldest first.
    pub repairs: Vec<Repair>,
    /// Whether the member needs a snapshot that does not fit on its disk.
    pub lacks_room_for_snapshot: bool,
    /// How often the [scrubber](crate::Config::scrub_interval) has read all files.
    pub scrubs_count: u64,
    /// The bytes that it has verified.
    pub scrubbed_size: u64,
    /// The time since it last did, also before a restart; `None` without scrubbing.
    pub scrub_age: Option<Duration>,
    /// The time since the [archive](crate::Replicas::archive) was last up to date, if known.
    pub archive_age: Option<Duration>,
    /// The [memory budget](crate::Config::memory) in bytes.
    pub memory_budget: u64,
    /// The bytes of large responses that are being read or sent.
    pub responses_size: u64,
    /// The number of long reads that wait for memory.
    pub reads_waiting: usize,
    /// The bytes of large writes from the network that wait, or pass through consensus.
    pub requests_size: u64,
    /// The number of remote clients and of calls at the gateway whose writes wait for memory.
    pub writers_waiting: usize,
    /// The queues, schedules and deliveries on which its process works.
    pub runners: WorkReport,
    /// The number of further voters that can fail; `None` without a leader.
    pub voters_can_fail: Option<usize>,
    /// The bytes by which the state can grow until it is full; `None` without a limit.
    pub room: Option<u64>,
    /// The age of the newest [regular backup](crate::Replicas::backups), at the leader.
    pub backup_age: Option<Duration>,
    pub(crate) problems: Vec<ProblemKind>,
}

impl Metrics {
    /// Returns the bytes of memory by the name of their part. Not for applications.
    #[doc(hidden)]
    pub fn memory_parts(&self) -> [(&'static str, u64); 6] {
        let of_store = |part: fn(StoreMetrics) -> ByteSize| match self.store {
            Some(store) => part(store).bytes(),
            None => 0,
        };
        [
            ("engine", of_store(|store| store.memory)),
            ("log", self.work.log_memory.bytes()),
            ("keys", of_store(|store| store.headers_memory)),
            ("events", of_store(|store| store.events_memory)),
            // Both count the large writes from the network that consensus has.
            ("requests", self.requests_size.max(self.work.callers_size.bytes())),
            ("responses", self.responses_size),
        ]
    }

    /// Returns the number of successful requests of a kind: `Put`, `DeleteRange`, `Txn`,
    /// `LeaseGrant` and so on; `read` for all reads that a quorum has confirmed.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.put("a", "1").wait()?;
    /// node.put("b", "2").wait()?;
    /// assert_eq!(node.metrics().successes("Put"), 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn successes(&self, what: &str) -> u64 {
        let counts = self.work.successes.iter().filter(|(kind, _)| *kind == what);
        counts.map(|(_, count)| count).sum()
    }
}

impl Member {
    pub(crate) fn metrics(&self) -> Metrics {
        self.settle_repairs();
        let scrubbing = self.repairs.scrubbing().clone();
        let connections = self.tcp.as_ref().map(|tcp| tcp.stats());
        #[cfg(feature = "tls-no-provider")]
        let connections = connections.map(|stats| self.add_client_files(stats));
        let (responses_size, reads_waiting) = self.memory.pools.responses.usage();
        let (requests_size, writers_waiting) = self.memory.pools.requests.usage();
        let (archive_age, backup_age) = {
            let health = self.inquiries.health.lock();
            (health.archive_age, health.backup_age)
        };
        Metrics {
            status: self.status(),
            work: self.driver.metrics(),
            connections,
            store: self.reader().ok().map(|reader| reader.metrics()),
            watches: self.watches.load(Ordering::Relaxed),
            space_quota: self.memory.limit().size(),
            // Those of the real process would differ between two runs of a seed.
            descriptors_used: descriptors::used().filter(|_| !is_simulated()),
            descriptors_limit: descriptors::limit(),
            prefixes: self.usage().unwrap_or_default(),
            repairs_count: self.repairs.count(),
            repairs: self.repairs.newest(),
            lacks_room_for_snapshot: self.room.lacks_for_snapshot.load(Ordering::Relaxed),
            scrubs_count: scrubbing.count,
            scrubbed_size: scrubbing.size,
            scrub_age: scrubbing.age(),
            archive_age,
            memory_budget: self.memory.budget().size().bytes(),
            responses_size: responses_size.bytes(),
            reads_waiting,
            requests_size,
            writers_waiting,
            runners: self.work_report(),
            voters_can_fail: self.voters_that_can_fail(),
            room: self.room_left(),
            backup_age,
            problems: self.problems().iter().map(Problem::kind).collect(),
        }
    }

    fn usage(&self) -> Option<Vec<Usage>> {
        let reader = self.reader().ok()?;
        reader.limited_prefixes()?;
        let all = ViewQuery::Usage { prefix: Default::default(), with_nested: true };
        match reader.query_view().ok()?.read(&all).ok()? {
            Response::Usage(usage) => Some(usage),
            _ => None,
        }
    }
}

impl Node {
    /// Returns the current metrics of the member. The call never blocks for long, so it can be made
    /// at any rate.
    ///
    /// ```
    /// # use quorate::Watch;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let watcher = node.watch(Watch::all()).wait()?;
    /// assert_eq!(node.metrics().watches, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn metrics(&self) -> Metrics {
        self.operator.metrics()
    }
}
