//! The command line.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use crate::failure::Failure;

/// The requested action.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// Print the help text.
    Help,
    /// Run the example.
    Load(Arguments),
}

/// The arguments of the run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Arguments {
    /// Source of the entries.
    pub(crate) source: Source,
    /// A folder to keep, or `None` for a temporary one.
    pub(crate) data: Option<PathBuf>,
    /// Whether the members communicate over TCP.
    pub(crate) tcp: bool,
}

/// Source of the entries.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// Standard input.
    Standard,
    /// A file.
    File(PathBuf),
}

impl Source {
    /// Returns the file that comes with the examples.
    fn shipped() -> Self {
        // The package of the example, or that of the demo in a folder of it.
        let packages = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().take(2);
        let mut files = packages.map(|package| package.join("data/config-entries.txt"));
        Self::File(files.find(|file| file.exists()).unwrap_or_else(|| "config-entries.txt".into()))
    }

    /// Returns a name for messages. A path below the working folder is shown relative to it.
    pub(crate) fn name(&self) -> String {
        let Self::File(path) = self else { return "standard input".to_owned() };
        let here = std::env::current_dir().unwrap_or_default();
        path.strip_prefix(here).unwrap_or(path).display().to_string()
    }
}

/// Parses the command line, without the program's name.
///
/// # Errors
///
/// Returns [`Failure::Usage`] if it is invalid.
pub(crate) fn parse(arguments: impl Iterator<Item = OsString>) -> Result<Request, Failure> {
    let arguments: Vec<OsString> = arguments.collect();
    let options = arguments.iter().take_while(|argument| *argument != "--");
    if options.into_iter().any(|argument| argument == "--help" || argument == "-h") {
        return Ok(Request::Help);
    }
    let mut rest = arguments.into_iter();
    match rest.next() {
        Some(command) if command == "load" => parse_load(rest).map(Request::Load),
        Some(command) if command == "help" => Ok(Request::Help),
        Some(command) => Err(usage(format!("unknown command {}; use `load`", shown(&command)))),
        None => Err(usage("a command is missing; use `load [FILE]`".to_owned())),
    }
}

fn parse_load(mut rest: impl Iterator<Item = OsString>) -> Result<Arguments, Failure> {
    let mut source = None;
    let mut data = None;
    let mut tcp = false;
    let mut options_end = false;
    while let Some(argument) = rest.next() {
        let text = argument.to_str().unwrap_or_default();
        if options_end || text == "-" || !text.starts_with('-') {
            let given = if text == "-" && !options_end {
                Source::Standard
            } else {
                Source::File(PathBuf::from(&argument))
            };
            if source.replace(given).is_some() {
                return Err(usage(format!("{} is a second file", shown(&argument))));
            }
        } else if text == "--" {
            options_end = true;
        } else if text == "--tcp" {
            tcp = true;
        } else if text == "--data" {
            data = Some(rest.next().unwrap_or_default());
        } else if let Some(folder) = text.strip_prefix("--data=") {
            data = Some(folder.into());
        } else {
            return Err(usage(format!("unknown option {}", shown(&argument))));
        }
    }
    if data.as_ref().is_some_and(|folder| folder.is_empty()) {
        return Err(usage("--data needs a folder".to_owned()));
    }
    let source = source.unwrap_or_else(Source::shipped);
    Ok(Arguments { source, data: data.map(PathBuf::from), tcp })
}

fn usage(text: String) -> Failure {
    Failure::Usage(text)
}

fn shown(argument: &OsString) -> String {
    format!("`{}`", argument.to_string_lossy())
}

/// The output of `--help`.
pub(crate) const HELP: &str = "\
Runs a cluster of three members in this process and checks its guarantees:
loads a file, kills the leader during writes, starts it again, restarts all
members, and compares each of them with all acknowledged writes.

Usage: cluster load [FILE] [--data DIR] [--tcp]
       cargo run --release -p quorate-demo -- load [FILE]

  FILE        file to load; `-` reads standard input.
              Default: the configuration of an invented company, 15,758 entries
  --data DIR  keep the data in DIR. If DIR contains a cluster of an earlier
              run, the file is added to its data, and all of it is compared.
              Default: a temporary folder, removed at the end
  --tcp       members communicate over TCP on free ports of 127.0.0.1.
              Default: they communicate inside the process
  --help, -h  this text

Input, line by line, UTF-8, up to 8,192 bytes per line:
  key=value                      the key ends at the first `=`
  {\"key\": \"...\", \"value\": ...}   texts are unescaped, other values keep
                                 their JSON text; other fields are ignored
  # comment                      skipped, as are blank lines
A line that begins with `{\"` is parsed as JSON. Invalid lines are reported and
skipped. If a key occurs twice, the later line wins. All entries are kept in
memory, up to 1 GiB of input.

The input may also be one JSON document: an array of such entries, an object of
keys and values, or the output of `etcdctl get --prefix KEY -w json`.

Exit status: 0 if everything acknowledged was found on every member,
1 if anything is missing or differs or the cluster failed,
2 if the command line, the input or the folder is invalid.
";

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Request, String> {
        let arguments = line.split_whitespace().map(OsString::from);
        parse(arguments).map_err(|failure| failure.to_string())
    }

    fn load(source: Source, data: Option<&str>, tcp: bool) -> Result<Request, String> {
        Ok(Request::Load(Arguments { source, data: data.map(PathBuf::from), tcp }))
    }

    #[test]
    fn files_and_options_come_in_any_order() {
        let file = |name: &str| Source::File(PathBuf::from(name));
        assert_eq!(parsed("load"), load(Source::shipped(), None, false));
        assert_eq!(parsed("load x --tcp"), load(file("x"), None, true));
        assert_eq!(parsed("load --data d x"), load(file("x"), Some("d"), false));
        assert_eq!(parsed("load --data=d -"), load(Source::Standard, Some("d"), false));
        assert_eq!(parsed("load -- --tcp"), load(file("--tcp"), None, false));
        assert_eq!(parsed("load x --help"), Ok(Request::Help));
        assert_eq!(parsed("help"), Ok(Request::Help));
    }

    #[test]
    fn invalid_command_lines_are_rejected_in_one_line() {
        for line in ["", "lod", "load a b", "load --tpc", "load --data", "load --data="] {
            let refusal = parsed(line).expect_err(line);
            assert!(refusal.ends_with("(see --help)"), "{line}: {refusal}");
            assert!(!refusal.contains('\n'), "{line}: {refusal}");
        }
    }

    #[test]
    fn the_help_fits_a_screen() {
        assert!(HELP.lines().count() <= 40);
        assert!(HELP.lines().all(|line| line.chars().count() <= 80));
    }
}
