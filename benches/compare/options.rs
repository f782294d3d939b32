//! The command line.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use quorate::settings::Engine;
use quorate_benches::arguments::{number, seconds};
use quorate_benches::error::BenchError;

use crate::hosts::HostPlan;
use crate::instructions::Request;

/// The requested measurement, and its options.
pub(crate) struct Options {
    pub(crate) mode: Mode,
    /// Measured time of each case.
    pub(crate) time: Duration,
    /// Only cases with one of these texts, separated by `|`, in their name.
    pub(crate) only: String,
    /// Only subjects with one of these texts, separated by `|`, in their name.
    pub(crate) who: String,
    /// The sizes of the clusters.
    pub(crate) members: Vec<u32>,
    /// Only cases with one of these numbers of callers; empty for all.
    pub(crate) callers: Vec<usize>,
    /// The program that measures other embedded stores.
    pub(crate) peers: Option<PathBuf>,
    pub(crate) data: PathBuf,
    /// The engine to measure with many keys; `None` for each in turn.
    pub(crate) engine: Option<Engine>,
    /// File for the results, one JSON object per line.
    pub(crate) json: Option<PathBuf>,
}

pub(crate) enum Mode {
    Help,
    Compare,
    /// Measures one member with each of these numbers of keys.
    Scale(Vec<u64>),
    /// The second part of that, in a separate process.
    Reopen(u64),
    /// Measures the resources of these numbers of idle members.
    Idle(Vec<u64>),
    /// The same for one number, in a separate process.
    Rest(u64),
    /// Measures the memory of this number of idle remote clients at their member.
    IdleClients(usize),
    /// Restarts the members of this number of remote clients.
    Workers(usize),
    /// A member for remote clients, in a separate process.
    Host(HostPlan),
    /// Counts the instructions of requests.
    Instructions,
    /// The process under valgrind, with its number of requests.
    Count(Request, u64),
}

pub(crate) const HELP: &str = "\
usage: cargo run --release -p quorate-benches -- [what] [option ...]

  (nothing)          the same requests to Quorate and to etcd, one case after the other
  scale N[,N]        speed and memory of one member with N keys of 256 bytes
  idle N[,N]         resources of N idle members of N clusters in one process
  idle-clients N     memory of N idle remote clients at their member
  workers N          faults that N remote clients notice of restarts and a killed leader
  instructions       instructions of a put and of a get; needs valgrind

  --seconds N        measured seconds of each case, default 5
  --only TEXT        only cases with TEXT in their name, such as 'put$|range'
  --who TEXT         only subjects with TEXT in their name, such as etcd or 'linked|etcd';
                     $ stands for the end of a name
  --members N[,N]    only clusters of these sizes, default 1,3
  --callers N[,N]    only cases with these numbers of callers
  --peers PROGRAM    also measure puts and gets of hiqlite and d-engine, with benches/peers
  --data DIR         create data folders here, default the present folder; must be on a disk
  --engine NAME      scale: only this engine, checkpoint or rocksdb
  --json FILE        also write the results to FILE, one JSON object per line, with the
                     processor time and the switches of each thread
";

impl Options {
    /// Parses the command line without the program's name.
    pub(crate) fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Self, BenchError> {
        let mut options = Self {
            mode: Mode::Compare,
            time: Duration::from_secs(5),
            only: String::new(),
            who: String::new(),
            members: vec![1, 3],
            callers: Vec::new(),
            peers: None,
            data: PathBuf::from("."),
            engine: None,
            json: None,
        };
        while let Some(name) = arguments.next() {
            let mut value = || {
                arguments.next().ok_or_else(|| BenchError::usage(format!("{name} needs a value")))
            };
            match name.as_str() {
                "--help" | "-h" => options.mode = Mode::Help,
                "scale" => options.mode = Mode::Scale(numbers(&name, &value()?)?),
                "idle" => options.mode = Mode::Idle(numbers(&name, &value()?)?),
                "rest" => options.mode = Mode::Rest(number(&name, &value()?)?),
                "reopen" => options.mode = Mode::Reopen(number(&name, &value()?)?),
                "idle-clients" => options.mode = Mode::IdleClients(number(&name, &value()?)?),
                "workers" => options.mode = Mode::Workers(number(&name, &value()?)?),
                "host" => options.mode = Mode::Host(host_plan([value()?, value()?, value()?])?),
                "instructions" => options.mode = Mode::Instructions,
                "count" => {
                    let request = Request::parse(&value()?)?;
                    options.mode = Mode::Count(request, number(&name, &value()?)?);
                }
                "--seconds" => options.time = seconds(&name, &value()?)?,
                "--only" => options.only = value()?,
                "--who" => options.who = value()?,
                "--members" => options.members = numbers(&name, &value()?)?,
                "--callers" => options.callers = numbers(&name, &value()?)?,
                "--peers" => options.peers = Some(value()?.into()),
                "--data" => options.data = value()?.into(),
                "--engine" => {
                    let engine = value()?.parse().map_err(BenchError::usage)?;
                    options.engine = Some(engine);
                }
                "--json" => options.json = Some(value()?.into()),
                _ => return Err(BenchError::usage(format!("unknown option {name}"))),
            }
        }
        Ok(options)
    }
}

fn host_plan([slot, addresses, is_encrypted]: [String; 3]) -> Result<HostPlan, BenchError> {
    Ok(HostPlan {
        slot: number("host", &slot)?,
        addresses: addresses.split(',').map(str::to_owned).collect(),
        is_encrypted: is_encrypted == "true",
    })
}

/// Parses several numbers, separated by commas.
fn numbers<N: FromStr>(name: &str, text: &str) -> Result<Vec<N>, BenchError> {
    text.split(',').map(|text| number(name, text)).collect()
}
