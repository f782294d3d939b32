//! Runs simulations from the command line; see [`USAGE`].

mod arguments;
mod check;
mod determinism;
mod mixes;
#[cfg(feature = "mutants")]
mod mutants;
mod platform;
mod progress;
mod replay;
mod run;
mod shrink;
mod workload;

use std::io::{self, Write};
use std::process::ExitCode;

use mimalloc::MiMalloc;

use self::arguments::ArgList;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let asks_for_help = words.iter().any(|word| word == "--help" || word == "-h");
    let mut words = ArgList::new(words);
    let carried_out = match words.next().as_deref() {
        _ if asks_for_help => Ok(say(USAGE).map(|()| ExitCode::SUCCESS)),
        Some("run") => run::main(words),
        Some("replay") => replay::main(words),
        Some("shrink") => shrink::main(words),
        Some("determinism") => determinism::main(words),
        Some("check") => check::main(words),
        Some("platform") => platform::main(words),
        Some("mixes") => mixes::main(words),
        #[cfg(feature = "mutants")]
        Some("mutants") => mutants::main(words),
        Some(other) => Err(format!("there is no command {other}")),
        None => Err("no command was given".to_owned()),
    };
    match carried_out {
        Ok(Ok(code)) => code,
        Ok(Err(error)) => {
            complain(&format!("the input or output failed: {error}"));
            ExitCode::from(UNUSABLE)
        }
        Err(problem) => {
            complain(&format!("{problem}\n\n{USAGE}"));
            ExitCode::from(UNUSABLE)
        }
    }
}

/// Prints a line; fails once the reader has closed the standard output.
pub(crate) fn say(line: &str) -> io::Result<()> {
    writeln!(io::stdout().lock(), "{line}")
}

/// Prints a line about a problem; a closed standard error stream is ignored.
pub(crate) fn complain(line: &str) {
    let _shown = writeln!(io::stderr().lock(), "{line}");
}

/// Exit status if the command line or a file cannot be used.
pub(crate) const UNUSABLE: u8 = 2;

const USAGE: &str = "\
simulate run --seeds 0..200 [--members 3..5] [--time 60s] [--threads N] [--sabotage NAME]
             [--faults LIST] [--workload mixed|operations|features|steady] [--trace] [--out DIR]
             [--shrink-runs N]
simulate replay PLAN.json [--sabotage NAME] [--trace] [--html FILE]
simulate shrink PLAN.json [--sabotage NAME] [--runs N] [--out FILE]
simulate determinism --seeds 0..20 [--members 3..5] [--time 60s]
simulate check FILE --model register|cas-register|multi-register|mutex|kv [--initial VALUE]
             [--strict-cas] [--seconds N] [--memory MIB]
simulate platform --seeds 0..200 [--episode NAME] [--threads N] [--trace]
simulate mixes [--seeds 0..2000] [--each 8] [--threads N] [--shown 20]
simulate mutants [--only M03,M39] [--class S] [--hits 3] [--from SEED] [--threads N]
                 [--control SEEDS] [--json FILE] [--members N] [--in-member ID] [--after PASSES]
    with the feature mutants only

LIST is swarm, none, or classes of faults with their levels, separated by commas, as in
partitions,loss=low or swarm,crashes=off.

check: VALUE is the initial value of registers as JSON; the default is null. A cas that failed
proves nothing; with --strict-cas it found another value than it expected, unless it has an error.

The exit status is 0 on success, 1 if a promise was broken or two runs differ, and 2 if the
command line or a file cannot be used. shrink: 0 if a plan was written, 1 if it breaks no promise.
check: 0 if the history is linearizable, 1 if not, 2 if there is no verdict.";
