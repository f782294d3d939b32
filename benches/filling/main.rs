//! Fills and empties three default replicas, each in a control group beside an application. It
//! fails if a process is killed, a write is lost, or the store does not take writes again.
//!
//! Arguments: the engine (default `checkpoint`), the rounds (20), the MiB of the application (100)
//! and of the container (256), and the names of the loads to run. It needs root, and control groups
//! of version 1.

mod loads;

use std::error::Error;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::{Child, ChildStdout, Stdio};
use std::time::Instant;

use quorate::settings::Engine;
use quorate::{ByteSize, Config, Replica, Replicas, Security};
use quorate_benches::arguments::number;
use quorate_benches::container::Container;

use crate::loads::Load;

type BenchResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// A replica in its container. It carries out each line of its input, and responds with a line.
struct Pod {
    process: Child,
    output: BufReader<ChildStdout>,
    _container: Container,
}

fn main() -> BenchResult<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|it| it != "--bench").collect();
    if arguments.first().is_some_and(|it| it == "pod") {
        return run_pod(&arguments[1..]);
    }
    let argument = |index: usize, default| arguments.get(index).map_or(default, String::as_str);
    let rounds: usize = number("the rounds", argument(1, "20"))?;
    let limit = ByteSize::mib(number("the container", argument(3, "256"))?);
    let mut loads = Load::ALL.to_vec();
    loads.retain(|load| arguments.len() <= 4 || arguments[4..].iter().any(|it| it == load.name));

    let folder = tempfile::tempdir()?;
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0"));
    let mut addresses = Vec::new();
    for listener in listeners {
        addresses.push(listener?.local_addr()?.to_string());
    }
    let mut pods = Vec::new();
    for (index, address) in addresses.iter().enumerate() {
        let container = Container::new(limit).ok_or("no control group can be created")?;
        let mut command = container.command(&std::env::current_exe()?);
        command.args(["pod", argument(0, "checkpoint"), argument(2, "100"), address]);
        command.arg(addresses.join(",")).arg(folder.path().join(index.to_string()));
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(process.stdout.take().ok_or("a pod has no output")?);
        pods.push(Pod { process, output, _container: container });
    }

    println!("| load | items | s to fill | s to empty | s until a write | peak MiB |");
    println!("|---|---|---|---|---|---|");
    for (round, load) in loads.iter().cycle().take(rounds).enumerate() {
        let begun = Instant::now();
        let count: u64 = ask(&mut pods, &format!("fill {}", load.name))?.iter().sum();
        let filled = Instant::now();
        ask(&mut pods[round % 3..][..1], &format!("empty {} {count}", load.name))?;
        let emptied = Instant::now();
        let peak = ask(&mut pods, "write")?.into_iter().max().unwrap_or(0);
        let [fill, empty, wait] =
            [filled - begun, emptied - filled, emptied.elapsed()].map(|it| it.as_secs_f64());
        println!("| {} | {count} | {fill:.1} | {empty:.1} | {wait:.1} | {peak} |", load.name);
    }
    Ok(())
}

/// Lets the pods do the same at once, and returns their results.
fn ask(pods: &mut [Pod], order: &str) -> BenchResult<Vec<u64>> {
    for pod in pods.iter_mut() {
        writeln!(pod.process.stdin.as_ref().ok_or("a pod has no input")?, "{order}")?;
    }
    let mut results = Vec::new();
    for pod in pods {
        let mut line = String::new();
        if pod.output.read_line(&mut line)? == 0 {
            return Err(format!("a pod has ended in `{order}`: {}", pod.process.wait()?).into());
        }
        results.push(line.trim().parse()?);
    }
    Ok(results)
}

impl Drop for Pod {
    fn drop(&mut self) {
        let _has_ended = self.process.kill().and_then(|()| self.process.wait());
    }
}

fn run_pod(arguments: &[String]) -> BenchResult<()> {
    let [engine, application_mib, address, addresses, folder] = arguments else {
        return Err("a pod needs an engine, a size, its address, all addresses and a folder".into());
    };
    let application = vec![1_u8; number::<usize>("the application", application_mib)? << 20];
    let config = Config::new(folder).engine(engine.parse::<Engine>()?).at(address);
    let replicas = Replicas::list(addresses.split(','));
    let replica = Replica::start(config.over_tcp(Security::Insecure), replicas)?;
    replica.on_ready().wait()?;
    let db = replica.client();
    let mut peak = loads::HeapPeak::watch();
    for line in std::io::stdin().lines() {
        let line = line?;
        let result = match line.split(' ').collect::<Vec<_>>()[..] {
            ["fill", name] => Load::named(name)?.fill(&db, address)?,
            ["empty", name, count] => Load::named(name)?.empty(&db, count.parse()?).map(|()| 0)?,
            _ => loads::write_again(&db).map(|()| peak.take_mib())?,
        };
        println!("{result}");
    }
    std::hint::black_box(application);
    Ok(())
}
