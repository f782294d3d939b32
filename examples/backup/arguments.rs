//! The command line.

use std::path::PathBuf;

use quorate::Cluster;
use quorate::settings::Engine;

/// The requested action.
#[derive(Debug, PartialEq)]
pub(crate) enum Request {
    Help,
    Save {
        data: PathBuf,
        file: PathBuf,
    },
    Verify {
        file: PathBuf,
    },
    Restore {
        file: PathBuf,
        data: PathBuf,
        name: String,
        cluster: Option<Cluster>,
        bump_revision: u64,
    },
    Compare {
        folders: Vec<PathBuf>,
    },
    ConvertEngine {
        data: PathBuf,
        engine: Engine,
    },
    ForceNewCluster {
        data: PathBuf,
        is_sure: bool,
        /// Whether to check that no other member runs.
        asks_others: bool,
    },
}

/// The options and the other arguments.
#[derive(Default)]
struct Given {
    places: Vec<PathBuf>,
    name: Option<String>,
    token: Option<String>,
    members: Vec<(String, String)>,
    bump_revision: u64,
    is_sure: bool,
    asks_nothing: bool,
}

/// Parses the command line; the first argument is the program's name.
pub(crate) fn parse(arguments: impl Iterator<Item = String>) -> Result<Request, String> {
    let mut rest = arguments.skip(1);
    let command = rest.next().ok_or("a command is missing")?;
    let rest: Vec<String> = rest.collect();
    let asks_for_help = |argument: &String| ["--help", "-h", "help"].contains(&argument.as_str());
    if asks_for_help(&command) || rest.iter().any(asks_for_help) {
        return Ok(Request::Help);
    }
    let given = Given::read(rest.into_iter())?;
    let is_restore = command == "restore";
    let has_members = given.token.is_some() || !given.members.is_empty();
    if !is_restore && (given.name.is_some() || has_members || given.bump_revision > 0) {
        return Err(format!("{command} takes no such option"));
    }
    if (given.is_sure || given.asks_nothing) && command != "force-new-cluster" {
        return Err(format!("{command} takes neither --yes nor --without-asking"));
    }
    match (command.as_str(), &given.places[..]) {
        ("save", [data, file]) => Ok(Request::Save { data: data.clone(), file: file.clone() }),
        ("verify", [file]) => Ok(Request::Verify { file: file.clone() }),
        ("restore", [file, data]) => {
            let file = file.clone();
            let data = data.clone();
            let cluster = given.cluster()?;
            let name = given.name.unwrap_or_else(|| "default".to_owned());
            let bump_revision = given.bump_revision;
            Ok(Request::Restore { file, data, name, cluster, bump_revision })
        }
        ("compare", [_, ..]) => Ok(Request::Compare { folders: given.places }),
        ("force-new-cluster", [data]) => {
            let is_sure = given.is_sure;
            let asks_others = !given.asks_nothing;
            Ok(Request::ForceNewCluster { data: data.clone(), is_sure, asks_others })
        }
        ("convert-engine", [data, engine]) => {
            let engine = engine.to_string_lossy().parse().map_err(str::to_owned)?;
            Ok(Request::ConvertEngine { data: data.clone(), engine })
        }
        ("save" | "verify" | "restore" | "compare" | "convert-engine" | "force-new-cluster", _) => {
            Err(format!("{command} needs other files or folders"))
        }
        _ => Err(format!("{command} is not a command")),
    }
}

impl Given {
    fn read(mut rest: impl Iterator<Item = String>) -> Result<Self, String> {
        let mut given = Self::default();
        while let Some(argument) = rest.next() {
            let mut value = || rest.next().ok_or(format!("{argument} needs a value"));
            match argument.as_str() {
                "--name" => given.name = Some(value()?),
                "--token" => given.token = Some(value()?),
                "--member" => {
                    let value = value()?;
                    let (name, address) = value
                        .split_once('=')
                        .ok_or(format!("{value} is not of the form NAME=HOST:PORT"))?;
                    given.members.push((name.to_owned(), address.to_owned()));
                }
                "--bump-revision" => {
                    let value = value()?;
                    let number = value.parse().map_err(|_| format!("{value} is not a number"))?;
                    given.bump_revision = number;
                }
                "--yes" => given.is_sure = true,
                "--without-asking" => given.asks_nothing = true,
                option if option.starts_with('-') => return Err(format!("{option} is unknown")),
                place => given.places.push(place.into()),
            }
        }
        Ok(given)
    }

