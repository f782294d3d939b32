//! A scheduler in each of three processes, of which only the leader runs the job. When the leader
//! dies, another one continues.
//!
//! ```text
//! cargo run --release --example scheduler
//! ```

#[path = "common/processes.rs"]
mod processes;

use std::error::Error;
use std::thread;
use std::time::{Duration, SystemTime};

use processes::Instances;
use quorate::recipes::{Election, Leadership, RecipeError, Session};
use quorate::{Client, Config, Node, put, value, version};

/// Interval of the job.
const EVERY: Duration = Duration::from_millis(500);

/// Key with the last start of the job, in digits that sort like the number.
const BEGUN: &str = "jobs/report/begun";

fn main() -> Result<(), Box<dyn Error>> {
    if let Some((name, config)) = processes::instance() {
        return schedule(&name, config);
    }
    let mut instances = Instances::start(|_| String::new())?;
    let mut last = 0;
    let mut runs = |instances: &Instances| -> Result<String, Box<dyn Error>> {
        let (name, line) = instances.next()?;
        let time: u64 = line.trim_start_matches("runs the job of ").parse()?;
        if time <= last {
            return Err(format!("the job of {time} was run after that of {last}").into());
        }
        last = time;
        Ok(name)
    };
    let first = runs(&instances)?;
    for _ in 0..4 {
        runs(&instances)?;
    }
    instances.kill(&first)?;
    for _ in 0..5 {
        if runs(&instances)? == first {
            return Err("a killed process runs jobs".into());
        }
    }
    Ok(())
}

/// Runs an instance until it is killed.
fn schedule(name: &str, config: Config) -> Result<(), Box<dyn Error>> {
    let node = Node::open(config)?;
    // Creates the key before the first start of the job.
    let first = node.txn().when(version(BEGUN).equals(0)).then(put(BEGUN, digits(0)));
    first.commit().wait()?;
    loop {
        match lead(name, &node) {
            // The process was paused or isolated for too long. Another one leads; this one
            // campaigns again.
            Err(quorate::Error::Recipe(RecipeError::SessionLost { .. })) => {}
            Err(error) if error.is_retryable() => thread::sleep(EVERY),
            ended => ended?,
        }
    }
}

/// Runs the jobs while this process leads.
fn lead(name: &str, node: &Node) -> Result<(), quorate::Error> {
    let session = Session::open(node, 2).wait()?;
    let leads = Election::new("scheduler").campaign(&session, name.to_owned()).wait()?;
    while !leads.is_lost() {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let due = now.as_millis() as u64 / EVERY.as_millis() as u64;
        if begin(node, &leads, due)? {
            // The work itself. If the process dies here, the job is not repeated. A job that may
            // run twice but must never be skipped would be recorded after it is done.
            println!("runs the job of {due}");
        }
        thread::sleep(EVERY / 10);
    }
    Ok(())
}

/// Records the start of a job; returns whether this process starts it. The transaction ensures that
/// a deposed leader, which may not know that yet, starts nothing.
fn begin(client: &Client, leads: &Leadership, due: u64) -> Result<bool, quorate::Error> {
    let begun = client
        .txn()
        .when(leads.held())
        .when(value(BEGUN).less(digits(due)))
        .then(put(BEGUN, digits(due)))
        .commit()
        .wait()?;
    Ok(begun.succeeded)
}

fn digits(number: u64) -> String {
    format!("{number:020}")
}
