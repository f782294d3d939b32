//! The commands.

mod archive;
mod backups;
mod bench;
mod deliveries;
mod dump;
mod history;
mod import;
mod inspect;
mod jobs;
mod keys;
mod repair;
mod status;

use std::process::ExitCode;

use clap::{Arg, CommandFactory as _};

use crate::arguments::{Arguments, Command};
use crate::failure::Failure;
use crate::report::{Output, Record};
use crate::source::Scratch;

pub(crate) fn run(arguments: Arguments, out: &mut Output) -> Result<ExitCode, Failure> {
    let scratch = &Scratch(arguments.scratch.unwrap_or_else(std::env::temp_dir));
    // The library makes temporary copies, too. Only a second call would fail.
    let _ = tempfile::env::override_temp_dir(&scratch.0);
    match arguments.command {
        Command::Member { flags } => {
            return Ok(quorate_member::main(std::iter::once("member".into()).chain(flags)));
        }
        Command::Backup { data, file } => backups::backup(&data, &file, out),
        Command::Verify { file } => backups::verify(&file, out),
        Command::Restore { file, data, member, options } => {
            backups::restore(&file, &data, &member, options.options(), out)
        }
        Command::Export { source, file, access } => {
            backups::export(&source, &file, &access, scratch, out)
        }
        Command::Archive(arguments) => archive::run(&arguments, out),
        Command::Compare { data } => repair::compare(data, out),
        Command::ForceNewCluster { data, yes, without_asking } => {
            let consent = repair::Consent { is_given: yes, asks_others: !without_asking };
            repair::force_new_cluster(&data, &consent, out)
        }
        Command::DetachCopy { data, yes } => repair::detach_copy(&data, yes, out),
        Command::ConvertEngine { data, engine } => repair::convert_engine(&data, engine, out),
        Command::Status(cluster) => return status::run(&cluster, out),
        Command::Get(arguments) => keys::get(&arguments, out),
        Command::Put(arguments) => keys::put(&arguments, out),
        Command::Delete(arguments) => keys::deleting::delete(&arguments, out),
        Command::List(arguments) => keys::list(&arguments, out),
        Command::Watch(arguments) => keys::watch(&arguments, out),
        Command::Dump(arguments) => dump::run(&arguments, scratch, out),
        Command::Jobs(action) => jobs::run(&action, out),
        Command::Deliveries(action) => deliveries::run(action, out),
        Command::History(arguments) => history::history(&arguments, out),
        Command::Diff(arguments) => history::diff(&arguments, out),
        Command::Undo(arguments) => history::undo(&arguments, out),
        Command::Inspect(arguments) => inspect::run(&arguments, scratch, out),
        Command::Import(arguments) => import::run(&arguments, scratch, out),
        Command::Bench(arguments) => bench::run(&arguments, out),
        Command::Completions { shell } => completions(shell, out),
    }?;
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn completions(shell: clap_complete::Shell, out: &mut Output) -> Result<(), Failure> {
    let flags = || quorate_member::flag_names().map(|name| Arg::new(name).long(name));
    let mut command = Arguments::command().mut_subcommand("member", |it| it.args(flags()));
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "quorate", &mut script);
    out.either(&script, &Record::default().with("script", String::from_utf8_lossy(&script)))
}
