//! Updates five processes one after the other while they run jobs, with all default times. It
//! reports the jobs that have started twice or never, and the longest wait for a start.
//!
//! The argument is the number of updates; default 3.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use quorate::recipes::{JobOptions, Jobs};
use quorate::{ClientCredentials, Config, Connector, Replica, Replicas, Security};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|it| it != "--bench").collect();
    if let [folder, own, all @ ..] = &arguments[..] {
        return run_pod(Path::new(folder), own, all);
    }
    let updates: usize = arguments.first().map_or(Ok(3), |it| it.parse())?;
    let folder = tempfile::tempdir()?;
    let free = [(); PODS].map(|()| TcpListener::bind("127.0.0.1:0"));
    let all = free
        .into_iter()
        .map(|it| Ok(it?.local_addr()?.to_string()))
        .collect::<Outcome<Vec<_>>>()?;
    let start = |own: &String| {
        let mut pod = Command::new(std::env::current_exe()?);
        pod.arg(folder.path())
            .arg(own)
            .args(&all)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
    };
    let mut pods = all.iter().map(start).collect::<Result<Vec<_>, _>>()?;
    pods.iter_mut().try_for_each(await_ready)?;
    let is_over = AtomicBool::new(false);
    let enqueued = std::thread::scope(|scope| {
        let load = scope.spawn(|| enqueue(&all, &is_over));
        let updated = (0..PODS).cycle().take(updates * PODS).try_for_each(|slot| {
            std::thread::sleep(Duration::from_secs(2));
            // Waiting closes the input, which is the signal.
            pods[slot].wait()?;
            pods[slot] = start(&all[slot])?;
            await_ready(&mut pods[slot])
        });
        is_over.store(true, Ordering::Relaxed);
        updated.and(load.join().expect("the load does not panic"))
    });
    for pod in &mut pods {
        pod.kill().and_then(|()| pod.wait())?;
    }
    report(&fs::read_to_string(folder.path().join(STARTS))?, enqueued?)
}

fn await_ready(pod: &mut Child) -> Outcome {
    BufReader::new(pod.stdout.take().ok_or("no output")?)
        .lines()
        .next()
        .ok_or("a pod has ended")??;
    Ok(())
}

/// Adds about 100 jobs a second, whose payload is their time. Returns their number at the end.
fn enqueue(all: &[String], is_over: &AtomicBool) -> Outcome<usize> {
    let db = Connector::new(all, ClientCredentials::insecure()).connect().wait()?;
    let jobs = Jobs::new(&db, "jobs");
    let mut count = 0;
    while !is_over.load(Ordering::Relaxed) {
        let options = JobOptions::default().group((count % 20).to_string(), 20);
        jobs.enqueue_with(&UNIX_EPOCH.elapsed()?.as_millis().to_string().into(), &options)
            .wait()?;
        db.sleep(Duration::from_millis(8));
        count += 1;
    }
    while jobs.counts().wait()? != Default::default() {
        db.sleep(Duration::from_millis(100));
    }
    Ok(count)
}

fn report(starts: &str, enqueued: usize) -> Outcome {
    let mut waits_ms: BTreeMap<&str, u64> = BTreeMap::new();
    for (id, wait_ms) in starts.lines().filter_map(|line| line.split_once(' ')) {
        waits_ms.insert(id, wait_ms.parse()?);
    }
    let twice = starts.lines().count() - waits_ms.len();
    let never = enqueued - waits_ms.len();
    let longest_ms = waits_ms.values().max().ok_or("no job has started")?;
    println!("{enqueued} jobs: {twice} twice, {never} never; the longest wait was {longest_ms} ms");
    Ok(())
}

/// Runs a replica until the input ends. Most handlers take up to half a second, and some 15 s.
fn run_pod(folder: &Path, own: &str, all: &[String]) -> Outcome {
    let config = Config::new(folder.join(own)).at(own).over_tcp(Security::Insecure);
    let replica = Replica::start(config, Replicas::list(all))?;
    let db = replica.client();
    let starts = folder.join(STARTS);
    let runner = Jobs::new(&db, "jobs").runner().concurrency(32).run(async move |job| {
        let enqueued_ms: u64 = str::from_utf8(job.payload())?.parse()?;
        let line =
            format!("{} {}\n", job.id(), UNIX_EPOCH.elapsed()?.as_millis() as u64 - enqueued_ms);
        File::options().append(true).create(true).open(&starts)?.write_all(line.as_bytes())?;
        let time_ms = Some(enqueued_ms % 500).filter(|it| *it > 0).unwrap_or(15_000);
        Outcome::Ok(db.after(Duration::from_millis(time_ms)).await?)
    });
    std::thread::spawn(|| runner.wait());
    replica.on_ready().wait()?;
    println!("ready");
    std::io::read_to_string(std::io::stdin())?;
    Ok(replica.shutdown().wait()?)
}

const PODS: usize = 5;

/// The file with the id and the wait of each start.
const STARTS: &str = "starts";
