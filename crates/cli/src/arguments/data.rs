//! The arguments of the commands for keys, jobs and deliveries.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use quorate::history::At;

use super::running::{DirectAccess, RunningCluster, Subject, at};

#[derive(Args)]
pub(crate) struct Get {
    #[command(flatten)]
    pub(crate) cluster: RunningCluster,
    /// The key, with its namespace.
    #[arg(value_name = "KEY")]
    pub(crate) name: OsString,
    /// Print it as of this point.
    #[arg(long, value_name = "POINT", value_parser = at)]
    pub(crate) at: Option<At>,
}

#[derive(Args)]
pub(crate) struct Put {
    #[command(flatten)]
    pub(crate) cluster: RunningCluster,
    /// The key, with its namespace.
    #[arg(value_name = "KEY")]
    pub(crate) name: OsString,
    /// The value, or - for standard input.
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: OsString,
    /// Store it only if the key was last changed in this revision; 0 if it must not exist.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    pub(crate) if_revision: Option<i64>,
    /// End the lease and the time to live of the key [default: they go on].
    #[arg(long)]
    pub(crate) permanent: bool,
}

#[derive(Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    pub(crate) cluster: RunningCluster,
    /// The key, with its namespace.
    #[arg(value_name = "KEY")]
    pub(crate) name: OsString,
    /// Delete all keys that start with it.
    #[arg(long)]
    pub(crate) prefix: bool,
    /// With --prefix: do it. Otherwise only the plan is printed.
    #[arg(long)]
    pub(crate) yes: bool,
}

/// Which keys of a cluster are read.
#[derive(Args)]
pub(crate) struct KeyChoice {
    /// Only the keys with this prefix.
    pub(crate) prefix: Option<OsString>,
    /// Read them as of this point.
    #[arg(long, value_name = "POINT", value_parser = at)]
    pub(crate) at: Option<At>,
    /// Include the keys of jobs, indexes, locks and other bookkeeping.
    #[arg(long)]
    pub(crate) internal: bool,
}

#[derive(Args)]
pub(crate) struct List {
    #[command(flatten)]
    pub(crate) cluster: RunningCluster,
    #[command(flatten)]
    pub(crate) keys: KeyChoice,
    /// List at most so many keys [default: all].
    #[arg(long, value_name = "N")]
    pub(crate) limit: Option<u64>,
}

#[derive(Args)]
pub(crate) struct Watch {
    #[command(flatten)]
    pub(crate) subject: Subject,
    /// Begin with the changes after this point [default: now].
    #[arg(long, value_name = "POINT", value_parser = at)]
    pub(crate) after: Option<At>,
}

#[derive(Args)]
pub(crate) struct Dump {
    /// HOST:PORT of running replicas, the URL or folder of an archive, a backup, or a data folder.
    pub(crate) source: PathBuf,
    #[command(flatten)]
    pub(crate) keys: KeyChoice,
    /// For an archive: the file of age-keygen. Its text can also be in $QUORATE_ARCHIVE_KEY.
    #[arg(long, value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) access: DirectAccess,
}

#[derive(Subcommand)]
pub(crate) enum JobsAction {
    /// List the jobs of a queue, those that have failed first; or else all queues with jobs.
    List(JobList),
    /// Give dead jobs all their attempts again.
    Retry(JobChoice),
    /// Remove jobs. A handler that runs one is interrupted.
    Cancel {
        #[command(flatten)]
        jobs: JobChoice,
        /// With --dead: do it. Otherwise only the plan is printed.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args)]
pub(crate) struct JobList {
    #[command(flatten)]
    pub(crate) cluster: RunningCluster,
    /// The name of the queue, with its namespace.
    pub(crate) queue: Option<String>,
    /// Only the jobs in this state.
    #[arg(long, requires = "queue")]
    pub(crate) state: Option<JobState>,
    /// List at most so many jobs; 0 for all.
    #[arg(long, value_name = "N", default_value_t = 100)]
    pub(crate) limit: u64,
}

#[derive(Args)]
#[command(group = ArgGroup::new("which").required(true).args(["ids", "dead"]))]
#[command(
    override_usage = "quorate jobs <retry|cancel> [OPTIONS] <ADDRESS> <QUEUE> <ID...|--dead>"
)]
pub(crate) struct JobChoice {
    #[command(flatten)]
    pub(crate) cluster: RunningCluster,
    /// The name of the queue, with its namespace.
    pub(crate) queue: String,
    /// The ids that `quorate jobs list` shows.
    #[arg(value_name = "ID")]
    pub(crate) ids: Vec<String>,
    /// All dead jobs of the queue.
    #[arg(long)]
    pub(crate) dead: bool,
}

#[derive(Subcommand)]
pub(crate) enum DeliveriesAction {
    /// Move the change aside at which a delivery waits. `quorate status` names it.
    Skip {
        #[command(flatten)]
        cluster: RunningCluster,
        /// The name of the delivery, with its namespace.
        name: String,
        /// The key of the change, with its namespace.
        #[arg(value_name = "KEY")]
        changed_key: OsString,
        /// The revision of the change.
        revision: i64,
    },
}

/// The states, in the order in which jobs are listed.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum JobState {
    Dead,
    Claimed,
    Delayed,
    Ready,
    Blocked,
}
