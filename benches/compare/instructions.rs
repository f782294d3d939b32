//! Counts the instructions of a request with valgrind. Unlike times, the counts are reproducible on
//! any machine and under any load, so they show changes of a few percent.

use std::process::Command;

use quorate::{Config, Node};
use quorate_benches::error::{BenchError, Outcome};
use quorate_benches::folder::data_folder;
use quorate_benches::keys::{key, value};

use crate::load::VALUE_SIZE;
use crate::options::Options;

/// The request that is measured.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Request {
    /// A put of a new key.
    Put,
    /// A put of an existing key.
    Overwrite,
    Get,
}

impl Request {
    const ALL: [Self; 3] = [Self::Put, Self::Overwrite, Self::Get];

    pub(crate) fn parse(text: &str) -> Result<Self, BenchError> {
        let found = Self::ALL.into_iter().find(|request| request.name() == text);
        found.ok_or_else(|| BenchError::usage(format!("no request is called {text}")))
    }

    fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Overwrite => "overwrite",
            Self::Get => "get",
        }
    }
}

/// Counts the instructions of a few requests, and of more: the difference excludes the cost of
/// opening a member.
pub(crate) fn run(options: &Options) -> Outcome {
    println!("| request | instructions |\n|---|---|");
    for request in Request::ALL {
        let few = count(request, FEW, options)?;
        let many = count(request, MANY, options)?;
        let each = many.saturating_sub(few) / (MANY - FEW);
        println!("| {} | {each} |", request.name());
    }
    Ok(())
}

fn count(request: Request, count: u64, options: &Options) -> Outcome<u64> {
    let mut command = Command::new("valgrind");
    command.args(["--tool=callgrind", "--callgrind-out-file=/dev/null"]);
    command.arg(std::env::current_exe()?).arg("count").arg(request.name()).arg(count.to_string());
    let output = command.arg("--data").arg(&options.data).output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    let counted = text.lines().find_map(|line| line.split_once("refs:")).map(|(_, count)| count);
    match counted {
        Some(count) if output.status.success() => Ok(count.replace(',', "").trim().parse()?),
        _ => Err(format!("valgrind: {}: {text}", output.status).into()),
    }
}

/// Makes the measured requests. All are sent before the first response is awaited.
pub(crate) fn make(request: Request, count: u64, options: &Options) -> Outcome {
    let folder = data_folder(&options.data)?;
    let node = Node::open(Config::new(folder.path().join("member")))?;
    let value = value(0, VALUE_SIZE);
    let name = |number| match request {
        Request::Put => key(number),
        Request::Overwrite | Request::Get => key(number % KEYS),
    };
    for number in 0..KEYS {
        node.put(name(number), value.clone()).wait()?;
    }
    let numbers: Vec<u64> = (KEYS..KEYS + count).collect();
    for batch in numbers.chunks(BATCH) {
        if matches!(request, Request::Get) {
            let gets: Vec<_> = batch.iter().map(|number| node.get(name(*number))).collect();
            gets.into_iter().try_for_each(|get| get.wait().map(drop))?;
        } else {
            let put = |number: &u64| node.put(name(*number), value.clone());
            let puts: Vec<_> = batch.iter().map(put).collect();
            puts.into_iter().try_for_each(|put| put.wait().map(drop))?;
        }
    }
    Ok(())
}

const KEYS: u64 = 100;
const FEW: u64 = 2_000;
const MANY: u64 = 12_000;
const BATCH: usize = 100;
