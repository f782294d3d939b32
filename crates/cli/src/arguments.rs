//! The command line. The comments of these types are the text of `--help`.

pub(crate) mod archive;
pub(crate) mod data;
pub(crate) mod running;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::{Args, Parser, Subcommand};
use quorate::backup::{Restore, RestoreOptions};
use quorate::security::{Tls, TlsConfig};
use quorate::settings::Engine;
use quorate::{Cluster, Config};

use crate::failure::Failure;
use crate::source::frugal;

/// Status, keys, jobs and undo in a running cluster; backups, inspection, and migration.
#[derive(Parser)]
#[command(name = "quorate", version = &*quorate_member::version().leak(), after_help = EXIT_STATUS)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
    /// Print results and errors as JSON, one object a line.
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// The folder for temporary copies [default: $TMPDIR or /tmp].
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) scratch: Option<PathBuf>,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a member of a cluster, with the flags of etcd.
    #[command(disable_help_flag = true)]
    Member {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<OsString>,
    },
    /// Write a backup of a stopped member to a new file.
    #[command(alias = "save")]
    Backup {
        /// The data folder.
        data: PathBuf,
        /// The file to create.
        file: PathBuf,
    },
    /// Check every byte of a backup, or of a snapshot of etcd.
    Verify {
        /// The file, or - for standard input.
        file: PathBuf,
    },
    /// Create the data folder of a member of a new cluster from a backup.
    Restore {
        /// A backup or a snapshot of etcd, or - for standard input.
        file: PathBuf,
        /// The folder to create.
        data: PathBuf,
        #[command(flatten)]
        member: NewMember,
        #[command(flatten)]
        options: RestoreArguments,
    },
    /// List, verify or restore the backups in the archive of replicas.
    Archive(archive::ArchiveArguments),
    /// Find the newest of several data folders of stopped members.
    Compare {
        /// The data folders.
        #[arg(required = true)]
        data: Vec<PathBuf>,
    },
    /// Turn the folder of a stopped member into a cluster of its own.
    ForceNewCluster {
        /// The data folder.
        data: PathBuf,
        /// Do it. Otherwise only the plan is printed.
        #[arg(long)]
        yes: bool,
        /// Do not check that the other members are stopped.
        #[arg(long)]
        without_asking: bool,
    },
    /// Turn a copy of a member's folder into a cluster of its own, beside the original.
    DetachCopy {
        /// The copy.
        data: PathBuf,
        /// Do it. Otherwise only the plan is printed.
        #[arg(long)]
        yes: bool,
    },
    /// Move the state of a stopped member to another engine.
    ConvertEngine {
        /// The data folder.
        data: PathBuf,
        /// The new engine: checkpoint or rocksdb.
        engine: Engine,
    },
    /// Show how many more members of a running cluster can fail, and what is wrong.
    ///
    /// The exit status is 1 if there is no quorum, or a severe problem.
    Status(running::RunningCluster),
    /// Print the value of a key in a running cluster.
    #[command(after_help = running::POINTS)]
    Get(data::Get),
    /// Store a value in a running cluster.
    Put(data::Put),
    /// Delete a key in a running cluster, or all keys with a prefix.
    Delete(data::Delete),
    /// List keys of a running cluster, with the start of their values.
    #[command(after_help = running::POINTS)]
    List(data::List),
    /// Print the changes of keys in a running cluster as they happen.
    #[command(after_help = running::POINTS)]
    Watch(data::Watch),
    /// Write the keys and values of one revision as JSON lines, for jq or SQLite.
    #[command(after_help = running::POINTS)]
    Dump(data::Dump),
    /// List, retry or cancel the jobs of a running cluster.
    #[command(subcommand)]
    Jobs(data::JobsAction),
    /// Let a delivery of a running cluster go on without the change that blocks it.
    #[command(subcommand)]
    Deliveries(data::DeliveriesAction),
    /// List the revisions of a running cluster with their user, time and counts, newest first.
    #[command(after_help = running::POINTS)]
    History(running::History),
    /// List the keys of a running cluster that differ between two points.
    #[command(after_help = running::POINTS)]
    Diff(running::Diff),
    /// Undo revisions in a running cluster, and keep later changes of other keys.
    #[command(after_help = running::POINTS)]
    Undo(running::Undo),
    /// Look into a data folder, a backup or a snapshot, without changing it.
    Inspect(Inspect),
    /// Copy the data of etcd into a new data folder, or into a running cluster.
    Import(Import),
    /// Write a snapshot that `etcdutl snapshot restore` accepts.
    Export {
        /// The data folder of a stopped member, a backup, or the URL of a running member.
        source: PathBuf,
        /// The file to create.
        file: PathBuf,
        #[command(flatten)]
        access: ClusterAccess,
    },
    /// Measure one member on this machine, beside the disk and etcd.
    Bench(Bench),
    /// Print the completions for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

