//! Measures the peak resident size of a default replica in a container, under loads of remote
//! clients and at its restart after a kill.
//!
//! Arguments: the limit in MiB (default 256; 0 for none), the factor of the loads (default 1), and
//! parts of the names of the rows to run. Without control groups, the replica is given half of
//! the limit as its budget.

mod gateway;
mod loads;

use std::error::Error;
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use quorate::settings::Engine;
use quorate::{ByteSize, Config, Replica, Replicas, Security};
use quorate_benches::arguments::number;
use quorate_benches::container::Container;
use quorate_benches::process::resident_peak;

use crate::loads::{LOADS, Load, connect};

type BenchResult<T> = Result<T, Box<dyn Error>>;

fn main() -> BenchResult<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|it| it != "--bench").collect();
    if arguments.first().is_some_and(|it| it == "member") {
        return run_member(&arguments[1..]);
    }
    let limit_mib: u64 = arguments.first().map_or(Ok(256), |it| number("the limit", it))?;
    let factor: usize = arguments.get(1).map_or(Ok(1), |it| number("the factor", it))?;
    let container = (limit_mib > 0).then(|| Container::new(ByteSize::mib(limit_mib))).flatten();
    let budget_mib = if container.is_some() { 0 } else { limit_mib / 2 };
    println!("limit {limit_mib} MiB, in a control group: {}", container.is_some());
    println!("| load | result | seconds | peak MiB | at the restart |\n|---|---|---|---|---|");
    let program = std::env::current_exe()?;
    for engine in ["rocksdb", "checkpoint"] {
        for (name, load) in LOADS {
            let read: Load = |address, _| connect(address)?.get("k").wait().map(drop);
            let loads = [load, if name.ends_with("refills") { load } else { read }];
            let name = format!("{engine} {name}");
            if arguments.len() <= 2 || arguments[2..].iter().any(|it| name.contains(it)) {
                let mut member = container
                    .as_ref()
                    .map_or_else(|| Command::new(&program), |it| it.command(&program));
                member.args(["member", &name, &budget_mib.to_string()]);
                println!("| {name} | {} |", measure(member, loads, factor)?);
            }
        }
    }
    Ok(())
}

/// Returns the cells of a row, with one load before the restart and one after it.
fn measure(mut member: Command, [load, later]: [Load; 2], factor: usize) -> BenchResult<String> {
    let folder = tempfile::tempdir()?;
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    member.arg(folder.path()).arg(&address).stdin(Stdio::piped()).stdout(Stdio::piped());
    let (result, time, peak) = run(&mut member, &address, load, factor)?;
    let begun = Instant::now();
    let (restarted, _, second_peak) = run(&mut member, &address, later, factor)?;
    Ok(format!(
        "{result} | {:.1} | {peak} | {second_peak}, {restarted} after {} s",
        time.as_secs_f64(),
        begun.elapsed().as_secs()
    ))
}

/// Returns the result of a load, its time, and the peak of the member.
fn run(
    member: &mut Command,
    address: &str,
    load: Load,
    factor: usize,
) -> BenchResult<(String, Duration, String)> {
    let mut child = member.spawn()?;
    let address = address.to_owned();
    let loading = std::thread::spawn(move || {
        let connected = connect(&address);
        let begun = Instant::now();
        (connected.and_then(|_| load(&address, factor)), begun.elapsed())
    });
    while !loading.is_finished() {
        if let Some(status) = child.try_wait()? {
            return Ok((status.to_string(), Duration::ZERO, "none".to_owned()));
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    let (result, time) = loading.join().expect("no load panics");
    let peak = String::from_utf8(child.wait_with_output()?.stdout)?;
    Ok((
        result.map_or_else(|it| it.to_string(), |()| "ok".to_owned()),
        time,
        peak.trim().to_owned(),
    ))
}

/// Runs a replica until the input ends, prints its peak, and ends without closing it.
fn run_member(arguments: &[String]) -> BenchResult<()> {
    let [row, budget_mib, folder, address] = arguments else {
        return Err("a member needs a row, a budget, a folder and an address".into());
    };
    let engine = if row.starts_with("rocksdb") { Engine::RocksDb } else { Engine::Checkpoint };
    let mut config = Config::new(folder).engine(engine).over_tcp(Security::Insecure);
    if let budget_mib @ 1.. = number("the budget", budget_mib)? {
        config = config.memory(ByteSize::mib(budget_mib));
    }
    let replica = Replica::start(config, Replicas::list([address]).voters(1))?;
    let _gateway = row.ends_with("gateway").then(|| gateway::serve(&replica)).transpose()?;
    std::io::read_to_string(std::io::stdin())?;
    println!("{}", resident_peak().ok_or("the system reports no peak")? >> 20);
    std::process::exit(0)
}
