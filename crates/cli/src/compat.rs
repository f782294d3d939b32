//! What the program keeps of the released example `backup` when it runs under that name.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::SystemTime;

use clap::{CommandFactory as _, FromArgMatches as _};
use quorate::backup::BackupInfo;

use crate::arguments::Arguments;
use crate::commands;
use crate::report::Output;

/// Runs a command with the options, sentences and exit statuses of `backup`.
pub(crate) fn backup(words: Vec<OsString>) -> ExitCode {
    // An option may be repeated, and a comma separates the addresses of one member.
    let command = Arguments::command().args_override_self(true).mut_subcommand("restore", |it| {
        it.mut_arg("members", |members| members.value_delimiter(None))
    });
    let arguments = Arguments::from_arg_matches(&command.get_matches_from(words));
    let arguments = arguments.unwrap_or_else(|error| error.exit());
    let is_json = arguments.json;
    let mut out = Output::new(is_json);
    out.describe_backup = describe;
    commands::run(arguments, &mut out).unwrap_or_else(|failure| {
        // Only a command line that cannot be parsed has the status 2.
        ExitCode::from(u8::from(failure.show(is_json) != ExitCode::SUCCESS))
    })
}

fn describe(info: &BackupInfo) -> String {
    let BackupInfo { cluster_id, revision, size, .. } = info;
    let age = SystemTime::now().duration_since(info.made_at).unwrap_or_default();
    let minutes = age.as_secs() / 60;
    let age = match (minutes / 1440, minutes / 60 % 24, minutes % 60) {
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, hours, _) => format!("{days} d {hours} h"),
    };
    format!("cluster {cluster_id} at revision {revision}, {size} bytes, made {age} ago")
}
