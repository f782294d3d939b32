//! Reads the values of flags from the command line, the environment or the configuration file.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use thiserror::Error;

use crate::file;
use crate::flags::{self, Flag, FlagEffect};

/// Values by the names of their flags, all of which are known.
#[derive(Debug, Default)]
pub(crate) struct FlagValues {
    values: BTreeMap<&'static str, FlagValue>,
    /// Whether the values come from a configuration file.
    pub(crate) is_from_file: bool,
    /// Warnings that are logged when the program starts.
    pub(crate) warnings: Vec<String>,
}

#[derive(Clone, Debug)]
struct FlagValue {
    text: String,
    /// Where it was set, for messages.
    location: String,
}

/// The requested action.
#[derive(Debug)]
pub(crate) enum Invocation {
    Help,
    Version,
    Run(FlagValues),
}

/// The error about an invalid value.
#[derive(Clone, PartialEq, Eq, Error, Debug)]
#[error("{0}")]
pub(crate) struct BadValue(pub(crate) String);

impl FlagValues {
    /// Reads all values. The command line overrides the environment; if there is a configuration
    /// file, only that counts, as with etcd.
    pub(crate) fn read(
        arguments: impl Iterator<Item = String>,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<Invocation, BadValue> {
        let mut given = Self::default();
        let mut config_file = None;
        for (name, text) in environment {
            match flags::of_variable(&name) {
                Some(flag) => given.set(flag, text, name)?,
                None if name == "ETCD_CONFIG_FILE" => config_file = Some(text),
                None if name.starts_with("ETCD_") => {
                    given.warnings.push(format!("{name} in the environment has no effect"));
                }
                None => {}
            }
        }
        let mut arguments = arguments.skip(1);
        while let Some(argument) = arguments.next() {
            let (name, text) = split(&argument)?;
            match name {
                "help" | "h" => return Ok(Invocation::Help),
                "version" => return Ok(Invocation::Version),
                _ => {}
            }
            let flag = flags::find(name);
            let text = match text {
                Some(text) => text.to_owned(),
                None if flag.is_some_and(Flag::is_switch) => "true".to_owned(),
                None if flag.is_some() || name == "config-file" => {
                    arguments.next().ok_or_else(|| BadValue(format!("--{name} needs a value")))?
                }
                None => return Err(unknown(name)),
            };
            match flag {
                Some(flag) => given.set(flag, text, format!("--{name}"))?,
                None if name == "config-file" => config_file = Some(text),
                None => return Err(unknown(name)),
            }
        }
        match config_file.filter(|path| !path.is_empty()) {
            Some(path) => Self::of_file(&PathBuf::from(path), &given).map(Invocation::Run),
            None => Ok(Invocation::Run(given)),
        }
    }

    /// Reads the values of a configuration file. The other values in `beside` are ignored with a
    /// warning.
    fn of_file(path: &std::path::Path, beside: &Self) -> Result<Self, BadValue> {
        let text = std::fs::read_to_string(path)
            .map_err(|error| BadValue(format!("cannot read {}: {error}", path.display())))?;
        let mut given = Self { is_from_file: true, ..Self::default() };
        for FlagValue { location, .. } in beside.values.values() {
            let warning = format!("{location} is ignored, because there is a configuration file");
            given.warnings.push(warning);
        }
        for entry in file::read(&text).map_err(|what| at(path, what))? {
            let location = format!("{}:{} ({})", path.display(), entry.line, entry.name);
            match flags::find(&entry.name) {
                Some(flag) => given.set(flag, entry.text, location)?,
                None if entry.text.is_empty() => {}
                None => given.warnings.push(format!("{location} is unknown, and has no effect")),
            }
        }
        Ok(given)
    }

    /// Stores the value of a flag. An empty one counts as not given: templates of files and scripts
    /// often contain empty values.
    fn set(&mut self, flag: &'static Flag, text: String, location: String) -> Result<(), BadValue> {
        if text.is_empty() {
            return Ok(());
        }
        let text = match switch(&text) {
            Some(value) if flag.is_switch() => value.to_string(),
            _ => text,
        };
        let is_default = text == flag.default;
        match flag.meaning {
            FlagEffect::Heeded(_) => {
                self.values.insert(flag.name, FlagValue { text, location });
            }
            FlagEffect::Without(reason) if !is_default => {
                self.warnings.push(format!("{location} has no effect: {reason}"));
            }
            FlagEffect::Fixed(reason) if !is_default => {
                return Err(BadValue(format!("{location} cannot be {text:?}: {reason}")));
            }
            FlagEffect::Without(_) | FlagEffect::Fixed(_) => {}
        }
        Ok(())
    }

    /// Returns whether a flag has a value that is not empty.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// Returns the text of a flag, or its default.
    pub(crate) fn text(&self, name: &str) -> &str {
        let flag = flags::find(name).expect("only flags of the table are asked for");
        self.values.get(name).map_or(flag.default, |value| &value.text)
    }

    /// Returns the text of a flag, or `None` if it is empty.
    pub(crate) fn some_text(&self, name: &str) -> Option<&str> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    /// Returns the texts of two flags that are needed together, or `None` if neither is given.
    pub(crate) fn both(&self, one: &str, other: &str) -> Result<Option<(&str, &str)>, BadValue> {
        if self.has(one) != self.has(other) {
            return Err(BadValue(format!("--{one} and --{other} are needed together")));
        }
        Ok(self.some_text(one).zip(self.some_text(other)))
    }

    /// Returns the items of a list separated by commas, without empty and repeated ones.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        let parts = self.text(name).split(',').map(str::trim).filter(|part| !part.is_empty());
        let mut seen = BTreeSet::new();
        parts.filter(|part| seen.insert(*part)).map(str::to_owned).collect()
    }