#[derive(Args)]
pub(crate) struct RestoreArguments {
    /// Go on with the next revision, because no write has followed the data [default: skip all
    /// revisions that lost writes can have had].
    #[arg(long)]
    keep_revisions: bool,
    /// Skip so many further revisions.
    #[arg(long, value_name = "N", default_value_t = 0)]
    bump_revision: u64,
    /// Let the time since the backup count for times to live and delays [default: they go on from
    /// the moment of the backup].
    #[arg(long)]
    count_elapsed_time: bool,
}

impl RestoreArguments {
    pub(crate) fn options(&self) -> RestoreOptions {
        let mut options = RestoreOptions::from(Restore { bump_revision: self.bump_revision });
        if self.count_elapsed_time {
            options = options.counting_elapsed_time();
        }
        if self.keep_revisions { options.keeping_revisions() } else { options }
    }
}

/// The member that a new data folder belongs to.
#[derive(Args)]
pub(crate) struct NewMember {
    /// The name of the member.
    #[arg(long, default_value = "default")]
    pub(crate) name: String,
    /// A member of the new cluster and its peer address. Give all, this one included.
    #[arg(long = "member", visible_alias = "initial-cluster", value_name = "NAME=URL")]
    #[arg(value_delimiter = ',', value_parser = parse_member)]
    pub(crate) members: Vec<(String, String)>,
    /// The token of the new cluster.
    #[arg(long, visible_alias = "initial-cluster-token", requires = "members")]
    pub(crate) token: Option<String>,
    /// The engine of the new folder: checkpoint or rocksdb.
    #[arg(long)]
    pub(crate) engine: Option<Engine>,
}

/// The credentials for a running cluster.
#[derive(Args, Clone, Default)]
pub(crate) struct ClusterAccess {
    /// The authorities that https servers are verified with.
    #[arg(long, value_name = "FILE")]
    pub(crate) cacert: Option<PathBuf>,
    /// The certificate of this client.
    #[arg(long, value_name = "FILE", requires = "key")]
    pub(crate) cert: Option<PathBuf>,
    /// The key of that certificate.
    #[arg(long, value_name = "FILE", requires = "cert")]
    pub(crate) key: Option<PathBuf>,
    /// The user to log in as. The password can also be in $QUORATE_PASSWORD.
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    pub(crate) user: Option<String>,
}

#[derive(Args)]
pub(crate) struct Import {
    /// A snapshot, the data folder of a stopped etcd, or URLs of a running one.
    pub(crate) source: PathBuf,
    /// The folder to create.
    #[arg(required_unless_present = "into", conflicts_with = "into")]
    pub(crate) data: Option<PathBuf>,
    /// Keep only the current version of each key.
    #[arg(long)]
    pub(crate) latest: bool,
    /// Import only the keys that start with this.
    #[arg(long)]
    pub(crate) prefix: Option<OsString>,
    /// The log of the stopped etcd, if it had --wal-dir.
    #[arg(long, value_name = "DIR")]
    pub(crate) wal_dir: Option<PathBuf>,
    /// Keep copying the changes of a running etcd. Can be interrupted and repeated.
    #[arg(long, conflicts_with_all = ["into", "latest", "prefix", "wal_dir"])]
    pub(crate) follow: bool,
    /// With --follow: the writers are stopped, so catch up, verify, and complete the folder.
    #[arg(long, requires = "follow")]
    pub(crate) switch: bool,
    /// Put the current values into the running cluster at this URL instead.
    #[arg(long, value_name = "URL", requires = "under")]
    pub(crate) into: Option<String>,
    /// With --into: put this in front of each key.
    #[arg(long, value_name = "PREFIX", requires = "into")]
    pub(crate) under: Option<OsString>,
    /// Go on although the source has something that is not imported, such as keys of the v2 API.
    #[arg(long)]
    pub(crate) leave_behind: bool,
    /// With --into: go on if keys exist there, and replace those of the same name.
    #[arg(long, requires = "into")]
    pub(crate) overwrite: bool,
    #[command(flatten)]
    pub(crate) member: NewMember,
    #[command(flatten)]
    pub(crate) access: ClusterAccess,
}

