//! Metrics in the text format of Prometheus.

use std::time::Duration;

use quorate_client::monitoring::{MetricSample, MetricSet};
use quorate_kv_api::V2Action;
use quorate_mvcc::V2Counts;

use super::Metrics;
use super::page::Page;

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
        let mut text = Page::default();
        self.consensus(&mut text);
        self.log(&mut text);
        self.requests(&mut text);
        self.store(&mut text);
        self.v2(&mut text);
        super::prefixes::render(&self.prefixes, &mut text);
        self.disk(&mut text);
        crate::member::repairs::render(self, &mut text);
        self.peers(&mut text);
        self.connections(&mut text);
        self.descriptors(&mut text);
        text.0 + &self.runners.render_prometheus()
    }

    /// Returns the same values one by one, for a registry of the application.
    pub fn samples(&self) -> impl Iterator<Item = MetricSample> + use<> {
        MetricSet::default().and(&self.render_prometheus()).samples()
    }

    fn consensus(&self, text: &mut Page) {
        let status = &self.status;
        text.gauge(
            "etcd_server_has_leader",
            "whether the member knows a leader",
            u8::from(status.leader().is_some()),
        );
        text.gauge(
            "etcd_server_is_leader",
            "whether the member is the leader",
            u8::from(status.is_leader()),
        );
        let is_learner = status.consensus.as_ref().is_ok_and(|consensus| {
            consensus.membership.learners().any(|learner| learner == status.member_id)
        });
        text.gauge(
            "etcd_server_is_learner",
            "whether the member is a learner, which has no vote",
            u8::from(is_learner),
        );
        text.count(
            "etcd_server_leader_changes_seen_total",
            "changes of the leader observed by the member",
            self.work.leader_changes,
        );
        text.count(
            "etcd_server_heartbeat_send_failures_total",
            "heartbeats that the leader sent late",
            self.work.heartbeats_late,
        );
        let id = [(format!("{:x}", status.member_id.get()), 1)];
        text.labelled("etcd_server_id", "gauge", "id of the member", "server_id", id);
    }

    fn log(&self, text: &mut Page) {
        let Ok(consensus) = &self.status.consensus else { return };
        let commit = consensus.commit.get();
        let applied = consensus.applied.index.get();
        text.gauge(
            "etcd_server_proposals_committed_total",
            "index of the last committed log entry",
            commit,
        );
        text.gauge(
            "etcd_server_proposals_applied_total",
            "index of the last applied entry",
            applied,
        );
        text.gauge(
            "etcd_server_proposals_pending",
            "commands waiting for their response",
            consensus.requests_pending,
        );
        text.count(
            "etcd_server_proposals_failed_total",
            "requests that failed without a response",
            self.work.requests_failed,
        );
        text.gauge("quorate_term", "latest term seen by the member", consensus.term.get());
        text.gauge("quorate_callers", "waiting callers", self.work.callers);
        text.gauge(
            "quorate_callers_bytes",
            "payload bytes of waiting commands",
            self.work.callers_size.bytes(),
        );
        let entries = consensus.log_last.get() - consensus.log_start.index.get();
        text.gauge("quorate_log_entries", "entries in the log", entries);
        text.gauge(
            "quorate_log_bytes",
            "payload bytes of the entries in the log",
            consensus.log_size.bytes(),
        );
        let counters = &consensus.counters;
        text.count(
            "quorate_elections_won_total",
            "elections won by the member",
            counters.elections_won,
        );
        text.count(
            "quorate_messages_refused_total",
            "malformed messages from peers",
            counters.messages_refused,
        );
        text.count(
            "quorate_snapshots_installed_total",
            "installed snapshots",
            counters.snapshots_installed,
        );
    }

    fn requests(&self, text: &mut Page) {
        for (name, help, kind) in [
            ("etcd_mvcc_put_total", "successful puts", "Put"),
            ("etcd_mvcc_delete_total", "successful deletions", "DeleteRange"),
            ("etcd_mvcc_txn_total", "successful transactions", "Txn"),
            ("etcd_mvcc_range_total", "reads confirmed by a quorum", "read"),
            ("etcd_debugging_lease_granted_total", "granted leases", "LeaseGrant"),
            ("etcd_debugging_lease_revoked_total", "revoked leases", "LeaseRevoke"),
            ("etcd_debugging_lease_renewed_total", "lease renewals", "LeaseKeepAlive"),
        ] {
            text.count(name, help, self.successes(kind));
        }
        let work = &self.work;
        text.histogram(
            "quorate_command_duration_seconds",
            "duration of commands, from request to response",
            &work.commands,
        );
        text.histogram(
            "quorate_read_duration_seconds",
            "time until a quorum has confirmed a linearizable read",
            &work.reads,
        );
    }

    fn store(&self, text: &mut Page) {
        let Some(store) = &self.store else { return };
        text.gauge("etcd_debugging_mvcc_current_revision", "newest revision", store.revision);
        text.gauge(
            "etcd_debugging_mvcc_compact_revision",
            "oldest revision that can be read",
            store.compact_revision,
        );
        text.gauge(
            "quorate_swept_revision",
            "revision up to which compacted data was removed from disk",
            store.swept,
        );
        text.gauge(
            "etcd_mvcc_db_total_size_in_bytes",
            "disk space used by the state",
            store.size.bytes(),
        );
        text.gauge(
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "disk space used by the state, which needs no defragmentation",
            store.size.bytes(),
        );
        // A quota of 0 would fire etcd's alerts for a full database.
        if self.space_quota > 0 {
            text.gauge(
                "etcd_server_quota_backend_bytes",
                "space quota of the state",
                self.space_quota,
            );
        }
        text.gauge("quorate_store_memory_bytes", "memory used by the state", store.memory.bytes());
        text.gauge("quorate_memory_budget_bytes", "memory budget", self.memory_budget);
        text.gauge("quorate_responses_bytes", "large responses in flight", self.responses_size);
        text.gauge("quorate_reads_waiting", "long reads that wait for memory", self.reads_waiting);
        text.gauge("quorate_writers_waiting", "writers that wait for memory", self.writers_waiting);
        text.labelled(
            "quorate_memory_bytes",
            "gauge",
            "memory in use",
            "part",
            self.memory_parts(),
        );
        text.gauge("quorate_leases", "active leases", store.leases);
        text.gauge("etcd_debugging_mvcc_watcher_total", "running watches", self.watches);
        let behind = (self.watches as usize).saturating_sub(store.watches_waiting);
        text.gauge(
            "etcd_debugging_mvcc_slow_watcher_total",
            "watches with undelivered events",
            behind,
        );
    }

    /// Counts of the operations on the v2 store, with etcd's names.
    fn v2(&self, text: &mut Page) {
        let Some(V2Counts { succeeded, refused, waiting }) = self.store.map(|it| it.tree) else {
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
            text.labelled(&name, "counter", help, "action", of(counts, actions));
        }
        let expired = succeeded[V2Action::Expire as usize];
        text.count("etcd_debugging_store_expires_total", "expired nodes", expired);
        text.gauge("etcd_debugging_store_watchers", "watchers of the v2 store", waiting);
    }

    fn disk(&self, text: &mut Page) {
        let work = &self.work;
        text.histogram(
            "etcd_disk_wal_fsync_duration_seconds",
            "duration of fsync calls of the log",
            &work.log_syncs,
        );
        text.count(
            "etcd_disk_wal_write_bytes_total",
            "payload bytes written to the log",
            work.log_written.bytes(),
        );
        text.histogram(
            "quorate_apply_duration_seconds",
            "duration of applying a batch of log entries",
            &work.applies,
        );
        text.histogram(
            "etcd_disk_backend_commit_duration_seconds",
            "duration of applying a batch of log entries and writing it to the engine",
            &work.applies,
        );
        let fast = work.applies.buckets.iter().filter(|(limit, _)| *limit <= SLOW_APPLY);
        let slow = work.applies.count() - fast.map(|(_, count)| count).sum::<u64>();
        text.count("etcd_server_slow_apply_total", "batches that took over 131 ms to apply", slow);
    }

    /// The descriptors of the whole process.
    fn descriptors(&self, text: &mut Page) {
        for (name, help, count) in [
            ("os_fd_used", "The number of used file descriptors.", self.descriptors_used),
            ("os_fd_limit", "The file descriptor limit.", self.descriptors_limit),
        ] {
            if let Some(count) = count {
                text.gauge(name, help, count);
            }
        }
    }

    fn peers(&self, text: &mut Page) {
        let peers = || self.work.peers.iter();
        let sent = peers().map(|it| (it.peer, it.sent.bytes()));
        text.labelled(
            "etcd_network_peer_sent_bytes_total",
            "counter",
            "payload bytes of messages sent to peers",
            "To",
            sent,
        );
        let received = peers().map(|it| (it.peer, it.received.bytes()));
        text.labelled(
            "etcd_network_peer_received_bytes_total",
            "counter",
            "payload bytes of messages received from peers",
            "From",
            received,
        );
        let measured = peers().filter(|it| it.round_trips.count > 0);
        let trips = measured.map(|it| (it.peer, it.round_trips.last.as_secs_f64()));
        text.labelled(
            "quorate_peer_round_trip_seconds",
            "gauge",
            "latest round-trip time of a heartbeat",
            "To",
            trips,
        );
        text.labelled(
            "etcd_network_peer_sent_failures_total",
            "counter",
            "times that a peer was unreachable",
            "To",
            peers().map(|it| (it.peer, it.unreachable)),
        );
        let name = "etcd_network_peer_round_trip_time_seconds";
        text.head(name, "histogram", "round-trip times of the heartbeats of this member");
        for peer in peers() {
            text.buckets(name, &format!("To=\"{}\"", peer.peer), &peer.round_trip_times);
        }
        self.snapshots(text, "sent", "To", true);
        self.snapshots(text, "received", "From", false);
    }

    /// Snapshots that are sent to peers, or received from them.
    fn snapshots(&self, text: &mut Page, what: &str, label: &str, is_outgoing: bool) {
        let snapshots = || self.work.snapshots.iter().filter(|it| it.is_outgoing == is_outgoing);
        text.labelled(
            &format!("quorate_snapshot_{what}_bytes"),
            "gauge",
            &format!("bytes of a snapshot {what} so far"),
            label,
            snapshots().map(|it| (it.peer, it.done.bytes())),
        );
        text.labelled(
            &format!("quorate_snapshot_{what}_resumptions"),
            "gauge",
            "resumptions of a snapshot after a broken stream",
            label,
            snapshots().map(|it| (it.peer, it.resumptions)),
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