    /// Returns the value of a number or switch.
    pub(crate) fn parse<T>(&self, name: &str) -> Result<T, BadValue>
    where
        T: std::str::FromStr<Err: Display>,
    {
        self.text(name).trim().parse().map_err(|error| self.wrong(name, error))
    }

    /// Returns a time such as `10m` or `1h30m`; a number without a unit counts `unit`.
    pub(crate) fn time(&self, name: &str, unit: Duration) -> Result<Duration, BadValue> {
        let text = self.text(name);
        if let Ok(count) = text.parse::<u32>() {
            return Ok(unit.saturating_mul(count));
        }
        quorate_types::parse_duration(text).map_err(|error| self.wrong(name, error))
    }

    /// Returns a duration. In a file, a number without a unit counts nanoseconds, as with etcd.
    pub(crate) fn duration(&self, name: &str) -> Result<Duration, BadValue> {
        match self.text(name).parse() {
            Ok(nanos) if self.is_from_file => Ok(Duration::from_nanos(nanos)),
            _ => self.time(name, Duration::from_secs(1)),
        }
    }

    /// Returns a duration that was given and is not 0, which etcd takes for its default.
    pub(crate) fn some_duration(&self, name: &str) -> Result<Option<Duration>, BadValue> {
        Ok(Some(self.duration(name)?).filter(|time| self.has(name) && !time.is_zero()))
    }

    /// Returns a limit, where 0 stands for the default. etcd allows any number, and people write
    /// huge ones for "no limit", so a number above `max` is reduced with a warning.
    pub(crate) fn limit(&self, name: &str, max: u32) -> Result<u32, BadValue> {
        match u32::try_from(self.parse::<u64>(name)?) {
            Ok(0) => Self::default().parse(name),
            Ok(limit) if limit <= max => Ok(limit),
            _ => {
                tracing::warn!("--{name} is reduced to {max}, the most that is supported");
                Ok(max)
            }
        }
    }

    /// Returns the error for an invalid value of a flag.
    pub(crate) fn wrong(&self, name: &str, why: impl Display) -> BadValue {
        let location =
            self.values.get(name).map_or_else(|| format!("--{name}"), |v| v.location.clone());
        BadValue(format!("{location} cannot be {:?}: {why}", self.text(name)))
    }
}

/// Parses a switch as Go and YAML write it.
pub(crate) fn switch(text: &str) -> Option<bool> {
    match &text.trim().to_lowercase()[..] {
        "true" | "t" | "1" | "yes" | "y" | "on" => Some(true),
        "false" | "f" | "0" | "no" | "n" | "off" => Some(false),
        _ => None,
    }
}

/// Splits `--name=value` or `--name` into name and value; one dash is enough.
fn split(argument: &str) -> Result<(&str, Option<&str>), BadValue> {
    let rest = argument.strip_prefix("--").or_else(|| argument.strip_prefix('-'));
    let Some(rest) = rest.filter(|rest| !rest.is_empty()) else {
        return Err(BadValue(format!("unexpected {argument:?}: flags begin with --")));
    };
    Ok(rest.split_once('=').map_or((rest, None), |(name, value)| (name, Some(value))))
}

fn unknown(name: &str) -> BadValue {
    BadValue(format!("unknown flag --{name}"))
}

