//! Metrics of the calls of clients, with the names that etcd has for them.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use http::HeaderMap;
use quorate::monitoring::{Histogram, Page};
use tonic::Code;

use crate::proto::DESCRIPTIONS;

/// The counters of a gateway.
#[derive(Debug, Default)]
pub(crate) struct GatewayMetrics {
    /// By path. Unknown methods are not counted, so clients cannot add series.
    methods: HashMap<String, Arc<MethodMetrics>>,
    pub(crate) received_bytes: AtomicU64,
    pub(crate) sent_bytes: AtomicU64,
    pub(crate) health_successes: AtomicU64,
    pub(crate) health_failures: AtomicU64,
}

#[derive(Debug, Default)]
struct MethodMetrics {
    labels: String,
    started: AtomicU64,
    handled: [AtomicU64; CODES.len()],
    durations: Histogram,
}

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
                let labels =
                    format!("grpc_method={name:?},grpc_service={service:?},grpc_type={kind:?}");
                let method = Arc::new(MethodMetrics { labels, ..MethodMetrics::default() });
                metrics.methods.insert(format!("/{service}/{name}"), method);
            }
        }
        metrics
    }

    /// Counts the start of a call.
    pub(crate) fn start(&self, path: &str) -> CountedCall {
        let method = self.methods.get(path).cloned();
        if let Some(method) = &method {
            method.started.fetch_add(1, Relaxed);
        }
        CountedCall { method, started: Instant::now(), code: Code::Cancelled }
    }

    pub(crate) fn render(&self, page: &mut Page) {
        for (name, help, count) in [
            ("network_client_grpc_received_bytes_total", "bytes of requests", &self.received_bytes),
            ("network_client_grpc_sent_bytes_total", "bytes of responses", &self.sent_bytes),
            ("server_health_success", "successful health checks", &self.health_successes),
            ("server_health_failures", "failed health checks", &self.health_failures),
        ] {
            page.count(&format!("etcd_{name}"), help, count.load(Relaxed));
        }
        let mut methods: Vec<&Arc<MethodMetrics>> = self.methods.values().collect();
        methods.sort_by_key(|method| &method.labels);
        page.head(STARTED, "counter", "calls that have started");
        for method in &methods {
            page.sample(STARTED, &method.labels, method.started.load(Relaxed));
        }
        page.head(HANDLED, "counter", "calls that have ended, by their status");
        for method in &methods {
            // A rate shows the first error only if its series was 0 before.
            let codes = if method.started.load(Relaxed) > 0 { &CODES[..] } else { &CODES[..1] };
            for (code, count) in codes.iter().zip(&method.handled) {
                let labels = format!("grpc_code={code:?},{}", method.labels);
                page.sample(HANDLED, &labels, count.load(Relaxed));
            }
        }
        page.head(DURATIONS, "histogram", "duration of calls");
        for method in methods.iter().filter(|method| method.started.load(Relaxed) > 0) {
            page.buckets(DURATIONS, &method.labels, &method.durations.read());
        }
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
            method.durations.add(self.started.elapsed());
        }
    }
}

const STARTED: &str = "grpc_server_started_total";
const HANDLED: &str = "grpc_server_handled_total";
const DURATIONS: &str = "grpc_server_handling_seconds";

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
