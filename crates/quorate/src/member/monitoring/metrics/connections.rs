//! The metrics of the connections to other members.

use std::time::SystemTime;

use quorate_client::monitoring::{MetricKind, MetricSet};
use quorate_transport::tcp::TcpStats;

use super::Metrics;

impl Metrics {
    pub(super) fn add_connections(&self, set: &mut MetricSet) {
        let Some(stats) = &self.connections else { return };
        set.add_counter(
            "quorate_connections_failed_total",
            "failed or rejected connection attempts to peers",
            stats.connections_failed,
        );
        set.add_counter(
            "quorate_connections_lost_total",
            "lost connections to peers",
            stats.connections_lost,
        );
        set.add_counter(
            "quorate_connections_malformed_total",
            "connections closed because of malformed data",
            stats.malformed,
        );
        set.add_labelled(
            MetricKind::Counter,
            "quorate_callers_refused_total",
            "rejected incoming connections, except for TLS errors",
            "Cause",
            callers_refused(stats),
        );
        add_tls(stats, set);
    }
}

fn callers_refused(stats: &TcpStats) -> [(&'static str, u64); 6] {
    [
        ("OtherCluster", stats.refused_foreign),
        ("UnknownMember", stats.refused_unknown),
        ("OtherMemberMeant", stats.refused_wrong_member),
        ("OtherVersion", stats.refused_version),
        ("Busy", stats.refused_busy),
        ("TimedOut", stats.handshakes_timed_out),
    ]
}

fn add_tls(stats: &TcpStats, set: &mut MetricSet) {
    for (name, help, faults) in [
        ("quorate_tls_refused_total", "TLS connections rejected by this member", &stats.untrusted),
        (
            "quorate_tls_refused_by_peers_total",
            "TLS connections rejected by peers",
            &stats.distrusted,
        ),
    ] {
        let faults = faults.iter().map(|(fault, count)| (format!("{fault:?}"), *count));
        set.add_labelled(MetricKind::Counter, name, help, "Cause", faults);
    }
    set.add_counter(
        "quorate_tls_files_refused_total",
        "changes of TLS files that were rejected as invalid",
        stats.tls_files_refused,
    );
    let since_epoch = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).ok();
    if let Some(expiry) = stats.certificate_expiry.and_then(since_epoch) {
        set.add_gauge(
            "quorate_tls_certificate_expiry_timestamp_seconds",
            "first expiry of the member's certificates, in seconds since 1970",
            expiry.as_secs(),
        );
    }
}
