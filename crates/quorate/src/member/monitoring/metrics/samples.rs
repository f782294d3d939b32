//! The names, help texts and samples of the metrics of a member.

use std::time::Duration;

use quorate_client::monitoring::{MetricKind, MetricSample, MetricSet};
use quorate_kv_api::V2Action;
use quorate_mvcc::V2Counts;

use super::Metrics;
use super::histograms::{add_durations, add_histogram};

impl Metrics {
    /// Renders the metrics in the text format of Prometheus, version 0.0.4; its media type is
    /// `text/plain`.
    ///
    /// A metric with the meaning of one of etcd's has the same name, so that dashboards for etcd
    /// work. The other names begin with `quorate_`. A closed member has only a few metrics.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert!(node.metrics().render_prometheus().contains("etcd_server_has_leader"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn render_prometheus(&self) -> String {
        self.to_set().render_prometheus()
    }

    /// Returns the same values one by one, for a registry of the application.
    pub fn samples(&self) -> impl Iterator<Item = MetricSample> + use<> {
        self.to_set().samples()
    }

    fn to_set(&self) -> MetricSet {
        let mut set = MetricSet::default();
        super::margins::add_problems(&self.problems, &mut set);
        self.add_to(&mut set);
        set
    }

    /// Adds the metrics of the member and of its runners to a set, without their problems.
    pub(crate) fn add_to(&self, set: &mut MetricSet) {
        self.add_margins(set);
        self.add_consensus(set);
        self.add_log(set);
        self.add_requests(set);
        self.add_store(set);
        self.add_v2(set);
        super::prefixes::add_usage(&self.prefixes, set);
        self.add_disk(set);
        crate::member::repairs::add_metrics(self, set);
        self.add_peers(set);
        self.add_connections(set);
        self.add_descriptors(set);
        self.runners.add_to(set);
    }

    fn add_consensus(&self, set: &mut MetricSet) {
        let status = &self.status;
        set.add_gauge(
            "etcd_server_has_leader",
            "whether the member knows a leader",
            status.leader().is_some(),
        );
        set.add_gauge(
            "etcd_server_is_leader",
            "whether the member is the leader",
            status.is_leader(),
        );
        let is_learner = status.consensus.as_ref().is_ok_and(|consensus| {
            consensus.membership.learners().any(|learner| learner == status.member_id)
        });
        set.add_gauge(
            "etcd_server_is_learner",
            "whether the member is a learner, which has no vote",
            is_learner,
        );
        set.add_counter(
            "etcd_server_leader_changes_seen_total",
            "changes of the leader observed by the member",
            self.work.leader_changes,
        );
        set.add_counter(
            "etcd_server_heartbeat_send_failures_total",
            "heartbeats that the leader sent late",
            self.work.heartbeats_late,
        );
        let id = [(format!("{:x}", status.member_id.get()), 1_u64)];
        set.add_labelled(MetricKind::Gauge, "etcd_server_id", "id of the member", "server_id", id);
    }

    fn add_log(&self, set: &mut MetricSet) {
        let Ok(consensus) = &self.status.consensus else { return };
        let commit = consensus.commit.get();
        let applied = consensus.applied.index.get();
        set.add_gauge(
            "etcd_server_proposals_committed_total",
            "index of the last committed log entry",
            commit,
        );
        set.add_gauge(
            "etcd_server_proposals_applied_total",
            "index of the last applied entry",
            applied,
        );
        set.add_gauge(
            "etcd_server_proposals_pending",
            "commands waiting for their response",
            consensus.requests_pending,
        );
        set.add_counter(
            "etcd_server_proposals_failed_total",
            "requests that failed without a response",
            self.work.requests_failed,
        );
        set.add_gauge("quorate_term", "latest term seen by the member", consensus.term.get());
        set.add_gauge("quorate_callers", "waiting callers", self.work.callers);
        set.add_gauge(
            "quorate_callers_bytes",
            "payload bytes of waiting commands",
            self.work.callers_size.bytes(),
        );
        let entries = consensus.log_last.get() - consensus.log_start.index.get();
        set.add_gauge("quorate_log_entries", "entries in the log", entries);
        set.add_gauge(
            "quorate_log_bytes",
            "payload bytes of the entries in the log",
            consensus.log_size.bytes(),
        );
        let counters = &consensus.counters;
        set.add_counter(
            "quorate_elections_won_total",
            "elections won by the member",
            counters.elections_won,
        );
        set.add_counter(
            "quorate_messages_refused_total",
            "malformed messages from peers",
            counters.messages_refused,
        );
        set.add_counter(
            "quorate_snapshots_installed_total",
            "installed snapshots",
            counters.snapshots_installed,
        );
    }

    fn add_requests(&self, set: &mut MetricSet) {
        for (name, help, kind) in [
            ("etcd_mvcc_put_total", "successful puts", "Put"),
            ("etcd_mvcc_delete_total", "successful deletions", "DeleteRange"),
            ("etcd_mvcc_txn_total", "successful transactions", "Txn"),
            ("etcd_mvcc_range_total", "reads confirmed by a quorum", "read"),
            ("etcd_debugging_lease_granted_total", "granted leases", "LeaseGrant"),
            ("etcd_debugging_lease_revoked_total", "revoked leases", "LeaseRevoke"),
            ("etcd_debugging_lease_renewed_total", "lease renewals", "LeaseKeepAlive"),
        ] {
            set.add_counter(name, help, self.successes(kind));
        }
        let work = &self.work;
        add_histogram(
            set,
            "quorate_command_duration_seconds",
            "duration of commands, from request to response",
            &work.commands,
        );
        add_histogram(
            set,
            "quorate_read_duration_seconds",
            "time until a quorum has confirmed a linearizable read",
            &work.reads,
        );
    }

    fn add_store(&self, set: &mut MetricSet) {
        let Some(store) = &self.store else { return };
        set.add_gauge("etcd_debugging_mvcc_current_revision", "newest revision", store.revision);
        set.add_gauge(
            "etcd_debugging_mvcc_compact_revision",
            "oldest revision that can be read",
            store.compact_revision,
        );
        set.add_gauge(
            "quorate_swept_revision",
            "revision up to which compacted data was removed from disk",
            store.collected,
        );
        set.add_gauge(
            "etcd_mvcc_db_total_size_in_bytes",
            "disk space used by the state",
            store.size.bytes(),
        );
        set.add_gauge(
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "disk space used by the state, which needs no defragmentation",
            store.size.bytes(),
        );
        // A quota of 0 would fire etcd's alerts for a full database.
        if self.space_quota > 0 {
            set.add_gauge(
                "etcd_server_quota_backend_bytes",
                "space quota of the state",
                self.space_quota,
            );
        }
        set.add_gauge(
            "quorate_store_memory_bytes",
            "memory used by the state",
            store.memory.bytes(),
        );
        set.add_gauge("quorate_memory_budget_bytes", "memory budget", self.memory_budget);
        set.add_gauge("quorate_responses_bytes", "large responses in flight", self.responses_size);
        set.add_gauge(
            "quorate_reads_waiting",
            "long reads that wait for memory",
            self.reads_waiting,
        );
        set.add_gauge(
            "quorate_writers_waiting",
            "writers that wait for memory",
            self.writers_waiting,
        );
        set.add_labelled(
            MetricKind::Gauge,
            "quorate_memory_bytes",
            "memory in use",
            "part",
            self.memory_parts(),
        );
        set.add_gauge("quorate_leases", "active leases", store.leases);
        set.add_gauge("etcd_debugging_mvcc_watcher_total", "running watches", self.watches);
        let behind = (self.watches as usize).saturating_sub(store.watches_waiting);
        set.add_gauge(
            "etcd_debugging_mvcc_slow_watcher_total",
            "watches with undelivered events",
            behind,
        );
    }

    /// Adds the counts of the operations on the v2 store, with etcd's names.
    fn add_v2(&self, set: &mut MetricSet) {
        let Some(V2Counts { succeeded, refused, waiting }) = self.store.map(|store| store.v2)
        else {
            return;
        };
        let of = |counts: [u64; 8], actions: &'static [V2Action]| {
            actions.iter().map(move |action| (action.name(), counts[*action as usize]))
        };
        for (name, help, counts, actions) in [
            ("reads_total", "reads of the v2 store", succeeded, READS),
            ("reads_failed_total", "rejected reads of the v2 store", refused, READS),
            ("writes_total", "changes of the v2 store", succeeded, WRITES),
            ("writes_failed_total", "rejected changes of the v2 store", refused, WRITES),
        ] {
            let name = format!("etcd_debugging_store_{name}");
            set.add_labelled(MetricKind::Counter, &name, help, "action", of(counts, actions));
        }
        let expired = succeeded[V2Action::Expire as usize];
        set.add_counter("etcd_debugging_store_expires_total", "expired nodes", expired);
        set.add_gauge("etcd_debugging_store_watchers", "watchers of the v2 store", waiting);
    }

    fn add_disk(&self, set: &mut MetricSet) {
        let work = &self.work;
        add_histogram(
            set,
            "etcd_disk_wal_fsync_duration_seconds",
            "duration of fsync calls of the log",
            &work.log_syncs,
        );
        set.add_counter(
            "etcd_disk_wal_write_bytes_total",
            "payload bytes written to the log",
            work.log_written.bytes(),
        );
        add_histogram(
            set,
            "quorate_apply_duration_seconds",
            "duration of applying a batch of log entries",
            &work.applies,
        );
        add_histogram(
            set,
            "etcd_disk_backend_commit_duration_seconds",
            "duration of applying a batch of log entries and writing it to the engine",
            &work.applies,
        );
        let fast = work.applies.buckets.iter().filter(|(limit, _)| *limit <= SLOW_APPLY);
        let slow = work.applies.count() - fast.map(|(_, count)| count).sum::<u64>();
        set.add_counter(
            "etcd_server_slow_apply_total",
            "batches that took over 131 ms to apply",
            slow,
        );
    }

    /// Adds the descriptors of the whole process.
    fn add_descriptors(&self, set: &mut MetricSet) {
        for (name, help, count) in [
            ("os_fd_used", "The number of used file descriptors.", self.descriptors_used),
            ("os_fd_limit", "The file descriptor limit.", self.descriptors_limit),
        ] {
            if let Some(count) = count {
                set.add_gauge(name, help, count);
            }
        }
    }

    fn add_peers(&self, set: &mut MetricSet) {
        let peers = || self.work.peers.iter();
        let sent = peers().map(|link| (link.peer, link.sent.bytes()));
        set.add_labelled(
            MetricKind::Counter,
            "etcd_network_peer_sent_bytes_total",
            "payload bytes of messages sent to peers",
            "To",
            sent,
        );
        let received = peers().map(|link| (link.peer, link.received.bytes()));
        set.add_labelled(
            MetricKind::Counter,
            "etcd_network_peer_received_bytes_total",
            "payload bytes of messages received from peers",
            "From",
            received,
        );
        let measured = peers().filter(|link| link.round_trips.count > 0);
        let trips = measured.map(|link| (link.peer, link.round_trips.last.as_secs_f64()));
        set.add_labelled(
            MetricKind::Gauge,
            "quorate_peer_round_trip_seconds",
            "latest round-trip time of a heartbeat",
            "To",
            trips,
        );
        set.add_labelled(
            MetricKind::Counter,
            "etcd_network_peer_sent_failures_total",
            "times that a peer was unreachable",
            "To",
            peers().map(|link| (link.peer, link.unreachable)),
        );
        let histogram = set.add_metric(
            MetricKind::Histogram,
            "etcd_network_peer_round_trip_time_seconds",
            "round-trip times of the heartbeats of this member",
        );
        for link in peers() {
            add_durations(histogram, &[("To", &link.peer.to_string())], &link.round_trip_times);
        }
        self.add_snapshots(set, "sent", "To", true);
        self.add_snapshots(set, "received", "From", false);
    }

    /// Adds the snapshots that are sent to peers, or received from them.
    fn add_snapshots(&self, set: &mut MetricSet, what: &str, label: &str, is_outgoing: bool) {
        let snapshots =
            || self.work.snapshots.iter().filter(|transfer| transfer.is_outgoing == is_outgoing);
        set.add_labelled(
            MetricKind::Gauge,
            &format!("quorate_snapshot_{what}_bytes"),
            &format!("bytes of a snapshot {what} so far"),
            label,
            snapshots().map(|transfer| (transfer.peer, transfer.done.bytes())),
        );
        set.add_labelled(
            MetricKind::Gauge,
            &format!("quorate_snapshot_{what}_resumptions"),
            "resumptions of a snapshot after a broken stream",
            label,
            snapshots().map(|transfer| (transfer.peer, transfer.resumptions)),
        );
    }
}

/// The limit of the first bucket above etcd's 100 ms.
const SLOW_APPLY: Duration = Duration::from_micros(131_072);

const READS: &[V2Action] = &[V2Action::Get];
const WRITES: &[V2Action] = &[
    V2Action::Set,
    V2Action::Create,
    V2Action::Update,
    V2Action::CompareAndSwap,
    V2Action::Delete,
    V2Action::CompareAndDelete,
];
