//! The program `quorate`: members, backups, inspection, and migration from and to etcd. See
//! `docs/cli.md`.

mod arguments;
mod commands;
mod failure;
mod progress;
mod remote;
mod report;
mod source;

use std::env;
use std::process::ExitCode;

use clap::Parser as _;

use arguments::Arguments;
use failure::Failure;
use report::Output;

fn main() -> ExitCode {
    // etcd's flags follow other rules than ours.
    if env::args_os().nth(1).is_some_and(|command| command == "member") {
        return quorate_member::main(env::args_os().skip(1));
    }
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) if error.use_stderr() && env::args_os().any(|it| it == "--json") => {
            return Failure::usage(error.to_string().trim_end()).show(true);
        }
        Err(error) => error.exit(),
    };
    let is_json = arguments.json;
    commands::run(arguments, &mut Output::new(is_json)).unwrap_or_else(|it| it.show(is_json))
}