fn at(path: &std::path::Path, what: impl Display) -> BadValue {
    BadValue(format!("{}: {what}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(arguments: &[&str], environment: &[(&str, &str)]) -> Result<FlagValues, String> {
        let arguments = ["member"].iter().chain(arguments).map(|text| (*text).to_owned());
        let environment =
            environment.iter().map(|(name, text)| (name.to_string(), text.to_string()));
        match FlagValues::read(arguments, environment).map_err(|error| error.to_string())? {
            Invocation::Run(given) => Ok(given),
            other => Err(format!("{other:?}")),
        }
    }

    #[test]
    fn the_command_line_overrides_the_environment() {
        let environment = [("ETCD_NAME", "b"), ("ETCD_MAX_TXN_OPS", "64"), ("HOME", "/")];
        let given = read(&["--name=a", "-force-new-cluster"], &environment).expect("it is good");
        assert_eq!((given.text("name"), given.parse("max-txn-ops")), ("a", Ok(64)));
        assert_eq!(given.text("force-new-cluster"), "true");
        assert_eq!(given.text("initial-cluster-state"), "new");
        assert_eq!(given.warnings, [""; 0]);
    }

    #[test]
    fn empty_values_count_as_not_given() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = folder.path().join("etcd.yml");
        for flag in flags::all() {
            let empty = format!("--{}=", flag.name);
            let given = read(&[&empty, "--config-file="], &[(&flag.variable(), "")]);
            std::fs::write(&file, format!("{}:\n", flag.name)).expect("it can be written");
            let config_file = format!("--config-file={}", file.display());
            for given in [given, read(&[&config_file], &[])] {
                let given = given.unwrap_or_else(|error| panic!("{error}"));
                assert!(!given.has(flag.name) && given.text(flag.name) == flag.default);
                assert_eq!(given.warnings, [""; 0]);
            }
        }
        let given = read(&["--name", ""], &[("ETCD_NAME", "b")]).expect("it is good");
        assert_eq!(given.text("name"), "b");
    }

    #[test]
    fn flags_without_effect_cause_warnings_and_dangerous_ones_errors() {
        let given = read(&["--max-wals", "7", "--pre-vote=true"], &[]).expect("it is good");
        let expected = "--max-wals has no effect: old log files are removed as soon as possible";
        assert_eq!(given.warnings, [expected]);
        let refused = read(&["--unsafe-no-fsync"], &[]).expect_err("it is dangerous");
        let expected =
            "--unsafe-no-fsync cannot be \"true\": acknowledged data must be on the disk";
        assert_eq!(refused, expected);
    }

    #[test]
    fn invalid_values_are_reported() {
        for (arguments, expected) in [
            (&["--nmae", "a"][..], "unknown flag --nmae"),
            (&["--name"], "--name needs a value"),
            (&["start"], "unexpected \"start\": flags begin with --"),
            (&["--config-file", "/absent"], "cannot read /absent: No such file or directory"),
        ] {
            let found = read(arguments, &[]).expect_err("it is wrong");
            assert!(found.starts_with(expected), "{found}");
        }
        let given = read(&[], &[("ETCD_MAX_TXN_OPS", "many")]).expect("it is not parsed yet");
        let found = given.parse::<u32>("max-txn-ops").expect_err("it is not a number").to_string();
        assert_eq!(found, "ETCD_MAX_TXN_OPS cannot be \"many\": invalid digit found in string");
    }

    #[test]
    fn switches_and_former_names_are_read_as_etcd_reads_them() {
        for (text, expected) in [("True", true), ("1", true), ("t", true), ("0", false)] {
            let given = read(&[], &[("ETCD_CLIENT_CERT_AUTH", text)]).expect("it is good");
            assert_eq!(given.parse("client-cert-auth"), Ok(expected));
        }
        let former = [("ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME", "1.5s")];
        let given = read(&["--unsafe-no-fsync=F"], &former).expect("it is good");
        assert_eq!(given.duration("corrupt-check-time"), Ok(Duration::from_millis(1_500)));
    }

    #[test]
    fn files_have_groups_anchors_nanoseconds_and_unknown_keys() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let lines = [
            "\u{feff}grpc-keepalive-timeout: 20000000000",
            "client-transport-security: {cert-file: &cert a.pem, allowed-hostname: [b, c]}",
            "peer-transport-security: {cert-file: *cert, skip-client-san-verification: yes}",
            "discovery-config: {token: t, client: {auth: {username: u}, secure: {cacert: ca}}}",
            "socket-options: {reuse-port: false}",
            "unknown: {name: x, list: [{a: b}]}",
        ];
        std::fs::write(&file, lines.join("\r\n")).expect("it can be written");
        let given = FlagValues::of_file(file.path(), &FlagValues::default()).expect("it is good");
        assert_eq!(given.duration("grpc-keepalive-timeout"), Ok(Duration::from_secs(20)));
        for (name, expected) in [
            ("peer-cert-file", "a.pem"),
            ("client-cert-allowed-hostname", "b,c"),
            ("peer-skip-client-san-verification", "true"),
            ("discovery-token", "t"),
            ("discovery-user", "u"),
            ("discovery-cacert", "ca"),
            ("name", "default"),
        ] {
            assert_eq!(given.text(name), expected);
        }
        assert_eq!(given.warnings.len(), 2, "{:?}", given.warnings);
    }

    #[test]
    fn times_have_a_unit_or_use_the_default_one() {
        let given = read(&["--auto-compaction-retention=5m"], &[]).expect("it is good");
        let hour = Duration::from_hours(1);
        assert_eq!(given.time("auto-compaction-retention", hour), Ok(hour / 12));
        let given = read(&["--auto-compaction-retention=2"], &[]).expect("it is good");
        assert_eq!(given.time("auto-compaction-retention", hour), Ok(hour * 2));
    }
}
