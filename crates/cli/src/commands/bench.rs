//! The command `bench`: one durable member beside the disk and one etcd, in about fifteen seconds.

mod subjects;

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate::{Config, Node};
use quorate_gateway::Gateway;
use tokio::runtime::Runtime;

use crate::arguments::{Bench, ClusterAccess};
use crate::failure::Failure;
use crate::progress;
use crate::remote::Remote;
use crate::report::{Field, Output, Record};
use crate::source::Scratch;
use subjects::{BenchSubject, Etcd, Request, VALUE};

/// The latencies of one case, and its duration.
struct BenchResult(Vec<Duration>, Duration);

pub(super) fn run(arguments: &Bench, out: &mut Output) -> Result<(), Failure> {
    let folder = Scratch(arguments.data.clone()).folder()?;
    let node = Node::open(Config::new(folder.path().join("quorate")))?;
    let gateway = Gateway::builder(&node).listen("http://127.0.0.1:0").serve();
    let gateway = gateway.map_err(|error| Failure::of(&error))?;
    let served = Remote::connect(&gateway.urls()[0], &ClusterAccess::default())?;
    let etcd = Etcd::start(arguments.etcd.as_deref(), folder.path())?;
    let (connection, runtime) = served.parts();
    let mut subjects = vec![
        ("quorate, linked", BenchSubject::Linked(node.client()), runtime),
        ("quorate, gRPC", BenchSubject::Called(connection.clone()), runtime),
    ];
    if let Some((connection, runtime)) = etcd.as_ref().map(|etcd| etcd.remote.parts()) {
        subjects.push(("etcd, gRPC", BenchSubject::Called(connection.clone()), runtime));
    }
    let bar = progress::bar("measuring", (1 + CASES.len() * subjects.len()) as u64);
    let synced = sync(&folder.path().join("synced"), arguments.duration)?;
    let mut results = vec![synced.record("append and fsync", 1, "disk")];
    for (request, callers) in CASES {
        for (name, subject, runtime) in &subjects {
            bar.inc(1);
            let measured = measure(runtime, subject, request, callers, arguments.duration)?;
            results.push(measured.record(request.name(), callers, name));
        }
    }
    drop(bar);
    let record = Record::default()
        .with("method", METHOD)
        .with("cores", std::thread::available_parallelism().map_or(1, usize::from))
        .with("etcd", etcd.as_ref().map_or("not found; give --etcd", |etcd| &etcd.version))
        .with_field("results", Field::Table(results));
    drop(subjects);
    drop((etcd, served));
    gateway.close();
    node.close().wait().map_err(|error| Failure::of(&error))?;
    out.report(&record)
}

fn sync(path: &Path, duration: Duration) -> Result<BenchResult, Failure> {
    let failed = |error| Failure::io("write", path, &error);
    let mut file = File::create(path).map_err(failed)?;
    let mut latencies = Vec::new();
    let begun = Instant::now();
    while latencies.is_empty() || begun.elapsed() < duration {
        let sent = Instant::now();
        file.write_all(&VALUE).and_then(|()| file.sync_data()).map_err(failed)?;
        latencies.push(sent.elapsed());
    }
    Ok(BenchResult(latencies, begun.elapsed()))
}

/// Lets each caller make one request after the other.
fn measure(
    runtime: &Runtime,
    subject: &BenchSubject,
    request: Request,
    callers: usize,
    duration: Duration,
) -> Result<BenchResult, Failure> {
    let subject = Arc::new(subject.clone());
    let begun = Instant::now();
    let caller = |number: usize| {
        let subject = subject.clone();
        runtime.spawn(async move {
            let mut latencies = Vec::new();
            while latencies.is_empty() || begun.elapsed() < duration {
                let sent = Instant::now();
                subject.call(request, (number + latencies.len() * callers) % KEYS).await?;
                latencies.push(sent.elapsed());
                // A request that completes at once must not starve the other callers.
                tokio::task::yield_now().await;
            }
            Ok::<_, Failure>(latencies)
        })
    };
    let tasks: Vec<_> = (0..callers).map(caller).collect();
    let mut latencies = Vec::new();
    for task in tasks {
        latencies.extend(runtime.block_on(task).map_err(Failure::new)??);
    }
    Ok(BenchResult(latencies, begun.elapsed()))
}

impl BenchResult {
    fn record(self, case: &str, callers: usize, subject: &str) -> Record {
        let Self(mut latencies, duration) = self;
        latencies.sort_unstable();
        let micros = |percent: usize| latencies[latencies.len() * percent / 100].as_micros() as u64;
        Record::default()
            .with("case", case)
            .with("callers", callers)
            .with("subject", subject)
            .with("per_second", (latencies.len() as f64 / duration.as_secs_f64()).ceil() as u64)
            .with("median_us", micros(50))
            .with("p99_us", micros(99))
    }
}

const CASES: [(Request, usize); 4] =
    [(Request::Put, 1), (Request::Put, 64), (Request::Get, 1), (Request::Get, 64)];

/// Few enough that the puts write all of them before they are read.
const KEYS: usize = 1_000;

const METHOD: &str = "one member, fsynced puts of 256 bytes, linearizable gets, 1000 keys; \
    one run each, with the callers on the same cores";
