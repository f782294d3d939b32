//! Metrics of the calls of clients, with the names that etcd has for them.

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use http::HeaderMap;
use quorate::monitoring::{Histogram, MetricKind, MetricSet, add_durations};
use tonic::Code;

use crate::proto::DESCRIPTIONS;
use crate::version::is_version;

/// The counters of a gateway.
#[derive(Debug, Default)]
pub(crate) struct GatewayMetrics {
    /// By path. Unknown methods are not counted, so clients cannot add series.
    methods: HashMap<String, Arc<MethodMetrics>>,
    /// The first API versions that clients have named, with their calls.
    versions: [(OnceLock<String>, CallCounts); VERSIONS_MAX],
    unknown_version: CallCounts,
    pub(crate) received_bytes: AtomicU64,
    pub(crate) sent_bytes: AtomicU64,
    pub(crate) health_successes: AtomicU64,
    pub(crate) health_failures: AtomicU64,
}

#[derive(Debug, Default)]
struct MethodMetrics {
    name: String,
    service: String,
    kind: &'static str,
    started: AtomicU64,
    handled: [AtomicU64; CODES.len()],
    durations: Histogram,
    is_stream: bool,
    /// The durations of failed and of successful calls; only for `Range`.
    by_success: Option<[Histogram; 2]>,
}

/// The numbers of unary calls and of streams.
type CallCounts = [AtomicU64; 2];

/// A call in flight, which is counted as handled when it is dropped.
pub(crate) struct CountedCall {
    method: Option<Arc<MethodMetrics>>,
    started: Instant,
    code: Code,
}

impl GatewayMetrics {
    pub(crate) fn new() -> Self {
        let mut metrics = Self::default();
        for service in DESCRIPTIONS.services() {
            for method in service.methods() {
                let kind = match (method.is_client_streaming(), method.is_server_streaming()) {
                    (false, false) => "unary",
                    (false, true) => "server_stream",
                    (true, false) => "client_stream",
                    (true, true) => "bidi_stream",
                };
                let service = service.full_name();
                let name = method.name();
                let method = MethodMetrics {
                    name: name.to_owned(),
                    service: service.to_owned(),
                    kind,
                    is_stream: kind != "unary",
                    by_success: (name == "Range").then(Default::default),
                    ..MethodMetrics::default()
                };
                metrics.methods.insert(format!("/{service}/{name}"), Arc::new(method));
            }
        }
        metrics
    }

    /// Counts the start of a call.
    pub(crate) fn start(&self, path: &str, headers: &HeaderMap) -> CountedCall {
        let method = self.methods.get(path).cloned();
        if let Some(method) = &method {
            method.started.fetch_add(1, Relaxed);
            let counts = self.counts_of_version(headers).unwrap_or(&self.unknown_version);
            counts[usize::from(method.is_stream)].fetch_add(1, Relaxed);
        }
        CountedCall { method, started: Instant::now(), code: Code::Cancelled }
    }

    /// Returns the counters for the API version of a call, if it is valid and there is room for it.
    fn counts_of_version(&self, headers: &HeaderMap) -> Option<&CallCounts> {
        let version = headers.get("client-api-version")?.to_str().ok()?;
        if version.len() > VERSION_SIZE_MAX || !is_version(version) {
            return None;
        }
        let mut slots = self.versions.iter();
        let (_, counts) = slots.find(|(name, _)| name.get_or_init(|| version.into()) == version)?;
        Some(counts)
    }

    /// Adds the metrics of the gateway to a set.
    pub(crate) fn add_to(&self, set: &mut MetricSet) {
        for (name, help, count) in [
            ("network_client_grpc_received_bytes_total", "bytes of requests", &self.received_bytes),
            ("network_client_grpc_sent_bytes_total", "bytes of responses", &self.sent_bytes),
            ("server_health_success", "successful health checks", &self.health_successes),
            ("server_health_failures", "failed health checks", &self.health_failures),
        ] {
            set.add_counter(&format!("etcd_{name}"), help, count.load(Relaxed));
        }
        self.add_methods(set);
        self.add_versions(set);
    }

    fn add_methods(&self, set: &mut MetricSet) {
        let mut methods: Vec<&Arc<MethodMetrics>> = self.methods.values().collect();
        methods.sort_by_key(|method| method.labels());
        let started = set.add_metric(MetricKind::Counter, STARTED, "calls that have started");
        for method in &methods {
            started.add_sample(&method.labels(), method.started.load(Relaxed));
        }
        let handled =
            set.add_metric(MetricKind::Counter, HANDLED, "calls that have ended, by their status");
        for method in &methods {
            // A rate shows the first error only if its series was 0 before.
            let codes = if method.started.load(Relaxed) > 0 { &CODES[..] } else { &CODES[..1] };
            for (code, count) in codes.iter().zip(&method.handled) {
                let mut labels = vec![("grpc_code", *code)];
                labels.extend(method.labels());
                handled.add_sample(&labels, count.load(Relaxed));
            }
        }
        let durations = set.add_metric(MetricKind::Histogram, DURATIONS, "duration of calls");
        for method in methods.iter().filter(|method| method.started.load(Relaxed) > 0) {
            add_durations(durations, &method.labels(), &method.durations.read());
        }
        let ranges =
            set.add_metric(MetricKind::Histogram, RANGES, "duration of the calls of Range");
        for [failed, succeeded] in methods.iter().filter_map(|method| method.by_success.as_ref()) {
            add_durations(ranges, &[("success", "false")], &failed.read());
            add_durations(ranges, &[("success", "true")], &succeeded.read());
        }
    }

    fn add_versions(&self, set: &mut MetricSet) {
        let help = "calls by the API version of their client";
        let requests = set.add_metric(MetricKind::Counter, REQUESTS, help);
        let slots = self.versions.iter();
        let named = slots.filter_map(|(name, counts)| Some((name.get()?.as_str(), counts)));
        for (version, counts) in named.chain([("unknown", &self.unknown_version)]) {
            for (kind, count) in ["unary", "stream"].into_iter().zip(counts) {
                let labels = [("client_api_version", version), ("type", kind)];
                requests.add_sample(&labels, count.load(Relaxed));
            }
        }
    }
}

impl MethodMetrics {
    fn labels(&self) -> [(&str, &str); 3] {
        [("grpc_method", &self.name), ("grpc_service", &self.service), ("grpc_type", self.kind)]
    }
}

impl CountedCall {
    /// Records the status in the headers or trailers of the response, if they have one.
    pub(crate) fn observe(&mut self, headers: &HeaderMap) {
        if let Some(code) = headers.get("grpc-status") {
            self.code = Code::from_bytes(code.as_bytes());
        }
    }
}

impl Drop for CountedCall {
    fn drop(&mut self) {
        if let Some(method) = &self.method {
            method.handled[self.code as usize].fetch_add(1, Relaxed);
            let duration = self.started.elapsed();
            method.durations.add(duration);
            if let Some(by_success) = &method.by_success {
                by_success[usize::from(self.code == Code::Ok)].add(duration);
            }
        }
    }
}

const STARTED: &str = "grpc_server_started_total";
const HANDLED: &str = "grpc_server_handled_total";
const DURATIONS: &str = "grpc_server_handling_seconds";
const RANGES: &str = "etcd_server_range_duration_seconds";
const REQUESTS: &str = "etcd_server_client_requests_total";

/// Clients choose their version, and must not add series without end.
const VERSIONS_MAX: usize = 16;
/// Longer than any real version, and short enough for a label.
const VERSION_SIZE_MAX: usize = 16;

/// The status codes by number, as Go spells them.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