    /// Returns the described cluster, if there is one.
    fn cluster(&self) -> Result<Option<Cluster>, String> {
        match (&self.token, &self.members[..]) {
            (None, []) => Ok(None),
            (Some(_), []) => Err("--token needs a --member for each member".to_owned()),
            (None, _) => Err("--member needs the --token of the cluster".to_owned()),
            (Some(token), members) => {
                let add = |cluster: Cluster, (name, address): &(String, String)| {
                    cluster.member(name, address)
                };
                Ok(Some(members.iter().fold(Cluster::new(token), add)))
            }
        }
    }
}

/// The output of `--help`.
pub(crate) const HELP: &str = "\
Backup, restore and repair of data folders of stopped members.

Usage: backup save DATA FILE
       backup verify FILE
       backup restore FILE DATA [--name NAME] [--bump-revision N]
                      [--token TOKEN --member NAME=HOST:PORT ...]
       backup compare DATA...
       backup convert-engine DATA ENGINE
       backup force-new-cluster DATA [--yes] [--without-asking]

  save               writes all committed data of the member to a new file
  verify             reads a backup and checks every byte
  restore            creates a data folder of a new cluster; each of its
                     members needs this with the same file, token and members
  compare            finds the newest of several folders
  convert-engine     moves the state to another engine: checkpoint or rocksdb
  force-new-cluster  turns a folder into a cluster of one member; without
                     --yes it only prints what would happen; refused while
                     others run, unless --without-asking is given

Exit status: 0 on success, 1 on failure, 2 if the command line is invalid.
";

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Request, String> {
        parse(std::iter::once("backup").chain(line.split_whitespace()).map(str::to_owned))
    }

    #[test]
    fn commands_are_parsed() {
        let cluster = Cluster::new("t").member("a", "h1:1").member("b", "h2:1");
        let restore = Request::Restore {
            file: "f".into(),
            data: "d".into(),
            name: "a".to_owned(),
            cluster: Some(cluster),
            bump_revision: 7,
        };
        let line =
            "restore f --name a --token t --member a=h1:1 d --member b=h2:1 --bump-revision 7";
        assert_eq!(parsed(line), Ok(restore));
        assert_eq!(parsed("save d f"), Ok(Request::Save { data: "d".into(), file: "f".into() }));
        assert_eq!(parsed("save --help"), Ok(Request::Help));
        let data = "d".into();
        let engine = Engine::Checkpoint;
        assert_eq!(
            parsed("convert-engine d checkpoint"),
            Ok(Request::ConvertEngine { data, engine })
        );
        for (line, is_sure, asks_others) in [
            ("force-new-cluster d", false, true),
            ("force-new-cluster d --yes", true, true),
            ("force-new-cluster --without-asking d --yes", true, false),
        ] {
            let forced = Request::ForceNewCluster { data: "d".into(), is_sure, asks_others };
            assert_eq!(parsed(line), Ok(forced));
        }
    }

    #[test]
    fn invalid_command_lines_are_rejected() {
        for line in [
            "",
            "sing",
            "save d",
            "verify",
            "compare",
            "save d f --yes",
            "convert-engine d sqlite",
            "compare d --without-asking",
            "verify f --name a",
            "restore f d --member a=h:1",
            "restore f d --token t",
            "restore f d --bump-revision x",
            "restore f d --name",
            "restore f d --member a --token t",
            "verify --fast f",
        ] {
            assert!(parsed(line).is_err(), "{line}");
        }
    }
}
