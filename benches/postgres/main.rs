//! What services do, on three replicas and on a Postgres with two stand-bys. It needs Debian's
//! package `postgresql`, and starts its own servers.
//!
//! ```text
//! cargo bench -p quorate-benches --bench postgres -- [OPTION...] [PART...]
//! ```
//!
//! | part | measures |
//! |---|---|
//! | `rates` | 64 callers; the stores take turns of 3 s |
//! | `single` | one caller, at the leader |
//! | `distance` | 64 callers, with round trips of 2 ms between machines |
//! | `bare` | an order and a job beside their least work, with 64 callers and with one |
//! | `aged` | orders while as many idempotency keys expire as arrive |
//!
//! | option | meaning |
//! |---|---|
//! | `--turns N` | the turns of each store; default 5 |
//! | `--rounds N` | the runs of each store in `aged`, of 100 s each; default 2 |
//! | `--chart FILE` | draws the part `rates` |
//! | `--other PROGRAM` | adds this benchmark from another checkout, with closures, as a store |

mod chart;
mod distance;
#[path = "../../tests/common/ports.rs"]
mod ports;
mod replica;
mod replicas;
mod server;
mod statements;
mod stores;
mod workloads;

use std::path::PathBuf;
use std::time::Duration;

use quorate_benches::error::Outcome;

use self::distance::Distance;
use self::stores::{Form, Load, Usage};
use self::workloads::KEPT_FOR;
use self::workloads::Workload::{
    self, BareJob, BareOrder, CheckedOrder, CommandOrder, Job, Order, Put, Transfer,
};

struct Options {
    turns: u32,
    rounds: u32,
    chart: Option<String>,
    other: Option<PathBuf>,
}

/// What one workload has used in each of its forms.
struct Comparison {
    workload: Workload,
    forms: Vec<(Form, Usage)>,
}

fn main() -> Outcome {
    let mut arguments = std::env::args().skip(1).filter(|it| it != "--bench");
    let mut options = Options { turns: 5, rounds: 2, chart: None, other: None };
    let mut parts = Vec::new();
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().ok_or(format!("{argument} needs a value"));
        match argument.as_str() {
            replica::FLAG => return replica::run(arguments.collect()),
            "--turns" => options.turns = count(&argument, &value()?)?,
            "--rounds" => options.rounds = count(&argument, &value()?)?,
            "--chart" => options.chart = Some(value()?),
            "--other" => options.other = Some(value()?.into()),
            part if PARTS.contains(&part) => parts.push(argument),
            _ => return Err(format!("{argument} is none of the parts {PARTS:?}").into()),
        }
    }
    for part in PARTS.into_iter().filter(|it| parts.is_empty() || parts.iter().any(|p| p == it)) {
        println!("\n{part}\n");
        println!("| call | form | a second | µs on all machines | µs on the busiest |");
        println!("|---|---|---|---|---|");
        run_part(part, &options)?;
    }
    Ok(())
}

fn count(option: &str, value: &str) -> Outcome<u32> {
    let count = value.parse().ok().filter(|count| *count > 0);
    Ok(count.ok_or(format!("{option} needs a whole number from 1 on, not {value:?}"))?)
}

fn run_part(part: &str, options: &Options) -> Outcome {
    let compare = |workloads: &[Workload], callers, distance| -> Outcome<Vec<Comparison>> {
        let load = |workload| Load { workload, callers, time: TURN_TIME, kept_for: KEPT_FOR };
        workloads.iter().map(|it| in_turns(load(*it), distance, options)).collect()
    };
    match part {
        "rates" => {
            let all = [Put, Transfer, Order(10_000), Order(100), Order(1), Job];
            let rows = compare(&all, CALLERS, Distance::None)?;
            options.chart.iter().try_for_each(|file| std::fs::write(file, chart::draw(&rows)))?;
        }
        "single" => _ = compare(&[Put, Order(10_000), Job], 1, Distance::None)?,
        "distance" => _ = compare(&[Transfer, Order(10_000), Job], CALLERS, Distance::Zones)?,
        "bare" => {
            let all = [BareOrder, CheckedOrder, CommandOrder(10_000), BareJob];
            compare(&all, CALLERS, Distance::None)?;
            compare(&all, 1, Distance::None)?;
        }
        _ => aged(options)?,
    }
    Ok(())
}

/// Starts a new store for each form, and lets them take turns, so that a drift of the machine's
/// speed affects all alike.
fn in_turns(load: Load, distance: Distance, options: &Options) -> Outcome<Comparison> {
    let mut stores = Vec::new();
    for form in Form::all_of(load.workload, options.other.as_ref()) {
        stores.push((form.start(load, distance)?, form, Usage::default()));
    }
    for _ in 0..options.turns {
        for (store, _, usage) in &mut stores {
            usage.add(store.run_to_rest(load.time)?);
        }
    }
    let forms = stores.into_iter().map(|(_, form, usage)| (form, usage)).collect();
    Ok(Comparison { workload: load.workload, forms }.printed())
}

/// Measures each form after its idempotency keys have begun to expire. These runs follow each other
/// whole, because keys would go on expiring during the turns of other stores.
fn aged(options: &Options) -> Outcome {
    let workload = Order(10_000);
    let load = Load { workload, callers: CALLERS, time: AGED_TIME, kept_for: AGED_KEPT_FOR };
    let forms = Form::all_of(workload, options.other.as_ref());
    let mut forms = Vec::from_iter(forms.into_iter().map(|form| (form, Usage::default())));
    for _ in 0..options.rounds {
        for (form, usage) in &mut forms {
            let mut store = form.start(load, Distance::None)?;
            store.run(2 * AGED_KEPT_FOR)?;
            usage.add(store.run(load.time)?);
        }
    }
    Comparison { workload, forms }.printed();
    Ok(())
}

impl Comparison {
    fn printed(self) -> Self {
        for (form, usage) in &self.forms {
            let [all, busiest] = usage.per_call().map(|time| time.as_micros());
            println!("| {} | {form} | {:.0} | {all} | {busiest} |", self.workload, usage.rate());
        }
        self
    }
}

const PARTS: [&str; 5] = ["rates", "single", "distance", "bare", "aged"];
const CALLERS: u64 = 64;
const TURN_TIME: Duration = Duration::from_secs(3);

/// In place of an hour. After twice this time, the history has reached its default limit, too.
const AGED_KEPT_FOR: Duration = Duration::from_secs(30);
const AGED_TIME: Duration = Duration::from_secs(40);