#[derive(Args)]
pub(crate) struct Inspect {
    /// The data folder of a stopped member or etcd, a backup, or a snapshot.
    pub(crate) source: PathBuf,
    #[command(subcommand)]
    pub(crate) subject: Option<InspectSubject>,
    /// Sum up sizes by this many parts of a key, which slashes separate.
    #[arg(long, value_name = "N", default_value_t = 2)]
    pub(crate) depth: usize,
    /// Keys in the arguments are hexadecimal.
    #[arg(long, global = true)]
    pub(crate) hex: bool,
}

#[derive(Subcommand)]
pub(crate) enum InspectSubject {
    /// List keys with their revisions, versions, leases and sizes.
    Keys {
        /// Only keys that start with this.
        prefix: Option<OsString>,
        /// List them as of this revision.
        #[arg(long, value_name = "N", value_parser = revision())]
        revision: Option<i64>,
    },
    /// Print the value of a key.
    Get {
        /// The key.
        key: OsString,
        /// Print it as of this revision.
        #[arg(long, value_name = "N", value_parser = revision())]
        revision: Option<i64>,
    },
    /// List the changes of a key since the last compaction.
    History {
        /// The key.
        key: OsString,
        /// Include all keys that start with it.
        #[arg(long)]
        prefix: bool,
    },
    /// List the commands in the Raft log of a data folder.
    Log {
        /// Begin with this entry.
        #[arg(long, value_name = "INDEX", default_value_t = 0)]
        from: u64,
    },
    /// Print the hash that `etcdctl endpoint hashkv` prints.
    Hash {
        /// Hash up to this revision.
        #[arg(long, value_name = "N", value_parser = revision())]
        revision: Option<i64>,
    },
}

#[derive(Args)]
pub(crate) struct Bench {
    /// A folder on the disk to measure.
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) data: PathBuf,
    /// The duration of each case.
    #[arg(long, default_value = "1s", value_parser = quorate_types::parse_duration)]
    pub(crate) duration: std::time::Duration,
    /// The program to compare with [default: etcd, if it is in $PATH].
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) etcd: Option<PathBuf>,
}

impl NewMember {
    /// Returns the configuration for creating the folder `data`.
    pub(crate) fn config(&self, data: &Path) -> Config {
        // This opens no port: it only selects the transport, TCP with or without TLS.
        let security = Tls::new(TlsConfig::default()).into();
        let config = frugal(data).named(&self.name).over_tcp(security).engine(self.engine);
        if self.members.is_empty() {
            return config;
        }
        let cluster = Cluster::new(self.token.as_deref().unwrap_or("etcd-cluster"));
        config.cluster(self.members.iter().fold(cluster, |it, (name, url)| it.member(name, url)))
    }
}

impl ClusterAccess {
    /// Returns the name and the password of the user.
    pub(crate) fn login(&self) -> Result<Option<(&str, String)>, Failure> {
        let Some(user) = &self.user else { return Ok(None) };
        let from_environment = || Some((&user[..], std::env::var("QUORATE_PASSWORD").ok()?));
        let given = user.split_once(':').map(|(name, password)| (name, password.to_owned()));
        let missing = "--user needs NAME:PASSWORD, or the password in QUORATE_PASSWORD";
        given.or_else(from_environment).map(Some).ok_or_else(|| Failure::usage(missing))
    }
}

fn parse_member(text: &str) -> Result<(String, String), &'static str> {
    let (name, url) = text.split_once('=').ok_or("expected NAME=URL")?;
    Ok((name.trim().to_owned(), url.trim().to_owned()))
}

fn revision() -> clap::builder::RangedI64ValueParser {
    clap::value_parser!(i64).range(1..)
}

const EXIT_STATUS: &str = "Exit status: 0 on success, 1 on failure, 2 for an invalid command line.";
