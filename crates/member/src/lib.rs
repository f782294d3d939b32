//! Part of Quorate: a member as a process, with etcd's flags. Applications use the crate `quorate`.
//!
//! One member of a cluster as a process, with the flags, variables and configuration file of etcd.
//!
//! ```sh
//! cargo run --release -p quorate-member -- --help
//! ```

mod auth;
mod beginning;
mod clients;
mod discovery;
mod failure;
mod file;
mod flags;
mod forcing;
mod given;
mod help;
mod log;
mod replicas;
mod run;
mod security;
mod self_signed;
mod settings;
mod signals;
mod urls;

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::process::ExitCode;

use quorate::{COMMANDS_VERSION, STATE_FORMAT};

use failure::ExitError;
use given::{FlagValues, Invocation};

/// Runs the program with a command line, whose first argument is ignored.
pub fn main(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
    let output = match FlagValues::read(arguments.map(text), variables) {
        Ok(Invocation::Help) => help::text(),
        Ok(Invocation::Version) => format!("member {}\n", version()),
        Ok(Invocation::Run(given)) => {
            return run::run(&given).map_or_else(|f| fail(&f), |()| ExitCode::SUCCESS);
        }
        Err(unusable) => return fail(&unusable.into()),
    };
    io::stdout().write_all(output.as_bytes()).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Returns the names of all flags, without their dashes.
pub fn flag_names() -> impl Iterator<Item = &'static str> {
    let flags = flags::SECTIONS.iter().flat_map(|section| section.flags);
    flags.map(|flag| flag.name).chain(["config-file"])
}

/// Returns what `--version` prints after the name of a program. Not for applications.
pub fn version() -> String {
    let release = env!("CARGO_PKG_VERSION");
    format!("{release}\ncluster version: {COMMANDS_VERSION}\nstate format: {STATE_FORMAT}")
}

fn fail(failure: &ExitError) -> ExitCode {
    let _ = writeln!(io::stderr(), "member: {} (see --help)", failure.describe());
    failure.exit_code()
}
