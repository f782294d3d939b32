//! Prometheus metrics of the connections to other members.

use std::time::SystemTime;

use quorate_transport::tcp::TcpStats;

use super::Metrics;
use super::page::Page;

impl Metrics {
    pub(super) fn connections(&self, text: &mut Page) {
        let Some(stats) = &self.connections else { return };
        text.count(
            "quorate_connections_failed_total",
            "failed or rejected connection attempts to peers",
            stats.connections_failed,
        );
        text.count(
            "quorate_connections_lost_total",
            "lost connections to peers",
            stats.connections_lost,
        );
        text.count(
            "quorate_connections_malformed_total",
            "connections closed because of malformed data",
            stats.malformed,
        );
        text.labelled(
            "quorate_callers_refused_total",
            "counter",
            "rejected incoming connections, except for TLS errors",
            "Cause",
            callers_refused(stats),
        );
        tls(stats, text);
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

fn tls(stats: &TcpStats, text: &mut Page) {
    for (name, help, faults) in [
        ("quorate_tls_refused_total", "TLS connections rejected by this member", &stats.untrusted),
        (
            "quorate_tls_refused_by_peers_total",
            "TLS connections rejected by peers",
            &stats.distrusted,
        ),
    ] {
        let faults = faults.iter().map(|(fault, count)| (format!("{fault:?}"), *count));
        text.labelled(name, "counter", help, "Cause", faults);
    }
    text.count(
        "quorate_tls_files_refused_total",
        "changes of TLS files that were rejected as invalid",
        stats.tls_files_refused,
    );
    let since_epoch = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).ok();
    if let Some(expiry) = stats.certificate_expiry.and_then(since_epoch) {
        text.gauge(
            "quorate_tls_certificate_expiry_timestamp_seconds",
            "first expiry of the member's certificates, in seconds since 1970",
            expiry.as_secs(),
        );
    }
}
