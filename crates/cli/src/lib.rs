//! Part of Quorate: the program `quorate`, for operators. Applications use the crate `quorate`.
//!
//! The program `quorate`: running clusters, backups, inspection, and migration from and to etcd.
//! See `docs/cli.md`. This library only serves the program.

mod arguments;
mod commands;
mod direct;
mod environment;
mod failure;
mod operations;
mod progress;
mod remote;
mod report;
mod source;
mod terminal;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Parser as _;

use arguments::Arguments;
use failure::Failure;
use report::Output;

/// Runs the program; the first word is its name. Applications must not use it.
pub fn main(words: Vec<OsString>) -> ExitCode {
    // etcd's flags follow other rules than ours.
    if words.get(1).is_some_and(|command| command == "member") {
        return quorate_member::main(words.into_iter().skip(1));
    }
    let words = environment::with_first_argument(words);
    let arguments = match Arguments::try_parse_from(&words) {
        Ok(arguments) => arguments,
        Err(error) if error.use_stderr() && words.iter().any(|it| it == "--json") => {
            return Failure::usage(error.to_string().trim_end()).show(true);
        }
        Err(error) => error.exit(),
    };
    let is_json = arguments.json;
    commands::run(arguments, &mut Output::new(is_json)).unwrap_or_else(|it| it.show(is_json))
}
